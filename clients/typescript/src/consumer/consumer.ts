/** Consumes events. A consumer claims only as many as it can start at once, so none waits in a buffer. */

import { inspect } from "node:util";

import { UNPARSED } from "../core/decode.js";
import { encode, type Fields, path } from "../core/encode.js";
import { sleep } from "../core/timers.js";
import type { Transport } from "../core/transport.js";
import { ChrononError, LeaseLostError } from "../errors.js";
import type { GroupOptions } from "../options.js";
import { type Delivery, Lease } from "./delivery.js";
import { Renewer } from "./renewer.js";

export interface ConsumeOptions extends GroupOptions {
  /** End once no event is ready, instead of waiting for more. */
  untilIdle?: boolean;
  /** The name of this member of the group. */
  worker?: string;
  /** Stops the consumer, as `stop` does. */
  signal?: AbortSignal;
  /**
   * Gets the errors that the consumer survives: those of handlers, renewals and settlements, and
   * outages. The default is `console.error`.
   */
  onError?: (error: unknown, delivery?: Delivery) => void;
}

export type Handler<T = unknown> = (delivery: Delivery<T>) => unknown;

/**
 * A claim is never interrupted, because its deliveries would be lost until their leases end. So this
 * is also the time that an idle consumer needs to stop.
 */
const POLL_MS = 2000;
const OUTAGE_PAUSE_MS = 1000;
const CONCURRENCY_MAX = 1000;

/**
 * A member of a consumer group. Call `run(handler)`, or iterate with `for await`.
 *
 * The loop acknowledges a delivery when it asks for the next one. An iterator cannot tell `break` from
 * `throw`, so both fail the delivery. To leave after a success, call `stop`, or `ack` before `break`.
 */
export class Consumer<T = unknown> implements AsyncIterable<Delivery<T>> {
  private readonly route: string;
  private readonly body: Fields;
  private readonly renewer: Renewer<T>;
  private needsStartTime: boolean;
  private wasStopped = false;

  /** @internal */
  constructor(
    private readonly transport: Transport,
    topics: string | readonly string[],
    group: string,
    private readonly options: ConsumeOptions,
  ) {
    const groupOptions = encode({ ...options, untilIdle: undefined, worker: undefined, onError: undefined });
    this.body = { ...UNPARSED, worker: options.worker, options: groupOptions };
    if (typeof topics === "string" && !topics.endsWith("*")) {
      this.route = path("topics", topics, "groups", group, "claim");
    } else {
      this.route = path("groups", group, "claim");
      this.body.topics = [topics].flat();
    }
    this.needsStartTime = options.from === "latest" && [topics].flat().some((topic) => topic.endsWith("*"));
    this.renewer = new Renewer(transport, (error, delivery) => this.report(error, delivery));
  }

  /**
   * Calls the handler for each delivery until `stop`, up to `concurrency` at a time. A return
   * acknowledges the delivery. An exception goes to `onError`, and fails the delivery.
   */
  async run(handler: Handler<T>, { concurrency = 1 }: { concurrency?: number } = {}): Promise<void> {
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new RangeError(`concurrency ${concurrency} must be a whole number from 1 to ${CONCURRENCY_MAX}`);
    }
    const running = new Set<Promise<void>>();
    let onFinished = () => {};
    try {
      while (!this.isStopped()) {
        const runningBefore = running.size;
        const leases = await this.claim(concurrency - runningBefore);
        const isIdle = leases.length === 0 && this.options.untilIdle;
        // A handler that has finished during the claim may have made another event ready.
        if (isIdle && runningBefore === 0) return;
        for (const lease of leases) {
          const task = this.handle(handler, lease).finally(() => {
            running.delete(task);
            onFinished();
          });
          running.add(task);
        }
        if (running.size === concurrency || (isIdle && running.size === runningBefore)) {
          await new Promise<void>((resolve) => (onFinished = resolve));
        }
      }
    } finally {
      await Promise.all(running);
    }
  }

  /** Ends `run` or the loop after the current deliveries. */
  stop(): void {
    this.wasStopped = true;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void> {
    while (!this.isStopped()) {
      const [lease] = await this.claim(1);
      if (!lease && this.options.untilIdle) return;
      if (!lease) continue;
      let settle = () => lease.delivery.fail("the consumer left its loop before acknowledging");
      try {
        yield lease.delivery;
        settle = lease.delivery.ack;
      } finally {
        await this.finish(lease, settle);
      }
    }
  }

  private isStopped(): boolean {
    return this.wasStopped || this.options.signal?.aborted === true;
  }

  private async claim(count: number): Promise<Lease<T>[]> {
    const waitMs = this.options.untilIdle ? 0 : POLL_MS;
    let answer: unknown;
    try {
      if (this.needsStartTime) await this.fixStartTime();
      const body = { ...this.body, count, wait: `${waitMs}ms` };
      const isAbandoned = () => this.isStopped();
      answer = await this.transport.send({ method: "POST", path: this.route, body, waitMs, isAbandoned });
    } catch (error) {
      if (!(error instanceof ChrononError) || error.retry === "never" || this.options.untilIdle) throw error;
      this.report(error);
      if (!this.isStopped()) await sleep(OUTAGE_PAUSE_MS);
      return [];
    }
    const leases = (answer as { deliveries: unknown[] }).deliveries.map(
      (row) => new Lease<T>(this.transport, row),
    );
    if (this.isStopped()) {
      await Promise.all(leases.map((lease) => this.finish(lease, lease.delivery.release)));
      return [];
    }
    this.renewer.hold(leases);
    return leases;
  }

  /** Replaces "latest", which would skip the first events of a topic that is created later. */
  private async fixStartTime(): Promise<void> {
    const call = { method: "GET", path: path("clock"), isAbandoned: () => this.isStopped() };
    const { time } = (await this.transport.send(call)) as { time: string };
    this.body.options = { ...(this.body.options as Fields), from: time };
    this.needsStartTime = false;
  }

  private async handle(handler: Handler<T>, lease: Lease<T>): Promise<void> {
    let settle = lease.delivery.ack;
    try {
      await handler(lease.delivery);
    } catch (error) {
      this.report(error, lease.delivery);
      settle = () => lease.delivery.fail(error instanceof Error ? String(error) : inspect(error));
    }
    await this.finish(lease, settle);
  }

  /** Settles a delivery, unless the program has done so. After a failure the event comes again. */
  private async finish(lease: Lease<T>, settle: () => Promise<void>): Promise<void> {
    this.renewer.drop(lease);
    if (lease.transactionError !== undefined) {
      await lease.delivery.fail(lease.transactionError).catch((error: unknown) => {
        // The transaction or the program may have ended the delivery already.
        if (!(error instanceof LeaseLostError)) this.report(error, lease.delivery);
      });
    }
    if (!lease.isSettled) await settle().catch((error: unknown) => this.report(error, lease.delivery));
  }

  private report(error: unknown, delivery?: Delivery<T>): void {
    const subject = delivery
      ? `event ${JSON.stringify(delivery.id)}, attempt ${delivery.attempt}`
      : "consumer";
    if (!this.options.onError) return console.error(`chronon: ${subject}:`, error);
    try {
      this.options.onError(error, delivery);
    } catch (thrown) {
      console.error(`chronon: ${subject}: onError has thrown`, thrown, "at", error);
    }
  }
}
