//! One-line descriptions of the keys of a scenario file. [`super::keys`] finds the keys themselves.

/// A key's name, value type, default and description.
///
/// The default is TOML, or prose in parentheses if no value is equivalent. It is empty for a
/// required key.
pub(super) type Description = (&'static str, &'static str, &'static str, &'static str);

/// Looks up the description of a key. Faults and changes share most of theirs.
pub(super) fn description_of(table: &str, key: &str) -> Option<Description> {
    let of =
        |name: &str| TABLES.iter().find(|(table, _)| *table == name).map_or(&[][..], |(_, words)| *words);
    let shared = if table.ends_with("= { }") { of(SHARED) } else { &[] };
    of(table).iter().chain(shared).find(|(name, ..)| *name == key).copied()
}

/// Pseudo-table with the descriptions that apply unless a fault or change has its own.
const SHARED: &str = "a fault or a change";

pub(super) const TABLES: &[(&str, &[Description])] = &[
    ("the file", FILE),
    ("[cluster]", CLUSTER),
    ("[[group]]", GROUP),
    ("archive = { }", ARCHIVE),
    ("[clients]", CLIENTS),
    ("asking = [{ }]", ASKING),
    ("[sinks]", SINKS),
    ("[operator]", OPERATOR),
    ("[events]", EVENTS),
    ("[expect]", EXPECT),
    ("[[fork]]", FORK),
    ("[[fault]]", RENAMED_FAULTS),
    ("[[change]]", CHANGE),
    (SHARED, SHARED_KEYS),
    (
        "snapshot_corruption = { }",
        &[("nth", "count", "", "selects the snapshot by group, among those that another voter also has")],
    ),
    (
        "archive_corruption = { }",
        &[(
            "nth",
            "count",
            "",
            "selects the chunk, counted from the newest, among those that another voter also has",
        )],
    ),
    (
        "corruption = { }",
        &[(
            "nth",
            "count",
            "",
            "selects the flush, counted from the newest that a later flush refers to; the fault budget may redirect it",
        )],
    ),
    (
        "drop = { }",
        &[("from", "1 or \"c2\"", "(any)", "the sender"), ("to", "1 or \"c2\"", "(any)", "the receiver")],
    ),
    ("clock_jump = { }", &[("by", "span", "", "size of the jump; a leading minus sign means backward")]),
    (
        "disk_rollback = { }",
        &[("for", "span", "", "time from `at`, when the disk is copied, until that copy is restored")],
    ),
];

const FILE: &[Description] = &[
    ("name", "text", "", "the scenario's title"),
    ("seed", "number or \"0x..\"", "1", "the seed of all random draws"),
    ("length", "span", "", "duration of the fault phase; faults that would last longer end with it"),
    ("heal", "span", "\"60s\"", "time allowed for the cluster to converge after the fault phase"),
    ("operations_min", "count", "0", "clients continue until this many operations are acknowledged"),
    (
        "beyond_budget",
        "bool",
        "false",
        "allows more damage than the design tolerates; the cluster may stall but must stay safe",
    ),
    ("disks_lost_max", "count", "1", "maximum number of disks wiped or rolled back"),
    ("cluster", "table", "", "nodes, disks, links, clocks and limits"),
    ("group", "tables", "(one, of the last kind)", "the consensus groups"),
    ("clients", "table", "(see its keys)", "the clients and their request rate"),
    ("sinks", "table", "(see its keys)", "receivers of side effects; for groups of kind `post`"),
    ("operator", "table", "(no operator)", "handling of dead-lettered side effects"),
    ("events", "table", "(see its keys)", "client behaviour for groups of kind `events`"),
    ("fault", "tables", "(none)", "faults to inject, one kind per table"),
    ("change", "tables", "(none)", "membership changes and leadership transfers"),
    ("fork", "tables", "(none)", "times after which draws come from another branch of the seed"),
    ("expect", "table", "(see its keys)", "conditions that the run must meet in addition to the invariants"),
];

const CLUSTER: &[Description] = &[
    ("nodes", "3 or [1, 2, 4]", "", "node count, or a list of node ids"),
    ("id", "number or \"0x..\"", "1", "the cluster id"),
    ("bytes_on_the_wire", "bool", "false", "encodes and decodes every message with the wire codec"),
    ("protocol", "number", "(the latest)", "highest protocol version that the nodes support"),
    ("atomic_unit", "512 or 4096", "4096", "bytes of a write that a crash keeps or loses as a unit"),
    ("disk_write", "span", "\"80us\"", "typical write latency"),
    ("disk_read", "span", "\"80us\"", "typical read latency"),
    ("disk_barrier", "span", "\"120us\"", "typical fsync barrier latency"),
    ("disk_allocate", "span", "(as disk_barrier)", "typical allocation latency, excluding zero-filling"),
    ("delay", "span", "\"200us\"", "typical one-way network latency"),
    ("loss", "share", "0.0", "fraction of messages lost"),
    ("duplicate", "share", "0.0", "fraction of messages delivered twice"),
    ("drift_ppm", "0 to 100000", "0", "maximum clock drift, in parts per million"),
    ("wall_offset", "span", "\"0s\"", "maximum wall-clock error in either direction"),
    ("segment_bytes", "bytes", "1048576", "size of a journal segment"),
    (
        "large_segments_within",
        "span",
        "\"0s\"",
        "if a segment fills faster, later ones are 4 times as large and chunk writes overlap (alias: hurried_within)",
    ),
    (
        "normal_segments_after",
        "span",
        "\"1m\"",
        "if a segment takes longer to fill, later ones have the normal size again (alias: calm_after)",
    ),
    ("flush_bytes_max", "bytes", "131072", "maximum size of a journal flush"),
    ("flushes_in_flight", "count", "1", "maximum concurrent flushes"),
    ("long_flush_bytes", "bytes", "524288", "a flush of this size starts without waiting for earlier ones"),
    (
        "sealed_segments",
        "count",
        "8",
        "above this many sealed segments, snapshots are taken to free the oldest",
    ),
    (
        "sealed_segments_max",
        "count",
        "12",
        "above this many, the oldest is freed even if a lagging voter needs it",
    ),
    ("snapshot_chunk_bytes", "bytes", "1048576", "size of a snapshot chunk"),
    ("idle_mark", "span", "\"20ms\"", "idle time after which the journal records its last barrier"),
    ("scrub_every", "span", "\"1h\"", "interval between scrubs, which re-read the whole disk"),
    ("scrub_bytes", "bytes", "4194304", "maximum bytes that the scrub reads per second"),
    ("pipeline_entries", "count", "16", "maximum prepared but uncommitted entries"),
    ("batch_commands", "count", "4096", "maximum commands per entry"),
    ("batch_bytes", "bytes", "32768", "maximum payload size of an entry"),
    ("command_bytes", "bytes", "8192", "maximum size of a command"),
    ("queue_requests", "count", "16384", "maximum requests waiting for an entry"),
    ("repair_entries", "count", "256", "maximum entries per repair response"),
    ("repair_bytes", "bytes", "32768", "maximum bytes per repair response"),
    ("side_effects", "count", "64", "maximum concurrent side effects"),
    ("outbox", "count", "100000", "above this many unfinished side effects, a group refuses commands"),
    ("outbox_bytes", "bytes", "67108864", "the same limit in bytes"),
    ("heartbeat", "span", "\"100ms\"", "heartbeat interval between two nodes"),
    (
        "primary_silence",
        "span",
        "\"600ms\"",
        "backups leave the view after this long without hearing the primary",
    ),
    (
        "view_change",
        "span",
        "\"800ms\"",
        "a view change that makes no progress for this long tries the next view",
    ),
    ("resend", "span", "\"150ms\"", "delay before an unanswered message is sent again"),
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

const GROUP: &[Description] = &[
    ("id", "number", "(the next one)", "the group id, from 1"),
    ("kind", "text", "", "the application; `chronon-sim list` shows the kinds as workloads"),
    ("voters", "[1, 2, 3]", "(all nodes)", "the initial voters"),
    ("sessions_max", "count", "1024", "maximum client sessions"),
    ("archive", "table", "(none)", "retention of log entries that snapshots cover"),
];

const ARCHIVE: &[Description] = &[
    ("chunk_bytes", "bytes", "", "size of an archive chunk"),
    ("chunks_max", "count", "", "number of chunks to retain"),
];

const CLIENTS: &[Description] = &[
    ("count", "count", "3", "number of clients; each uses every group"),
    (
        "asking",
        "[{ client = 1 }]",
        "(all clients, all groups)",
        "assigns groups to clients; replaces `count`",
    ),
    ("requests_max", "count", "(no limit)", "maximum requests per client and group"),
    ("think", "span", "\"100ms\"", "typical pause between a reply and the next request"),
    ("resend", "span", "\"300ms\"", "delay before an unanswered request goes to another node"),
    ("give_up", "span", "\"20s\"", "delay before a request is abandoned"),
    ("repeat", "share", "0.0", "fraction of answered requests that are sent again"),
];

const ASKING: &[Description] = &[
    ("client", "number", "", "the client id, from 1"),
    ("groups", "[1, 2]", "(all)", "the groups that it uses"),
];

const SINKS: &[Description] = &[
    ("delay", "span", "\"1ms\"", "typical latency from a node to a sink, and back"),
    ("fail", "share", "0.0", "fraction of attempts that fail without effect"),
    ("silent", "share", "0.0", "fraction of attempts whose reply is lost, with or without effect"),
    ("lie", "share", "0.0", "fraction of attempts that take effect but report a failure"),
    ("down", "share", "0.0", "fraction of time for which a sink is down"),
    (
        "refuse",
        "share",
        "0.0",
        "fraction of time for which a sink refuses everything; `post` clients also use one sink that always refuses",
    ),
];

const OPERATOR: &[Description] = &[
    ("every", "span", "(never)", "interval between inspections of dead-lettered side effects"),
    ("redrive", "share", "0.0", "fraction of those seen that are redriven"),
    ("discard", "share", "0.0", "fraction of the rest that are discarded"),
];

const EVENTS: &[Description] = &[
    ("publish", "share", "0.35", "fraction of requests that publish"),
    ("batch", "count", "4", "maximum events per publish"),
    ("delay", "span", "\"3s\"", "maximum time from publish to due time"),
    ("again", "share", "0.2", "fraction of events that reuse an earlier message id"),
    ("poison", "share", "0.0", "fraction of events that no consumer can process"),
    ("expires", "share", "0.05", "fraction of events that expire some time after they are due"),
    ("change", "share", "0.08", "fraction of requests that cancel or reschedule an event"),
    ("past", "share", "0.1", "fraction of new due times that are in the past"),
    ("leave", "share", "0.02", "fraction of requests in which a consumer leaves"),
    ("administer", "share", "0.0", "fraction of requests that pause, seek, alter or delete a consumer group"),
    ("forward", "share", "0.0", "fraction of clients that forward their deliveries to another topic"),
    ("attach_after", "count", "0", "requests that a session sends before it starts to consume"),
    ("credits_after", "count", "0", "requests that a session sends before it accepts deliveries"),
    ("together", "span", "\"0s\"", "rounds due times up to a multiple of this; 0s turns rounding off"),
    ("ack_timeout", "span", "\"900ms\"", "a delivery fails if it is not acknowledged in this time"),
];

const EXPECT: &[Description] = &[
    ("committed_min", "count", "1", "minimum acknowledged operations"),
    ("view_changes_min", "count", "0", "minimum view changes; membership changes do not count"),
    ("view_changes_max", "count", "(no limit)", "maximum view changes"),
    ("crashes_min", "count", "0", "minimum process crashes"),
    ("repeated_min", "count", "0", "minimum operations that are sent again and answered"),
    ("corruptions_min", "count", "0", "minimum disk corruptions (alias: rotted_min)"),
    ("halts_min", "count", "0", "minimum nodes that halt after data loss"),
    ("disk_bytes_max", "bytes", "(no limit)", "maximum size of any data directory"),
    ("entry_commands_min", "count", "0", "minimum commands in the largest entry"),
    ("stall", "bool", "false", "the run must end in a stall; requires `beyond_budget`"),
    ("marks", "[text]", "[]", "coverage marks that some node must reach; see `chronon-sim list`"),
    ("never", "[text]", "[]", "coverage marks that no node may reach"),
    ("attempts_min", "{ refused = 1 }", "{}", "minimum side-effect attempts, by outcome"),
    ("fates_min", "{ duplicate = 1 }", "{}", "minimum events and deliveries, by fate"),
];

const FORK: &[Description] = &[
    ("at", "span", "", "the last instant before the fork"),
    ("branch", "number", "", "the branch that supplies all later draws"),
];

/// Descriptions of the other fault kinds come from `FaultKind::WORDS`.
const RENAMED_FAULTS: &[Description] = &[
    ("message_replay", "{ at, ... }", "(one of these)", "links deliver old messages again (alias: echo)"),
    ("corruption", "{ at, ... }", "(one of these)", "a durable journal flush is corrupted (alias: rot)"),
    (
        "manifest_corruption",
        "{ at, ... }",
        "(one of these)",
        "a copy of the manifest is corrupted (alias: rot_manifest)",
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

const CHANGE: &[Description] = &[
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

const SHARED_KEYS: &[Description] = &[
    ("at", "span", "", "start time, from the beginning of the run"),
    ("node", "number", "", "the affected node"),
    ("down", "span", "", "downtime of the process"),
    ("for", "span", "", "duration"),
    ("every", "span", "(once)", "repeats at this interval until the scenario ends"),
    ("nth", "count", "", "selects the disk operation, counted from `at`"),
    (
        "file",
        "word",
        "(any)",
        "counts only operations on this kind of file: manifest, snapshot, segment or archive",
    ),
    ("protocol", "number", "", "highest protocol version that the new build supports"),
    ("apart", "span", "\"0s\"", "delay between the restarts of consecutive nodes"),
    ("from", "[1, \"c2\", \"clients\"]", "(see links)", "endpoints on one side"),
    ("to", "[1, \"c2\", \"clients\"]", "(all others)", "endpoints on the other side"),
    ("links", "[\"1>2\"]", "(see from)", "explicit directed links; replaces `from`"),
    ("one_way", "bool", "false", "affects only messages that `from` sends"),
    ("share", "share", "", "fraction of messages lost"),
    ("kind", "word", "(any)", "the message kind; see `chronon-sim list`"),
    ("attempts", "count", "(no limit)", "affects only this many first attempts to send each message"),
    ("bytes_min", "bytes", "0", "affects only messages of at least this size"),
    ("count", "count", "(no limit)", "maximum number of messages affected"),
    ("how", "word", "", "kind of damage: bit, sector, block, lost, stray or unreadable"),
    ("room", "bytes", "0", "free space when the fault starts"),
    ("gives", "word", "", "the wrong data that the read returns: bit, stray or next"),
    ("copy", "1 to 8", "", "selects the copy of the manifest"),
    ("by", "number", "(`replace` only)", "the learner that becomes a voter"),
    ("group", "number", "(the first)", "the group id"),
];
