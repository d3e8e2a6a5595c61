import { about, having } from "../core/answers.js";
import { UNPARSED } from "../core/decode.js";
import { content, encode, path } from "../core/encode.js";
import { NotScheduledError } from "../errors.js";
import type { Cancellation, EventDetail, Outcome, Receipt, Stage, StoredEvent } from "../models.js";
import type {
  CancelMatchingOptions,
  Due,
  EventLookup,
  ListOptions,
  OutcomeOptions,
  ReplaceOptions,
  Span,
} from "../options.js";
import { Resource } from "./resource.js";

const OUTCOME_WAIT_MS_MAX = 60_000;

/** Reads and changes events. */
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

  /** Returns the results and the attempts of an event, after waiting up to `wait` for it to finish. */
  async outcome<R = unknown>(topic: string, id: string, options: OutcomeOptions = {}): Promise<Outcome<R>> {
    return this.transport.call({
      method: "GET",
      path: `${route(topic, id)}/outcome`,
      query: encode(options),
      signal: options.signal,
      waitMs: longestMs(options.wait),
      isOwn: about({ topic, id }),
    });
  }

  /** Iterates over the matching events in a state, "scheduled" by default. */
  list<T = unknown>(topic: string, options: ListOptions = {}): AsyncGenerator<StoredEvent<T>, void> {
    const meta = Object.entries(options.meta ?? {}).map(([name, value]) => `${name}=${value}`);
    return this.transport.pages(
      topic,
      path("topics", topic, "events"),
      "events",
      encode({ ...options, meta }),
    );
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
    const { partial, ...fields } = options;
    const body = content(payload, fields);
    return this.transport.call({
      method: "PUT",
      path: route(topic, id),
      body,
      repeatable: !debounce,
      isPartial: partial,
      signal,
      isOwn: about({ topic, id }),
    });
  }

  /** Cancels a scheduled event. Throws `NotScheduledError` if it is due or was cancelled before. */
  async cancel(topic: string, id: string, options: EventLookup = {}): Promise<void> {
    await this.cancelOne(topic, id, options, "scheduled");
  }

  /**
   * Cancels an event that is scheduled, waiting or running. Throws `NotScheduledError` if it has ended.
   *
   * Returns the stage that the event had, or undefined if the answer with it was lost. A running handler
   * learns of the cancel at its next renewal, and may finish its work before that.
   */
  async cancelUnfinished(topic: string, id: string, options: EventLookup = {}): Promise<Stage | undefined> {
    return this.cancelOne(topic, id, options, "unfinished");
  }

  /** Cancels the unfinished events that match every criterion. */
  async cancelMatching(topic: string, options: CancelMatchingOptions): Promise<Cancellation> {
    return this.transport.call({
      method: "POST",
      path: path("topics", topic, "cancel"),
      body: encode(options),
      signal: options.signal,
      // A retry would cancel the events that were published since.
      repeatable: options.dryRun === true,
      waitMs: Infinity,
      isJob: true,
      isOwn: having("scanned"),
    });
  }

  private async cancelOne(
    topic: string,
    id: string,
    options: EventLookup,
    only: "scheduled" | "unfinished",
  ): Promise<Stage | undefined> {
    try {
      const { was } = await this.transport.call<{ was: Stage }>({
        method: "DELETE",
        path: route(topic, id),
        query: { ...encode(options), only },
        isOwn: about({ topic, id }),
      });
      return was;
    } catch (error) {
      if (!(error instanceof NotScheduledError && error.maybeApplied)) throw error;
      // Either an earlier attempt has cancelled the event, or it is too late.
      const { state } = await this.get(topic, id, options).catch((cause: unknown) => {
        throw Object.assign(error, { cause });
      });
      if (state !== "cancelled") throw Object.assign(error, { maybeApplied: false });
      return undefined;
    }
  }
}

/** Returns a bound of a wait. Only a node reads the text of a span. */
function longestMs(wait: Span | undefined): number {
  if (wait === undefined) return 0;
  const isInMs = typeof wait === "object" && Object.keys(wait).join() === "milliseconds";
  return isInMs ? Math.ceil(wait.milliseconds ?? 0) : OUTCOME_WAIT_MS_MAX;
}

function route(topic: string, id: string): string {
  return path("topics", topic, "events", id);
}
