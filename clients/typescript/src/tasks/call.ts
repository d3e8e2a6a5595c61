/** A stored call of a task, by which its caller waits for the result or cancels it. */

import type { Chronon } from "../client.js";
import { CallFailedError, DuplicateCallError, MissingResultError } from "../errors.js";
import type { Outcome, Receipt, Stage, State } from "../models.js";
import type { Abortable } from "../options.js";
import { GROUP } from "./envelope.js";
import { checkOptions } from "./options.js";
import { readValue, type Schema } from "./schema.js";

export interface ResultOptions extends Abortable {
  /** The time after which the wait ends with a `TimeoutError`. The call then goes on. */
  timeoutMs?: number;
}

/** The receipt of a call. Only the task's option `result` checks the result against `R`. */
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

export function callOf<R>(client: Chronon, receipt: Receipt, schema: Schema | undefined): Call<R> {
  return {
    ...receipt,
    result: async (options = {}) =>
      (await convertResult(await awaitResult(client, receipt, options), schema, receipt.id)) as R,
    cancel: () => client.events.cancelUnfinished(receipt.topic, receipt.id),
  };
}

/** Returns the error of a call that will not run. A new call and a harmless repeat have none. */
export function refusalOf(receipt: Receipt, remedy: string): DuplicateCallError | undefined {
  const { id, status, state, differs } = receipt;
  const hasFailed = state === "cancelled" || state === "dead" || state === "expired";
  if (status !== "duplicate" || !(hasFailed || differs)) return undefined;
  const obstacle = hasFailed ? `is ${state}` : "has another task or other arguments";
  return new DuplicateCallError(
    `the id ${JSON.stringify(id)} belongs to a call that ${obstacle}; ${remedy}`,
    receipt,
  );
}

export async function convertResult(json: unknown, schema: Schema | undefined, id: string): Promise<unknown> {
  const subject = `the result of call "${id}" does not fit`;
  const reading = readValue(schema, json, subject);
  // A task that returns nothing has the result null.
  return json === null ? reading.catch(() => readValue(schema, undefined, subject)) : reading;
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

export function stateOf({ status, deliveries }: Outcome): State {
  return deliveries.find(({ group }) => group === GROUP)?.status ?? status;
}

/** Returns the result of a call that has ended, or throws the reason why it has none. */
export function resultOf(outcome: Outcome): unknown {
  const { id, results, mayLackResults, deliveries } = outcome;
  const last = results.at(-1);
  // A node shows a string with many control characters as bytes.
  if (last) return last.result instanceof Uint8Array ? Buffer.from(last.result).toString() : last.result;
  const delivery = deliveries.find(({ group }) => group === GROUP);
  const state = stateOf(outcome);
  if (state === "processed") {
    const cause = mayLackResults ? "newer results have displaced it" : "see the worker's log";
    throw new MissingResultError(`call "${id}" has succeeded, but its result is not stored; ${cause}`);
  }
  const failure = delivery?.attempts.findLast(({ outcome }) => outcome === "failed");
  const reason = failure ? `; its last failure was ${failure.reason}` : "";
  throw new CallFailedError(`call "${id}" is ${state}${reason}`, state, failure?.stack);
}
