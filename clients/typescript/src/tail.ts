/** Follows a topic by server-sent events, and resumes on another node after a failure. */

import { about, foreignAnswer } from "./core/answers.js";
import { Attempts } from "./core/attempts.js";
import { decode, UNPARSED } from "./core/decode.js";
import { encode, path } from "./core/encode.js";
import { frames } from "./core/frames.js";
import { fromProblem, type Problem } from "./core/problems.js";
import { sleep } from "./core/timers.js";
import type { Call, Transport } from "./core/transport.js";
import { ChrononError } from "./errors.js";
import type { StoredEvent } from "./models.js";
import type { Time } from "./options.js";

export interface TailOptions {
  /** "latest" (the default), "earliest" or a time. */
  from?: Time;
  /** The `cursor` of an earlier tail. */
  after?: string;
  /** Ends the tail, as `close` does. */
  signal?: AbortSignal;
}

/** A shorter connection counts as a failed attempt, unless it has brought an event. */
const HEALTHY_MS_MIN = 1000;

/** The events of a topic, for `for await`. Leaving the loop closes the tail. */
export class Tail<T = unknown> implements AsyncIterable<StoredEvent<T>> {
  /** The position after the last event, for the option `after`. */
  cursor: string | undefined;
  /** The partitions that are down, with `allowPartial`. Their events follow when they return. */
  unavailablePartitions: number[] = [];
  private readonly closing = new AbortController();
  private readonly items: AsyncGenerator<StoredEvent<T> | "ready", void>;
  private readonly abort = () => this.closing.abort();

  private constructor(transport: Transport, topic: string, options: TailOptions) {
    this.cursor = options.after;
    const call = {
      method: "GET",
      path: path("topics", topic, "tail"),
      query: { ...encode(options), ...UNPARSED },
      isOwn: about({ topic }),
      isAggregate: true,
    };
    this.items = this.follow(transport, call, options.signal);
  }

  /** @internal */
  static async open<T>(transport: Transport, topic: string, options: TailOptions): Promise<Tail<T>> {
    options.signal?.throwIfAborted();
    const tail = new Tail<T>(transport, topic, options);
    await tail.items.next();
    return tail;
  }

  /** Disconnects, and ends a loop that waits for an event. */
  async close(): Promise<void> {
    this.abort();
    await this.items.return();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<StoredEvent<T>, void> {
    for await (const item of this.items) if (item !== "ready") yield item;
  }

  private async *follow(
    transport: Transport,
    call: Call,
    outer?: AbortSignal,
  ): AsyncGenerator<StoredEvent<T> | "ready", void> {
    const { signal } = this.closing;
    let attempts = new Attempts(transport, call);
    outer?.addEventListener("abort", this.abort);
    try {
      while (!signal.aborted) {
        let healthyFrom = Infinity;
        try {
          const resumed = { ...call, query: { ...call.query, after: this.cursor } };
          for await (const { event, id, data } of frames(transport, attempts.url, resumed, signal)) {
            if (event === "end" || signal.aborted) return;
            if (event === "problem") throw fromProblem(JSON.parse(data ?? "") as Problem);
            if (event === "ready") {
              this.cursor = id ?? this.cursor;
              this.unavailablePartitions = [];
              call.awaitsToken = true;
              healthyFrom = performance.now() + HEALTHY_MS_MIN;
              yield "ready";
            } else if (event === "outage") {
              const outage = JSON.parse(data ?? "") as { unavailable_partitions: number[] };
              this.unavailablePartitions = outage.unavailable_partitions;
            } else if (event === undefined && data !== undefined) {
              const row: unknown = JSON.parse(data);
              if (call.isOwn?.(row) === false) throw foreignAnswer(attempts.url, call.path);
              this.cursor = id ?? this.cursor;
              healthyFrom = 0;
              yield decode<StoredEvent<T>>(row);
            }
          }
        } catch (error) {
          if (signal.aborted) return;
          if (!(error instanceof ChrononError)) throw error;
          if (performance.now() >= healthyFrom) attempts = new Attempts(transport, call);
          await sleep(attempts.failed(error), signal);
        }
      }
    } finally {
      outer?.removeEventListener("abort", this.abort);
      this.abort();
    }
  }
}
