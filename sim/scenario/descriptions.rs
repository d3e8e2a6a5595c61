//! The keys of a scenario file with one-line descriptions, in the order of `chronon-sim list --keys`.

/// A key's name, value type, default and description.
///
/// The default is TOML, or prose in parentheses if no value is equivalent. It is empty for a
/// required key.
pub(super) type Description = (&'static str, &'static str, &'static str, &'static str);

/// The tables other than faults and changes.
pub(super) const TABLES: &[(&str, &[Description])] = &[
    ("the file", FILE),
    ("[cluster]", CLUSTER),
    ("[[link]]", LINK),
    ("[[group]]", GROUP),
    ("archive = { }", ARCHIVE),
    ("[clients]", CLIENTS),
    ("asking = [{ }]", ASKING),
    ("[sinks]", SINKS),
    ("[operator]", OPERATOR),
    ("[events]", EVENTS),
    ("[broker]", BROKER),
    ("publish = [{ }]", PUBLISH),
    ("schedules = [{ }]", SCHEDULE),
    ("node_changes = [{ }]", NODE_CHANGE),
    ("generator = { }", GENERATOR),
    ("[placement]", PLACEMENT),
    ("steps = [{ }]", STEP),
    ("[topics]", TOPICS),
    ("[habits]", HABITS),
    ("[expect]", EXPECT),
    ("[[fork]]", FORK),
];

/// The keys of faults that differ from [`SHARED_KEYS`].
pub(super) const SPECIAL_KEYS: &[(&str, &[Description])] = &[
    (
        "kill",
        &[("nth", "count", "", "the power fails at this disk operation of the restart, not counting reads")],
    ),
    ("message_rerun", RERUN),
    ("aimed", AIMED),
    (
        "snapshot_corruption",
        &[(
            "nth",
            "count",
            "",
            "which snapshot to corrupt, counted by group, among those that another voter also has",
        )],
    ),
    (
        "archive_corruption",
        &[(
            "nth",
            "count",
            "",
            "which archive chunk to corrupt, counted from the newest that another voter also has",
        )],
    ),
    (
        "corruption",
        &[(
            "nth",
            "count",
            "",
            "which journal flush to corrupt, counted from the newest that a later flush refers to; \
             another is hit if the damage would be unrecoverable",
        )],
    ),
    (
        "drop",
        &[("from", "1 or \"c2\"", "(any)", "the sender"), ("to", "1 or \"c2\"", "(any)", "the receiver")],
    ),
    ("clock_jump", &[("by", "span", "", "size of the wall-clock jump; a leading minus sign means backward")]),
    (
        "disk_rollback",
        &[("for", "span", "", "time from `at`, when the disk is copied, until that copy is restored")],
    ),
];

const FILE: &[Description] = &[
    ("name", "text", "", "the scenario's title"),
    ("seed", "number or \"0x..\"", "1", "the seed of all random draws"),
    ("length", "span", "", "duration of the fault phase; faults that would last longer end with it"),
    (
        "consensus",
        "vsr, raft or both",
        "(by what the file names)",
        "the protocol of all groups; `run` tries both unless the file names the messages or marks of one",
    ),
    ("heal", "span", "\"60s\"", "time allowed for the cluster to converge after the fault phase"),
    ("operations_min", "count", "0", "clients continue until this many operations are acknowledged"),
    (
        "beyond_budget",
        "bool",
        "false",
        "allows more damage than the design tolerates; the cluster may stall but must stay safe",
    ),
    ("disks_lost_max", "count", "1", "maximum number of disks wiped or rolled back"),
    ("mixes", "count", "0", "dense histories of commands that run without a cluster at the end"),
    ("drills", "count", "0", "rounds of staged disasters that run on clusters of their own at the end"),
    ("cluster", "table", "", "nodes, disks, links, clocks and limits"),
    ("link", "tables", "(none)", "delays between nodes that are far apart"),
    ("group", "tables", "(one: `register`, or a custom application's last kind)", "the consensus groups"),
    ("clients", "table", "(see its keys)", "the simulated clients and their request rate"),
    ("sinks", "table", "(see its keys)", "receivers of side effects; for groups of kind `post`"),
    ("operator", "table", "(no operator)", "handling of dead-lettered side effects"),
    ("events", "table", "(see its keys)", "client behaviour for groups of kind `events`"),
    ("broker", "table", "(no brokers)", "a broker on every node, and the users who call it"),
    ("placement", "table", "(none)", "places the brokers' groups on a changing set of up to 120 nodes"),
    ("topics", "table", "(see its keys)", "topic and consumer group settings for groups of kind `events`"),
    ("habits", "table", "(none)", "inconvenient behaviour of clients, workers and sinks"),
    ("fault", "tables", "(none)", "faults to inject, one kind per table"),
    ("change", "tables", "(none)", "membership changes and leadership transfers"),
    (
        "fork",
        "tables",
        "(none)",
        "times at which the run switches to another stream of random numbers (a branch of the seed)",
    ),
    ("expect", "table", "(see its keys)", "conditions that the run must meet in addition to the invariants"),
];

const CLUSTER: &[Description] = &[
    ("nodes", "3 or [1, 2, 4]", "", "node count, or a list of node ids"),
    ("id", "number or \"0x..\"", "1", "the cluster id"),
    ("bytes_on_the_wire", "bool", "false", "encodes and decodes every message with the wire codec"),
    (
        "build",
        "word",
        "\"current\"",
        "the nodes' first build: current, or previous, which lacks the newest schema",
    ),
    ("protocol", "number", "(none)", "has no effect; use `build`"),
    ("atomic_unit", "512 or 4096", "4096", "bytes of a disk write that a crash keeps or loses as a unit"),
    ("disk_write", "span", "\"80us\"", "typical write latency"),
    ("disk_read", "span", "\"80us\"", "typical read latency"),
    ("disk_barrier", "span", "\"120us\"", "typical fsync barrier latency"),
    (
        "disk_allocate",
        "span",
        "(as disk_barrier)",
        "typical time to allocate a file on disk, excluding zero-filling",
    ),
    (
        "disk_writes_max",
        "count",
        "(no limit)",
        "writes a second beyond which a disk stalls until its next refill",
    ),
    (
        "flush_gap",
        "span",
        "\"0s\"",
        "least time between small flushes even without stalls; at most 2ms applies",
    ),
    ("hot_rows", "count", "(no limit)", "rows of state that a node keeps in memory before some move to disk"),
    ("delay", "span", "\"200us\"", "typical one-way network latency"),
    ("loss", "share", "0.0", "fraction of network messages lost"),
    ("duplicate", "share", "0.0", "fraction of network messages delivered twice"),
    ("close_on_kill", "bool", "false", "the peers of a killed process see its connections close"),
    ("reset_every", "span", "(no resets)", "mean time between spurious resets of connections between nodes"),
    ("drift_ppm", "0 to 100000", "0", "maximum clock drift, in parts per million"),
    ("wall_offset", "span", "\"0s\"", "maximum wall-clock error in either direction"),
    ("segment_bytes", "bytes", "1048576", "size of a journal segment"),
    (
        "large_segments_within",
        "span",
        "\"0s\"",
        "if a journal segment fills within this time, later ones are 4 times as large and archive \
         chunk writes overlap (alias: hurried_within)",
    ),
    (
        "normal_segments_after",
        "span",
        "\"1m\"",
        "if a journal segment takes longer than this to fill, later ones have the normal size again \
         (alias: calm_after)",
    ),
    ("flush_bytes_max", "bytes", "131072", "maximum size of a journal flush (one batch of disk writes)"),
    ("flushes_in_flight", "count", "1", "maximum concurrent flushes"),
    (
        "long_flush_bytes",
        "bytes",
        "524288",
        "a journal flush of this size starts without waiting for earlier ones",
    ),
    (
        "sealed_segments",
        "count",
        "8",
        "above this many full journal segments, snapshots are taken to free the oldest",
    ),
    (
        "sealed_segments_max",
        "count",
        "12",
        "above this many full journal segments, the oldest is freed even if a lagging voter needs it",
    ),
    ("snapshot_chunk_bytes", "bytes", "1048576", "size of the chunks into which a snapshot is split"),
    (
        "snapshot_threshold",
        "count",
        "(none)",
        "a Raft group takes a snapshot after this many applied entries",
    ),
    (
        "idle_mark",
        "span",
        "\"20ms\"",
        "idle time after which the journal records that its last fsync completed",
    ),
    ("scrub_every", "span", "\"1h\"", "interval between scrubs, which re-read the whole disk"),
    (
        "scrub_bytes",
        "bytes",
        "4194304",
        "maximum bytes per second that the background disk check (scrub) reads",
    ),
    (
        "pipeline_entries",
        "count",
        "16",
        "maximum log entries that are being replicated but are not yet committed",
    ),
    ("batch_commands", "count", "4096", "maximum client commands per log entry"),
    ("batch_bytes", "bytes", "32768", "maximum payload size of a log entry"),
    ("command_bytes", "bytes", "8192", "maximum size of a client command"),
    ("queue_requests", "count", "16384", "maximum client requests that wait to be appended to the log"),
    (
        "repair_entries",
        "count",
        "256",
        "maximum log entries per response to a replica that fetches missing entries",
    ),
    (
        "repair_bytes",
        "bytes",
        "32768",
        "maximum bytes per response to a replica that fetches missing log entries",
    ),
    ("side_effects", "count", "64", "maximum concurrent side effects"),
    ("outbox", "count", "100000", "above this many unfinished side effects, a group refuses commands"),
    (
        "outbox_bytes",
        "bytes",
        "67108864",
        "above this many bytes of unfinished side effects, a group refuses commands",
    ),
    ("heartbeat", "span", "\"100ms\"", "heartbeat interval between two nodes"),
    (
        "primary_silence",
        "span",
        "\"600ms\"",
        "backups ask for a new primary after this long without hearing from the current one",
    ),
    (
        "view_change",
        "span",
        "\"800ms\"",
        "a view change that makes no progress for this long tries the next view",
    ),
    ("resend", "span", "\"150ms\"", "delay before a node resends an unanswered message to another node"),
    ("abdicate", "span", "\"2500ms\"", "a primary that commits nothing for this long steps down"),
    (
        "disk_timeout",
        "span",
        "\"10s\"",
        "a primary whose disk completes nothing for this long steps down (alias: disk_patience)",
    ),
    ("clock_tolerance", "span", "\"500ms\"", "maximum error of a wall clock that is still trusted"),
    ("clock_leap", "span", "\"30s\"", "time for which a wall-clock jump must persist before it is accepted"),
    ("attempt", "span", "\"30s\"", "timeout of one side-effect attempt"),
];

const LINK: &[Description] = &[
    ("from", "[1, 2]", "", "the nodes on one side"),
    ("to", "[1, 2]", "", "the nodes on the other side"),
    ("delay", "span", "", "added to each message between the sides, in both directions; at most 10s"),
];

const GROUP: &[Description] = &[
    ("id", "number", "(the next one)", "the group id, from 1"),
    ("kind", "text", "", "the application; `chronon-sim list` shows the kinds as workloads"),
    ("consensus", "vsr or raft", "(that of the file, or vsr)", "the group's consensus protocol"),
    ("voters", "[1, 2, 3]", "(all nodes)", "the initial voters"),
    ("sessions_max", "count", "1024", "maximum client sessions"),
    (
        "archive",
        "table",
        "(none)",
        "archive settings: keeps old log entries after a snapshot has covered them",
    ),
];

const ARCHIVE: &[Description] = &[
    ("chunk_bytes", "bytes", "", "size of an archive chunk"),
    ("chunks_max", "count", "", "number of archive chunks (files of old log entries) that a node keeps"),
];

const CLIENTS: &[Description] = &[
    ("count", "count", "3", "number of clients; each sends requests to every replication group"),
    (
        "asking",
        "[{ client = 1 }]",
        "(all clients, all groups)",
        "assigns groups to clients; replaces `count`",
    ),
    ("requests_max", "count", "(no limit)", "maximum requests per client and group"),
    ("think", "span", "\"100ms\"", "typical pause between a reply and the next request"),
    ("resend", "span", "\"300ms\"", "delay before a client resends an unanswered request to another node"),
    ("give_up", "span", "\"20s\"", "time after which a client abandons an unanswered request"),
    ("repeat", "share", "0.0", "fraction of answered requests that are sent again"),
];

const ASKING: &[Description] = &[
    ("client", "number", "", "the client id, from 1"),
    ("groups", "[1, 2]", "(all)", "the replication groups that this client sends requests to"),
];

const SINKS: &[Description] = &[
    (
        "delay",
        "span",
        "\"1ms\"",
        "typical latency from a node to a sink (a receiver of side effects), and back",
    ),
    ("fail", "share", "0.0", "fraction of side-effect attempts that fail without effect"),
    (
        "silent",
        "share",
        "0.0",
        "fraction of side-effect attempts whose reply is lost, with or without effect",
    ),
    ("lie", "share", "0.0", "fraction of side-effect attempts that take effect but report a failure"),
    ("down", "share", "0.0", "fraction of time for which a receiver of side effects is down"),
    (
        "refuse",
        "share",
        "0.0",
        "fraction of time for which a receiver of side effects refuses all of them; `post` clients \
         also use one that always refuses",
    ),
];

const OPERATOR: &[Description] = &[
    ("every", "span", "(never)", "interval between inspections of dead-lettered side effects"),
    ("redrive", "share", "0.0", "fraction of the dead-lettered side effects seen that the operator retries"),
    (
        "discard",
        "share",
        "0.0",
        "fraction of the dead-lettered side effects not retried that the operator discards",
    ),
];

const EVENTS: &[Description] = &[
    ("publish", "share", "0.35", "fraction of client requests that publish events"),
    ("batch", "count", "4", "maximum events per publish request"),
    ("delay", "span", "\"3s\"", "maximum time from publishing an event until it is due"),
    ("again", "share", "0.2", "fraction of events that reuse an earlier message id"),
    ("poison", "share", "0.0", "fraction of events that no consumer can process"),
    ("expires", "share", "0.05", "fraction of events that expire some time after they are due"),
    ("change", "share", "0.08", "fraction of requests that cancel or reschedule an event"),
    ("past", "share", "0.1", "fraction of events' new due times that are in the past"),
    ("leave", "share", "0.02", "fraction of requests in which a consumer leaves its consumer group"),
    ("administer", "share", "0.0", "fraction of requests that pause, seek, alter or delete a consumer group"),
    ("forward", "share", "0.0", "fraction of clients that forward their deliveries to another topic"),
    ("attach_after", "count", "0", "requests that a client sends before it joins a consumer group"),
    ("credits_after", "count", "0", "requests that a client sends before it accepts deliveries of events"),
    (
        "together",
        "span",
        "\"0s\"",
        "rounds events' due times up to a multiple of this; 0s turns rounding off",
    ),
    ("ack_timeout", "span", "\"900ms\"", "a delivery fails if it is not acknowledged in this time"),
];

const TOPICS: &[Description] = &[
    ("payload_bytes", "bytes", "600", "maximum size of a payload, 8 to 600"),
    ("pending_max", "count", "1000000000000", "maximum scheduled events"),
    ("dedup_window", "span", "\"5s\"", "time for which a message id is remembered"),
    ("dedup_ids_max", "count", "1000000000000", "maximum message ids that are remembered"),
    ("strict", "bool", "false", "refuses events at `dedup_ids_max`, instead of evicting ids"),
    ("kept_max", "count", "10", "maximum finished events that are retained"),
    (
        "dead_max",
        "count",
        "20",
        "maximum dead letters per consumer group; at 20, runs under schema 2 may use fewer",
    ),
    ("retain_age", "span", "\"20s\"", "retention age of the second of the two topics"),
    ("retain_bytes", "bytes", "20000", "retention size of the second of the two topics"),
    ("expire_unsettled", "bool", "true", "the second topic's retention also removes unacknowledged events"),
    ("attempts_max", "count", "4", "delivery attempts before an event is dead-lettered; 0 is unlimited"),
    ("backoff", "span", "\"100ms\"", "wait after the first failed delivery; it doubles with each failure"),
    ("backoff_max", "span", "\"1s\"", "longest wait after a failed delivery"),
    ("credits", "count", "3", "maximum unacknowledged deliveries per consumer, 1 to 1000"),
];

const HABITS: &[Description] = &[
    (
        "restart",
        "share",
        "0.0",
        "fraction of requests before which a client restarts and abandons its session",
    ),
    (
        "stray",
        "share",
        "0.0",
        "fraction of requests that come with one that is too long, out of order or without a session",
    ),
    ("pooled_ids", "bool", "false", "client ids share their high or low half, as in the Rust client's pools"),
    ("roam", "share", "0.0", "fraction of leases whose worker follows the primary and renews repeatedly"),
    ("long_reply", "share", "0.0", "fraction of a sink's replies that are too long for the log"),
    ("unusual", "share", "0.0", "fraction of commands and queries with a rare option or a value at a limit"),
];

const EXPECT: &[Description] = &[
    (
        "all_faults",
        "bool",
        "(true, unless the seed is in quotes as in a saved file)",
        "each fault must strike at least once",
    ),
    ("committed_min", "count", "1", "minimum acknowledged operations"),
    ("latency_max", "span", "(no limit)", "maximum time from a client's first attempt until its reply"),
    (
        "unavailable_max",
        "span",
        "(no limit)",
        "maximum time in which a group answers none of its waiting clients",
    ),
    ("deliveries_min", "count", "0", "minimum deliveries and webhook posts to the users of brokers"),
    ("deliveries_max", "count", "(no limit)", "maximum deliveries and webhook posts to the users of brokers"),
    (
        "view_changes_min",
        "count",
        "0",
        "the run must have at least this many view changes; membership changes do not count",
    ),
    ("view_changes_max", "count", "(no limit)", "maximum view changes"),
    ("crashes_min", "count", "0", "minimum process crashes"),
    ("repeated_min", "count", "0", "at least this many operations must be sent again and answered"),
    (
        "corruptions_min",
        "count",
        "0",
        "the run must have at least this many disk corruptions (alias: rotted_min)",
    ),
    ("halts_min", "count", "0", "at least this many nodes must halt after data loss"),
    ("disk_bytes_max", "bytes", "(no limit)", "no node's data directory may grow beyond this size"),
    ("entry_commands_min", "count", "0", "the largest log entry must hold at least this many commands"),
    (
        "stall",
        "bool",
        "false",
        "the run must end with the cluster unable to make progress; requires `beyond_budget`",
    ),
    (
        "marks",
        "[text]",
        "[]",
        "coverage marks (named code paths) that some node must reach; see `chronon-sim list`",
    ),
    ("never", "[text]", "[]", "coverage marks (named code paths) that no node may reach"),
    (
        "attempts_min",
        "{ refused = 1 }",
        "{}",
        "minimum number of side-effect attempts that the run must have, by outcome",
    ),
    (
        "fates_min",
        "{ duplicate = 1 }",
        "{}",
        "minimum number of events and deliveries that the run must have, by outcome",
    ),
    ("checks_min", "{ OneOwner = 1 }", "{}", "minimum checks of each end-to-end invariant"),
];

const FORK: &[Description] = &[
    ("at", "span", "", "the last instant before the run switches to other random numbers"),
    ("branch", "number", "", "number of the random stream that the run uses after the fork"),
];

/// Descriptions of the other fault kinds come from `faults::words`.
const RERUN: &[Description] = &[
    ("node", "1 or \"primary\"", "(every node)", "the receiver of the messages"),
    ("after", "span", "", "delay until each message is delivered again"),
];

const AIMED: &[Description] = &[
    (
        "moment",
        "word",
        "",
        "read, commit, promotion, reconfiguration, view_change, view_start, snapshot, transfer or side_effect",
    ),
    (
        "target",
        "word",
        "\"actor\"",
        "the node that acts at that moment (actor), or the one that it addresses (peer)",
    ),
    ("strike", "word", "", "crash, power_loss, pause, isolate, clog or disk_stall"),
];

pub(super) const RENAMED_FAULTS: &[Description] = &[
    (
        "message_replay",
        "{ at, ... }",
        "(one of these)",
        "network links deliver old messages again (alias: echo)",
    ),
    ("corruption", "{ at, ... }", "(one of these)", "a durable journal flush is corrupted (alias: rot)"),
    (
        "manifest_corruption",
        "{ at, ... }",
        "(one of these)",
        "an on-disk copy of a node's manifest is corrupted (alias: rot_manifest)",
    ),
    ("snapshot_corruption", "{ at, ... }", "(one of these)", "a snapshot is corrupted (alias: rot_snapshot)"),
    (
        "archive_corruption",
        "{ at, ... }",
        "(one of these)",
        "an archive chunk is corrupted (alias: rot_archive)",
    ),
    (
        "disk_rollback",
        "{ at, ... }",
        "(one of these)",
        "a disk is rolled back to an earlier state (alias: put_back)",
    ),
];

pub(super) const CHANGE: &[Description] = &[
    ("add", "{ at, node }", "(one of these)", "adds a learner"),
    ("promote", "{ at, node }", "(one of these)", "promotes a learner to voter"),
    ("remove", "{ at, node }", "(one of these)", "removes a member"),
    ("replace", "{ at, node, by }", "(one of these)", "replaces a voter with a learner"),
    (
        "force_remove",
        "{ at, node }",
        "(one of these)",
        "declares one of two voters lost, so the other continues alone (alias: outlive)",
    ),
    ("lead", "{ at, node }", "(one of these)", "transfers leadership to a voter"),
];

/// A change names its node by id, and not by role.
pub(super) const MEMBER: &[Description] = &[("node", "number", "", "the affected node")];

pub(super) const SHARED_KEYS: &[Description] = &[
    ("at", "span", "", "time of the fault or change, from the beginning of the run"),
    (
        "node",
        "1 or \"primary\"",
        "",
        "the affected node: an id, `primary`, `backup`, or a role in another group than the first, such as `primary:2`",
    ),
    ("down", "span", "", "time for which the node's process stays down"),
    ("for", "span", "", "duration"),
    ("every", "span", "(once)", "repeats the fault at this interval until the scenario ends"),
    ("nth", "count", "", "which disk operation triggers the fault, counted from `at`"),
    (
        "file",
        "word",
        "(any)",
        "counts only disk operations on this kind of file: manifest, snapshot, segment or archive",
    ),
    ("build", "word", "\"current\"", "the build to install: current or previous"),
    ("protocol", "number", "(none)", "has no effect; use `build`"),
    ("apart", "span", "\"0s\"", "delay between the restarts of consecutive nodes"),
    (
        "from",
        "[1, \"c2\", \"clients\"]",
        "(see links)",
        "nodes, roles or clients on one side of the affected network links",
    ),
    (
        "to",
        "[1, \"c2\", \"clients\"]",
        "(all others)",
        "nodes, roles or clients on the other side of the affected network links",
    ),
    (
        "links",
        "[\"1>2\"]",
        "(see from)",
        "the affected network links, each in one direction; replaces `from`",
    ),
    ("one_way", "bool", "false", "affects only messages that `from` sends"),
    ("share", "share", "", "fraction of network messages lost"),
    ("kind", "word", "(any)", "the kind of network message to drop; see `chronon-sim list`"),
    ("attempts", "count", "(no limit)", "drops each message only this many times; later resends get through"),
    ("bytes_min", "bytes", "0", "drops only messages of at least this size"),
    ("count", "count", "(no limit)", "maximum number of messages dropped"),
    ("how", "word", "", "kind of damage on disk: bit, sector, block, lost, stray or unreadable"),
    ("room", "bytes", "0", "free disk space when the fault starts"),
    ("gives", "word", "", "the wrong data that the disk read returns: bit, stray or next"),
    ("copy", "1 to 8", "", "which on-disk copy of the manifest to corrupt"),
    ("by", "number", "(`replace` only)", "the learner that becomes a voter"),
    ("group", "number", "(the first)", "the group id"),
];

const BROKER: &[Description] = &[
    (
        "groups",
        "[2, 3]",
        "(two that are added)",
        "the brokers' `catalog` group and `events` groups, which clients do not use",
    ),
    ("tuning", "number", "0", "seed of the brokers' limits, buffers and timeouts; 0 is the shipped defaults"),
    ("partitions", "count", "0", "partitions of the main topics; 0 gives each one, or one in each group"),
    ("splits", "count", "0", "calls that split partitions of the main topics"),
    ("publish_every", "span", "\"0s\"", "mean time between random publishes; zero disables them"),
    ("publish", "[{ at, delay }]", "[]", "events that are published at fixed times"),
    ("schedules", "[{ cron, zone }]", "[]", "recurring schedules, whose topic has one subscriber"),
    ("fast", "count", "0", "subscribers that acknowledge at once"),
    ("slow", "count", "0", "subscribers that need 150 ms for each event, in a group of their own"),
    ("stuck", "count", "0", "subscribers that never read, in the group of the fast ones"),
    (
        "vanishing",
        "count",
        "0",
        "subscribers that disconnect without settling, in the group of the fast ones",
    ),
    ("workers", "count", "0", "workers that claim events and dead-letter some"),
    ("filter", "bool", "false", "adds a subscriber whose consumer group has a filter"),
    ("forward", "bool", "false", "forwards all events to a second topic, which has one subscriber"),
    ("webhook", "bool", "false", "posts all events to a webhook"),
    ("webhook_fail", "share", "0.0", "fraction of posts that time out or get an error status"),
    ("operator_every", "span", "\"0s\"", "mean time between random changes of topics; zero disables them"),
    ("restore", "bool", "false", "writes, reads and backs up a topic, and restores it after the faults"),
    (
        "edits",
        "bool",
        "false",
        "cancels, moves, replaces and describes events; pauses and backfills schedules",
    ),
    ("drain_every", "span", "\"0s\"", "mean time between graceful restarts of a broker; zero disables them"),
    (
        "outage_every",
        "span",
        "\"0s\"",
        "mean time between losses of all commands to a group; zero disables them",
    ),
    ("remove_node", "bool", "false", "removes a node from the brokers' groups after the faults"),
    ("node_changes", "[{ at, ... }]", "[]", "changes that an operator asks any broker for, one at a time"),
    ("edge_events", "count", "0", "events at a limit or one byte beyond it; 14 try every limit"),
    ("mixes", "count", "0", "sets the file's `mixes`, and `drills = 1`"),
    ("page_rows", "count", "0", "most rows in a page of the core's answers; 0: its own limits"),
    ("interrupt_every", "span", "\"0s\"", "mean time between two deaths of a broker amid a call"),
    ("schema_3_at", "span", "(none)", "has no effect; all groups begin at schema 3"),
    ("slow_replies", "share", "0.0", "fraction of the replies to brokers that a node holds back"),
    ("history", "bool", "false", "moves settled events to an object store, which fails at times"),
    ("ideal_log", "bool", "false", "checks only the brokers, which is faster; the file then has no [[fault]]"),
    ("tight_limits", "bool", "false", "gives some restarted brokers limits of 1 to 3 under faults"),
    ("access", "bool", "false", "enables access control, and adds tenants whose tokens come and go"),
    ("customer", "bool", "false", "adds a user of scheduled webhooks, schedule options and a pattern"),
    (
        "kafka",
        "[word]",
        "[]",
        "users: producer, reader, member, transformer, writer, worker, compaction, retention, resizer",
    ),
    ("kafka_late", "share", "0.0", "fraction of their requests that are repeated while still on their way"),
    ("generator", "table", "(none)", "adds a user who draws every call of the API at random"),
    (
        "calm",
        "[word]",
        "[]",
        "later trials: rest, cost, neighbours, crowd, hanging-receivers, silent-group, silent-catalog",
    ),
];

const GENERATOR: &[Description] = &[
    ("every", "span", "", "mean time between two bursts of one to three calls"),
    ("mix", "number", "0", "seed of the calls that are turned off; zero leaves all on"),
    ("without", "[text]", "[]", "names of further calls to leave out, such as \"DeleteTopic\""),
    ("jobs", "bool", "false", "also draws the options, limits and calls of jobs"),
    ("steady", "span", "\"0s\"", "time before the first fault in which brokers must do all work at once"),
    ("habits", "bool", "false", "adds subscribers that stay for long, slow readers of backups, and backlogs"),
    ("favours", "[text]", "[]", "names of calls that the mix leaves on, and that are drawn more often"),
];

const PUBLISH: &[Description] = &[
    ("at", "span", "", "time of the first attempt to publish the event"),
    ("delay", "span", "\"0s\"", "time from `at` until the event is due"),
];

const SCHEDULE: &[Description] = &[
    ("cron", "text", "", "`SECOND MINUTE HOUR * * *`, with `*`, `*/STEP` or a list in each field"),
    ("zone", "word", "\"UTC\"", "UTC, or Sim/Forward or Sim/Back, which change by an hour at 12:00:20"),
];

const NODE_CHANGE: &[Description] = &[
    ("at", "span", "", "time of the first call; the operator repeats it until it is done or refused"),
    ("add", "number", "(none)", "the node to add as a voter"),
    ("add_learner", "number", "(none)", "the node to add as a learner"),
    ("replace", "number", "(none)", "the node to replace, which need not exist"),
    ("by", "number", "(`replace` only)", "the node that takes its place"),
    ("remove", "number", "(none)", "the node to remove, which need not exist"),
];

const PLACEMENT: &[Description] = &[
    ("at", "span", "\"0s\"", "time at which the operator turns placement on"),
    ("users_at", "span", "\"0s\"", "time at which the other users start and create their topics"),
    ("replicas", "count", "3", "voters of each group"),
    ("replicas_per_node", "count", "16", "mean replicas on a node, up to which groups are founded"),
    ("replace_after", "span", "\"10m\"", "time after which a silent node is replaced"),
    ("move_rate", "bytes", "67108864", "bytes a second at which a move copies an archive; 0 is any rate"),
    ("zones", "count", "1", "number of zones; a node's zone is its id modulo this"),
    ("dedicated", "bool", "false", "a user who creates, writes and deletes topics with groups of their own"),
    ("writers", "count", "0", "publishers that send 2 KiB events without a pause"),
    ("steps", "[{ at, ... }]", "(none)", "changes of nodes; the operator skips one that the cluster refuses"),
];

const STEP: &[Description] = &[
    ("at", "span", "", "time of the change"),
    ("add", "[1, 2]", "(none)", "nodes to add"),
    ("enrol", "[1, 2]", "(none)", "nodes that join by themselves, in place of any that is decommissioned"),
    ("readdress", "[1, 2]", "(none)", "nodes that get another address"),
    ("drain", "[1, 2]", "(none)", "nodes to drain"),
    ("resume", "[1, 2]", "(none)", "nodes whose drain to cancel"),
    ("decommission", "[1, 2]", "(none)", "nodes to drain and remove"),
    ("destroy", "[1, 2]", "(none)", "machines to lose for good, each once all groups can spare it"),
    ("replicas", "count", "(unchanged)", "new number of voters of each group"),
];
