/** The thread that renews the leases of a blocked event loop. Its first message says that it is ready. */

import { parentPort } from "node:worker_threads";

import { fromProblem } from "../core/problems.js";
import { Transport } from "../core/transport.js";
import { type RenewalResult, renewalCall, RENEWALS_PER_LEASE } from "./renewal.js";
import type { Report } from "./standby.js";

interface Watch {
  report: Report;
  timer?: ReturnType<typeof setTimeout>;
  transport?: Transport;
  hasWarned?: boolean;
}

if (!parentPort) throw new Error("this module runs only as a thread");
const parent = parentPort;
const watches = new Map<number, Watch>();

parent.on("message", (report: Report) => {
  clearTimeout(watches.get(report.consumerId)?.timer);
  watches.delete(report.consumerId);
  if (report.deliveryIds.length === 0) return;
  const watch: Watch = { report };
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
  const waitMs = Math.max(0, startMs + watch.report.periodMs - performance.now());
  watch.timer = setTimeout(() => void renew(watch), waitMs);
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
