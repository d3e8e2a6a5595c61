/** Runs one attempt of a call in this process. */

import { AsyncLocalStorage } from "node:async_hooks";

import type { Chronon } from "../client.js";
import type { Delivery, Lease } from "../consumer/delivery.js";
import { isAbortedBy, logError, reasonOf, stackOf } from "../consumer/failures.js";
import { stringify } from "../core/json.js";
import { GiveUpError, PostponeError } from "../errors.js";
import type { Declaration, Declarations, RunHook, TaskRun } from "./declarations.js";
import { describeCall, readArguments, readName } from "./envelope.js";
import type { Verdict } from "./policy.js";
import { checkFit, readValue } from "./schema.js";
import { requirePreviousSuccess } from "./steps.js";
import { lostTypesOf } from "./values.js";

export interface Ending {
  verdict: Verdict;
  /** The error to report. A lost lease has none, because its renewal has reported it. */
  failure?: { error: unknown };
  /** The end of a handler that was asked to stop, and has not. */
  straggler?: Promise<unknown>;
}

interface Program {
  client: Chronon;
  declarations: Declarations;
}

/** The place where a worker's calls run. */
export interface Runner {
  run: (lease: Lease) => Promise<Ending>;
}

/** The attempt on whose behalf some code runs. Its timers and sockets may outlast it. */
export const currentAttempt = new AsyncLocalStorage<{ lease: Lease; hasEnded: boolean }>();

/** The time that a handler gets to stop after its signal has aborted. */
export const STOP_MS_MAX = 1000;
const RESULT_BYTES_MAX = 64 << 10;

class UnknownCallError extends Error {
  override name = "UnknownCallError";
}

/** Resolves when the handler has ended, or shortly after the delivery's signal has aborted. */
export async function runAttempt(program: Program, lease: Lease): Promise<Ending> {
  const { signal } = lease.delivery;
  const attempt = { lease, hasEnded: false };
  const patience = Promise.withResolvers<never>();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const onAbort = () => (timer = setTimeout(() => patience.reject(signal.reason), STOP_MS_MAX));
  const running = new Set<Promise<unknown>>();
  const bound = <T>(work: Promise<T>): Promise<T> => {
    const forget = () => running.delete(work);
    running.add(work);
    work.then(forget, forget);
    return Promise.race([work, patience.promise]);
  };
  let ending: Ending;
  try {
    signal.throwIfAborted();
    signal.addEventListener("abort", onAbort);
    const resultJson = await bound(currentAttempt.run(attempt, call, program, lease.delivery, bound));
    ending = { verdict: { kind: "succeeded", resultJson } };
  } catch (error) {
    ending = endingOf(error);
    if (isAbortedBy(error, signal)) ending.failure = undefined;
  }
  attempt.hasEnded = true;
  clearTimeout(timer);
  signal.removeEventListener("abort", onAbort);
  if (lease.fault) ending = endingOf(lease.fault.error);
  if (running.size > 0) ending.straggler = Promise.allSettled(running);
  return ending;
}

export function endingOf(error: unknown): Ending {
  const reason = reasonOf(error);
  // Even `instanceof` throws for a revoked proxy.
  const known = Error.isError(error) ? error : undefined;
  if (known instanceof PostponeError) return { verdict: { kind: "postponed", delayMs: known.delayMs } };
  if (known instanceof UnknownCallError) {
    return { verdict: { kind: "unknown", reason: known.message }, failure: { error } };
  }
  const isFinal = known instanceof GiveUpError;
  return { verdict: { kind: "failed", reason, stack: stackOf(error), isFinal }, failure: { error } };
}

/** Returns the result as JSON. The hooks see the end of their patience as a failure of the handler. */
async function call(
  { client, declarations: { tasks, runHooks } }: Program,
  delivery: Delivery,
  bound: (work: Promise<unknown>) => Promise<unknown>,
): Promise<string | undefined> {
  const task = readName(delivery);
  const json = readArguments(delivery);
  const declaration = tasks.get(task);
  if (!declaration) throw new UnknownCallError(`this worker has no task ${JSON.stringify(task)}`);
  let args: unknown;
  try {
    args = await readValue(declaration.args, json, `task "${task}": the arguments do not fit`);
  } catch (cause) {
    throw new UnknownCallError(reasonOf(cause), { cause });
  }
  if (delivery.step === "final" && delivery.meta.previous !== undefined)
    await requirePreviousSuccess(client, delivery);
  const handle = () => bound(Promise.try(declaration.handler, args, delivery));
  return encodeResult(declaration, delivery, await runWithin(runHooks, { task, args, delivery }, handle));
}

/** The first hook is the outermost. */
async function runWithin(hooks: RunHook[], run: TaskRun, handle: () => Promise<unknown>): Promise<unknown> {
  const [hook, ...inner] = hooks;
  if (!hook) return handle();
  let outcome: Promise<unknown> | undefined;
  await hook(run, () => {
    outcome ??= runWithin(inner, run, handle);
    // The failure is thrown below. It must not count as a stray one while the hook does other work.
    outcome.catch(() => {});
    return outcome;
  });
  if (!outcome) throw new Error("a hook of aroundRun has returned without calling next");
  return outcome;
}

/** Encodes a result, or leaves it out: the work is done, and must not run again for its result. */
async function encodeResult(
  { result }: Declaration,
  delivery: Delivery,
  value: unknown,
): Promise<string | undefined> {
  try {
    lostTypesOf(value ?? null, "result");
    const json = stringify(value ?? null);
    const size = Buffer.byteLength(json);
    if (size > RESULT_BYTES_MAX) {
      throw new RangeError(`the result has ${size} bytes, and the limit is ${RESULT_BYTES_MAX}`);
    }
    await checkFit(result, value, "the result does not fit");
    return json;
  } catch (error) {
    logError(
      `chronon: ${describeCall(delivery)} has succeeded, but its result is not stored:`,
      reasonOf(error),
    );
    return undefined;
  }
}
