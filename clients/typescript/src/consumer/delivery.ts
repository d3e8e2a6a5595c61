/** A delivery, its lease and the ways to settle it. */

import { decode } from "../core/decode.js";
import { encode, type Fields, path, payload } from "../core/encode.js";
import { stringify } from "../core/json.js";
import type { Call, Transport } from "../core/transport.js";
import { LeaseLostError } from "../errors.js";
import type { StoredEvent } from "../models.js";
import type { Span } from "../options.js";
import type { SubscriptionAddress } from "./leave.js";
import { RENEWALS_PER_LEASE } from "./renewal.js";

export interface FailOptions {
  /** The delay of the next attempt, instead of the group's backoff. */
  retryIn?: Span;
  /** Make the event a dead letter now. */
  giveUp?: boolean;
  /** The stack trace, for the event's outcome. */
  stack?: string;
}

export interface AckOptions {
  /** A string, bytes or a JSON value of up to 64 KiB, which `events.outcome` returns. */
  result: unknown;
}

export type Action = "ack" | "fail" | "release";

/** An event that this consumer holds. The consumer settles it unless you do. */
export interface Delivery<T = unknown> extends StoredEvent<T> {
  deliveryId: string;
  group: string;
  /** The number of this attempt, from 1. */
  attempt: number;
  /** A number that grows with each attempt. Compare it as a `BigInt`. */
  fencingToken: string;
  /** Names the event in all its attempts, also after a restore. */
  deliveryKey?: string;
  accepted: Date;
  leaseMs: number;
  /** @internal The end of the first lease, by the cluster's clock. */
  leaseExpires: Date;
  /**
   * Aborts once a node has refused a renewal, as after a cancel or a timeout. The work should then stop. The
   * reason is usually a `LeaseLostError`, whose `cancelled` tells a cancel.
   */
  signal: AbortSignal;
  /** Marks the event as processed. Throws `LeaseLostError` if it is too late. */
  ack: { (options: AckOptions): Promise<void>; (): Promise<void> };
  /** Has the event retried, or with `giveUp` dead-lettered. */
  fail: (reason?: string, options?: FailOptions) => Promise<void>;
  /** Gives the event back without using an attempt. It comes again at once, or after `retryIn`. */
  release: (options?: { retryIn?: Span }) => Promise<void>;
}

/** The terms on which a process is killed, if its event loop stays blocked beyond the timeout of a delivery. */
export interface Ultimatum {
  /** The time of the timeout, as `Date.now` gives it. */
  atMs: number;
  /** Names the delivery in the log. */
  subject: string;
  subscription: SubscriptionAddress;
}

/** A node keeps 512 bytes of a reason. */
const REASON_CHARACTERS_MAX = 512;
/** A node keeps 8 KiB of a stack trace. */
const STACK_CHARACTERS_MAX = 8 << 10;

/**
 * A delivery's signal has its lease under this key, so that a copy of a delivery has it too. A `WeakMap` would keep
 * each lease until a full garbage collection.
 */
const LEASE = Symbol("lease");

type LeasedSignal = AbortSignal & { [LEASE]?: Lease };

export function leaseOf(delivery: Delivery): Lease {
  const lease = (delivery.signal as LeasedSignal | undefined)?.[LEASE];
  if (!lease) throw new TypeError("acks takes the deliveries of a consumer");
  return lease;
}

export function settlementCall(deliveryId: string, action: Action, body?: Fields | string): Call {
  const route = path("deliveries", deliveryId, action);
  return { method: "POST", path: route, body, doneIfRepeated: "lease_lost", awaitsToken: true };
}

export function failureFields(reason: string | undefined, options?: FailOptions): Fields {
  const stack = cut(options?.stack, STACK_CHARACTERS_MAX);
  return encode({ ...options, reason: cut(reason, REASON_CHARACTERS_MAX), stack });
}

/** Returns the `report` of a settlement. */
export function stackReport(stack: string | undefined): string | undefined {
  return stack && `"stack":${JSON.stringify(cut(stack, STACK_CHARACTERS_MAX))}`;
}

/** The buffer replaces half of a surrogate pair, which a node would refuse. */
function cut(text: string | undefined, length: number): string | undefined {
  return text && Buffer.from(text.slice(0, length)).toString();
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
  /** The error for which a worker has ended the attempt. It fails, whatever its handler does. */
  fault: { error: unknown } | undefined;
  /** Only the worker command sets it, because it owns its process. */
  ultimatum: Ultimatum | undefined;
  onSettling: (() => void) | undefined;

  constructor(
    transport: Transport,
    /** The delivery as the node has written it. */
    readonly row: unknown,
  ) {
    const settle = (action: Action, body?: Fields | string) =>
      this.settle(() => transport.send(settlementCall(this.delivery.deliveryId, action, body)));
    const controls: Pick<Delivery, "signal" | Action> = {
      signal: this.loss.signal,
      ack: async (options?: AckOptions) => {
        // A result that is not JSON is refused before the delivery counts as settled.
        const result = options?.result;
        await settle("ack", result === undefined ? undefined : stringify(payload("result", result)));
      },
      release: async ({ retryIn } = {}) =>
        settle("release", retryIn === undefined ? undefined : encode({ retryIn })),
      fail: async (reason, options) => settle("fail", failureFields(reason, options)),
    };
    this.delivery = Object.assign(decode<Delivery<T>>(row), controls);
    this.periodMs = this.delivery.leaseMs / RENEWALS_PER_LEASE;
    this.renewAt = performance.now() + this.periodMs;
    (this.loss.signal as LeasedSignal)[LEASE] = this;
  }

  /** Renews sooner from now on, if the group's lease has become shorter. */
  shorten(leaseMs: number): void {
    const periodMs = Math.min(this.periodMs, leaseMs / RENEWALS_PER_LEASE);
    this.renewAt -= this.periodMs - periodMs;
    this.periodMs = periodMs;
  }

  /** Asks the handler to stop, and makes the attempt a failure. */
  interrupt(error: unknown): void {
    this.fault ??= { error };
    this.loss.abort(error);
  }

  beginSettling(): void {
    this.isSettled = true;
    this.onSettling?.();
  }

  /** Ends the renewals, and counts the settlement as open until its answer. */
  async settle(send: () => Promise<unknown>): Promise<void> {
    this.beginSettling();
    this.openSettlements += 1;
    try {
      await send();
    } finally {
      this.openSettlements -= 1;
    }
  }

  get isCancelled(): boolean {
    const reason: unknown = this.loss.signal.reason;
    return reason instanceof LeaseLostError && reason.cancelled === true;
  }

  get needsRenewal(): boolean {
    return !this.isSettled && !this.loss.signal.aborted;
  }
}
