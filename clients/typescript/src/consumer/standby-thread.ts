/** The thread that renews the leases of a blocked event loop. Its first message says that it is ready. */

import { writeSync } from "node:fs";
import { parentPort } from "node:worker_threads";

import { path } from "../core/encode.js";
import { fromProblem } from "../core/problems.js";
import { Transport } from "../core/transport.js";
import { leave, type SubscriptionAddress } from "./leave.js";
import { type RenewalResult, renewalCall, RENEWALS_PER_LEASE } from "./renewal.js";
import type { Report } from "./standby.js";

interface Watch {
  report: Report;
  reportedMs: number;
  timer?: ReturnType<typeof setTimeout>;
  transport?: Transport;
  hasWarned?: boolean;
}

const STDERR = 2;
const GIVE_BACK_MS_MAX = 5000;

if (!parentPort) throw new Error("this module runs only as a thread");
const parent = parentPort;
const watches = new Map<number, Watch>();

parent.on("message", (report: Report) => {
  clearTimeout(watches.get(report.consumerId)?.timer);
  watches.delete(report.consumerId);
  if (report.deliveryIds.length === 0) return;
  const watch: Watch = { report, reportedMs: performance.now() };
  watches.set(report.consumerId, watch);
  watch.timer = setTimeout(() => void renew(watch), report.silenceMs);
});
parent.postMessage(null);

async function renew(watch: Watch): Promise<void> {
  const { consumerId, connection, deliveryIds } = watch.report;
  const startMs = performance.now();
  const isAbandoned = () => watches.get(consumerId) !== watch;
  try {
    watch.transport ??= new Transport(connection);
    await watch.transport.send({
      ...renewalCall(deliveryIds, watch.report.periodMs),
      review: (answer) => review(watch.report, (answer as { results: RenewalResult[] }).results),
      isAbandoned,
    });
  } catch (error) {
    // Messages pile up while the event loop is blocked.
    if (!watch.hasWarned && !isAbandoned()) parent.postMessage(new Error(String(error)));
    watch.hasWarned = true;
  }
  if (isAbandoned()) return;
  // A shorter block may be the honest work of another handler.
  const isStuck = performance.now() >= watch.reportedMs + watch.report.periodMs * RENEWALS_PER_LEASE;
  const overdue = watch.report.ultimatums.filter(({ atMs }) => Date.now() >= atMs);
  if (isStuck && overdue[0]) return endProcess(watch.report, overdue[0].subscription, overdue);
  const waitMs = Math.max(0, startMs + watch.report.periodMs - performance.now());
  watch.timer = setTimeout(() => void renew(watch), waitMs);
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
