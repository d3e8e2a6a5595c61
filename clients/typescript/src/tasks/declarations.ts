/** All that a program declares about the tasks of one topic. */

import type { Delivery } from "../consumer/delivery.js";
import type { JobOptions, ScheduleOptions } from "../options.js";
import type { Terms } from "./policy.js";
import type { Schema } from "./schema.js";

/** The function of a task. */
export type TaskHandler<A, R = unknown> = (args: A, delivery: Delivery) => R;

/** A call that is about to be sent. A hook may change its `meta`. */
export interface OutgoingCall {
  readonly topic: string;
  readonly task: string;
  readonly args: unknown;
  meta: Record<string, string>;
}

/** One attempt of a call. */
export interface TaskRun {
  readonly task: string;
  readonly args: unknown;
  readonly delivery: Delivery;
}

/** Runs in the caller before each call is sent. If it throws, so does `enqueue`. */
export type EnqueueHook = (call: OutgoingCall) => void;

/** Wraps each run, and must call `next` once. It can fail a run by throwing, but cannot hide a failure. */
export type RunHook = (run: TaskRun, next: () => Promise<unknown>) => unknown;

export interface Declaration {
  name: string;
  handler: TaskHandler<unknown>;
  args: Schema | undefined;
  result: Schema | undefined;
  job: JobOptions;
  terms: Terms;
  schedule: ScheduleOptions | undefined;
}

export interface Declarations {
  tasks: Map<string, Declaration>;
  enqueueHooks: EnqueueHook[];
  runHooks: RunHook[];
}
