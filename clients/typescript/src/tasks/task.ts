/** A declared task, and the way to call it. */

import type { Chronon } from "../client.js";
import type { Delivery } from "../consumer/delivery.js";
import { reasonOf } from "../consumer/failures.js";
import type { Overlap } from "../models.js";
import type { Abortable, JobOptions, Span, Timing } from "../options.js";
import { checkArguments, checkOptions } from "./arguments.js";
import { type Call, callOf } from "./call.js";
import { metaOf } from "./envelope.js";

export type TaskHandler<A, R = unknown> = (args: A, delivery: Delivery) => R;

/** The `JobOptions` apply to every call. */
export interface TaskOptions<A> extends JobOptions {
  /** Has each worker declare a schedule of the task's name, which calls the task with `{}`. */
  cron?: string;
  /** The IANA time zone of `cron`. The default is UTC. */
  zone?: string;
  /** With "skip", a run of `cron` is skipped while the last is unfinished. */
  overlap?: Overlap;
  /** Returns the arguments, or throws if they do not fit. It runs at the call, and again in the worker. */
  parse?: (args: unknown) => A;
}

/** The options of one call. They mean the same as in `publish`, and override those of the task. */
export type CallOptions = Timing & JobOptions & Abortable & { id?: string; ttl?: Span };

export const JOB_OPTIONS = "priority flow maxAttempts backoff maxBackoff backoffJitter timeout".split(" ");
const CALL_OPTIONS = ["in", "at", "zone", "id", "ttl", "signal", ...JOB_OPTIONS];

export class Task<A, R = unknown> {
  /** @internal */
  constructor(
    private readonly destination: { readonly topic: string; readonly client: Chronon },
    readonly name: string,
    private readonly parse: TaskOptions<unknown>["parse"],
    private readonly job: JobOptions,
  ) {}

  /** Stores a call for a worker. Throws a `TypeError` or a `RangeError` for bad arguments. */
  async enqueue(args: A, options: CallOptions = {}): Promise<Call<R>> {
    checkOptions("enqueue", options, CALL_OPTIONS);
    const payload = args === undefined ? {} : args;
    checkArguments(this.name, payload);
    parseArguments(this.name, this.parse, payload);
    const { client, topic } = this.destination;
    const given = Object.entries(options).filter(([, value]) => value !== undefined);
    const merged = { ...this.job, ...Object.fromEntries(given), meta: metaOf(this.name) };
    return callOf(client, await client.publish(topic, payload, merged));
  }
}

export function parseArguments(name: string, parse: TaskOptions<unknown>["parse"], args: unknown): unknown {
  try {
    return parse ? parse(args) : args;
  } catch (cause) {
    throw new TypeError(`task "${name}": the arguments do not fit: ${reasonOf(cause)}`, { cause });
  }
}
