// The history behind the charts. The node keeps none, so this tab samples the counters itself.

import { get, messageOf } from "./api.js";
import { buckets, getMetrics, quantile, total } from "./metrics.js";

/**
 * Rates are per second, and lateness is in milliseconds. Null is a gap in the chart.
 * @typedef {"published" | "due" | "delivered" | "lag" | "retrying" | "p50" | "p99" | "succeeded" | "failed"} Measure
 * @typedef {{at: number} & Record<Measure, number | null>} Sample
 * @typedef {{at: number, stats: Api.Stats, metrics: import("./metrics.js").Metrics}} Reading
 */

const HISTORY_MS = 600_000;
/** Readings further apart than this have a gap between them. */
export const GAP_MS = 30_000;
const INTERVAL_MS_MIN = 1_000;
const BACKGROUND_INTERVAL_MS = 5_000;

/** @type {Sample[]} */
let history = [];
/** @type {Reading | undefined} */
let last;
/** @type {{at: number, message: string} | undefined} */
let failure;
let startedAt = 0;

export function samples() {
  return history;
}

/** Returns the last failure of a background sample, while its gap is in the charts. */
export function samplingFailure() {
  return failure && Date.now() - failure.at < HISTORY_MS ? failure : undefined;
}

/** Forgets the history, which depends on the caller's rights. */
export function clearSamples() {
  [history, last, failure] = [[], undefined, undefined];
}

/**
 * Reads the counters, adds a sample, and returns the reading.
 * @param {AbortSignal} signal
 * @returns {Promise<Reading>}
 */
export async function sample(signal) {
  startedAt = Date.now();
  const [stats, metrics] = await Promise.all([get("v1/stats", signal), getMetrics(signal)]);
  const reading = { at: Date.now(), stats, metrics };
  if (last && reading.at - last.at < INTERVAL_MS_MIN) return reading;
  const previous = last && reading.at - last.at < GAP_MS ? last : undefined;
  history = [...history.filter(({ at }) => reading.at - at < HISTORY_MS), sampleOf(previous, reading)];
  last = reading;
  return reading;
}

/**
 * Keeps the history going on pages without charts. A failure is shown below the charts.
 * @param {AbortSignal} signal
 */
export function sampleInBackground(signal) {
  if (Date.now() - startedAt < BACKGROUND_INTERVAL_MS) return;
  sample(signal).catch((error) => {
    if (!signal.aborted) failure = { at: Date.now(), message: messageOf(error) };
  });
}

/**
 * @param {Reading | undefined} before
 * @param {Reading} after
 * @returns {Sample}
 */
function sampleOf(before, after) {
  /** A counter falls when its node restarts or its topic is deleted. */
  const rate = (/** @type {(reading: Reading) => number} */ counter) =>
    before && counter(after) >= counter(before)
      ? ((counter(after) - counter(before)) * 1000) / (after.at - before.at)
      : null;
  const succeeded = (/** @type {Reading} */ { metrics }) => total(metrics, 'endpoint_posts_total{result="done"}');
  const earlier = before ? buckets(before.metrics, "delivery_lateness_seconds") : [];
  const lateness = buckets(after.metrics, "delivery_lateness_seconds").map(({ bound, count }, index) => ({
    bound: bound * 1000,
    count: before ? count - (earlier[index]?.count ?? 0) : 0,
  }));
  return {
    at: after.at,
    published: rate(({ stats }) => stats.counters.published_total),
    due: rate(({ stats }) => stats.counters.due_total),
    delivered: rate(({ metrics }) => total(metrics, "deliveries_total")),
    succeeded: rate(succeeded),
    failed: rate((reading) => total(reading.metrics, "endpoint_posts_total") - succeeded(reading)),
    lag: after.stats.counters.lag,
    retrying: after.stats.counters.resting,
    p50: quantile(lateness, 0.5),
    p99: quantile(lateness, 0.99),
  };
}
