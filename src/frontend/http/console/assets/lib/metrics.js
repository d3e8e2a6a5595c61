// Reads the Prometheus text of `/metrics`.

import { Problem, getText } from "./api.js";

/** @typedef {Map<string, number>} Metrics Values by series, as in `published_total{status="accepted"}`. */

/**
 * Returns no series if the caller may not read them.
 * @param {AbortSignal} signal
 * @returns {Promise<Metrics>}
 */
export async function getMetrics(signal) {
  try {
    const lines = (await getText("metrics", signal)).matchAll(/^chronon_(.+) (\S+)$/gm);
    return new Map([...lines].map(([, series, value]) => [series, Number(value)]));
  } catch (error) {
    if (error instanceof Problem && error.code === "denied") return new Map();
    throw error;
  }
}

/**
 * Returns the values of a metric's only label.
 * @param {Metrics} metrics
 * @param {string} name
 */
export function labelValues(metrics, name) {
  return [...metrics.keys()].filter((series) => series.startsWith(`${name}{`)).map((series) => series.split('"')[1]);
}

/**
 * Returns the id of the node that has answered.
 * @param {Metrics} metrics
 */
export function nodeOf(metrics) {
  return labelValues(metrics, "node_info").at(0);
}

/**
 * Sums a metric over its labels.
 * @param {Metrics} metrics
 * @param {string} name
 */
export function total(metrics, name) {
  let sum = 0;
  for (const [series, value] of metrics) if (series === name || series.startsWith(`${name}{`)) sum += value;
  return sum;
}

/**
 * Returns the cumulative buckets of a histogram without labels, by ascending bound.
 * @param {Metrics} metrics
 * @param {string} name
 */
export function buckets(metrics, name) {
  const prefix = `${name}_bucket{le="`;
  return [...metrics]
    .filter(([series]) => series.startsWith(prefix))
    .map(([series, count]) => ({ bound: Number(series.slice(prefix.length, -2).replace("+Inf", "Infinity")), count }));
}

/**
 * Estimates a quantile as Prometheus does. Returns null for an empty histogram.
 * @param {{bound: number, count: number}[]} histogram
 * @param {number} fraction
 */
export function quantile(histogram, fraction) {
  const rank = fraction * (histogram.at(-1)?.count ?? 0);
  if (!(rank > 0)) return null;
  const index = histogram.findIndex(({ count }) => count >= rank);
  const [low, high] = [histogram[index - 1] ?? { bound: 0, count: 0 }, histogram[index]];
  if (high.bound === Infinity) return low.bound;
  return low.bound + ((high.bound - low.bound) * (rank - low.count)) / (high.count - low.count);
}
