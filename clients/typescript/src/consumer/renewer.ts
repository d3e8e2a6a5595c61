/** Renews the leases of one consumer, several in a request. */

import { having, resultsOf } from "../core/answers.js";
import { path } from "../core/encode.js";
import { fromProblem, type Problem } from "../core/problems.js";
import type { Transport } from "../core/transport.js";
import type { ChrononError } from "../errors.js";
import type { Delivery, Lease } from "./delivery.js";

interface Result {
  problem?: Problem | null;
  lease_ms?: number | null;
}

const TIMEOUT_MS_MIN = 1000;

export class Renewer<T> {
  readonly #transport: Transport;
  readonly #report: (error: unknown, delivery?: Delivery<T>) => void;
  readonly #held = new Set<Lease<T>>();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isRenewing = false;

  constructor(transport: Transport, report: (error: unknown, delivery?: Delivery<T>) => void) {
    this.#transport = transport;
    this.#report = report;
  }

  hold(leases: Lease<T>[]): void {
    for (const lease of leases) this.#held.add(lease);
    this.#plan();
  }

  drop(lease: Lease<T>): void {
    this.#held.delete(lease);
    if (this.#held.size === 0) clearTimeout(this.#timer);
  }

  #plan(): void {
    clearTimeout(this.#timer);
    const soonest = Math.min(...this.#renewable().map(({ renewAt }) => renewAt));
    if (this.#isRenewing || soonest === Infinity) return;
    this.#timer = setTimeout(() => void this.#renew(), Math.max(0, soonest - performance.now()));
  }

  async #renew(): Promise<void> {
    const now = performance.now();
    const held = this.#renewable();
    // Those that are nearly due share the request.
    const due = held.filter((lease) => lease.renewAt <= now + lease.periodMs / 2);
    for (const lease of due) lease.renewAt = now + lease.periodMs;
    this.#isRenewing = true;
    try {
      if (due.length === 0) return;
      await this.#transport.send({
        method: "POST",
        path: path("settlements"),
        body: {
          settlements: due.map(({ delivery }) => ({ action: "renew", delivery_id: delivery.deliveryId })),
        },
        // Leave a frozen node while there is time to renew on another.
        timeoutMsMax: Math.max(TIMEOUT_MS_MIN, Math.min(...due.map(({ periodMs }) => periodMs))),
        // No other renewal starts while this one retries.
        retryForMsMax: Math.min(...held.map(({ periodMs }) => periodMs)),
        awaitsToken: true,
        isOwn: resultsOf(due.map(() => having("ok"))),
        review: (answer) => this.#review(due, (answer as { results: Result[] }).results),
        isAbandoned: () => !due.some((lease) => lease.needsRenewal),
      });
    } catch (error) {
      this.#report(error);
    } finally {
      this.#isRenewing = false;
      this.#plan();
    }
  }

  #review(due: Lease<T>[], results: Result[]): void {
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
    return [...this.#held].filter((lease) => lease.needsRenewal);
  }
}
