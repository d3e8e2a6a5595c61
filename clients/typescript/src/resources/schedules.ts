import { about, having, rows } from "../core/answers.js";
import { content, encode, path, payload as payloadField } from "../core/encode.js";
import type { Backfill, Run, Schedule } from "../models.js";
import type { ScheduleChanges, ScheduleOptions, Time } from "../options.js";
import { Resource } from "./resource.js";

/** Manages recurring schedules. */
export class Schedules extends Resource {
  /** Declares a schedule, by `cron` in `zone` or `every` span. Declaring it again changes nothing. */
  async set<T>(topic: string, name: string, payload: T, options: ScheduleOptions): Promise<Schedule> {
    if (!options) throw new TypeError("give the payload, and then options with `cron` or `every`");
    return this.transport.call({
      method: "PUT",
      path: route(topic, name),
      body: content(payload, options),
      isOwn: about({ topic, name }),
    });
  }

  /** Changes the given fields, and keeps the others. */
  async update<T>(
    topic: string,
    name: string,
    { payload, ...changes }: ScheduleChanges<T>,
  ): Promise<Schedule> {
    const body = { ...encode(changes), ...payloadField("payload", payload) };
    return this.transport.call({
      method: "PATCH",
      path: route(topic, name),
      body,
      isOwn: about({ topic, name }),
    });
  }

  /** Returns a schedule with its event and its next times. */
  async get(topic: string, name: string): Promise<Schedule> {
    return this.transport.call({ method: "GET", path: route(topic, name), isOwn: about({ topic, name }) });
  }

  /** Returns the schedules of a topic. */
  async list(topic: string): Promise<Schedule[]> {
    const call = { method: "GET", path: route(topic), isOwn: rows("schedules", about({ topic })) };
    return this.transport.list({ ...call, query: { limit: 100 } }, "schedules");
  }

  /** Returns the recent occurrences of a schedule, the newest first. */
  async runs(topic: string, name: string): Promise<Run[]> {
    const call = { method: "GET", path: route(topic, name, "runs"), isOwn: rows("runs", having("id")) };
    return this.transport.list(call, "runs");
  }

  /** Stops the occurrences until `resume`. */
  async pause(topic: string, name: string): Promise<Schedule> {
    return this.transport.call({
      method: "POST",
      path: route(topic, name, "pause"),
      isOwn: about({ topic, name }),
    });
  }

  /** Ends a pause. */
  async resume(topic: string, name: string): Promise<Schedule> {
    return this.transport.call({
      method: "POST",
      path: route(topic, name, "resume"),
      isOwn: about({ topic, name }),
    });
  }

  /** Publishes an occurrence now. Returns false if this instant already has one. */
  async trigger(topic: string, name: string): Promise<boolean> {
    const call = {
      method: "POST",
      path: route(topic, name, "trigger"),
      repeatable: false,
      isOwn: having("accepted"),
    };
    return (await this.transport.call<{ accepted: boolean }>(call)).accepted;
  }

  /**
   * Publishes the occurrences of a past period, including both of its ends.
   *
   * A period older than the topic's deduplication window needs `allowRepeats`: its occurrences may have run.
   * With `asJob` no timeout ends the call, but it does not move to another node if its own fails.
   */
  async backfill(
    topic: string,
    name: string,
    period: { from: Time; to: Time; zone?: string },
    options: { allowRepeats?: boolean; asJob?: boolean; signal?: AbortSignal } = {},
  ): Promise<Backfill> {
    return this.transport.call({
      method: "POST",
      path: route(topic, name, "backfill"),
      body: { ...encode(period), allow_repeats: options.allowRepeats },
      signal: options.signal,
      waitMs: options.asJob ? Infinity : 0,
      isJob: options.asJob,
      isOwn: having("duplicates"),
    });
  }

  /** Deletes a schedule and its planned occurrences. */
  async delete(topic: string, name: string): Promise<void> {
    await this.transport.send({ method: "DELETE", path: route(topic, name), doneIfRepeated: "not_found" });
  }
}

function route(topic: string, ...rest: string[]): string {
  return path("topics", topic, "schedules", ...rest);
}
