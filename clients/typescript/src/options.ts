/** The arguments of calls. */

import type { CatchUp, NamedLimit, Overlap, State, Step } from "./models.js";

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

/** The options of one event. Those that it lacks come from its consumer group. */
export interface JobOptions extends RetryOptions {
  /** From 1, the most urgent, to 5. The default is 3. */
  priority?: number;
  /** The key, such as a tenant, by which events take turns and share limits. */
  flow?: string;
  /** The percentage by which each backoff may be shortened. */
  backoffJitter?: number;
  /** The time after which an attempt fails, whatever its renewals. */
  timeout?: Span;
}

export interface ContentOptions extends JobOptions {
  /** Ordered groups get the events of one key one at a time. Keep it the same for one id. */
  key?: string;
  meta?: Record<string, string>;
  /** The event expires this long after it is due. */
  ttl?: Span;
  /** A group gets a "final" step once it has finished with all earlier steps of its `key`. */
  step?: Step;
}

interface Named {
  /** A known id stores nothing, and gives the status "duplicate". The default is random. */
  id?: string;
}

interface Comparing {
  /** Have the receipt of a duplicate tell its `state`, and whether it `differs`. */
  compare?: boolean;
}

export type PublishOptions = Named & Comparing & ContentOptions & Timing & Abortable;

/** An event of a batch. */
export type NewEvent<T = unknown> = Named & Comparing & ContentOptions & Timing & { payload?: T };

export type ReplaceOptions = ContentOptions &
  Comparing &
  Timing &
  Abortable & {
    /** Publish even if the last event has fallen due. An attempt that may have worked is not retried. */
    debounce?: boolean;
    /** Do not look for the id in partitions that are down. The id must always have the same key. */
    partial?: boolean;
    /** A series of replacements is due at most this long after its first was accepted. */
    maxWait?: Span;
  };

export type ScheduleOptions = ContentOptions &
  Recurrence & {
    /** With "skip", an occurrence is skipped if the last one is unfinished. */
    overlap?: Overlap;
  };

export type ScheduleChanges<T = unknown> = Partial<ScheduleOptions> & { payload?: T };

interface Replacing {
  id: string;
  /** Take the place of the scheduled webhook of this id. If it has fallen due, the status is "duplicate". */
  replace?: boolean;
  /** Replace, even if the last webhook has fallen due. An attempt that may have worked is not retried. */
  debounce?: boolean;
  /** A series of replacements is due at most this long after its first was accepted. */
  maxWait?: Span;
}

interface NotReplacing {
  replace?: never;
  debounce?: never;
}

interface WebhookTerms extends JobOptions {
  headers?: Record<string, string>;
  ttl?: Span;
  /** The owner of the id, the rights and the signing secrets. */
  tenant?: string;
  /** The default is "POST". */
  method?: "POST" | "PUT" | "PATCH" | "DELETE" | "GET";
  /** Signs this webhook, in place of the endpoint's secrets. */
  secret?: string;
}

/** A recurring webhook needs an id, or each run of the program would add one. */
export type WebhookOptions = Abortable &
  WebhookTerms &
  (
    | (((Named & NotReplacing) | Replacing) & Timing & { cron?: never; every?: never })
    | (Recurrence & NotReplacing & { id: string; overlap?: Overlap; in?: never; at?: never })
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
  /** Pairs that the meta of an event must have. They cannot change. */
  filter?: Record<string, string>;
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

/** Criteria that an event must all meet. */
export interface EventFilter extends Zoned {
  /** Its ordering key or its partition key. */
  key?: string;
  flow?: string;
  meta?: Record<string, string>;
  dueFrom?: Time;
  dueBefore?: Time;
}

export interface ListOptions extends EventFilter {
  /** The default is "scheduled". */
  state?: State;
  /** The consumer group in which the events have that state. */
  group?: string;
}

/** Without a criterion, `all` must be true. */
export interface CancelMatchingOptions extends EventFilter, Abortable {
  all?: boolean;
  dryRun?: boolean;
}

export interface OutcomeOptions extends EventLookup, Abortable {
  /** The time to wait for the event to finish, at most a minute. */
  wait?: Span;
  /** The consumer group to wait for. The default is all. */
  group?: string;
}

export interface EndpointLimitOptions {
  /** The deliveries that are open at once. */
  concurrency?: number;
  /** The deliveries in a period, such as "10/1m". */
  rate?: string;
  flowConcurrency?: number;
  flowRate?: string;
  /** The limits of up to 1,000 flows, by name, in place of `flowConcurrency` and `flowRate`. */
  flows?: Record<string, NamedLimit>;
  /** The percentage by which each backoff may be shortened. */
  backoffJitter?: number;
  /** The topic that gets a notice of each dead letter. */
  failureTopic?: string;
}

export interface GroupLimitOptions extends EndpointLimitOptions {
  /** The time after which an attempt fails, whatever its renewals. */
  timeout?: Span;
  /** The leases that an event may lose. They then use no attempt. */
  maxLostLeases?: number;
  /** The limits of up to 100 tasks, by name. */
  tasks?: Record<string, NamedLimit>;
}
