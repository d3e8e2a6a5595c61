import { having } from "../core/answers.js";
import { encode, path } from "../core/encode.js";
import type { Span } from "../options.js";
import { Resource } from "./resource.js";

/** Reads the cluster's time, and advances it on a development node. */
export class Clock extends Resource {
  /** Returns the cluster's time. */
  async now(): Promise<Date> {
    const call = { method: "GET", path: path("clock"), isOwn: having("time") };
    return (await this.transport.call<{ time: Date }>(call)).time;
  }

  /**
   * Moves the time of a `--dev` node forward. Returns it once all that falls due has happened.
   *
   * A consumer gets `patience`, by default 2 seconds of real time, to settle or take its next delivery.
   */
  async advance(by: Span, options: { patience?: Span } = {}): Promise<Date> {
    const body = encode({ ...options, advance: by });
    const call = {
      method: "POST",
      path: path("dev", "clock"),
      body,
      repeatable: false,
      waitMs: Infinity,
      isJob: true,
      isOwn: having("time"),
    };
    return (await this.transport.call<{ time: Date }>(call)).time;
  }
}
