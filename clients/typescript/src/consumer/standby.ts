/**
 * Keeps leases while a handler blocks the event loop.
 *
 * The event loop writes its leases to a board at short intervals. A thread, which all consumers share, watches
 * the boards. If the reports stop, it renews those leases until the next one comes.
 */

import { Worker } from "node:worker_threads";

import type { Connection, Transport } from "../core/transport.js";
import { Board } from "./board.js";
import type { Lease, Ultimatum } from "./delivery.js";
import { reasonOf } from "./failures.js";

export interface Report {
  connection: Connection;
  deliveryIds: string[];
  ultimatums: (Ultimatum & { deliveryId: string })[];
  periodMs: number;
}

/** Replaces the last order of its consumer. */
export interface Order {
  consumerId: number;
  /** It is undefined while the consumer is idle. */
  watch?: {
    memory: SharedArrayBuffer;
    /** The time without a report after which the event loop counts as blocked. */
    silenceMs: number;
  };
}

interface Watch {
  board: Board<Report>;
  silenceMs: number;
}

const SILENCE_MS_MIN = 100;
const SILENCES_PER_PERIOD = 4;
const REPORTS_PER_SILENCE = 2;

let sharedThread: Promise<Worker | undefined> | undefined;
let consumerCount = 0;

export class Standby {
  readonly #consumerId = ++consumerCount;
  readonly #transport: Transport;
  readonly #held: readonly Lease[];
  #thread: Worker | undefined;
  #watch: Watch | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(transport: Transport, held: readonly Lease[]) {
    this.#transport = transport;
    this.#held = held;
  }

  /** Resolves once the thread runs, or has failed with a warning. */
  async start(): Promise<void> {
    // A function cannot be passed to a thread, and its own requests could bypass the program's proxy.
    if (this.#thread || this.#transport.hasOwnFetch) return;
    sharedThread ??= startThread();
    this.#thread = await sharedThread;
    this.report();
  }

  /** Reports the leases now, and again for as long as there are any. */
  report(): void {
    if (!this.#thread) return;
    const report: Report = {
      connection: this.#transport.connection,
      deliveryIds: [],
      ultimatums: [],
      periodMs: Infinity,
    };
    for (const { delivery, needsRenewal, openSettlements, ultimatum, periodMs } of this.#held) {
      // A settlement needs the event loop too, so another handler can hold it up.
      if (!needsRenewal && openSettlements === 0) continue;
      report.deliveryIds.push(delivery.deliveryId);
      report.periodMs = Math.min(report.periodMs, periodMs);
      if (ultimatum && needsRenewal)
        report.ultimatums.push({ ...ultimatum, deliveryId: delivery.deliveryId });
    }
    const board = Board.write(this.#watch?.board, report);
    // Without leases, the watch stays until the next tick, as a busy consumer has new ones by then.
    const wantedMs = Math.max(SILENCE_MS_MIN, report.periodMs / SILENCES_PER_PERIOD);
    const silenceMs = Math.min(wantedMs, this.#watch?.silenceMs ?? Infinity);
    const isWatched = board === this.#watch?.board && silenceMs === this.#watch.silenceMs;
    if (!isWatched && silenceMs !== Infinity) this.#order({ board, silenceMs });
  }

  #tick(): void {
    if (this.#held.length > 0) this.report();
    else this.#order(undefined);
  }

  #order(watch: Watch | undefined): void {
    this.#watch = watch;
    const order: Order = {
      consumerId: this.#consumerId,
      watch: watch && { memory: watch.board.memory, silenceMs: watch.silenceMs },
    };
    this.#thread?.postMessage(order);
    clearInterval(this.#timer);
    if (watch) this.#timer = setInterval(() => this.#tick(), watch.silenceMs / REPORTS_PER_SILENCE).unref();
  }
}

async function startThread(): Promise<Worker | undefined> {
  try {
    // The program's own flags, such as --input-type, may not suit the thread.
    const thread = new Worker(new URL("./standby-thread.js", import.meta.url), { execArgv: [] });
    await new Promise((resolve, reject) => thread.once("message", resolve).once("error", reject));
    thread.on("message", warn).on("error", warn).unref();
    return thread;
  } catch (error) {
    warn(error);
    return undefined;
  }
}

function warn(error: unknown): void {
  const message = `cannot renew leases while a handler blocks the event loop: ${reasonOf(error)}`;
  process.emitWarning(message, { code: "CHRONON_STANDBY" });
}
