/** Tells a partial result from a whole one. */

/** Returns true if a model or a list leaves out partitions that are down. */
export function isPartial<T extends object>(result: T): result is T & { unavailablePartitions: number[] } {
  return "unavailablePartitions" in result;
}
