/** A delivery, its lease and the ways to settle it. */

import { decode } from "../core/decode.js";
import { encode, type Fields, path } from "../core/encode.js";
import type { Transport } from "../core/transport.js";
import type { StoredEvent } from "../models.js";
import type { Span } from "../options.js";
import { RENEWALS_PER_LEASE } from "./renewal.js";

export interface FailOptions {
  /** The delay of the next attempt, instead of the group's backoff. */
  retryIn?: Span;
  /** Make the event a dead letter now. */
  giveUp?: boolean;
}

/** An event that this consumer holds. The consumer settles it unless you do. */
export interface Delivery<T = unknown> extends StoredEvent<T> {
  deliveryId: string;
  group: string;
  /** The number of this attempt, from 1. */
  attempt: number;
  /** A number that grows with each attempt. Compare it as a `BigInt`. */
  fencingToken: string;
  /** Names the event in all its attempts, also after a restore. Nodes before version 0.3.0 send none. */
  deliveryKey?: string;
  accepted: Date;
  leaseMs: number;
  /** Aborts once a node has refused a renewal. Another consumer may then have the event. */
  signal: AbortSignal;
  /** Marks the event as processed. Throws `LeaseLostError` if it is too late. */
  ack: () => Promise<void>;
  /** Has the event retried, or with `giveUp` dead-lettered. */
  fail: (reason?: string, options?: FailOptions) => Promise<void>;
  /** Gives the event back without using an attempt. */
  release: () => Promise<void>;
}

/** A node keeps 512 bytes of a reason. */
const REASON_CHARACTERS_MAX = 512;

/** The key is the delivery's signal, so that a copy of a delivery has its lease too. */
const leases = new WeakMap<AbortSignal, Lease>();

export function leaseOf(delivery: Delivery): Lease {
  const lease = leases.get(delivery.signal);
  if (!lease) throw new TypeError("acks takes the deliveries of a consumer");
  return lease;
}

export class Lease<T = unknown> {
  readonly delivery: Delivery<T>;
  readonly loss = new AbortController();
  periodMs: number;
  renewAt: number;
  /** True once a settlement has begun, even if it fails: the handler has made its decision. */
  isSettled = false;
  /** The settlements that have begun, and have no answer yet. */
  openSettlements = 0;
  /** The error of its last transaction. The consumer then fails the delivery, and never acknowledges it. */
  transactionError: string | undefined;

  constructor(transport: Transport, row: unknown) {
    const settle = async (action: string, body?: Fields) => {
      this.isSettled = true;
      const route = path("deliveries", this.delivery.deliveryId, action);
      this.openSettlements += 1;
      try {
        await transport.send({
          method: "POST",
          path: route,
          body,
          doneIfRepeated: "lease_lost",
          awaitsToken: true,
        });
      } finally {
        this.openSettlements -= 1;
      }
    };
    this.delivery = {
      ...decode<Delivery<T>>(row),
      signal: this.loss.signal,
      ack: () => settle("ack"),
      release: () => settle("release"),
      fail: async (reason, options) => {
        // The buffer replaces half of a surrogate pair, which a node would refuse.
        const text = reason && Buffer.from(reason.slice(0, REASON_CHARACTERS_MAX)).toString();
        await settle("fail", encode({ ...options, reason: text }));
      },
    };
    this.periodMs = this.delivery.leaseMs / RENEWALS_PER_LEASE;
    this.renewAt = performance.now() + this.periodMs;
    leases.set(this.loss.signal, this);
  }

  /** Renews sooner from now on, if the group's lease has become shorter. */
  shorten(leaseMs: number): void {
    const periodMs = Math.min(this.periodMs, leaseMs / RENEWALS_PER_LEASE);
    this.renewAt -= this.periodMs - periodMs;
    this.periodMs = periodMs;
  }

  get needsRenewal(): boolean {
    return !this.isSettled && !this.loss.signal.aborted;
  }
}
