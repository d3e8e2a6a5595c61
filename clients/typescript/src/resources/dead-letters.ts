import { about, having } from "../core/answers.js";
import { UNPARSED } from "../core/decode.js";
import { encode, path } from "../core/encode.js";
import type { DeadLetter, Redrive } from "../models.js";
import type { RedriveOptions } from "../options.js";
import { Resource } from "./resource.js";

/** Reads and resolves dead letters. */
export class DeadLetters extends Resource {
  /** Iterates over the dead letters of a group, by partition or by their time of death. */
  list<T = unknown>(
    topic: string,
    group: string,
    options: { newestFirst?: boolean } = {},
  ): AsyncGenerator<DeadLetter<T>, void> {
    return this.transport.pages(topic, route(topic, group, "dead-letters"), "dead_letters", encode(options));
  }

  /** Returns one dead letter. */
  async get<T = unknown>(topic: string, group: string, letter: string): Promise<DeadLetter<T>> {
    return this.transport.call({
      method: "GET",
      path: route(topic, group, "dead-letters", letter),
      query: UNPARSED,
      isOwn: about({ topic, letter }),
    });
  }

  /** Delivers the matching letters again. */
  async redrive(topic: string, group: string, options: RedriveOptions): Promise<Redrive> {
    if (options.letters?.length === 0) return { matched: 0, redriven: 0, letters: [] };
    return this.transport.call({
      method: "POST",
      path: route(topic, group, "redrive"),
      body: encode(options),
      signal: options.signal,
      // A retry would redrive the letters that have died again.
      repeatable: options.dryRun === true,
      waitMs: Infinity,
      isJob: true,
      isOwn: having("redriven"),
    });
  }

  /** Deletes the named letters, or all, and returns their number. */
  async discard(
    topic: string,
    group: string,
    which: { letters: readonly string[] } | { all: true },
  ): Promise<number> {
    if ("letters" in which && which.letters.length === 0) return 0;
    // A retry with `all` would delete the letters that have died since.
    const call = {
      method: "POST",
      path: route(topic, group, "discard"),
      body: encode(which),
      repeatable: !("all" in which),
      isOwn: having("discarded"),
    };
    return (await this.transport.call<{ discarded: number }>(call)).discarded;
  }
}

function route(topic: string, ...rest: string[]): string {
  return path("topics", topic, "groups", ...rest);
}
