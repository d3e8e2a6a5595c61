// Tracks the partitions that are down, and that the node has therefore left out of its answers.

/** @type {WeakMap<AbortSignal, Set<number>>} */
const bySignal = new WeakMap();
/** @type {number[]} */
let missingFromPage = [];

/**
 * @param {AbortSignal} signal It stands for one poll or one action.
 * @param {number[]} partitions
 */
export function noteLeftOut(signal, partitions) {
  if (partitions.length > 0) bySignal.set(signal, new Set([...leftOut(signal), ...partitions]));
}

/**
 * Returns the partitions that any answer under this signal has left out.
 * @param {AbortSignal} signal
 */
export function leftOut(signal) {
  return [...(bySignal.get(signal) ?? [])].sort((one, other) => one - other);
}

/** @param {number[]} partitions Those that the data on the screen lacks. */
export function setMissingPartitions(partitions) {
  missingFromPage = partitions;
}

export function missingPartitions() {
  return missingFromPage;
}

/** Returns true if the lists on the screen may lack rows, and the counts may be too low. */
export function isPartial() {
  return missingFromPage.length > 0;
}
