/** The thread that renews the leases of a blocked event loop. Its first message says that it is ready. */

import { writeSync } from "node:fs";
import { parentPort } from "node:worker_threads";

import { path } from "../core/encode.js";
import { fromProblem } from "../core/problems.js";
import { sleep } from "../core/timers.js";
import { Transport } from "../core/transport.js";
import { Board } from "./board.js";
import { leave, type SubscriptionAddress } from "./leave.js";
import { type RenewalResult, renewalCall, RENEWALS_PER_LEASE } from "./renewal.js";
import type { Order, Report } from "./standby.js";

/** One block of an event loop. */
interface Block {
  board: Board<Report>;
  silenceMs: number;
  signal: AbortSignal;
  isOutdated: () => boolean;
}

const STDERR = 2;
const GIVE_BACK_MS_MAX = 5000;

if (!parentPort) throw new Error("this module runs only as a thread");
const parent = parentPort;
/** Each ends the watch of one consumer. */
const watches = new Map<number, AbortController>();

parent.on("message", ({ consumerId, watch }: Order) => {
  watches.get(consumerId)?.abort();
  watches.delete(consumerId);
  if (!watch) return;
  const ending = new AbortController();
  watches.set(consumerId, ending);
  void follow(new Board(watch.memory), watch.silenceMs, ending.signal);
});
parent.postMessage(null);

async function follow(board: Board<Report>, silenceMs: number, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const { stamp, ageMs } = board;
    if (ageMs < silenceMs) {
      await sleep(silenceMs - ageMs, signal);
      continue;
    }
    const report = board.read(stamp);
    const isOutdated = () => signal.aborted || board.stamp !== stamp;
    if (report?.deliveryIds.length === 0) await sleep(silenceMs, signal);
    else if (report) await standIn(report, { board, silenceMs, signal, isOutdated });
  }
}

/** Renews the leases of a report until there is a newer one. */
async function standIn(report: Report, { board, silenceMs, signal, isOutdated }: Block): Promise<void> {
  let transport: Transport | undefined;
  let hasWarned = false;
  while (!isOutdated()) {
    const startMs = performance.now();
    try {
      transport ??= new Transport(report.connection);
      await transport.send({
        ...renewalCall(report.deliveryIds, report.periodMs),
        review: (answer) => review(report, (answer as { results: RenewalResult[] }).results),
        isAbandoned: isOutdated,
      });
    } catch (error) {
      // Messages pile up while the event loop is blocked.
      if (!hasWarned && !isOutdated()) parent.postMessage(new Error(String(error)));
      hasWarned = true;
    }
    // A shorter block may be the honest work of another handler.
    const isStuck = board.ageMs >= report.periodMs * RENEWALS_PER_LEASE && !isOutdated();
    const overdue = report.ultimatums.filter(({ atMs }) => Date.now() >= atMs);
    if (isStuck && overdue[0]) return endProcess(report, overdue[0].subscription, overdue);
    const nextMs = startMs + report.periodMs;
    // The next block may begin before the next renewal, and have other leases.
    while (performance.now() < nextMs && !isOutdated()) {
      await sleep(Math.min(silenceMs, nextMs - performance.now()), signal);
    }
  }
}

/** Nothing else can stop a handler that blocks. The other deliveries go back without using an attempt. */
async function endProcess(
  report: Report,
  subscription: SubscriptionAddress,
  overdue: Report["ultimatums"],
): Promise<void> {
  const reason = "the attempt has passed its timeout while the event loop was blocked";
  const settlements = report.deliveryIds.map((id) =>
    overdue.some(({ deliveryId }) => deliveryId === id)
      ? { delivery_id: id, action: "fail", reason }
      : { delivery_id: id, action: "release" },
  );
  // The console of a thread needs the blocked event loop.
  const log = (text: string) => writeSync(STDERR, `chronon: ${text}\n`);
  const transport = new Transport({
    ...report.connection,
    timeoutMs: GIVE_BACK_MS_MAX,
    retryForMs: GIVE_BACK_MS_MAX,
  });
  try {
    for (const { subject } of overdue) log(`${subject}: ${reason}; exiting, which --processes would avoid`);
    await leave(transport, subscription, () => true);
    await transport.send({ method: "POST", path: path("settlements"), body: { settlements } });
  } catch (error) {
    log(`cannot give the calls back: ${String(error)}`);
  } finally {
    process.kill(process.pid, "SIGKILL");
  }
}

/** Leaves lost leases to the event loop, whose next renewal finds and reports them. */
function review(report: Report, results: RenewalResult[]): void {
  for (const { lease_ms: leaseMs } of results) {
    if (leaseMs) report.periodMs = Math.min(report.periodMs, leaseMs / RENEWALS_PER_LEASE);
  }
  for (const { problem } of results) {
    if (problem && problem.retry !== "never") throw fromProblem(problem);
  }
}
