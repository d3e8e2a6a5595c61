/** Holds the deliveries of one member of a group: renews their leases, settles them, and reports errors. */

import { type EventLoopUtilization, performance } from "node:perf_hooks";

import type { Transport } from "../core/transport.js";
import { LeaseLostError } from "../errors.js";
import { type Delivery, Lease, type Ultimatum } from "./delivery.js";
import { logError } from "./failures.js";
import { Renewer } from "./renewer.js";
import { type Settlement, Settler } from "./settler.js";

/** Handles a delivery, and says how to settle it, unless it has ended. It must not throw. */
export type Work<T = unknown> = (lease: Lease<T>) => Promise<Settlement | undefined>;

export type ErrorListener = (error: unknown, delivery?: Delivery) => void;

export const CONCURRENCY_MAX = 1000;
/** Deliveries are not checked again unless the event loop was busy for longer while they came. */
const BUSY_MS_MIN = 500;

export function checkConcurrency(concurrency: number): void {
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
    throw new RangeError(`concurrency ${concurrency} must be a whole number from 1 to ${CONCURRENCY_MAX}`);
  }
}

export class Holder<T = unknown> {
  readonly #transport: Transport;
  readonly #onError: ErrorListener | undefined;
  readonly #renewer: Renewer<T>;
  readonly #settler: Settler;

  constructor(transport: Transport, onError: ErrorListener | undefined) {
    this.#transport = transport;
    this.#onError = onError;
    this.#settler = new Settler(transport);
    this.#renewer = new Renewer(transport, (error, delivery) => this.report(error, delivery));
  }

  /** Prepares to renew leases also while the event loop is blocked. No handler may block before that. */
  start(): Promise<void> {
    return this.#renewer.start();
  }

  hold(rows: unknown[], ultimatumOf?: (delivery: Delivery<T>) => Ultimatum | undefined): Lease<T>[] {
    const leases = rows.map((row) => new Lease<T>(this.#transport, row));
    for (const lease of leases) lease.ultimatum = ultimatumOf?.(lease.delivery);
    this.#renewer.hold(leases);
    return leases;
  }

  /** As in `Renewer`. */
  get renewal(): Promise<void> | undefined {
    return this.#renewer.renewal;
  }

  /** Leaves out the leases that have ended while their deliveries waited for a blocked event loop. */
  async withoutLost(leases: Lease<T>[], loadBefore: EventLoopUtilization): Promise<Lease<T>[]> {
    const busyMs = performance.eventLoopUtilization(loadBefore).active;
    const mayBeLost = busyMs > BUSY_MS_MIN && leases.some(({ periodMs }) => busyMs > periodMs);
    return mayBeLost ? this.#renewer.confirm(leases) : leases;
  }

  /** Settles a delivery, unless the program has done so. After a failure the event comes again. */
  async finish(lease: Lease<T>, settlement: Settlement | undefined): Promise<void> {
    if (lease.transactionError !== undefined) {
      await lease.delivery.fail(lease.transactionError).catch((error: unknown) => {
        // The transaction or the program may have ended the delivery already.
        if (!(error instanceof LeaseLostError)) this.report(error, lease.delivery);
      });
    }
    if (settlement && !lease.isSettled && !lease.isCancelled) {
      await this.#settler.settle(lease, settlement).catch((error: unknown) => {
        const isKnown = error instanceof LeaseLostError && lease.loss.signal.aborted;
        if (!isKnown) this.report(error, lease.delivery);
      });
    }
    this.#renewer.drop(lease);
  }

  report(error: unknown, delivery?: Delivery<T>): void {
    const subject = delivery
      ? `event ${JSON.stringify(delivery.id)}, attempt ${delivery.attempt}`
      : "consumer";
    if (!this.#onError) return logError(`chronon: ${subject}:`, error);
    try {
      this.#onError(error, delivery);
    } catch (thrown) {
      logError(`chronon: ${subject}: onError has thrown`, thrown, "at", error);
    }
  }
}
