// The types that the console's modules share. Those in `Api` are the fields of /openapi.json that
// the console reads.

/** The content of an element. A string is always text. */
type Child = Node | string | number | false | null | undefined | Child[];

/** Builds content from data that is already loaded. It is called again at least once a second. */
type View = (connection?: Connection) => Child;

/** The state of the page's data. It is `slow` while a poll takes long, and `stale` after one has failed. */
type Connection = "live" | "partial" | "slow" | "stale";

type Query = Record<string, string | number | null | undefined>;

type Tone = "good" | "info" | "warn" | "bad" | "plain";

interface Page {
  title: string;
  /** Reads the page's data from the node. It is called at each poll. */
  load(signal: AbortSignal): Promise<View>;
  /** The time between polls, if it is not the default. */
  intervalMs?: number;
  /** True if the page is loaded even while the node cannot answer `/v1/me`. */
  worksWithoutQuorum?: boolean;
  /** True if old data would mislead, so that a failed poll removes it. */
  mustBeCurrent?: boolean;
}

declare namespace Api {
  type Action = "publish" | "consume" | "read" | "manage" | "monitor" | "schedule";

  interface Right {
    action: Action;
    topics: string;
    groups: string | null;
  }

  interface Me {
    auth_enabled: boolean;
    creates_topics: boolean;
    dev: boolean;
    identity: { name: string; admin: boolean; rights: Right[] } | null;
    node: string;
    time: string;
    version: string;
  }

  interface Counters {
    published_total: number;
    due_total: number;
    scheduled: number;
    retained: number;
    retained_bytes: number;
    lag: number;
    open: number;
    resting: number;
    dead: number;
  }

  interface KafkaGroup {
    name: string;
    state: string;
    generation: number;
    assignor: string | null;
    topics: string[];
  }

  interface KafkaGroupDetail extends KafkaGroup {
    members: { id: string; instance: string | null; client_id: string; host: string }[];
    offsets: { topic: string; partition: number; committed: string | null; end: string; lag: number | null }[];
    lag: number;
  }

  interface Stats {
    unavailable_partitions?: number[];
    counters: Counters;
    topics: number;
  }

  interface Topic {
    name: string;
    partitions: number[];
    counters: Counters;
    groups: string[];
    settings: {
      partitions: number;
      paused: boolean;
      dedup_window: string;
      max_payload_bytes: number;
      max_pending: number;
      max_retained: number;
      log: boolean;
      max_dead_letters: number;
      retain_age: string | null;
      retain_bytes: number | null;
    };
  }

  interface Group {
    topic: string;
    name: string;
    paused: boolean;
    members: number;
    lag: number;
    open: number;
    resting: number;
    dead: number;
    ordered: boolean;
    max_attempts: number;
    lease: string;
    backoff: string;
    max_backoff: string;
  }

  interface Limits {
    concurrency: number | null;
    rate: string | null;
    flow_concurrency: number | null;
    flow_rate: string | null;
    timeout: string | null;
    backoff_jitter: number | null;
    max_lost_leases: number | null;
    failure_topic: string | null;
    flows?: Record<string, OwnLimits>;
    tasks?: Record<string, OwnLimits>;
  }

  interface OwnLimits {
    concurrency: number | null;
    rate: string | null;
  }

  interface TaskList {
    waiting_since: string | null;
    tasks: Task[];
  }

  interface Task {
    name: string;
    succeeded: number;
    failed: number;
    mean_ms: number;
    p95_within_ms: number | null;
  }

  interface Worker {
    name: string;
    open: number;
  }

  interface JobOptions {
    priority?: number;
    flow?: string;
    max_attempts?: number;
    backoff?: string;
    max_backoff?: string;
    backoff_jitter?: number;
    timeout?: string;
    max_wait?: string;
    step?: "part" | "final";
  }

  interface Payload {
    encoding: "text" | "base64" | null;
    payload?: string;
    payload_base64?: string;
  }

  interface Content extends Payload, JobOptions {
    key: string | null;
    ttl: string | null;
    meta: Record<string, string> | null;
  }

  /** The events of an id share a name. */
  interface EventName {
    topic: string;
    id: string;
    partition_key?: string;
  }

  interface Event extends EventName, Content {
    due: string | null;
    partition: number;
    offset: string;
    seq?: string | null;
    delivery?: Delivery | null;
  }

  interface DeadLetter extends Event {
    letter: string;
    /** A search does not give it. */
    attempts: number | null;
    died: string;
    reason: string;
  }

  interface Delivery {
    group: string;
    state: string;
    time: string | null;
    reason: string | null;
  }

  interface Attempt {
    group: string;
    number: number;
    at: string;
    outcome: string;
    status: number | null;
    reason: string | null;
    reason_cut?: boolean;
    worker?: string;
    duration_ms?: number;
    stack?: string;
  }

  interface Outcome {
    results: { group: string; encoding: "text" | "base64"; result?: string; result_base64?: string }[];
    may_lack_results: boolean;
    deliveries: { attempts: Attempt[] }[];
  }

  interface Fate extends EventName {
    state: string;
    reason: string;
    accepted: string;
    cancelled?: string;
    due: string | null;
    partition: number;
    offset: string;
    seq: string | null;
    deliveries: Delivery[];
    attempts: Attempt[];
    redrives?: { group: string; at: string }[];
    workers?: { group: string; worker: string }[];
  }

  interface EventDetail extends Fate, Content {
    others: Fate[];
  }

  interface Receipt extends EventName {
    status: "accepted" | "duplicate" | "recurring";
  }

  interface Schedule {
    topic: string;
    name: string;
    cron: string | null;
    every: string | null;
    zone: string | null;
    start: string | null;
    end: string | null;
    count: number | null;
    jitter: string | null;
    catch_up: string;
    paused: boolean;
    next: string[];
  }

  interface ScheduleDetail extends Schedule, Content {
    overlap: "allow" | "skip";
  }

  interface Run {
    id: string;
    at: string;
    status: string;
  }

  interface Endpoint {
    topic: string;
    name: string;
    target: string;
    group: string;
    forbidden: boolean;
    signed: boolean;
    ordered: boolean;
    header_names: string[];
    concurrency: number;
    rate: number;
    timeout: string;
    max_attempts: number;
    backoff: string;
    max_backoff: string;
    breaker_failures: number;
    breaker: { state: string; failures: number; open_ms: number; node: string } | null;
  }

  interface ConsensusGroup {
    group: number;
    kind: string;
    protocol: string;
    primary: string | null;
    view: string;
    commit: string | null;
    halted: string | null;
    members: { node: string; votes: boolean; lag: number | null }[];
  }

  interface PlacementSettings {
    replicas: number;
    replace_after: string;
  }

  interface PlacedNode {
    node: string;
    address: string;
    zone: string | null;
    state: string;
    alive: boolean;
    replicas: number;
    leads: number;
    partitions: number;
  }

  interface ReplicaMove {
    group: number;
    from: string | null;
    to: string | null;
    reason: string;
    stage: string;
    lag: number | null;
  }

  interface Placement {
    settings: PlacementSettings | null;
    settled: boolean;
    nodes: PlacedNode[];
    moves: ReplicaMove[];
    warnings: string[];
  }

  interface Cluster {
    node: string;
    silent_nodes: string[];
    groups: ConsensusGroup[];
    /** The console sets it if only the answering node has reported. */
    isOwnReport?: boolean;
  }

  /** The answer of `/status`. */
  interface NodeStatus {
    node: number;
    peers: { node: number; linked: boolean }[];
    groups: {
      group: number;
      role: string;
      protocol: string;
      primary: number | null;
      view: number;
      commit: number | null;
      halted: { what: string } | null;
      members: { node: number; votes: boolean; lag: number | null }[];
    }[];
  }
}
