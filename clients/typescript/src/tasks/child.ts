/** The program of a child process of `chronon-worker --processes`. */

import { inspect } from "node:util";

import { Lease } from "../consumer/delivery.js";
import { logError } from "../consumer/failures.js";
import { AttemptTimeoutError, LeaseLostError } from "../errors.js";
import { runAttempt } from "./attempt.js";
import type { Order, Reply } from "./processes.js";
import { exit, loadTasks } from "./program.js";
import { containStrays } from "./strays.js";

// A signal to the process group is for the parent, which lets the calls finish.
process.on("SIGTERM", () => {}).on("SIGINT", () => {});
process.on("disconnect", () => exit(1));

const tasks = await loadTasks(process.argv[2] ?? "");
let lease: Lease | undefined;

containStrays((error) => {
  logError("chronon: a child process ends:", error);
  exit(1);
});
process.on("message", ({ chronon: order }: { chronon: Order }) => {
  switch (order.kind) {
    case "run":
      return void run(order.row);
    case "time out":
      return lease?.interrupt(new AttemptTimeoutError(order.timeoutMs));
    case "lose": {
      const error = new LeaseLostError(order.message, "lease_lost");
      return lease?.loss.abort(Object.assign(error, { cancelled: order.cancelled }));
    }
  }
});
reply({ kind: "ready" });

async function run(row: unknown): Promise<void> {
  const own = new Lease(tasks.client.transport, row);
  lease = own;
  own.onSettling = () => lease === own && reply({ kind: "settling" });
  const { verdict, failure, straggler } = await runAttempt(tasks, own);
  lease = undefined;
  const text = verdict.kind === "failed" ? (verdict.stack ?? verdict.reason) : inspect(failure?.error);
  const { transactionError } = own;
  reply({
    kind: "ended",
    verdict,
    failure: failure && text,
    transactionError,
    isSpent: straggler !== undefined,
  });
}

/** The program may send messages of its own, as it does to a process manager. */
function reply(message: Reply): void {
  process.send?.({ chronon: message });
}
