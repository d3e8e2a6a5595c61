/** A stored call of a task, by which its caller waits for the result or cancels it. */

import type { Chronon } from "../client.js";
import { CallFailedError, MissingResultError } from "../errors.js";
import type { Outcome, Receipt, Stage } from "../models.js";
import type { Abortable } from "../options.js";
import { checkOptions } from "./arguments.js";
import { GROUP } from "./envelope.js";

export interface ResultOptions extends Abortable {
  /** The time after which the wait ends with a `TimeoutError`. The call then goes on. */
  timeoutMs?: number;
}

/** The receipt of a call. The client does not check the result against `R`. */
export interface Call<R = unknown> extends Receipt {
  /**
   * Waits through all attempts, and returns what the task has returned; `undefined` arrives as null. Throws
   * `CallFailedError` if the call has ended otherwise, and `MissingResultError` if its result is not stored.
   */
  result: (options?: ResultOptions) => Promise<R>;
  /** Cancels the call, as `events.cancelUnfinished` does. Throws `NotScheduledError` if it has ended. */
  cancel: () => Promise<Stage | undefined>;
}

/** Well below the timeouts of proxies. */
const POLL_MS_MAX = 20_000;

export function callOf<R>(client: Chronon, receipt: Receipt): Call<R> {
  return {
    ...receipt,
    result: (options = {}) => awaitResult(client, receipt, options) as Promise<R>,
    cancel: () => client.events.cancelUnfinished(receipt.topic, receipt.id),
  };
}

async function awaitResult(
  client: Chronon,
  { topic, id }: Receipt,
  options: ResultOptions,
): Promise<unknown> {
  checkOptions("result", options, ["timeoutMs", "signal"]);
  const { timeoutMs = Infinity, signal } = options;
  if (!(timeoutMs >= 0)) throw new RangeError(`timeoutMs ${timeoutMs} must be zero or more`);
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const milliseconds = Math.min(Math.max(0, deadline - performance.now()), POLL_MS_MAX);
    const outcome = await client.events.outcome(topic, id, { group: GROUP, wait: { milliseconds }, signal });
    if (outcome.finished) return resultOf(outcome);
    if (performance.now() >= deadline) {
      throw new DOMException(`call "${id}" is still ${outcome.status} after ${timeoutMs} ms`, "TimeoutError");
    }
  }
}

function resultOf({ id, status, results, mayLackResults, deliveries }: Outcome): unknown {
  const last = results.at(-1);
  // A node shows a string with many control characters as bytes.
  if (last) return last.result instanceof Uint8Array ? Buffer.from(last.result).toString() : last.result;
  const delivery = deliveries.find(({ group }) => group === GROUP);
  const state = delivery?.status ?? status;
  if (state === "processed") {
    const cause = mayLackResults ? "newer results have displaced it" : "see the worker's log";
    throw new MissingResultError(`call "${id}" has succeeded, but its result is not stored; ${cause}`);
  }
  const failure = delivery?.attempts.findLast(({ outcome }) => outcome === "failed");
  const reason = failure ? `; its last failure was ${failure.reason}` : "";
  throw new CallFailedError(`call "${id}" is ${state}${reason}`, state, failure?.stack);
}
