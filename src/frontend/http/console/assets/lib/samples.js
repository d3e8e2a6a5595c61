// The history behind the charts. The node keeps none, so this tab samples the counters itself.
//
// Behind a load balancer, any node may answer `/metrics`. A node's counters are compared only with its
// own earlier ones, and the rates of the nodes that have answered this time are then added.

import { get, messageOf } from "./api.js";
import { buckets, getMetrics, nodeOf, quantile, total } from "./metrics.js";
import { refusal } from "./rights.js";

/**
 * Rates are per second, and lateness is in milliseconds. Null is a gap in the chart.
 * @typedef {"published" | "due" | "delivered" | "lag" | "retrying" | "p50" | "p99" | "succeeded" | "failed"} Measure
 * @typedef {{at: number} & Record<Measure, number | null>} Sample
 * @typedef {import("./metrics.js").Metrics} Metrics
 * @typedef {{at: number, stats: Api.Stats, metrics: Metrics}} Reading
 */

/** The history outlasts a reload of the tab. */
const HISTORY_KEY = "chronon.samples";
const HISTORY_MS = 600_000;
/** Readings further apart than this have a gap between them. */
export const GAP_MS = 30_000;
const INTERVAL_MS_MIN = 1_000;
const BACKGROUND_INTERVAL_MS = 5_000;
/** While only one node has answered, the tab looks for others this often. */
const SEARCH_INTERVAL_MS = 10_000;
/** The most reads of `/metrics` for one sample. */
const SCRAPES_MAX = 16;
const NODE_COUNTERS = /^(deliveries_total|endpoint_posts_total|delivery_lateness_seconds_bucket)/;

/** @type {Sample[]} */
let history = JSON.parse(sessionStorage.getItem(HISTORY_KEY) ?? "[]");
/** @type {Reading | undefined} */
let last;
/** @type {{at: number, message: string} | undefined} */
let failure;
let startedAt = 0;
/** @type {Map<string, {at: number, metrics: Metrics, rates?: Metrics}>} */
const nodes = new Map();
/**
 * The nodes that have answered for the last sample.
 * @type {string[]}
 */
let answering = [];
let searchedAt = 0;
/** Each refusal is a line in the audit trail, so the tab does not ask again. */
let areMetricsDenied = false;

export function samples() {
  return history;
}

/** Names the nodes whose counters the last sample has. */
export function sampledNodes() {
  if (answering.length === 0) return areMetricsDenied ? "no node: metrics are denied" : "no node";
  const ids = answering.toSorted((one, other) => Number(one) - Number(other));
  return `${ids.length > 1 ? "nodes" : "node"} ${ids.join(", ")}`;
}

/** A node's counters cover all topics, so they are only for a caller who may read all. */
export function nodeCountersRefusal() {
  return refusal("read", "*");
}

/** Returns the last failure of a background sample, while its gap is in the charts. */
export function samplingFailure() {
  return failure && Date.now() - failure.at < HISTORY_MS ? failure : undefined;
}

/** Forgets the history, which depends on the caller's rights. */
export function clearSamples() {
  [history, last, failure] = [[], undefined, undefined];
  sessionStorage.removeItem(HISTORY_KEY);
  nodes.clear();
  answering = [];
  areMetricsDenied = false;
}

/**
 * Reads the counters, adds a sample, and returns the reading.
 * @param {AbortSignal} signal
 * @returns {Promise<Reading>}
 */
export async function sample(signal) {
  startedAt = Date.now();
  const stats = await get("v1/stats", signal);
  const reading = { at: Date.now(), stats, metrics: await scrapeNodes(signal) };
  if (last && reading.at - last.at < INTERVAL_MS_MIN) return reading;
  const previous = last && isWhole(last) && isWhole(reading) && reading.at - last.at < GAP_MS ? last : undefined;
  history = [...history.filter(({ at }) => reading.at - at < HISTORY_MS), sampleOf(previous, reading)];
  sessionStorage.setItem(HISTORY_KEY, JSON.stringify(history));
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
 * Totals that lack partitions would look like a fall in traffic, so they leave a gap.
 * @param {Reading} reading
 */
function isWhole({ stats }) {
  return !stats.unavailable_partitions;
}

/**
 * Reads `/metrics` until the nodes of the last sample have answered, and returns the last answer. A search for
 * further nodes also goes on until one answers twice.
 * @param {AbortSignal} signal
 */
async function scrapeNodes(signal) {
  for (const [node, { at }] of nodes) if (Date.now() - at >= GAP_MS) nodes.delete(node);
  const searches = nodes.size > 1 || Date.now() - searchedAt >= SEARCH_INTERVAL_MS;
  if (searches) searchedAt = Date.now();
  const answered = new Set();
  /** @type {Metrics} */
  let metrics = new Map();
  for (let scrapes = 0; scrapes < SCRAPES_MAX && !areMetricsDenied && !nodeCountersRefusal(); scrapes++) {
    metrics = await getMetrics(signal);
    areMetricsDenied = metrics.size === 0;
    const node = nodeOf(metrics);
    if (node === undefined) break;
    const isRepeat = answered.has(node);
    if (!isRepeat) noteCounters(node, metrics);
    answered.add(node);
    if ((isRepeat || !searches) && answering.every((known) => answered.has(known))) break;
  }
  answering = [...answered];
  return metrics;
}

/**
 * @param {string} node
 * @param {Metrics} metrics
 */
function noteCounters(node, metrics) {
  const at = Date.now();
  const before = nodes.get(node);
  if (!before || before.metrics.get("starts") !== metrics.get("starts")) {
    nodes.set(node, { at, metrics });
  } else if (at - before.at >= INTERVAL_MS_MIN) {
    const counters = [...metrics].filter(([series]) => NODE_COUNTERS.test(series));
    const rates = new Map(counters.map(([series, value]) =>
      [series, ((value - (before.metrics.get(series) ?? 0)) * 1000) / (at - before.at)]));
    nodes.set(node, { at, metrics, rates });
  }
}

/** Adds the rates of the nodes that answer, by series. The work of one that has died is in the others' by now. */
function summedRates() {
  /** @type {Metrics} */
  const sums = new Map();
  for (const node of answering) {
    for (const [series, rate] of nodes.get(node)?.rates ?? []) sums.set(series, (sums.get(series) ?? 0) + rate);
  }
  return sums;
}

/**
 * @param {Reading | undefined} before
 * @param {Reading} after
 * @returns {Sample}
 */
function sampleOf(before, after) {
  /** A counter falls when its topic is deleted. */
  const rate = (/** @type {(reading: Reading) => number} */ counter) =>
    before && counter(after) >= counter(before)
      ? ((counter(after) - counter(before)) * 1000) / (after.at - before.at)
      : null;
  const rates = summedRates();
  const hasRates = rates.size > 0;
  const succeeded = total(rates, 'endpoint_posts_total{result="done"}');
  const lateness = buckets(rates, "delivery_lateness_seconds").map(({ bound, count }) => ({
    bound: bound * 1000, count,
  }));
  return {
    at: after.at,
    published: rate(({ stats }) => stats.counters.published_total),
    due: rate(({ stats }) => stats.counters.due_total),
    delivered: hasRates ? total(rates, "deliveries_total") : null,
    succeeded: hasRates ? succeeded : null,
    failed: hasRates ? total(rates, "endpoint_posts_total") - succeeded : null,
    lag: isWhole(after) ? after.stats.counters.lag : null,
    retrying: isWhole(after) ? after.stats.counters.resting : null,
    p50: quantile(lateness, 0.5),
    p99: quantile(lateness, 0.99),
  };
}
