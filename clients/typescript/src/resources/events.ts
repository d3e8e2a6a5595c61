import { about } from "../core/answers.js";
import { UNPARSED } from "../core/decode.js";
import { content, encode, path } from "../core/encode.js";
import { NotScheduledError } from "../errors.js";
import type { EventDetail, Receipt, State, StoredEvent } from "../models.js";
import type { Due, EventLookup, ReplaceOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Reads and changes single events. */
export class Events extends Resource {
  /** Returns the state, the attempts and the content of an event. */
  async get<T = unknown>(topic: string, id: string, options: EventLookup = {}): Promise<EventDetail<T>> {
    return this.transport.call({
      method: "GET",
      path: route(topic, id),
      query: { ...encode(options), ...UNPARSED },
      isOwn: about({ topic, id }),
    });
  }

  /** Iterates over the events in a state, "scheduled" by default, which is that in `group` if one is given. */
  list<T = unknown>(
    topic: string,
    options: { state?: State; group?: string } = {},
  ): AsyncGenerator<StoredEvent<T>, void> {
    return this.transport.pages(topic, path("topics", topic, "events"), "events", encode(options));
  }

  /** Gives a scheduled event a new due time, and returns it. Throws `NotScheduledError` if it is late. */
  async move(topic: string, id: string, { partitionKey, ...due }: Due & EventLookup): Promise<Date> {
    const call = {
      method: "PATCH",
      path: route(topic, id),
      body: encode(due),
      query: encode({ partitionKey }),
      isOwn: about({ topic, id }),
    };
    return (await this.transport.call<{ due: Date }>(call)).due;
  }

  /** Publishes an event in place of the scheduled one. If that has fallen due, the status is "duplicate". */
  async replace<T>(topic: string, id: string, payload?: T, options: ReplaceOptions = {}): Promise<Receipt> {
    const { debounce, signal } = options;
    const body = content(payload, options);
    return this.transport.call({
      method: "PUT",
      path: route(topic, id),
      body,
      repeatable: !debounce,
      signal,
      isOwn: about({ topic, id }),
    });
  }

  /** Cancels a scheduled event. Throws `NotScheduledError` if it is due or was cancelled before. */
  async cancel(topic: string, id: string, options: EventLookup = {}): Promise<void> {
    try {
      await this.transport.send({
        method: "DELETE",
        path: route(topic, id),
        query: encode(options),
        isOwn: about({ topic, id }),
      });
    } catch (error) {
      if (!(error instanceof NotScheduledError && error.maybeApplied)) throw error;
      // Either an earlier attempt has cancelled the event, or it has fallen due.
      const { state } = await this.get(topic, id, options).catch((cause: unknown) => {
        throw Object.assign(error, { cause });
      });
      if (state !== "cancelled") throw Object.assign(error, { maybeApplied: false });
    }
  }
}

function route(topic: string, id: string): string {
  return path("topics", topic, "events", id);
}
