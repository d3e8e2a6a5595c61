/** The options of tasks and calls. */

import type { Overlap } from "../models.js";
import type { Abortable, JobOptions, Span, Timing } from "../options.js";
import type { Schema } from "./schema.js";

/** The options of a task that takes `A`, and whose callers give `I`. Its `JobOptions` apply to every call. */
export interface TaskOptions<A, I = A> extends JobOptions {
  /** Has the workers keep a schedule of the task's name, which calls the task with `{}`. */
  cron?: string;
  /** The IANA time zone of `cron`. The default is UTC. */
  zone?: string;
  /** With "skip", a run of `cron` is skipped while the last is unfinished. */
  overlap?: Overlap;
  /** Checks the arguments at the call, and converts them in the worker. */
  args?: Schema<I, A>;
  /** A function in place of `args`. It returns the arguments, or throws if they do not fit. */
  parse?: (args: unknown) => A;
}

/** The options that each way to enqueue takes. They mean the same as in `publish`. */
export type CommonCallOptions = Timing &
  JobOptions & { id?: string; ttl?: Span; meta?: Record<string, string> };

/** The options of one call. They override those of the task. */
export type CallOptions = CommonCallOptions &
  Abortable & {
    /** Take the place of the scheduled or cancelled call of this `id`. */
    replace?: boolean;
    /** Replace, even if the last call has fallen due. An attempt that may have worked is not retried. */
    debounce?: boolean;
    /** A series of replacements is due at most this long after its first was accepted. */
    maxWait?: Span;
  };

/** A call for `enqueueMany`. */
export type NewCall<A> = CommonCallOptions & (undefined extends A ? { args?: A } : { args: A });

/** The options of one step of a fan-out or a chain. */
export type StepOptions = JobOptions & { ttl?: Span; meta?: Record<string, string> };

export const JOB_OPTIONS = "priority flow maxAttempts backoff maxBackoff backoffJitter timeout".split(" ");
export const TASK_OPTIONS = ["cron", "zone", "overlap", "args", "result", "parse", ...JOB_OPTIONS];
export const STEP_OPTIONS = ["ttl", "meta", ...JOB_OPTIONS];
export const COMMON_CALL_OPTIONS = ["in", "at", "zone", "id", ...STEP_OPTIONS];
export const CALL_OPTIONS = [...COMMON_CALL_OPTIONS, "signal", "replace", "debounce", "maxWait"];

export function checkOptions(receiver: string, options: object, names: string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`${receiver} takes the options ${names.join(", ")}, and not "${unknown}"`);
  }
}

/** Returns the options of a task, overridden by those of a call that are defined. */
export function withDefaults<T extends object>(options: T, defaults: JobOptions): T & JobOptions {
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  return { ...defaults, ...(Object.fromEntries(given) as T) };
}
