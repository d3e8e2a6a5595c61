/** The values that calls return. Spans are strings such as "30s", and so are 64-bit numbers. */

export type State =
  | "scheduled"
  | "ready"
  | "buffered"
  | "open"
  | "resting"
  | "dead"
  | "processed"
  | "skipped"
  | "filtered"
  | "discarded"
  | "dropped"
  | "expired"
  | "cancelled";

export type CatchUp = "all" | "latest" | "skip";

export type Overlap = "allow" | "skip";

/** The role of an event in a fan-out or a chain. */
export type Step = "part" | "final";

/** The stage in which an event was cancelled. */
export type Stage = "scheduled" | "waiting" | "running";

/** The `JobOptions` that an event has set. */
export interface StoredJobOptions {
  priority?: number;
  flow?: string;
  maxAttempts?: number;
  backoff?: string;
  maxBackoff?: string;
  backoffJitter?: number;
  timeout?: string;
  step?: Step;
}

/** The answer to a publish. A duplicate has stored nothing. */
export interface Receipt {
  topic: string;
  id: string;
  status: "accepted" | "duplicate" | "recurring";
  due: Date | null;
  partition: number | null;
  offset: string | null;
  /** The number of scheduled events that this one has replaced. */
  replaced: number;
  /** True for a duplicate of a cancelled event, which will not be delivered. */
  cancelled: boolean;
  /** For a duplicate that was published with `compare`, the state of the event that has the id. */
  state?: State;
  /** True if that event has another payload or another meta `task`. Absent if it is no longer retained. */
  differs?: boolean;
  /** The scope of a webhook's id, if it has one. Other callers name the event with it. */
  partitionKey?: string;
}

/** A stored event. The client does not check the payload against `T`. */
export interface StoredEvent<T = unknown> extends StoredJobOptions {
  topic: string;
  id: string;
  /** A JSON value, a string or a `Uint8Array`, as it was published. */
  payload: T;
  /** The exact bytes of the payload. */
  data: Uint8Array;
  key: string | null;
  meta: Record<string, string>;
  due: Date | null;
  expires: Date | null;
  partition: number;
  offset: string;
}

/** An event that a consumer group has given up on. */
export interface DeadLetter<T = unknown> extends StoredEvent<T> {
  /** Its name for `get`, `redrive` and `discard`. */
  letter: string;
  attempts: number;
  reason: string;
  died: Date;
}

/** A finished attempt to deliver an event. */
export interface Attempt {
  group: string;
  number: number;
  at: Date;
  outcome: "succeeded" | "failed" | "released";
  /** The HTTP status from a webhook's receiver. */
  status: number | null;
  reason: string | null;
  /** This and the following fields come only from `events.outcome`, for recent attempts. */
  worker?: string;
  durationMs?: number;
  stack?: string;
}

/** The state of an event in one consumer group or endpoint. */
export interface DeliveryStatus {
  group: string;
  state: State;
  reason: string | null;
  time: Date | null;
}

/** An event's history, and its content while it is scheduled or retained. */
export interface EventDetail<T = unknown>
  extends Partial<Pick<StoredEvent<T>, "payload" | "data" | "key" | "meta">>, StoredJobOptions {
  topic: string;
  id: string;
  state: State;
  reason: string;
  accepted: Date;
  due: Date | null;
  deliveries: DeliveryStatus[];
  attempts: Attempt[];
  partition: number;
  offset: string;
  /** The partitions that this leaves out, because they are down. */
  unavailablePartitions?: number[];
}

/** The settings of a topic. Limits apply to each partition. */
export interface TopicSettings {
  name: string;
  partitions: number;
  paused: boolean;
  dedupWindow: string;
  strict: boolean;
  retainAge: string | null;
  retainBytes: number | null;
  expireUnsettled: boolean;
  maxPayloadBytes: number;
  maxPending: number;
  maxRetained: number;
  maxDedupIds: number;
  maxDeadLetters: number;
}

/** The numbers of a topic's events and deliveries in each state. */
export interface Counters {
  scheduled: number;
  ready: number;
  open: number;
  resting: number;
  dead: number;
  lag: number;
  retained: number;
  retainedBytes: number;
  publishedTotal: number;
  dueTotal: number;
}

/** A topic, with the names of its consumer groups. */
export interface Topic {
  name: string;
  settings: TopicSettings;
  counters: Counters;
  groups: string[];
  /** The partitions that this leaves out, because they are down. */
  unavailablePartitions?: number[];
}

/** A consumer group, summed over its partitions. */
export interface Group {
  topic: string;
  name: string;
  paused: boolean;
  ordered: boolean;
  filter: Record<string, string>;
  lease: string;
  maxAttempts: number;
  backoff: string;
  maxBackoff: string;
  members: number;
  lag: number;
  open: number;
  resting: number;
  dead: number;
  expired: number;
  /** The partitions that this leaves out, because they are down. */
  unavailablePartitions?: number[];
}

/** The worst circuit breaker among the nodes that post to an endpoint. */
export interface Breaker {
  state: "closed" | "half_open" | "open";
  failures: number;
  openMs: number;
  node: string;
}

/** A URL or a topic to which a topic's events are pushed. */
export interface Endpoint {
  topic: string;
  name: string;
  target: string;
  /** The consumer group that has its lag, its pause and its dead letters. */
  group: string;
  signed: boolean;
  /** True if the node's allow-list does not cover the target. */
  forbidden: boolean;
  headerNames: string[];
  ordered: boolean;
  concurrency: number;
  rate: number;
  timeout: string;
  maxAttempts: number;
  backoff: string;
  maxBackoff: string;
  breakerFailures: number;
  breaker: Breaker | null;
}

/** A recurring schedule. */
export interface Schedule extends StoredJobOptions {
  topic: string;
  name: string;
  cron: string | null;
  every: string | null;
  zone: string | null;
  paused: boolean;
  /** Its next few due times. Empty if it is paused or has ended. */
  next: Date[];
  start: Date | null;
  end: Date | null;
  count: number | null;
  jitter: string | null;
  catchUp: CatchUp;
  grace: string | null;
  /** This and the following fields describe its event. A list has only `meta` and `overlap`. */
  payload?: unknown;
  key?: string;
  meta?: Record<string, string>;
  ttl?: string;
  overlap?: Overlap;
}

/** The numbers of occurrences that a backfill has published and has found. */
export interface Backfill {
  accepted: number;
  duplicates: number;
}

/** The result of a redrive. `letters` has the first 1,000 that matched. */
export interface Redrive {
  matched: number;
  redriven: number;
  letters: string[];
}

/** The result of a cancel by filter. The last three fields divide the cancelled events by their stage. */
export interface Cancellation {
  scanned: number;
  matched: number;
  cancelled: number;
  scheduled: number;
  waiting: number;
  running: number;
}

/** The limits of a consumer group or an endpoint. A rate is a string such as "10/1m". */
export interface Limits {
  concurrency: number | null;
  rate: string | null;
  flowConcurrency: number | null;
  flowRate: string | null;
  timeout: string | null;
  backoffJitter: number | null;
  maxLostLeases: number | null;
  failureTopic: string | null;
  tasks?: Record<string, NamedLimit>;
  flows?: Record<string, NamedLimit>;
}

/** The limits of one task or flow. */
export interface NamedLimit {
  concurrency?: number | null;
  rate?: string | null;
}

/** The attempts of one task. */
export interface TaskCounters {
  name: string;
  succeeded: number;
  failed: number;
  meanMs: number | null;
  p95WithinMs: number | null;
}

/** The tasks of a consumer group. */
export interface GroupTasks {
  /** The time since which the oldest waiting call is due. */
  waitingSince: Date | null;
  tasks: TaskCounters[];
}

/** A member of a consumer group, with the number of deliveries that it holds. */
export interface GroupWorker {
  name: string;
  open: number;
}

/** An occurrence of a schedule. */
export interface Run {
  /** The id of its event. */
  id: string;
  at: Date;
  status: State;
}

/** The value with which a consumer group has acknowledged an event. */
export interface Result<R = unknown> {
  group: string;
  /** A JSON value or a string. It is a `Uint8Array` if it is not text. */
  result: R;
}

/** The delivery of an event to one consumer group, with its last attempts. */
export interface DeliveryOutcome {
  group: string;
  status: State;
  attempts: Attempt[];
}

/** The results and the attempts of an event so far. */
export interface Outcome<R = unknown> {
  topic: string;
  id: string;
  status: State;
  /** True if the awaited consumer groups have finished with the event. */
  finished: boolean;
  results: Result<R>[];
  /** True if newer results may have displaced one of this event. */
  mayLackResults: boolean;
  deliveries: DeliveryOutcome[];
}
