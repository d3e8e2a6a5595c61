/**
 * Decides what becomes of a call after an attempt.
 *
 * A node applies the options of the event and of the group. The worker adds those of the task, which a caller in
 * another language or a schedule may not have copied into the event.
 */

import { type Delivery, failureFields, stackReport } from "../consumer/delivery.js";
import type { Settlement } from "../consumer/settler.js";
import { spanMs } from "../core/spans.js";
import type { JobOptions } from "../options.js";

/** The options of a job that a worker can apply, as numbers. */
export interface Terms {
  maxAttempts?: number;
  backoffMs?: number;
  maxBackoffMs?: number;
  backoffJitter?: number;
  timeoutMs?: number;
}

/** The end of an attempt. It is JSON, so that a child process can send it. */
export type Verdict =
  | { kind: "succeeded"; resultJson?: string }
  | { kind: "postponed"; delayMs: number }
  /** The worker lacks the task or takes other arguments. One of another version may know the call. */
  | { kind: "unknown"; reason: string }
  | { kind: "failed"; reason: string; stack?: string; isFinal: boolean };

const ATTEMPTS_MAX = 1_000_000;
const TIMEOUT_MS_MIN = 1000;
const DOUBLINGS_MAX = 40;
const UNKNOWN_AGE_MS_MAX = 24 * 3_600_000;
const UNKNOWN_WAIT_MS_MIN = 5000;
const UNKNOWN_WAIT_MS_MAX = 300_000;

/** Measures the options, and refuses bad ones. */
export function termsOf({ maxAttempts, backoff, maxBackoff, backoffJitter, timeout }: JobOptions): Terms {
  checkCount("maxAttempts", maxAttempts, ATTEMPTS_MAX);
  checkCount("backoffJitter", backoffJitter, 100);
  const timeoutMs = timeout === undefined ? undefined : spanMs("timeout", timeout);
  if (timeoutMs !== undefined && timeoutMs < TIMEOUT_MS_MIN) {
    throw new RangeError(`timeout: ${timeoutMs}ms is shorter than 1s`);
  }
  return {
    maxAttempts,
    backoffMs: backoff === undefined ? undefined : spanMs("backoff", backoff),
    maxBackoffMs: maxBackoff === undefined ? undefined : spanMs("maxBackoff", maxBackoff),
    backoffJitter,
    timeoutMs,
  };
}

/** Returns the attempts that the group must allow. A worker can end a call sooner than a node, but not later. */
export function largestLimit(limits: number[]): number {
  return limits.includes(0) ? 0 : Math.max(...limits);
}

export function timeoutMsOf({ timeout }: Delivery, task: Terms): number | undefined {
  return timeout === undefined ? task.timeoutMs : spanMs("timeout", timeout);
}

/** Returns the attempts that the worker must count itself. */
export function attemptLimitOf(delivery: Delivery, task: Terms): number {
  return delivery.maxAttempts === undefined && task.maxAttempts ? task.maxAttempts : Infinity;
}

/** `random` is from 0 to 1. */
export function settlementOf(
  verdict: Verdict,
  delivery: Delivery,
  terms: { task: Terms; group: Terms },
  random: number,
): Settlement {
  switch (verdict.kind) {
    case "succeeded":
      return { action: "ack", report: verdict.resultJson && `"result":${verdict.resultJson}` };
    case "postponed":
      return postponement(verdict.delayMs);
    case "unknown":
      return settleUnknown(delivery, verdict.reason);
    case "failed": {
      const giveUp = verdict.isFinal || delivery.attempt >= attemptLimitOf(delivery, terms.task);
      const waitMs = giveUp ? undefined : backoffMs(delivery, terms.task, terms.group, random);
      const retryIn = waitMs === undefined ? undefined : { milliseconds: waitMs };
      const fields = failureFields(verdict.reason, giveUp ? { giveUp } : { retryIn });
      return { action: "fail", fields, report: stackReport(verdict.stack) };
    }
  }
}

function settleUnknown({ due, accepted, leaseExpires, leaseMs }: Delivery, reason: string): Settlement {
  // The cluster's clock counts, because a test may have advanced it.
  const ageMs = Number(leaseExpires) - leaseMs - Math.max(Number(due), Number(accepted));
  if (ageMs >= UNKNOWN_AGE_MS_MAX) {
    const fields = failureFields(`no worker has taken the call in 24 hours: ${reason}`, { giveUp: true });
    return { action: "fail", fields };
  }
  return postponement(Math.min(Math.max(ageMs / 4, UNKNOWN_WAIT_MS_MIN), UNKNOWN_WAIT_MS_MAX));
}

function postponement(delayMs: number): Settlement {
  return { action: "release", fields: { retry_in: `${Math.ceil(delayMs)}ms` } };
}

/** Follows the rule of a node. Returns undefined if the task adds nothing to the event's options. */
function backoffMs(delivery: Delivery, task: Terms, group: Terms, random: number): number | undefined {
  const own = termsOf(delivery);
  const names = ["backoffMs", "maxBackoffMs", "backoffJitter"] as const;
  if (names.every((name) => own[name] !== undefined || task[name] === undefined)) return undefined;
  const firstMs = own.backoffMs ?? task.backoffMs ?? group.backoffMs ?? 0;
  const longestMs = own.maxBackoffMs ?? task.maxBackoffMs ?? Math.max(group.maxBackoffMs ?? 0, firstMs);
  const jitter = own.backoffJitter ?? task.backoffJitter ?? 0;
  const fullMs = Math.min(firstMs * 2 ** Math.min(delivery.attempt - 1, DOUBLINGS_MAX), longestMs);
  return Math.ceil(fullMs * (1 - (random * jitter) / 100));
}

function checkCount(name: string, value: number | undefined, max: number): void {
  if (value !== undefined && !(Number.isInteger(value) && value >= 0 && value <= max)) {
    throw new RangeError(`${name}: ${String(value)} must be a whole number from 0 to ${max}`);
  }
}
