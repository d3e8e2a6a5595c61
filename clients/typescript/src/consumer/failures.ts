/** Examines what a handler has thrown. That may be any value, even one that throws when it is read. */

import { inspect } from "node:util";

const CAUSES_MAX = 8;

/** Returns true if this signal has aborted the handler. Any other abort is a failure of the job. */
export function isAbortedBy(thrown: unknown, signal: AbortSignal | undefined): boolean {
  if (!signal?.aborted) return false;
  try {
    return thrown === signal.reason || (thrown instanceof Error && thrown.cause === signal.reason);
  } catch {
    return false;
  }
}

export function reasonOf(thrown: unknown): string {
  try {
    return thrown instanceof Error ? String(thrown) : inspect(thrown);
  } catch {
    return "a thrown value whose text cannot be shown";
  }
}

/** Returns the stack trace of an error and of its causes. */
export function stackOf(thrown: unknown): string | undefined {
  try {
    const stacks = [];
    for (let error = thrown; error instanceof Error && stacks.length < CAUSES_MAX; error = error.cause) {
      stacks.push(String(error.stack));
    }
    return stacks.join("\nCaused by: ") || undefined;
  } catch {
    return undefined;
  }
}

export function logError(heading: string, ...values: unknown[]): void {
  try {
    // The heading has an event's id, which must not act as a format.
    console.error("%s", heading, ...values);
  } catch {
    console.error("%s", heading, ...values.map(reasonOf));
  }
}
