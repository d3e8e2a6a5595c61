/**
 * Lets the handlers of one consumer share the requests that settle their deliveries.
 *
 * A settlement goes at once, unless a request for its partition is under way. It then goes with the next
 * one, so nothing waits for a timer, and a partition that is down holds up no other.
 */

import { having, resultsOf } from "../core/answers.js";
import { type Fields, path } from "../core/encode.js";
import { stringify } from "../core/json.js";
import { blamesBody, fromProblem, type Problem } from "../core/problems.js";
import type { Call, Transport } from "../core/transport.js";
import { type ChrononError, LeaseLostError } from "../errors.js";
import { type Action, type Lease, settlementCall } from "./delivery.js";

export interface Settlement {
  action: Action;
  fields?: Fields;
  /** The result or the stack trace, as a member of a JSON object. If a node refuses it, the settlement goes without. */
  report?: string;
}

interface Entry extends Settlement {
  lease: Lease;
  resolve: () => void;
  reject: (error: unknown) => void;
}

const BATCH_SETTLEMENTS_MAX = 1000;
/** A node takes 1 MiB of results and stack traces in one request. */
const BATCH_REPORT_BYTES_MAX = 512 << 10;

export class Settler {
  readonly #transport: Transport;
  /** A partition is here while it has a request. The consumer's concurrency bounds the queues. */
  readonly #waiting = new Map<string, Entry[]>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  settle(lease: Lease, { action, fields, report }: Settlement): Promise<void> {
    const partition = `${lease.delivery.partition} ${lease.delivery.topic}`;
    return lease.settle(
      () =>
        new Promise<void>((resolve, reject) => {
          const entry = { action, fields, report, lease, resolve, reject };
          const waiting = this.#waiting.get(partition);
          if (waiting) {
            waiting.push(entry);
            return;
          }
          const queue = [entry];
          this.#waiting.set(partition, queue);
          // The other handlers that end in this turn of the event loop join the first request.
          process.nextTick(() => void this.#drain(partition, queue));
        }),
    );
  }

  async #drain(partition: string, queue: Entry[]): Promise<void> {
    while (queue.length > 0) await this.#send(takeBatch(queue));
    this.#waiting.delete(partition);
  }

  async #send(batch: Entry[]): Promise<void> {
    const repeats: Entry[] = [];
    const refuse = (entry: Entry, error: unknown) => {
      // In a batch, the report of another may be the cause.
      if (blamesBody(error) && batch.length > 1) repeats.push(entry);
      else if (blamesBody(error) && entry.report) repeats.push({ ...entry, report: undefined });
      else entry.reject(error);
    };
    const pending = [...batch];
    try {
      const [only] = batch;
      if (only && batch.length === 1) {
        await this.#transport.send(settlementCall(only.lease.delivery.deliveryId, only.action, jsonOf(only)));
        only.resolve();
      } else {
        await this.#transport.send(batchCall(pending, refuse));
      }
    } catch (error) {
      for (const entry of pending) refuse(entry, error);
    }
    for (const entry of repeats) await this.#send([entry]);
  }
}

/** Joins texts, because a result is JSON already. */
function jsonOf({ fields, report }: Settlement, address?: string): string {
  const members = [address, fields && stringify(fields).slice(1, -1), report];
  return `{${members.filter(Boolean).join(",")}}`;
}

/** Removes as many of the oldest settlements as one request takes. */
function takeBatch(queue: Entry[]): Entry[] {
  let count = 0;
  let size = 0;
  for (const { report } of queue) {
    if (count === BATCH_SETTLEMENTS_MAX || size >= BATCH_REPORT_BYTES_MAX) break;
    count += 1;
    if (report) size += Buffer.byteLength(report);
  }
  return queue.splice(0, count);
}

/** Returns a call that moves the answered settlements out of `pending`, and retries the others. */
function batchCall(pending: Entry[], refuse: (entry: Entry, error: unknown) => void): Call {
  const row = (entry: Entry) =>
    jsonOf(
      entry,
      `"delivery_id":${JSON.stringify(entry.lease.delivery.deliveryId)},"action":"${entry.action}"`,
    );
  const body = () => `{"settlements":[${pending.map(row).join(",")}]}`;
  const call: Call = {
    method: "POST",
    path: path("settlements"),
    body: body(),
    awaitsToken: true,
    isOwn: (answer) => resultsOf(pending.map(() => having("ok")))(answer),
    review: (answer, wasMaybeApplied) => {
      const { results } = answer as { results: { problem?: Problem }[] };
      let transient: ChrononError | undefined;
      for (const [index, entry] of pending.splice(0).entries()) {
        const problem = results[index]?.problem;
        const error = problem && fromProblem(problem);
        if (!error || (wasMaybeApplied && error instanceof LeaseLostError)) {
          entry.resolve();
        } else if (error.retry === "never") {
          refuse(entry, error);
        } else {
          pending.push(entry);
          if (!transient?.maybeApplied) transient = error;
        }
      }
      if (!transient) return;
      call.body = body();
      throw transient;
    },
  };
  return call;
}
