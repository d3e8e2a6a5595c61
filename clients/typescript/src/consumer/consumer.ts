/** Consumes events. A consumer claims only as many as it can start at once, so none waits in a buffer. */

import { performance } from "node:perf_hooks";

import type { Transport } from "../core/transport.js";
import type { GroupOptions } from "../options.js";
import { Claims, POLL_MS } from "./claims.js";
import { type Delivery, failureFields, type Lease, stackReport } from "./delivery.js";
import { isAbortedBy, reasonOf, stackOf } from "./failures.js";
import { checkConcurrency, Holder, type Work } from "./holder.js";
import type { Settlement } from "./settler.js";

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

/**
 * A member of a consumer group. Call `run(handler)`, or iterate with `for await`.
 *
 * The loop acknowledges a delivery when it asks for the next one. An iterator cannot tell `break` from
 * `throw`, so both fail the delivery. To leave after a success, call `stop`, or `ack` before `break`.
 */
export class Consumer<T = unknown> implements AsyncIterable<Delivery<T>> {
  private readonly claims: Claims;
  private readonly holder: Holder<T>;
  private wasStopped = false;

  /** @internal */
  constructor(
    transport: Transport,
    topics: string | readonly string[],
    group: string,
    private readonly options: ConsumeOptions,
  ) {
    const { untilIdle = false, worker, ...groupOptions } = { ...options, onError: undefined };
    const isStopped = () => this.isStopped();
    const report = (error: unknown) => this.holder.report(error);
    const member = { topics, group, worker, untilIdle, isStopped, report };
    this.claims = new Claims(transport, member, groupOptions);
    this.holder = new Holder(transport, options.onError);
  }

  /**
   * Calls the handler for each delivery until `stop`, up to `concurrency` at a time. A return
   * acknowledges the delivery. An exception goes to `onError`, and fails the delivery.
   */
  async run(handler: Handler<T>, { concurrency = 1 }: { concurrency?: number } = {}): Promise<void> {
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    return this.serve((lease) => this.handle(handler, lease), concurrency);
  }

  /** @internal */
  async serve(work: Work<T>, concurrency: number): Promise<void> {
    checkConcurrency(concurrency);
    const running = new Set<Promise<void>>();
    let onFinished = () => {};
    try {
      while (!this.isStopped()) {
        const runningBefore = running.size;
        const { leases, isIdle } = await this.claim(concurrency - runningBefore);
        // A handler that has finished during the claim may have made another event ready.
        if (isIdle && runningBefore === 0) return;
        for (const lease of leases) {
          const task = work(lease)
            .then((settlement) => this.holder.finish(lease, settlement))
            .finally(() => {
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
        await this.holder.finish(lease, settlement);
      }
    }
  }

  private isStopped(): boolean {
    return this.wasStopped || this.options.signal?.aborted === true;
  }

  private async claim(count: number): Promise<{ leases: Lease<T>[]; isIdle: boolean }> {
    const standbyStart = this.holder.start();
    const loadBefore = performance.eventLoopUtilization();
    const { deliveries, isIdle } = await this.claims.claim(count);
    const leases = this.holder.hold(deliveries);
    // The start of the thread could outlast a short lease, so no handler may block before it.
    await standbyStart;
    if (this.isStopped()) {
      await Promise.all(leases.map((lease) => this.holder.finish(lease, { action: "release" })));
      return { leases: [], isIdle };
    }
    return { leases: await this.holder.withoutLost(leases, loadBefore), isIdle };
  }

  private async handle(handler: Handler<T>, { delivery }: Lease<T>): Promise<Settlement> {
    try {
      await handler(delivery);
      return { action: "ack" };
    } catch (error) {
      if (isAbortedBy(error, this.options.signal)) return { action: "release" };
      this.holder.report(error, delivery);
      return { action: "fail", fields: failureFields(reasonOf(error)), report: stackReport(stackOf(error)) };
    }
  }
}
