/** The client. */

import { Batcher } from "./batcher.js";
import { type ConsumeOptions, Consumer } from "./consumer/consumer.js";
import { content, encode, path, payload as payloadField } from "./core/encode.js";
import { type ClientOptions, Transport } from "./core/transport.js";
import type { Receipt } from "./models.js";
import type { Abortable, NewEvent, PublishOptions, WebhookOptions } from "./options.js";
import { publishBatch, publishOne } from "./publish.js";
import { Clock } from "./resources/clock.js";
import { DeadLetters } from "./resources/dead-letters.js";
import { Endpoints } from "./resources/endpoints.js";
import { Events } from "./resources/events.js";
import { Groups } from "./resources/groups.js";
import { Schedules } from "./resources/schedules.js";
import { Topics } from "./resources/topics.js";
import { Tail, type TailOptions } from "./tail.js";
import { transact, type Transaction } from "./transaction.js";

/** A client of one cluster. It holds nothing that needs closing. */
export class Chronon {
  readonly events: Events;
  readonly schedules: Schedules;
  readonly topics: Topics;
  readonly groups: Groups;
  readonly endpoints: Endpoints;
  readonly deadLetters: DeadLetters;
  readonly clock: Clock;
  /** @internal */
  readonly transport: Transport;
  /** @internal */
  readonly batcher: Batcher;

  constructor(options: ClientOptions = {}) {
    this.transport = new Transport(options);
    this.batcher = new Batcher(this.transport);
    this.events = new Events(this.transport);
    this.schedules = new Schedules(this.transport);
    this.topics = new Topics(this.transport);
    this.groups = new Groups(this.transport);
    this.endpoints = new Endpoints(this.transport);
    this.deadLetters = new DeadLetters(this.transport);
    this.clock = new Clock(this.transport);
  }

  /** Publishes a string, bytes or a JSON value that is due now, `in` a span, or `at` a time. */
  async publish<T>(topic: string, payload?: T, options: PublishOptions = {}): Promise<Receipt> {
    const { signal } = options;
    return publishOne(this.transport, path("topics", topic, "events"), content(payload, options), {
      topic,
      signal,
    });
  }

  /**
   * Publishes any number of events, and returns their receipts in order. A batch is not atomic. If
   * only some events are stored, `BatchError.results` tells which.
   */
  async publishBatch<T>(
    topic: string,
    events: Iterable<NewEvent<T>>,
    options: Abortable = {},
  ): Promise<Receipt[]> {
    return publishBatch(this.transport, path("topics", topic, "batch"), topic, events, options.signal);
  }

  /**
   * Has the cluster post `body` to `url`, once or repeatedly. It needs no topic or endpoint. The
   * `topic` and `id` of the receipt name the event, or with `cron` or `every`, the schedule.
   */
  async webhook(url: string | URL, body?: unknown, options: WebhookOptions = {}): Promise<Receipt> {
    const fields = { ...encode(options), ...payloadField("body", body), url: String(url) };
    if (options.id === undefined && ("cron" in fields || "every" in fields)) {
      throw new TypeError("a recurring webhook needs an id, or each run of the program would add one");
    }
    const { id, replace, debounce, signal } = options;
    if ((replace || debounce) && !id) {
      throw new TypeError("replace and debounce need an id, which names the webhook to replace");
    }
    return publishOne(this.transport, path("webhooks"), fields, { signal, repeatable: !debounce });
  }

  /**
   * Acknowledges deliveries and publishes events, all or none. The deliveries are no longer renewed.
   * After an error their consumer fails them, even if you catch it.
   *
   * `LeaseLostError` with `maybeApplied` means that an attempt whose answer was lost may have committed.
   * If it has not, the deliveries come again, so do not publish the events in another way.
   */
  async transact(transaction: Transaction): Promise<Receipt[]> {
    return transact(this.transport, transaction);
  }

  /** Returns a member of a consumer group. A topic that ends in `*` is a prefix. */
  consume<T = unknown>(
    topics: string | readonly string[],
    group: string,
    options: ConsumeOptions = {},
  ): Consumer<T> {
    return new Consumer(this.transport, topics, group, options);
  }

  /** Follows events as they fall due, without consuming them. Resolves once the tail is connected. */
  async tail<T = unknown>(topic: string, options: TailOptions = {}): Promise<Tail<T>> {
    return Tail.open(this.transport, topic, options);
  }
}
