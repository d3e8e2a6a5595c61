/** The arguments of calls. */

import type { CatchUp } from "./models.js";

/** A span of time in parts. A `Temporal.Duration` fits. */
export interface Duration {
  years?: number;
  months?: number;
  weeks?: number;
  days?: number;
  hours?: number;
  minutes?: number;
  seconds?: number;
  milliseconds?: number;
}

/** A string with units such as "90s", or parts such as `{ minutes: 5 }`. A bare number is refused. */
export type Span = string | Duration;

/** A `Date`, or a string such as "2027-01-05T09:00Z". A string without an offset needs `zone`. */
export type Time = Date | string;

export interface Abortable {
  /** Ends the call and its retries. An aborted call may have taken effect. */
  signal?: AbortSignal;
}

interface Zoned {
  /** The IANA time zone of cron expressions, of time strings, and of delays in days. */
  zone?: string;
}

/** A due time: `in` a span from now, or `at` a time. */
export type Due = Zoned & ({ in: Span; at?: never } | { at: Time; in?: never });

/** A due time, or none for now. */
export type Timing = Zoned & ({ in?: Span; at?: never } | { at?: Time; in?: never });

/** The rule of a recurring schedule. */
export type Recurrence = Zoned &
  ({ cron: string; every?: never } | { every: Span; cron?: never }) & {
    start?: Time;
    end?: Time;
    /** The number of occurrences. */
    count?: number;
    jitter?: Span;
    /** The occurrences that fire after the cluster has missed some. The default is "all". */
    catchUp?: CatchUp;
    grace?: Span;
  };

export interface ContentOptions {
  /** Ordered groups get the events of one key one at a time. Keep it the same for one id. */
  key?: string;
  meta?: Record<string, string>;
  /** The event expires this long after it is due. */
  ttl?: Span;
}

interface Named {
  /** A known id stores nothing, and gives the status "duplicate". The default is random. */
  id?: string;
}

export type PublishOptions = Named & ContentOptions & Timing & Abortable;

/** An event of a batch. */
export type NewEvent<T = unknown> = Named & ContentOptions & Timing & { payload?: T };

export type ReplaceOptions = ContentOptions &
  Timing &
  Abortable & {
    /** Publish even if the last event has fallen due. An attempt that may have worked is not retried. */
    debounce?: boolean;
  };

export type ScheduleOptions = ContentOptions & Recurrence;

export type ScheduleChanges<T = unknown> = Partial<ScheduleOptions> & { payload?: T };

interface Replacing {
  id: string;
  /** Take the place of the scheduled webhook of this id. If it has fallen due, the status is "duplicate". */
  replace?: boolean;
  /** Replace, even if the last webhook has fallen due. An attempt that may have worked is not retried. */
  debounce?: boolean;
}

interface NotReplacing {
  replace?: never;
  debounce?: never;
}

/** A recurring webhook needs an id, or each run of the program would add one. */
export type WebhookOptions = Abortable & { headers?: Record<string, string>; ttl?: Span } & (
    | (((Named & NotReplacing) | Replacing) & Timing & { cron?: never; every?: never })
    | (Recurrence & NotReplacing & { id: string; in?: never; at?: never })
  );

export interface EventLookup {
  /** The meta `partition_key` with which the event was published, if any. */
  partitionKey?: string;
}

/** The settings of a topic. Limits apply to each partition. */
export interface TopicOptions {
  partitions?: number;
  dedupWindow?: Span;
  strict?: boolean;
  retainAge?: Span;
  retainBytes?: number;
  expireUnsettled?: boolean;
  maxPayloadBytes?: number;
  maxPending?: number;
  maxRetained?: number;
  maxDedupIds?: number;
  maxDeadLetters?: number;
}

export interface RetryOptions {
  /** The attempts before an event becomes a dead letter. 0 means no limit. */
  maxAttempts?: number;
  backoff?: Span;
  maxBackoff?: Span;
}

export interface GroupChanges extends RetryOptions {
  /** The time after which an attempt fails, if its consumer has died. The default is 30 s. */
  lease?: Span;
}

/** The options of a consumer group. Those that are given must match an existing group at the start. */
export interface GroupOptions extends GroupChanges {
  /** The start of a new group: "earliest" (the default), "latest" or a time. */
  from?: Time;
  /** Deliver the events of one key one at a time, in order. */
  ordered?: boolean;
  /** Pairs that the meta of an event must have. */
  filter?: Record<string, string>;
}

export interface EndpointOptions extends RetryOptions {
  /** Each secret, the newest first, signs every request. */
  secrets?: string | readonly string[];
  headers?: Record<string, string>;
  ordered?: boolean;
  concurrency?: number;
  /** The most events a second. */
  rate?: number;
  timeout?: Span;
  breakerFailures?: number;
}

/** The letters that match every criterion. Without one, `all` must be true. */
export interface RedriveOptions extends Abortable, Zoned {
  letters?: readonly string[];
  all?: boolean;
  /** A text that the reason contains. */
  reason?: string;
  filter?: Record<string, string>;
  diedFrom?: Time;
  diedBefore?: Time;
  /** The most letters a second. */
  rate?: number;
  dryRun?: boolean;
}
