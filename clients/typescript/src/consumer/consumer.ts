/** Consumes events. A consumer claims only as many as it can start at once, so none waits in a buffer. */

import { performance } from "node:perf_hooks";

import type { Transport } from "../core/transport.js";
import { LeaseLostError } from "../errors.js";
import type { GroupOptions } from "../options.js";
import { type Delivery, failureFields, Lease, stackFields } from "./delivery.js";
import { isAbortedBy, logError, reasonOf, stackOf } from "./failures.js";
import { Renewer } from "./renewer.js";
import { type Settlement, Settler } from "./settler.js";
import { POLL_MS, Subscription } from "./subscription.js";

export interface ConsumeOptions extends GroupOptions {
  /** End once no event is ready, instead of waiting for more. */
  untilIdle?: boolean;
  /** The name of this member of the group. */
  worker?: string;
  /** Stops the consumer, as `stop` does. If it also aborts a handler of `run`, that delivery is released. */
  signal?: AbortSignal;
  /**
   * Gets the errors that the consumer survives: those of handlers, renewals and settlements, and
   * outages. The default is `console.error`.
   */
  onError?: (error: unknown, delivery?: Delivery) => void;
}

export type Handler<T = unknown> = (delivery: Delivery<T>) => unknown;

export const CONCURRENCY_MAX = 1000;
/** A claim is not checked again unless the event loop was busy for longer meanwhile. */
const BUSY_MS_MIN = 500;

/**
 * A member of a consumer group. Call `run(handler)`, or iterate with `for await`.
 *
 * The loop acknowledges a delivery when it asks for the next one. An iterator cannot tell `break` from
 * `throw`, so both fail the delivery. To leave after a success, call `stop`, or `ack` before `break`.
 */
export class Consumer<T = unknown> implements AsyncIterable<Delivery<T>> {
  private readonly subscription: Subscription;
  private readonly renewer: Renewer<T>;
  private readonly settler: Settler;
  private wasStopped = false;

  /** @internal */
  constructor(
    private readonly transport: Transport,
    topics: string | readonly string[],
    group: string,
    private readonly options: ConsumeOptions,
  ) {
    const { untilIdle = false, worker, ...groupOptions } = { ...options, onError: undefined };
    const isStopped = () => this.isStopped();
    const report = (error: unknown) => this.report(error);
    const member = { topics, group, worker, untilIdle, isStopped, report };
    this.subscription = new Subscription(transport, member, groupOptions);
    this.settler = new Settler(transport);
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
        const { leases, isIdle } = await this.claim(concurrency - runningBefore);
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
          // A running handler may wait for an event that becomes ready later.
          const timer = isIdle ? setTimeout(() => onFinished(), POLL_MS) : undefined;
          await new Promise<void>((resolve) => (onFinished = resolve));
          clearTimeout(timer);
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
      const { leases, isIdle } = await this.claim(1);
      if (isIdle) return;
      const [lease] = leases;
      if (!lease) continue;
      let settlement: Settlement = {
        action: "fail",
        fields: failureFields("the consumer left its loop before acknowledging"),
      };
      try {
        yield lease.delivery;
        settlement = { action: "ack" };
      } finally {
        await this.finish(lease, settlement);
      }
    }
  }

  private isStopped(): boolean {
    return this.wasStopped || this.options.signal?.aborted === true;
  }

  private async claim(count: number): Promise<{ leases: Lease<T>[]; isIdle: boolean }> {
    const standbyStart = this.renewer.start();
    const loadBefore = performance.eventLoopUtilization();
    const { deliveries, isIdle } = await this.subscription.claim(count);
    const leases = deliveries.map((row) => new Lease<T>(this.transport, row));
    this.renewer.hold(leases);
    // The start of the thread could outlast a short lease, so no handler may block before it.
    await standbyStart;
    if (this.isStopped()) {
      await Promise.all(leases.map((lease) => this.finish(lease, { action: "release" })));
      return { leases: [], isIdle };
    }
    // The answer may have waited for a blocked event loop until another consumer got its events.
    const busyMs = performance.eventLoopUtilization(loadBefore).active;
    const mayBeLost = busyMs > BUSY_MS_MIN && leases.some(({ periodMs }) => busyMs > periodMs);
    return { leases: mayBeLost ? await this.renewer.confirm(leases) : leases, isIdle };
  }

  private async handle(handler: Handler<T>, lease: Lease<T>): Promise<void> {
    let settlement: Settlement;
    try {
      await handler(lease.delivery);
      settlement = { action: "ack", report: lease.result };
    } catch (error) {
      if (isAbortedBy(error, this.options.signal)) {
        settlement = { action: "release" };
      } else {
        this.report(error, lease.delivery);
        const report = stackFields(stackOf(error));
        settlement = { action: "fail", fields: failureFields(reasonOf(error), lease.retry), report };
      }
    }
    await this.finish(lease, settlement);
  }

  /** Settles a delivery, unless the program has done so. After a failure the event comes again. */
  private async finish(lease: Lease<T>, settlement: Settlement): Promise<void> {
    if (lease.transactionError !== undefined) {
      await lease.delivery.fail(lease.transactionError).catch((error: unknown) => {
        // The transaction or the program may have ended the delivery already.
        if (!(error instanceof LeaseLostError)) this.report(error, lease.delivery);
      });
    }
    if (!lease.isSettled && !lease.isCancelled) {
      await this.settler
        .settle(lease, settlement)
        .catch((error: unknown) => this.report(error, lease.delivery));
    }
    this.renewer.drop(lease);
  }

  private report(error: unknown, delivery?: Delivery<T>): void {
    const subject = delivery
      ? `event ${JSON.stringify(delivery.id)}, attempt ${delivery.attempt}`
      : "consumer";
    if (!this.options.onError) return logError(`chronon: ${subject}:`, error);
    try {
      this.options.onError(error, delivery);
    } catch (thrown) {
      logError(`chronon: ${subject}: onError has thrown`, thrown, "at", error);
    }
  }
}
