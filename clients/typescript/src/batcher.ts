/**
 * Lets concurrent publishes share a request.
 *
 * The events of one turn of the event loop go together. While a request of their topic is under way, they wait
 * for its answer, but only for a moment: it may be stuck on a partition that they do not need.
 */

import { blamesBody } from "./core/problems.js";
import { type Fields, path } from "./core/encode.js";
import type { Transport } from "./core/transport.js";
import { ChrononError } from "./errors.js";
import type { Receipt } from "./models.js";
import { chunks, type Entry, entry, forEvent, sendChunk, sendEntry } from "./publish.js";

interface Waiter extends Entry {
  resolve: (receipt: Receipt | Promise<Receipt>) => void;
  reject: (error: unknown) => void;
}

interface Queue {
  topic: string;
  waiting: Waiter[];
  requestCount: number;
  timer?: ReturnType<typeof setTimeout>;
}

const WAIT_MS_MAX = 10;

export class Batcher {
  readonly #transport: Transport;
  /** A topic is here while it has events or requests. Each event has a caller that waits for it. */
  readonly #queues = new Map<string, Queue>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Publishes an event with the result and the errors of a single publish. */
  publish(topic: string, fields: Fields): Promise<Receipt> {
    return new Promise((resolve, reject) => {
      const waiter = { ...entry(fields, topic), resolve, reject };
      const queue = this.#queues.get(topic) ?? { topic, waiting: [], requestCount: 0 };
      this.#queues.set(topic, queue);
      queue.waiting.push(waiter);
      if (queue.waiting.length > 1) return;
      if (queue.requestCount === 0) process.nextTick(() => this.#flush(queue));
      else queue.timer = setTimeout(() => this.#flush(queue), WAIT_MS_MAX);
    });
  }

  #flush(queue: Queue): void {
    clearTimeout(queue.timer);
    for (const chunk of chunks(queue.waiting.splice(0))) {
      queue.requestCount += 1;
      void this.#send(queue.topic, chunk).then(() => {
        queue.requestCount -= 1;
        // The callers that have just got their receipts may join the next request.
        process.nextTick(() => this.#flush(queue));
      });
    }
    if (queue.requestCount === 0 && this.#queues.get(queue.topic) === queue) this.#queues.delete(queue.topic);
  }

  async #send(topic: string, chunk: Waiter[]): Promise<void> {
    if (chunk.length === 1) return this.#sendSingly(topic, chunk);
    try {
      await sendChunk(
        this.#transport,
        { method: "POST", path: path("topics", topic, "batch") },
        chunk,
        answer,
      );
    } catch (error) {
      const unanswered = chunk.filter(({ result }) => !result);
      // One bad event may be the cause.
      if (blamesBody(error)) return this.#sendSingly(topic, unanswered);
      for (const { id, reject } of unanswered)
        reject(error instanceof ChrononError ? forEvent(error, id) : error);
    }
  }

  async #sendSingly(topic: string, waiters: Waiter[]): Promise<void> {
    const call = { method: "POST", path: path("topics", topic, "events") };
    await Promise.all(
      waiters.map((waiter) => sendEntry(this.#transport, call, waiter).then(waiter.resolve, waiter.reject)),
    );
  }
}

function answer({ resolve, reject }: Waiter, result: Receipt | ChrononError): void {
  if (result instanceof ChrononError) reject(result);
  else resolve(result);
}
