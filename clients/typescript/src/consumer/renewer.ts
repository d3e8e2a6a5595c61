/** Renews the leases of one consumer, several in a request. */

import { fromProblem } from "../core/problems.js";
import { sleep } from "../core/timers.js";
import type { Transport } from "../core/transport.js";
import type { ChrononError } from "../errors.js";
import type { Delivery, Lease } from "./delivery.js";
import { type RenewalResult, renewalCall } from "./renewal.js";
import { Standby } from "./standby.js";

/** A renewal that takes longer has met an outage, and must not hold up new calls. */
const RENEWAL_WAIT_MS_MAX = 1000;

export class Renewer<T> {
  /** While a renewal is under way, a promise of its answer or of the end of a short wait. */
  renewal: Promise<void> | undefined;
  readonly #transport: Transport;
  readonly #report: (error: unknown, delivery?: Delivery<T>) => void;
  /** A `Set` that changes this often keeps its former members until a full garbage collection. */
  readonly #held: Lease<T>[] = [];
  readonly #standby: Standby;
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** The time for which the timer is set. */
  #plannedAt = Infinity;

  constructor(transport: Transport, report: (error: unknown, delivery?: Delivery<T>) => void) {
    this.#transport = transport;
    this.#report = report;
    this.#standby = new Standby(transport, this.#held);
  }

  /** Prepares to renew leases also while the event loop is blocked. */
  start(): Promise<void> {
    return this.#standby.start();
  }

  hold(leases: Lease<T>[]): void {
    this.#held.push(...leases);
    this.#plan(leases);
    if (this.#held.length > 0) this.#timer?.ref();
    this.#standby.report();
  }

  /** Renews held leases at once, and returns those that are not lost. */
  async confirm(leases: Lease<T>[]): Promise<Lease<T>[]> {
    await this.#send(leases, shortestPeriodMs(leases));
    for (const lease of leases) if (!lease.needsRenewal) this.drop(lease);
    return leases.filter((lease) => lease.needsRenewal);
  }

  drop(lease: Lease<T>): void {
    const index = this.#held.indexOf(lease);
    if (index >= 0) this.#held.splice(index, 1);
    if (this.#held.length > 0) return;
    // The next leases share the timer, which is cheaper than one for each.
    this.#timer?.unref();
    this.#standby.report();
  }

  /** Has the timer end in time for these leases. */
  #plan(leases: Lease<T>[]): void {
    const soonest = Math.min(...leases.map(({ renewAt }) => renewAt));
    if (this.renewal || soonest >= this.#plannedAt) return;
    clearTimeout(this.#timer);
    this.#plannedAt = soonest;
    this.#timer = setTimeout(() => void this.#renew(), Math.max(0, soonest - performance.now()));
  }

  async #renew(): Promise<void> {
    const now = performance.now();
    const held = this.#renewable();
    // Those that are nearly due share the request.
    const due = held.filter((lease) => lease.renewAt <= now + lease.periodMs / 2);
    for (const lease of due) lease.renewAt = now + lease.periodMs;
    this.#plannedAt = Infinity;
    const answered = new AbortController();
    this.renewal = sleep(RENEWAL_WAIT_MS_MAX, answered.signal);
    // No other renewal starts while this one retries.
    await this.#send(due, shortestPeriodMs(held));
    answered.abort();
    this.renewal = undefined;
    this.#plan(this.#renewable());
  }

  async #send(due: Lease<T>[], retryForMsMax: number): Promise<void> {
    if (due.length === 0) return;
    const deliveryIds = due.map(({ delivery }) => delivery.deliveryId);
    try {
      await this.#transport.send({
        ...renewalCall(deliveryIds, shortestPeriodMs(due)),
        retryForMsMax,
        review: (answer) => this.#review(due, (answer as { results: RenewalResult[] }).results),
        isAbandoned: () => !due.some((lease) => lease.needsRenewal),
      });
    } catch (error) {
      this.#report(error);
    }
  }

  #review(due: Lease<T>[], results: RenewalResult[]): void {
    let transient: ChrononError | undefined;
    for (const [index, lease] of due.entries()) {
      const leaseMs = results[index]?.lease_ms;
      if (leaseMs) lease.shorten(leaseMs);
      const problem = results[index]?.problem;
      if (!problem || !lease.needsRenewal) continue;
      const error = fromProblem(problem);
      if (error.retry === "never") {
        lease.loss.abort(error);
        this.#report(error, lease.delivery);
      } else {
        transient = error;
      }
    }
    if (transient) throw transient;
  }

  #renewable(): Lease<T>[] {
    return this.#held.filter((lease) => lease.needsRenewal);
  }
}

function shortestPeriodMs(leases: Lease[]): number {
  return Math.min(...leases.map(({ periodMs }) => periodMs));
}
