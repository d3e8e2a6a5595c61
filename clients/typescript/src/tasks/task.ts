/** A declared task, and the ways to call it. */

import { content } from "../core/encode.js";
import { parseJson, stringify } from "../core/json.js";
import { BatchError, ChrononError } from "../errors.js";
import type { Receipt, Schedule } from "../models.js";
import type { NewEvent, ScheduleOptions } from "../options.js";
import { batchError } from "../publish.js";
import { type Call, callOf, refusalOf } from "./call.js";
import type { Declaration, Declarations } from "./declarations.js";
import { checkMeta, metaOf } from "./envelope.js";
import {
  CALL_OPTIONS,
  type CallOptions,
  checkOptions,
  COMMON_CALL_OPTIONS,
  type CommonCallOptions,
  type NewCall,
  STEP_OPTIONS,
  type StepOptions,
  withDefaults,
} from "./options.js";
import { checkFit, type Schema } from "./schema.js";
import { type Destination, withTopic } from "./topic.js";

interface Built {
  event: NewEvent;
  /** The check of the arguments, if the schema is asynchronous. */
  fit: void | Promise<void>;
}

interface Registry extends Destination {
  readonly declarations: Declarations;
}

const REMEDY =
  "give another id, `replace: true` for a scheduled or cancelled call, or `debounce: true` for any";

/** A call that is not sent yet, for `fanOut` and `chain`. */
export class PreparedCall<R = unknown> {
  /** Only carries the type of the result. */
  declare protected readonly resultType?: R;
  /** @internal */
  readonly event: NewEvent;
  /** @internal */
  readonly fit: void | Promise<void>;
  /** @internal */
  readonly resultSchema: Schema | undefined;
  readonly topic: string;
  readonly task: string;

  /** @internal */
  constructor(topic: string, { name, result }: Declaration, { event, fit }: Built) {
    this.topic = topic;
    this.task = name;
    this.resultSchema = result;
    // The program may change the arguments before the call is sent.
    this.event = { ...event, payload: parseJson(stringify(event.payload)) };
    this.fit = fit;
    // The sender throws this error. Until then it must not count as unhandled.
    fit?.catch(() => {});
  }
}

/** A task whose callers give `A`, and get `R`. */
export class Task<A, R = unknown> {
  readonly name: string;
  /** @internal */
  readonly declaration: Declaration;

  /** @internal */
  constructor(
    private readonly registry: Registry,
    declaration: Declaration,
  ) {
    this.declaration = declaration;
    this.name = declaration.name;
  }

  /** Stores a call for a worker. Throws a `TypeError` for bad arguments, and `DuplicateCallError` for a taken id. */
  async enqueue(args: A, options: CallOptions = {}): Promise<Call<R>> {
    checkOptions("enqueue", options, CALL_OPTIONS);
    const { replace, debounce, maxWait, signal, ...common } = options;
    if ((replace || debounce) && !common.id) {
      throw new TypeError("replace and debounce need an id, which names the call to replace");
    }
    if (maxWait !== undefined && !replace && !debounce)
      throw new TypeError("maxWait needs replace or debounce");
    const { event, fit } = this.build(args, common);
    // Without a wait here, the arguments are read before the caller can change them.
    if (fit) await fit;
    const receipt = await withTopic(this.registry, () =>
      this.send(event, { replace, debounce, maxWait, signal }),
    );
    const call = this.accept(receipt);
    if (call instanceof ChrononError) throw call;
    return call;
  }

  /** Checks all calls, and then stores them in few requests. If only some are stored, `BatchError` tells which. */
  async enqueueMany(calls: Iterable<NewCall<A>>, options: { signal?: AbortSignal } = {}): Promise<Call<R>[]> {
    checkOptions("enqueueMany", options, ["signal"]);
    const events: NewEvent[] = [];
    for (const call of calls) {
      if (typeof call !== "object" || call === null)
        throw new TypeError("enqueueMany takes objects such as { args, id }");
      checkOptions("each call of enqueueMany", call, ["args", ...COMMON_CALL_OPTIONS]);
      const { args, ...common } = call as NewCall<unknown>;
      const { event, fit } = this.build(args, common);
      if (fit) await fit;
      events.push(event);
    }
    const { client, topic } = this.registry;
    const receipts = await withTopic(this.registry, () => client.publishBatch(topic, events, options)).catch(
      (error: unknown) => {
        if (error instanceof BatchError) return error.results;
        throw error;
      },
    );
    const results = receipts.map((each) => (each instanceof ChrononError ? each : this.accept(each)));
    const error = batchError(results);
    if (error) throw error;
    return results as Call<R>[];
  }

  /** Checks a call, and returns it as a step for `fanOut` or `chain`. */
  prepare(args: A, options: StepOptions = {}): PreparedCall<R> {
    checkOptions("prepare", options, STEP_OPTIONS);
    return new PreparedCall(this.registry.topic, this.declaration, this.build(args, options));
  }

  /** Sets a schedule that calls the task with these arguments, until `client.schedules.delete`. */
  async schedule(name: string, args: A, options: ScheduleOptions): Promise<Schedule> {
    const { client, topic, declarations } = this.registry;
    if (!options) throw new TypeError("give the arguments, and then options with `cron` or `every`");
    if (declarations.tasks.get(name)?.schedule) {
      throw new TypeError(`the schedule "${name}" belongs to the cron of that task; give another name`);
    }
    const payload = args === undefined ? {} : args;
    checkMeta(options.meta ?? {});
    const meta = { ...options.meta, ...metaOf(this.name, payload) };
    await this.checkArguments(payload);
    const terms = { ...withDefaults(options, this.declaration.job), meta };
    return withTopic(this.registry, () => client.schedules.set(topic, name, payload, terms));
  }

  private send(
    { payload, ...fields }: NewEvent,
    { replace, debounce, maxWait, signal }: CallOptions,
  ): Promise<Receipt> {
    const { client, topic } = this.registry;
    const { id, ...terms } = fields;
    if (id && (replace || debounce)) {
      const timing = terms.in === undefined && terms.at === undefined ? { in: "0s" } : {};
      return client.events.replace(
        topic,
        id,
        payload,
        Object.assign(terms, timing, { debounce, maxWait, signal }),
      );
    }
    // The signal must not end the request of other calls.
    if (signal) return client.publish(topic, payload, { ...fields, signal });
    return client.batcher.publish(topic, content(payload, fields));
  }

  private build(args: unknown, options: CommonCallOptions): Built {
    const { topic, declarations } = this.registry;
    const payload = args === undefined ? {} : args;
    const ownMeta = metaOf(this.name, payload);
    checkMeta(options.meta ?? {});
    const call = { topic, task: this.name, args: payload, meta: { ...options.meta } };
    for (const hook of declarations.enqueueHooks) {
      const returned: unknown = hook(call);
      if (returned instanceof Promise) throw new TypeError("a hook of onEnqueue must not be async");
      checkMeta(call.meta);
    }
    const meta = { ...call.meta, ...ownMeta };
    const compare = options.id === undefined ? undefined : true;
    const event = { ...withDefaults(options, this.declaration.job), payload, meta, compare };
    return { event, fit: this.checkArguments(payload) };
  }

  private checkArguments(payload: unknown): void | Promise<void> {
    return checkFit(this.declaration.args, payload, `task "${this.name}": the arguments do not fit`);
  }

  private accept(receipt: Receipt): Call<R> | ChrononError {
    return refusalOf(receipt, REMEDY) ?? callOf(this.registry.client, receipt, this.declaration.result);
  }
}
