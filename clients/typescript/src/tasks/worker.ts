/** Prepares a topic for its tasks, takes their calls, and settles each by its task's options. */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";

import type { Chronon } from "../client.js";
import type { Delivery, Lease } from "../consumer/delivery.js";
import { logError } from "../consumer/failures.js";
import type { ErrorListener } from "../consumer/holder.js";
import type { Settlement } from "../consumer/settler.js";
import { Subscriber } from "../consumer/subscriber.js";
import { setLongTimeout, sleep } from "../core/timers.js";
import { AttemptTimeoutError, GiveUpError } from "../errors.js";
import type { GroupChanges } from "../options.js";
import { type Ending, endingOf, runAttempt, type Runner } from "./attempt.js";
import type { Declarations } from "./declarations.js";
import { describeCall, GROUP } from "./envelope.js";
import { attemptLimitOf, largestLimit, settlementOf, type Terms, termsOf, timeoutMsOf } from "./policy.js";
import { ScheduleKeeper } from "./schedules.js";
import { declareTasks, prepareGroup } from "./topic.js";

export interface WorkerSource {
  client: Chronon;
  topic: string;
  declarations: Declarations;
  settings: Required<GroupChanges>;
}

export interface WorkerOptions {
  onError?: ErrorListener;
  /** The default runs calls in this process. */
  runner?: Runner;
  /** True to kill the process if a call blocks the event loop far beyond its timeout. */
  mayKillProcess?: boolean;
}

export interface Health {
  status: "ok" | "connecting" | "stopping";
  running: number;
}

const LOOK_INTERVAL_MS = 5000;
/** Neither a split nor a restore copies the declarations, and an old worker may have replaced them. */
const DECLARATION_INTERVAL_MS = 30_000;
/** A worker's name has at most 128 bytes. */
const HOST_CHARACTERS_MAX = 64;
/** The calls beyond the concurrency that may go on after they were asked to stop. They keep what they hold. */
const STRAGGLERS_MAX = 32;

/** One run of a worker. */
export class TaskWorker {
  /** Resolves once the worker is subscribed. */
  readonly joined: Promise<void>;
  /** Is called when the worker begins to stop because of an error. */
  onFailure: (() => void) | undefined;
  readonly #source: WorkerSource;
  readonly #settings: Required<GroupChanges>;
  readonly #groupTerms: Terms;
  readonly #runner: Runner;
  readonly #report: ErrorListener;
  readonly #schedules: ScheduleKeeper;
  readonly #subscriber: Subscriber;
  readonly #name = `${hostname().slice(0, HOST_CHARACTERS_MAX)}:${process.pid}:${randomBytes(4).toString("hex")}`;
  readonly #stopping = new AbortController();
  /** Each ends the wait for one running call. */
  readonly #running = new Set<(ending: undefined) => void>();
  #stragglerCount = 0;
  #stragglersMax = Infinity;
  #callCount = 0;
  #fatal: { error: unknown } | undefined;

  constructor(source: WorkerSource, options: WorkerOptions) {
    const { client, topic, declarations, settings } = source;
    const tasks = [...declarations.tasks.values()];
    const limits = tasks.flatMap(({ terms }) => terms.maxAttempts ?? []);
    const joining = Promise.withResolvers<void>();
    this.joined = joining.promise;
    this.#source = source;
    this.#settings = { ...settings, maxAttempts: largestLimit([settings.maxAttempts, ...limits]) };
    this.#groupTerms = termsOf(settings);
    this.#runner = options.runner ?? { run: (lease) => runAttempt(source, lease) };
    this.#report = options.onError ?? logFailure;
    this.#schedules = new ScheduleKeeper(client, topic, tasks);
    const { digest } = this.#schedules;
    this.#subscriber = new Subscriber(client.transport, {
      topic,
      group: GROUP,
      worker: digest === undefined ? this.#name : `${this.#name}#${digest}`,
      settings: this.#settings,
      onError: this.#report,
      onReady: joining.resolve,
      ultimatumOf: options.mayKillProcess ? (delivery) => this.#ultimatumOf(delivery) : undefined,
    });
  }

  get health(): Health {
    const running = this.#running.size;
    if (this.#stopping.signal.aborted) return { status: "stopping", running };
    return { status: this.#subscriber.isConnected ? "ok" : "connecting", running };
  }

  /** Runs calls until `stop`, and returns their number. */
  async run(concurrency: number): Promise<number> {
    this.#stragglersMax = concurrency + STRAGGLERS_MAX;
    await this.#declare();
    void this.joined.then(() => Promise.all([this.#keepSchedules(), this.#keepDeclaring()]));
    try {
      await this.#subscriber.serve((lease) => this.#work(lease), concurrency);
    } finally {
      this.#stopping.abort();
    }
    if (this.#fatal) throw this.#fatal.error;
    return this.#callCount;
  }

  /** Runs the calls that are due, one at a time, and returns their number. */
  async drain(): Promise<number> {
    const { client, topic } = this.#source;
    await this.#declare();
    // A name with the digest would hold on to its schedules for a lease after the end.
    const options = { ...this.#settings, worker: this.#name, untilIdle: true, onError: this.#report };
    const consumer = client.consume(topic, GROUP, options);
    await consumer.serve((lease) => this.#work(lease), 1);
    return this.#callCount;
  }

  /** Takes no more calls, and lets the running ones finish. */
  stop(): void {
    this.#stopping.abort();
    this.#subscriber.stop();
  }

  /** Stops, and has `run` throw the error. */
  fail(error: unknown): void {
    this.#fatal ??= { error };
    this.stop();
    this.onFailure?.();
  }

  /** Gives the running calls back. The process must then exit, or they would run twice at once. */
  abandon(): void {
    this.stop();
    for (const interrupt of this.#running) interrupt(undefined);
  }

  async #declare(): Promise<void> {
    await prepareGroup(this.#source, this.#settings);
    await this.#declareTasks();
    for (const change of await this.#schedules.look()) {
      await this.#schedules.apply(change).catch((error: unknown) => {
        // A worker can do its own work beside the schedule of another version.
        if (change.action === "set") throw error;
        this.#report(error);
      });
    }
  }

  async #declareTasks(): Promise<void> {
    await declareTasks(this.#source, this.#source.declarations.tasks.values()).catch((error: unknown) => {
      if (!this.#stopping.signal.aborted) this.#report(error);
    });
  }

  async #keepDeclaring(): Promise<void> {
    const { signal } = this.#stopping;
    for (;;) {
      await sleep(DECLARATION_INTERVAL_MS, signal);
      if (signal.aborted) return;
      if (this.#subscriber.isConnected) await this.#declareTasks();
    }
  }

  async #keepSchedules(): Promise<void> {
    const { signal } = this.#stopping;
    const reported = new Set<string>();
    const reportOnce = (error: unknown) => {
      if (!signal.aborted && !reported.has(String(error))) this.#report(error);
      reported.add(String(error));
    };
    for (;;) {
      await sleep(LOOK_INTERVAL_MS, signal);
      if (signal.aborted) return;
      if (!this.#subscriber.isConnected) continue;
      const changes = await this.#schedules.look({ needsListing: true }).catch(reportOnce);
      if (changes?.length === 0) reported.clear();
      for (const change of changes ?? [])
        if (!signal.aborted) await this.#schedules.apply(change).catch(reportOnce);
    }
  }

  async #work(lease: Lease): Promise<Settlement | undefined> {
    const { delivery } = lease;
    const task = this.#termsOf(delivery);
    const limit = attemptLimitOf(delivery, task);
    const ending =
      delivery.attempt > limit
        ? endingOf(
            new GiveUpError(`the call has used its ${limit} attempts, and the last has lost its lease`),
          )
        : await this.#attempt(lease, timeoutMsOf(delivery, task));
    if (!ending) return { action: "release" };
    if (ending.failure) this.#report(ending.failure.error, delivery);
    if (ending.straggler) this.#countStraggler(ending.straggler);
    if (ending.verdict.kind !== "succeeded" && hasNodeEnded(lease)) return undefined;
    return settlementOf(ending.verdict, delivery, { task, group: this.#groupTerms }, Math.random());
  }

  /** Returns undefined if the worker has abandoned the call. */
  async #attempt(lease: Lease, timeoutMs: number | undefined): Promise<Ending | undefined> {
    const { promise, resolve } = Promise.withResolvers<Ending | undefined>();
    const clearTimer =
      timeoutMs === undefined
        ? undefined
        : setLongTimeout(() => lease.interrupt(new AttemptTimeoutError(timeoutMs)), timeoutMs);
    this.#callCount += 1;
    this.#running.add(resolve);
    void this.#runner.run(lease).catch(endingOf).then(resolve);
    const ending = await promise;
    this.#running.delete(resolve);
    clearTimer?.();
    return ending;
  }

  #ultimatumOf(delivery: Delivery): { atMs: number; subject: string } | undefined {
    const timeoutMs = timeoutMsOf(delivery, this.#termsOf(delivery));
    return timeoutMs === undefined
      ? undefined
      : { atMs: Date.now() + timeoutMs, subject: describeCall(delivery) };
  }

  #termsOf({ meta }: Delivery): Terms {
    const { declarations, settings } = this.#source;
    const terms = declarations.tasks.get(meta.task ?? "")?.terms;
    if (!terms) return {};
    // If the group allows more attempts for the sake of one task, the worker keeps the limit of the others.
    if (this.#settings.maxAttempts === settings.maxAttempts) return terms;
    return { ...terms, maxAttempts: terms.maxAttempts ?? settings.maxAttempts };
  }

  #countStraggler(end: Promise<unknown>): void {
    this.#stragglerCount += 1;
    void end.then(() => (this.#stragglerCount -= 1));
    if (this.#stragglerCount <= this.#stragglersMax) return;
    const remedy = "pass `delivery.signal` to what they wait for, or use --processes";
    this.fail(new Error(`${this.#stragglerCount} calls go on after their timeout or cancel; ${remedy}`));
  }
}

/** A node takes a settlement that comes after the end of its attempt for the sign of an overloaded worker. */
function hasNodeEnded({ delivery, fault }: Lease): boolean {
  if (!fault) return delivery.signal.aborted;
  return fault.error instanceof AttemptTimeoutError && delivery.timeout !== undefined;
}

function logFailure(error: unknown, delivery?: Delivery): void {
  logError(`chronon: ${delivery ? describeCall(delivery) : "worker"}:`, error);
}
