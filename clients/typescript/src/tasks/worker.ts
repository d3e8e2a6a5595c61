/** Prepares a topic for its tasks, and dispatches the deliveries of its consumer by name. */

import { hostname } from "node:os";

import type { Chronon } from "../client.js";
import type { ConsumeOptions, Consumer } from "../consumer/consumer.js";
import { type Delivery, leaseOf } from "../consumer/delivery.js";
import { isAbortedBy, logError, reasonOf } from "../consumer/failures.js";
import type { Fields } from "../core/encode.js";
import { ConflictError, GiveUpError, InvalidRequestError, NotFoundError } from "../errors.js";
import type { GroupChanges, ScheduleOptions } from "../options.js";
import { checkValue } from "./arguments.js";
import { GROUP, metaOf, readArguments, readName } from "./envelope.js";
import { parseArguments, type TaskHandler, type TaskOptions } from "./task.js";

export interface Declaration {
  handler: TaskHandler<unknown>;
  parse: TaskOptions<unknown>["parse"];
  schedule: ScheduleOptions | undefined;
}

/** Workers of two versions that start together may each change the group's settings. */
const GROUP_UPDATES_MAX = 3;
const POSTPONEMENT_SECONDS_FIRST = 15;
const POSTPONEMENT_SECONDS_MAX = 3600;
const RESULT_BYTES_MAX = 64 << 10;

/** This worker lacks the task or takes other arguments. One of another version may know the call. */
class UnknownCallError extends Error {
  override name = "UnknownCallError";
}

/** One run of a worker. */
export class TaskWorker {
  private readonly consumer: Consumer;
  private readonly deadline = new AbortController();
  /** Each ends the wait for one running call. */
  private readonly interrupts = new Set<(reason: unknown) => void>();
  private callCount = 0;

  constructor(
    private readonly client: Chronon,
    private readonly topic: string,
    private readonly declarations: ReadonlyMap<string, Declaration>,
    private readonly settings: GroupChanges,
    options: ConsumeOptions,
  ) {
    const worker = `${hostname()}:${process.pid}`;
    this.consumer = client.consume(topic, GROUP, {
      ...settings,
      ...options,
      worker,
      signal: this.deadline.signal,
    });
  }

  /** Runs calls until `stop`, and returns their number. */
  async run(concurrency: number): Promise<number> {
    await this.declare();
    for (let updates = 0; ; updates++) {
      try {
        await this.consumer.run((delivery) => this.handle(delivery), { concurrency });
        return this.callCount;
      } catch (error) {
        const isRefusal = error instanceof ConflictError || error instanceof InvalidRequestError;
        if (!isRefusal || updates === GROUP_UPDATES_MAX) throw error;
        // Only a refusal leads to an update, so a worker with unchanged settings needs no right to it.
        await this.updateGroup(error);
      }
    }
  }

  /** Claims no more, and lets the running calls finish. */
  stop(): void {
    this.consumer.stop();
  }

  /** Gives the running calls back. The process must then exit, or they would run twice at once. */
  abandon(): void {
    this.deadline.abort();
    // The consumer releases a delivery whose handler throws its signal's reason.
    for (const interrupt of this.interrupts) interrupt(this.deadline.signal.reason);
  }

  private async declare(): Promise<void> {
    try {
      await this.client.groups.list(this.topic);
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      await this.client.topics.create(this.topic);
    }
    for (const [name, { schedule }] of this.declarations) {
      if (schedule)
        await this.client.schedules.set(this.topic, name, {}, { ...schedule, meta: metaOf(name) });
    }
  }

  private async updateGroup(refusal: Error): Promise<void> {
    try {
      await this.client.groups.update(this.topic, GROUP, this.settings);
    } catch (error) {
      throw error instanceof NotFoundError ? refusal : error;
    }
  }

  /** Tells the consumer how to settle the delivery, and throws the call's failure. */
  private async handle(delivery: Delivery): Promise<void> {
    this.deadline.signal.throwIfAborted();
    this.callCount += 1;
    const lease = leaseOf(delivery);
    try {
      lease.result = resultFields(delivery, await this.untilDeadline(this.call(delivery)));
    } catch (error) {
      if (isAbortedBy(error, delivery.signal)) {
        // The renewal has reported the cause, and nothing is left to settle.
        lease.isSettled = true;
        return;
      }
      if (error instanceof GiveUpError) {
        lease.retry = { giveUp: true };
      } else if (error instanceof UnknownCallError) {
        lease.retry = { retryIn: { seconds: postponementSeconds(delivery.attempt) } };
      }
      throw error;
    }
  }

  private async call(delivery: Delivery): Promise<unknown> {
    const name = readName(delivery);
    let args: unknown = readArguments(delivery);
    const declaration = this.declarations.get(name);
    if (!declaration) throw new UnknownCallError(`this worker has no task ${JSON.stringify(name)}`);
    try {
      args = parseArguments(name, declaration.parse, args);
    } catch (cause) {
      throw new UnknownCallError((cause as TypeError).message, { cause });
    }
    return await declaration.handler(args, delivery);
  }

  private untilDeadline(call: Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.interrupts.add(reject);
      void call.then(resolve, reject).finally(() => this.interrupts.delete(reject));
    });
  }
}

/** Encodes a result, or leaves it out: the work is done, and must not run again for its result. */
function resultFields({ id }: Delivery, value: unknown): Fields | undefined {
  if (value === undefined) return { result: null };
  try {
    checkValue(value, "the result");
    const text = JSON.stringify(value);
    const size = Buffer.byteLength(text);
    if (size > RESULT_BYTES_MAX) {
      throw new RangeError(`the result has ${size} bytes, and the limit is ${RESULT_BYTES_MAX}`);
    }
    // The program may change the value before it is sent.
    return { result: JSON.parse(text) };
  } catch (error) {
    logError(
      `chronon: call ${JSON.stringify(id)} has succeeded, but its result is not stored:`,
      reasonOf(error),
    );
    return undefined;
  }
}

/** Returns a wait that outlasts a deployment within the attempts, however short the group's backoff is. */
function postponementSeconds(attempt: number): number {
  return Math.min(POSTPONEMENT_SECONDS_FIRST * 2 ** (attempt - 1), POSTPONEMENT_SECONDS_MAX);
}
