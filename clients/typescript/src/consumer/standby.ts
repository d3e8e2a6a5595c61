/**
 * Keeps leases while a handler blocks the event loop.
 *
 * The event loop reports its leases at short intervals to a thread, which all consumers share. If the
 * reports stop, the thread renews those leases until the next one comes.
 */

import { Worker } from "node:worker_threads";

import type { Connection, Transport } from "../core/transport.js";
import type { Lease, Ultimatum } from "./delivery.js";
import { reasonOf } from "./failures.js";

export interface Report {
  consumerId: number;
  connection: Connection;
  deliveryIds: string[];
  ultimatums: (Ultimatum & { deliveryId: string })[];
  periodMs: number;
  /** The time without a report after which the event loop counts as blocked. */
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
  readonly #held: ReadonlySet<Lease>;
  #thread: Worker | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(transport: Transport, held: ReadonlySet<Lease>) {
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

  /** Tells the thread of the leases now, and again for as long as there are any. */
  report(): void {
    clearTimeout(this.#timer);
    if (!this.#thread) return;
    // A settlement needs the event loop too, so another handler can hold it up.
    const leases = [...this.#held].filter((lease) => lease.needsRenewal || lease.openSettlements > 0);
    const periodMs = Math.min(...leases.map((lease) => lease.periodMs));
    const report: Report = {
      consumerId: this.#consumerId,
      connection: this.#transport.connection,
      deliveryIds: leases.map(({ delivery }) => delivery.deliveryId),
      ultimatums: leases.flatMap(({ delivery: { deliveryId }, ultimatum, needsRenewal }) =>
        ultimatum && needsRenewal ? [{ ...ultimatum, deliveryId }] : [],
      ),
      periodMs,
      silenceMs: Math.max(SILENCE_MS_MIN, periodMs / SILENCES_PER_PERIOD),
    };
    this.#thread.postMessage(report);
    if (leases.length === 0) return;
    this.#timer = setTimeout(() => this.report(), report.silenceMs / REPORTS_PER_SILENCE).unref();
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
