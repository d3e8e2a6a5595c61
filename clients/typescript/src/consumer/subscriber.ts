/**
 * A member of a consumer group to which a node streams deliveries.
 *
 * Its credits equal its concurrency, so nothing is fetched ahead: the settlement of one delivery grants the next.
 */

import { randomUUID } from "node:crypto";
import { performance } from "node:perf_hooks";

import { about, foreignAnswer } from "../core/answers.js";
import { Attempts } from "../core/attempts.js";
import { UNPARSED } from "../core/decode.js";
import { encode, type Fields, path } from "../core/encode.js";
import { frames } from "../core/frames.js";
import { stringify } from "../core/json.js";
import { fromProblem, type Problem } from "../core/problems.js";
import { sleep } from "../core/timers.js";
import type { Call, Transport } from "../core/transport.js";
import { ChrononError, ConflictError, InvalidRequestError } from "../errors.js";
import type { GroupChanges } from "../options.js";
import type { Delivery, Lease, Ultimatum } from "./delivery.js";
import { checkConcurrency, type ErrorListener, Holder, type Work } from "./holder.js";
import { leave, LEAVE_MS_MAX, type SubscriptionAddress } from "./leave.js";
import type { Settlement } from "./settler.js";

export interface SubscriberOptions {
  topic: string;
  group: string;
  worker: string;
  settings: GroupChanges;
  onError: ErrorListener;
  /** Is called each time that a stream has opened. */
  onReady: () => void;
  /** Returns the terms on which a delivery that blocks the event loop ends the process. */
  ultimatumOf?: (delivery: Delivery) => Omit<Ultimatum, "subscription"> | undefined;
}

const OUTAGE_PAUSE_MS = 1000;
/** A shorter connection counts as a failed attempt. */
const HEALTHY_MS_MIN = 1000;

export class Subscriber {
  isConnected = false;
  readonly #transport: Transport;
  readonly #options: SubscriberOptions;
  readonly #holder: Holder;
  readonly #id = randomUUID();
  readonly #stopping = new AbortController();
  readonly #closing = new AbortController();
  /** The ids of the deliveries that are not settled. A node sends those again on a new stream. */
  readonly #heldIds = new Set<string>();
  /** Deliveries wait here only while a call that has lost its lease is given time to stop. */
  readonly #waiting: Lease[] = [];
  /** All admissions, calls and settlements that have not ended. */
  readonly #pending = new Set<Promise<void>>();
  #arrived: Fields[] = [];
  #load = performance.eventLoopUtilization();
  #settings: Fields | undefined;
  #hasJoined = false;
  #url = "";
  #leaving: Promise<void> | undefined;
  #freeSlots = 0;
  #work: Work | undefined;

  constructor(transport: Transport, options: SubscriberOptions) {
    this.#transport = transport;
    this.#options = options;
    this.#holder = new Holder(transport, options.onError);
    this.#settings = encode(options.settings);
  }

  /** Works on deliveries until `stop`, and waits out outages once it has joined. */
  async serve(work: Work, concurrency: number): Promise<void> {
    checkConcurrency(concurrency);
    this.#work = work;
    this.#freeSlots = concurrency;
    await this.#holder.start();
    try {
      while (!this.#stopping.signal.aborted) {
        await this.#follow(concurrency).catch((error: unknown) => this.#recover(error));
      }
    } finally {
      await this.#settleAll();
    }
  }

  /** Takes no more deliveries, and lets the running ones finish. */
  stop(): void {
    this.#stopping.abort();
    if (this.isConnected) this.#leaving ??= this.#leave();
    this.#dispatch();
  }

  /** Reads streams until the subscription has ended, or the retries have. */
  async #follow(credits: number): Promise<void> {
    const { topic, group, worker } = this.#options;
    const body = { topics: [topic], credits, subscription_id: this.#id, worker, options: this.#settings };
    const call: Call = {
      method: "POST",
      path: path("groups", group, "subscribe"),
      body: stringify({ ...body, ...UNPARSED }),
      awaitsToken: this.#hasJoined,
      isOwn: about({ topic, group }),
      isAbandoned: () => this.#stopping.signal.aborted,
    };
    let attempts = new Attempts(this.#transport, call);
    while (!this.#stopping.signal.aborted) {
      const beganMs = performance.now();
      try {
        return await this.#read(attempts.url, call);
      } catch (error) {
        const wasHealthy = this.isConnected && performance.now() >= beganMs + HEALTHY_MS_MIN;
        this.isConnected = false;
        if (this.#closing.signal.aborted) return;
        if (!(error instanceof ChrononError)) throw error;
        call.awaitsToken = this.#hasJoined;
        if (wasHealthy) attempts = new Attempts(this.#transport, call);
        await sleep(attempts.failed(error), this.#stopping.signal);
      }
    }
  }

  async #read(url: string, call: Call): Promise<void> {
    for await (const { event, data } of frames(this.#transport, url, call, this.#closing.signal)) {
      if (event === "end") break;
      if (event === "problem") throw fromProblem(JSON.parse(data ?? "") as Problem);
      if (event === "ready") {
        this.#url = url;
        this.#hasJoined = true;
        this.isConnected = true;
        if (this.#stopping.signal.aborted) this.stop();
        this.#options.onReady();
      } else if (event === undefined && data !== undefined) {
        const row = JSON.parse(data) as Fields;
        if (call.isOwn?.(row) === false) throw foreignAnswer(url, call.path);
        if (this.#arrived.push(row) === 1) this.#track(this.#admit());
      }
    }
    this.isConnected = false;
  }

  /** Waits after a failure that the subscriber survives, or throws it. */
  async #recover(error: unknown): Promise<void> {
    const isRefusal = error instanceof ConflictError || error instanceof InvalidRequestError;
    const isOutage = error instanceof ChrononError ? error.retry !== "never" : this.#hasJoined;
    if (isRefusal && this.#hasJoined && this.#settings) {
      this.#settings = undefined;
      const message = `going on with the current options of consumer group "${this.#options.group}"`;
      return this.#holder.report(new ConflictError(`${message}: ${error.message}`, "conflict"));
    }
    if (!isOutage && !(this.#hasJoined && this.#stopping.signal.aborted)) throw error;
    this.#holder.report(error);
    await sleep(OUTAGE_PAUSE_MS, this.#stopping.signal);
  }

  async #admit(): Promise<void> {
    // The other deliveries of this chunk of the stream arrive meanwhile.
    await new Promise((resolve) => process.nextTick(resolve));
    const rows = this.#arrived.filter((row) => !this.#heldIds.has(row.delivery_id as string));
    const loadBefore = this.#load;
    this.#arrived = [];
    this.#load = performance.eventLoopUtilization();
    const leases = this.#holder.hold(rows, (delivery) => {
      const terms = this.#options.ultimatumOf?.(delivery);
      return terms && { ...terms, subscription: this.#address };
    });
    for (const lease of await this.#holder.withoutLost(leases, loadBefore)) {
      this.#heldIds.add(lease.delivery.deliveryId);
      this.#waiting.push(lease);
    }
    this.#dispatch();
  }

  #dispatch(): void {
    while (this.#waiting.length > 0 && (this.#freeSlots > 0 || this.#stopping.signal.aborted)) {
      this.#track(this.#handle(this.#waiting.shift() as Lease));
    }
  }

  async #handle(lease: Lease): Promise<void> {
    let settlement: Settlement | undefined = { action: "release" };
    if (!this.#stopping.signal.aborted && this.#work) {
      this.#freeSlots -= 1;
      // A cancelled call learns of its end first, because the renewal that tells it also frees its place.
      if (this.#holder.renewal) await this.#holder.renewal;
      settlement = await this.#work(lease);
      this.#freeSlots += 1;
      this.#dispatch();
    }
    // A node that still sends would answer a release with the same event.
    if (settlement?.action === "release") await this.#leaving;
    await this.#holder.finish(lease, settlement);
    this.#heldIds.delete(lease.delivery.deliveryId);
  }

  /** Closing the stream at once would cost an attempt of each delivery that is running or on its way. */
  async #leave(): Promise<void> {
    await leave(this.#transport, this.#address, () => this.isConnected).catch((error: unknown) =>
      this.#holder.report(error),
    );
    // A node learns late of the settlements that a load balancer has passed to others.
    void this.#settleAll().then(() => setTimeout(() => this.#closing.abort(), LEAVE_MS_MAX).unref());
  }

  get #address(): SubscriptionAddress {
    const { topic, group } = this.#options;
    return { url: this.#url, path: path("topics", topic, "groups", group, "subscriptions", this.#id) };
  }

  #track(work: Promise<void>): void {
    const tracked = work.finally(() => this.#pending.delete(tracked));
    this.#pending.add(tracked);
  }

  async #settleAll(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }
}
