/**
 * Runs each call in a child process, which is killed if the call does not stop.
 *
 * The parent keeps the leases, so nothing that a call does can lose another's. A child runs one call at a time,
 * and is used again.
 */

import { type ChildProcess, fork } from "node:child_process";

import type { Lease } from "../consumer/delivery.js";
import { reasonOf } from "../consumer/failures.js";
import { AttemptTimeoutError, LeaseLostError } from "../errors.js";
import { type Ending, endingOf, type Runner, STOP_MS_MAX } from "./attempt.js";
import type { Verdict } from "./policy.js";

export type Order =
  | { kind: "run"; row: unknown }
  | { kind: "time out"; timeoutMs: number }
  | { kind: "lose"; message: string; cancelled: boolean | undefined };

export type Reply =
  | { kind: "ready" }
  /** The task has begun to settle its delivery itself. */
  | { kind: "settling" }
  | { kind: "ended"; verdict: Verdict; failure?: string; transactionError?: string; isSpent: boolean };

/** A child whose event loop runs gives up on its call first, and says so. */
const KILL_MS = 2 * STOP_MS_MAX;
const START_MS_MAX = 120_000;

export class ProcessPool implements Runner {
  readonly #target: string;
  readonly #children = new Set<Child>();
  /** The children without a call, those that have run one first. Some may still be starting. */
  readonly #idle: Child[] = [];
  #size = 0;
  #onFailure: (error: unknown) => void = () => {};

  constructor(target: string) {
    this.#target = target;
    process.on("exit", () => this.#children.forEach((child) => child.kill()));
  }

  /**
   * Starts a child for each slot and a spare one, so that no call spends its timeout on loading the program.
   * `onFailure` gets the error of a later child that cannot start.
   */
  async start(concurrency: number, onFailure: (error: unknown) => void): Promise<void> {
    this.#size = concurrency + 1;
    while (this.#children.size < this.#size) this.#add();
    for (const child of [...this.#idle]) {
      const error = await child.started;
      if (error) throw error;
    }
    this.#onFailure = onFailure;
  }

  async run(lease: Lease): Promise<Ending> {
    if (this.#idle.length === 0) this.#add();
    const child = this.#idle.shift() as Child;
    // The call has not begun, so it goes back without using an attempt.
    if (await child.started) return { verdict: { kind: "postponed", delayMs: 0 } };
    const ending = await child.run(lease);
    if (child.isAlive) this.#idle.unshift(child);
    return ending;
  }

  #add(): void {
    const child = new Child(this.#target);
    this.#children.add(child);
    this.#idle.push(child);
    void Promise.all([child.started, child.ended]).then(([error]) => {
      this.#children.delete(child);
      if (this.#idle.includes(child)) this.#idle.splice(this.#idle.indexOf(child), 1);
      if (error) this.#onFailure(error);
      else if (this.#children.size < this.#size) this.#add();
    });
  }
}

class Child {
  /** Resolves once the program is loaded, or to the error that has prevented it. */
  readonly started: Promise<Error | undefined>;
  /** Resolves to the cause of the end. */
  readonly ended: Promise<string>;
  isAlive = true;
  readonly #process: ChildProcess;
  #onReply: (reply: Reply) => void = () => {};
  #onEnd: (cause: string) => void = () => {};

  constructor(target: string) {
    this.#process = fork(new URL("./child.js", import.meta.url), [target]);
    this.#process.on("message", (message: { chronon?: Reply } | null) => {
      if (message?.chronon) this.#onReply(message.chronon);
    });
    this.ended = new Promise<string>((resolve) => {
      this.#process.on("exit", (status, signal) => resolve(signal ?? `status ${status}`));
      this.#process.on("error", (error) => resolve(reasonOf(error)));
    });
    void this.ended.then((cause) => {
      this.kill();
      this.#onEnd(cause);
    });
    const timer = setTimeout(() => this.kill(), START_MS_MAX);
    this.started = new Promise<Error | undefined>((resolve) => {
      this.#onReply = () => resolve(undefined);
      this.#onEnd = (cause) =>
        resolve(new Error(`a child process has ended with ${cause} while it loaded ${target}`));
    }).finally(() => clearTimeout(timer));
  }

  kill(): void {
    this.isAlive = false;
    this.#process.kill("SIGKILL");
  }

  async run(lease: Lease): Promise<Ending> {
    const { signal } = lease.delivery;
    if (signal.aborted) return stoppedBy(lease);
    let timer: ReturnType<typeof setTimeout> | undefined;
    const onAbort = () => {
      this.#send(orderOf(signal.reason));
      timer = setTimeout(() => this.kill(), KILL_MS);
    };
    signal.addEventListener("abort", onAbort);
    const ending = await new Promise<Ending>((resolve) => {
      this.#onEnd = (cause) =>
        resolve(
          signal.aborted ? stoppedBy(lease) : endingOf(new Error(`its process has ended with ${cause}`)),
        );
      this.#onReply = (reply) => {
        if (reply.kind === "settling") lease.beginSettling();
        if (reply.kind !== "ended") return;
        lease.transactionError = reply.transactionError;
        if (reply.isSpent) this.kill();
        resolve({
          verdict: reply.verdict,
          failure: reply.failure === undefined ? undefined : { error: reply.failure },
        });
      };
      this.#send({ kind: "run", row: lease.row });
    });
    clearTimeout(timer);
    signal.removeEventListener("abort", onAbort);
    return ending;
  }

  #send(order: Order): void {
    this.#process.send({ chronon: order });
  }
}

function orderOf(reason: unknown): Order {
  if (reason instanceof AttemptTimeoutError) return { kind: "time out", timeoutMs: reason.timeoutMs };
  const cancelled = reason instanceof LeaseLostError ? reason.cancelled : undefined;
  return { kind: "lose", message: (reason as Error).message, cancelled };
}

/** A renewal has reported the loss of a lease already. */
function stoppedBy({ fault, delivery }: Lease): Ending {
  return fault ? endingOf(fault.error) : { verdict: endingOf(delivery.signal.reason).verdict };
}
