/** The claims of a consumer. */

import { about, having, rows } from "../core/answers.js";
import { UNPARSED } from "../core/decode.js";
import { encode, type Fields, path } from "../core/encode.js";
import { sleep } from "../core/timers.js";
import type { Transport } from "../core/transport.js";
import { AuthenticationError, ChrononError, ConflictError, InvalidRequestError } from "../errors.js";
import type { GroupOptions } from "../options.js";

export interface Claimed {
  deliveries: unknown[];
  /** True if the consumer runs `untilIdle`, and no event is ready. No deliveries alone do not show that. */
  isIdle: boolean;
}

interface Member {
  topics: string | readonly string[];
  group: string;
  worker: string | undefined;
  untilIdle: boolean;
  isStopped: () => boolean;
  report: (error: unknown) => void;
}

/**
 * A claim is never interrupted, because its deliveries would be lost until their leases end. So this
 * is also the time that an idle consumer needs to stop.
 */
export const POLL_MS = 2000;
const OUTAGE_PAUSE_MS = 1000;
/** The claims in a row that a node may refuse while the options of a group change, partition by partition. */
const REFUSALS_MAX = 6;
const CHANGEABLE_OPTIONS = ["lease", "max_attempts", "backoff", "max_backoff"];

export class Claims {
  private readonly route: string;
  private readonly topics: string[];
  private readonly options: Fields;
  private readonly body: Fields;
  private hasJoined = false;
  private refusals = 0;

  constructor(
    private readonly transport: Transport,
    private readonly member: Member,
    options: GroupOptions,
  ) {
    const { topics, group, worker } = member;
    this.topics = [topics].flat();
    this.options = encode(options);
    this.body = { ...UNPARSED, worker };
    if (typeof topics === "string" && !topics.endsWith("*")) {
      this.route = path("topics", topics, "groups", group, "claim");
    } else {
      this.route = path("groups", group, "claim");
      this.body.topics = this.topics;
    }
  }

  /** Claims up to `count` deliveries. Throws only the errors that end the consumer. */
  async claim(count: number): Promise<Claimed> {
    const { untilIdle, isStopped } = this.member;
    // The first claim does not wait, so a refusal of it is about the options at the start.
    const waitMs = this.hasJoined && !untilIdle ? POLL_MS : 0;
    try {
      const hasPrefix = this.topics.some((topic) => topic.endsWith("*"));
      if (hasPrefix && this.options.from === "latest") await this.fixStartTime();
      const { deliveries, more } = (await this.transport.send({
        method: "POST",
        path: this.route,
        body: { ...this.body, options: this.options, count, wait: `${waitMs}ms` },
        waitMs,
        awaitsToken: this.hasJoined,
        isOwn: rows("deliveries", (row) => this.isOwn(row)),
        isAbandoned: isStopped,
      })) as { deliveries: unknown[]; more?: boolean };
      this.hasJoined = true;
      this.refusals = 0;
      return { deliveries, isIdle: untilIdle && deliveries.length === 0 && !more };
    } catch (error) {
      const pauseMs = this.recover(error);
      if (!isStopped()) await sleep(pauseMs);
      return { deliveries: [], isIdle: false };
    }
  }

  private isOwn(row: unknown): boolean {
    if (!about({ group: this.member.group })(row)) return false;
    const topic = String((row as Fields).topic);
    return this.topics.some((name) =>
      name.endsWith("*") ? topic.startsWith(name.slice(0, -1)) : topic === name,
    );
  }

  /** Returns the milliseconds to wait after a failed claim, or throws the error. */
  private recover(error: unknown): number {
    if (this.hasJoined && (error instanceof InvalidRequestError || error instanceof ConflictError)) {
      return this.followGroup(error);
    }
    if (this.member.untilIdle || !this.isSurvivable(error)) throw error;
    this.member.report(error);
    return OUTAGE_PAUSE_MS;
  }

  private isSurvivable(error: unknown): boolean {
    if (error instanceof AuthenticationError) return this.hasJoined && this.member.isStopped();
    if (error instanceof ChrononError) return error.retry !== "never";
    // The token function has thrown.
    return this.hasJoined;
  }

  /** Handles the refusal of a claim that was valid before, as after a change of the group's options. */
  private followGroup(error: ChrononError): number {
    this.refusals += 1;
    if (this.refusals > REFUSALS_MAX) throw error;
    // One refusal may be a race. The options stay while they can, because they create missing groups.
    if (this.refusals === 1) return 0;
    if (!CHANGEABLE_OPTIONS.some((name) => name in this.options)) {
      this.member.report(error);
      return OUTAGE_PAUSE_MS;
    }
    const message = `going on with the current options of consumer group "${this.member.group}": ${error.message}`;
    this.member.report(new ConflictError(message, "conflict"));
    for (const name of CHANGEABLE_OPTIONS) delete this.options[name];
    return 0;
  }

  /** Replaces "latest", which would skip the first events of a topic that is created later. */
  private async fixStartTime(): Promise<void> {
    const call = {
      method: "GET",
      path: path("clock"),
      isOwn: having("time"),
      isAbandoned: this.member.isStopped,
    };
    this.options.from = ((await this.transport.send(call)) as Fields).time;
  }
}
