/** A declared task, and the way to call it. */

import type { Chronon } from "../client.js";
import type { Delivery } from "../consumer/delivery.js";
import { reasonOf } from "../consumer/failures.js";
import type { Receipt } from "../models.js";
import type { Abortable, Span, Timing } from "../options.js";
import { checkArguments } from "./arguments.js";
import { metaOf } from "./envelope.js";

export type TaskHandler<A> = (args: A, delivery: Delivery) => unknown;

export interface TaskOptions<A> {
  /** Has each worker declare a schedule of the task's name, which calls the task with `{}`. */
  cron?: string;
  /** The IANA time zone of `cron`. The default is UTC. */
  zone?: string;
  /** Returns the arguments, or throws if they do not fit. It runs at the call, and again in the worker. */
  parse?: (args: unknown) => A;
}

/** The options of one call. They mean the same as in `publish`. */
export type CallOptions = Timing & Abortable & { id?: string; ttl?: Span };

const CALL_OPTIONS = ["in", "at", "zone", "id", "ttl", "signal"];

export class Task<A> {
  /** @internal */
  constructor(
    private readonly destination: { readonly topic: string; readonly client: Chronon },
    readonly name: string,
    private readonly parse: TaskOptions<unknown>["parse"],
  ) {}

  /** Stores a call for a worker. Throws a `TypeError` or a `RangeError` for bad arguments. */
  async enqueue(args: A, options: CallOptions = {}): Promise<Receipt> {
    checkOptions("enqueue", options, CALL_OPTIONS);
    const payload = args === undefined ? {} : args;
    checkArguments(this.name, payload);
    parseArguments(this.name, this.parse, payload);
    const { client, topic } = this.destination;
    return client.publish(topic, payload, { ...options, meta: metaOf(this.name) });
  }
}

export function parseArguments(name: string, parse: TaskOptions<unknown>["parse"], args: unknown): unknown {
  try {
    return parse ? parse(args) : args;
  } catch (cause) {
    throw new TypeError(`task "${name}": the arguments do not fit: ${reasonOf(cause)}`, { cause });
  }
}

export function checkOptions(receiver: string, options: object, names: string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`${receiver} takes the options ${names.join(", ")}, and not "${unknown}"`);
  }
}
