/** Keeps what would end a worker's process to the call that has caused it. */

import { logError } from "../consumer/failures.js";
import { currentAttempt } from "./attempt.js";
import { describeCall } from "./envelope.js";

/** `onFatal` gets an uncaught exception that no call has caused, after which the program's state is unknown. */
export function containStrays(onFatal: (error: unknown) => void): void {
  process.on("unhandledRejection", (error) => {
    if (!blameCall(error)) logError("chronon: unhandled rejection:", error);
  });
  process.on("uncaughtException", (error) => {
    if (!blameCall(error)) onFatal(error);
  });
  const exit = process.exit.bind(process);
  process.exit = (status) => {
    const attempt = currentAttempt.getStore();
    if (!attempt) return exit(status);
    const error = new Error(`the task has called process.exit(${status ?? ""})`);
    // The task may catch the error, but has not meant to go on.
    if (!attempt.hasEnded) attempt.lease.interrupt(error);
    throw error;
  };
}

function blameCall(error: unknown): boolean {
  const attempt = currentAttempt.getStore();
  if (!attempt) return false;
  const { lease, hasEnded } = attempt;
  if (!hasEnded && !lease.fault) lease.interrupt(error);
  else if (error !== lease.fault?.error)
    logError(`chronon: ${describeCall(lease.delivery)}, uncaught:`, error);
  return true;
}
