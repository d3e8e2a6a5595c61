//! What the keys of a scenario file are for, in a few words. Which keys there are the shapes know: see [`super::keys`].

/// A key: its name, what its value is, what holds where it is not given, and what it is for.
///
/// What holds is as a file says it, or in parentheses where no value is the same; it is empty of what must be given.
pub(super) type Words = (&'static str, &'static str, &'static str, &'static str);

/// The words for a key of a table. Those of faults and changes are the same for several of them.
pub(super) fn words_for(table: &str, key: &str) -> Option<Words> {
    let of =
        |name: &str| TABLES.iter().find(|(table, _)| *table == name).map_or(&[][..], |(_, words)| *words);
    let shared = if table.ends_with("= { }") { of(SHARED) } else { &[] };
    of(table).iter().chain(shared).find(|(name, ..)| *name == key).copied()
}

/// Of every fault and change that says nothing else.
const SHARED: &str = "a fault or a change";

pub(super) const TABLES: &[(&str, &[Words])] = &[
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
    ("[[change]]", CHANGE),
    (SHARED, OF_FAULTS),
    (
        "rot_snapshot = { }",
        &[("nth", "count", "", "which snapshot, by its group, of those that another voter has as well")],
    ),
    (
        "rot_archive = { }",
        &[("nth", "count", "", "which chunk from the newest, of those that another voter has as well")],
    ),
    (
        "rot = { }",
        &[(
            "nth",
            "count",
            "",
            "which flush from the newest that a later one names; another one where the fault budget spares it",
        )],
    ),
    (
        "drop = { }",
        &[
            ("from", "1 or \"c2\"", "(anybody)", "who sent them"),
            ("to", "1 or \"c2\"", "(anybody)", "whom they are for"),
        ],
    ),
    ("clock_jump = { }", &[("by", "span", "", "how far; with a minus before it, back")]),
    ("put_back = { }", &[("for", "span", "", "how old the disk is that is put back, counted from `at`")]),
];

const FILE: &[Words] = &[
    ("name", "text", "", "what the scenario is called"),
    ("seed", "number or \"0x..\"", "1", "what everything is drawn from"),
    ("length", "span", "", "how long faults go on; what would last longer is cut short then"),
    ("heal", "span", "\"60s\"", "how long the cluster may take to converge after that"),
    ("operations_min", "count", "0", "clients go on until so many operations are acknowledged"),
    (
        "beyond_budget",
        "bool",
        "false",
        "faults may harm more than the design survives: it may then stand still, never lie",
    ),
    ("disks_lost_max", "count", "1", "so many disks may be wiped or put back"),
    ("cluster", "table", "", "the nodes, their disks, links, clocks and bounds"),
    ("group", "tables", "(one, of the last kind there is)", "the replicated groups"),
    ("clients", "table", "(as its keys say)", "who asks, and how often"),
    ("sinks", "table", "(as its keys say)", "where side effects take effect; for groups of kind `post`"),
    ("operator", "table", "(nobody looks)", "who sees to side effects that were given up"),
    ("events", "table", "(as its keys say)", "what clients of events do; for groups of kind `events`"),
    ("fault", "tables", "(none)", "what goes wrong, each of one kind"),
    ("change", "tables", "(none)", "which members and primaries an operator wants"),
    ("fork", "tables", "(none)", "from when on draws are those of another branch of the seed"),
    ("expect", "table", "(as its keys say)", "what the run must have had, beside breaking no invariant"),
];

const CLUSTER: &[Words] = &[
    ("nodes", "3 or [1, 2, 4]", "", "how many nodes, or which"),
    ("id", "number or \"0x..\"", "1", "the cluster's number"),
    ("bytes_on_the_wire", "bool", "false", "messages travel as bytes, through the codec"),
    ("protocol", "number", "(the latest)", "the latest protocol version that nodes speak"),
    ("atomic_unit", "512 or 4096", "4096", "bytes of a write that a crash keeps or loses together"),
    ("disk_write", "span", "\"80us\"", "a typical write"),
    ("disk_read", "span", "\"80us\"", "a typical read"),
    ("disk_barrier", "span", "\"120us\"", "a typical barrier"),
    ("disk_allocate", "span", "(as disk_barrier)", "a typical allocation, beside its zeros"),
    ("delay", "span", "\"200us\"", "a typical message from one end of a link to the other"),
    ("loss", "share", "0.0", "messages that are lost"),
    ("duplicate", "share", "0.0", "messages that arrive twice"),
    ("drift_ppm", "0 to 100000", "0", "how much clocks gain or lose at most, in parts per million"),
    ("wall_offset", "span", "\"0s\"", "how far wall clocks are off at most, either way"),
    ("segment_bytes", "bytes", "1048576", "a segment of the journal"),
    (
        "hurried_within",
        "span",
        "\"0s\"",
        "behind a segment that is full sooner they are four times as long, and chunks overlap",
    ),
    ("calm_after", "span", "\"1m\"", "behind one that takes longer they are as usual again"),
    ("flush_bytes_max", "bytes", "131072", "a flush of the journal at most"),
    ("flushes_in_flight", "count", "1", "flushes on their way to the disk at once"),
    ("long_flush_bytes", "bytes", "524288", "so many bytes of records wait for no flush before them"),
    ("sealed_segments", "count", "8", "beyond so many, snapshots are taken to free the oldest"),
    ("sealed_segments_max", "count", "12", "beyond so many, no voter that lags keeps the oldest"),
    ("snapshot_chunk_bytes", "bytes", "1048576", "a chunk of a snapshot"),
    ("idle_mark", "span", "\"20ms\"", "how long a journal is idle before it notes its last barrier"),
    ("scrub_every", "span", "\"1h\"", "how often everything on a disk is read again"),
    ("scrub_bytes", "bytes", "4194304", "what the scrub reads in a second at most"),
    ("pipeline_entries", "count", "16", "entries that are prepared and not committed"),
    ("batch_commands", "count", "4096", "commands of one entry"),
    ("batch_bytes", "bytes", "32768", "the payload of an entry"),
    ("command_bytes", "bytes", "8192", "one command"),
    ("queue_requests", "count", "16384", "requests that wait for an entry"),
    ("repair_entries", "count", "256", "entries in one answer to a repair request"),
    ("repair_bytes", "bytes", "32768", "bytes in one answer to a repair request"),
    ("side_effects", "count", "64", "side effects under way at once"),
    ("outbox", "count", "100000", "beyond so many open side effects a group takes no commands"),
    ("outbox_bytes", "bytes", "67108864", "the same of their bytes"),
    ("heartbeat", "span", "\"100ms\"", "between two heartbeats of a pair of nodes"),
    ("primary_silence", "span", "\"600ms\"", "after so long a silence backups leave the view"),
    ("view_change", "span", "\"800ms\"", "a view change without progress for so long tries the next view"),
    ("resend", "span", "\"150ms\"", "before what was not answered is sent again"),
    ("abdicate", "span", "\"2500ms\"", "a primary that commits nothing for so long gives its view up"),
    (
        "disk_patience",
        "span",
        "\"10s\"",
        "a primary whose disk completes nothing for so long gives its view up",
    ),
    ("clock_tolerance", "span", "\"500ms\"", "how far off a wall clock may be and still be believed"),
    ("clock_leap", "span", "\"30s\"", "how long a leap of a wall clock must last before it is followed"),
    ("attempt", "span", "\"30s\"", "an attempt at a side effect that takes so long has failed"),
];

const GROUP: &[Words] = &[
    ("id", "number", "(the next one)", "the group's number, from 1"),
    ("kind", "text", "", "the application that it runs; `chronon-sim list` names them as workloads"),
    ("voters", "[1, 2, 3]", "(all nodes)", "the nodes that found it"),
    ("sessions_max", "count", "1024", "sessions of clients that it remembers"),
    ("archive", "table", "(none)", "how much of its log is kept beyond snapshots"),
];

const ARCHIVE: &[Words] = &[
    ("chunk_bytes", "bytes", "", "a chunk of the archive"),
    ("chunks_max", "count", "", "chunks that are kept"),
];

const CLIENTS: &[Words] = &[
    ("count", "count", "3", "clients, each of which asks every group"),
    (
        "asking",
        "[{ client = 1 }]",
        "(everybody asks everything)",
        "in place of `count`, which client asks which groups",
    ),
    ("requests_max", "count", "(no bound)", "requests of a client in a group"),
    ("think", "span", "\"100ms\"", "typically between an answer and the next request"),
    ("resend", "span", "\"300ms\"", "before an unanswered request goes to another node"),
    ("give_up", "span", "\"20s\"", "before a request is given up"),
    ("repeat", "share", "0.0", "answered requests that are sent once more"),
];

const ASKING: &[Words] = &[
    ("client", "number", "", "the client, from 1"),
    ("groups", "[1, 2]", "(all)", "the groups that it asks"),
];

const SINKS: &[Words] = &[
    ("delay", "span", "\"1ms\"", "typically from a node to a sink, and back"),
    ("fail", "share", "0.0", "attempts that fail, with nothing done"),
    ("silent", "share", "0.0", "attempts whose answer is lost, whatever was done"),
    ("lie", "share", "0.0", "attempts that take effect and are answered with a failure"),
    ("down", "share", "0.0", "of the time, in which a sink is down"),
    (
        "refuse",
        "share",
        "0.0",
        "of the time, in which a sink refuses everything; one sink always does, and clients of `post` write to it as well",
    ),
];

const OPERATOR: &[Words] = &[
    ("every", "span", "(never)", "between two looks at side effects that were given up"),
    ("redrive", "share", "0.0", "of those that are seen, which are tried again"),
    ("discard", "share", "0.0", "of the others, which are forgotten"),
];

const EVENTS: &[Words] = &[
    ("publish", "share", "0.35", "requests that publish"),
    ("batch", "count", "4", "events of a publish at most"),
    ("delay", "span", "\"3s\"", "how long after its publish an event is due at most"),
    ("again", "share", "0.2", "events that have the name of an earlier one"),
    ("poison", "share", "0.0", "events that no consumer ever gets done"),
    ("expires", "share", "0.05", "events that are of no use some time after they are due"),
    ("change", "share", "0.08", "requests that take an event back or put it off"),
    ("past", "share", "0.1", "of new times for events, those that are over already"),
    ("leave", "share", "0.02", "requests by which a consumer leaves"),
    ("administer", "share", "0.0", "requests that pause, seek, alter or delete a consumer group"),
    ("forward", "share", "0.0", "clients that forward what they are granted to another topic"),
    ("attach_after", "count", "0", "requests of a session before it consumes"),
    ("credits_after", "count", "0", "requests of a session before it wants any delivery"),
    (
        "together",
        "span",
        "\"0s\"",
        "events are due at the next multiple of this, all at once; 0s: each for itself",
    ),
    ("ack_timeout", "span", "\"900ms\"", "a delivery that is not settled for so long has failed"),
];

const EXPECT: &[Words] = &[
    ("committed_min", "count", "1", "operations that are acknowledged"),
    ("view_changes_min", "count", "0", "view changes; that members change is none"),
    ("view_changes_max", "count", "(no bound)", "the same, at most"),
    ("crashes_min", "count", "0", "processes that die"),
    ("repeated_min", "count", "0", "operations that are asked for again and answered"),
    ("rotted_min", "count", "0", "parts of disks that rot"),
    ("halts_min", "count", "0", "nodes that stop over what their disk lost"),
    ("disk_bytes_max", "bytes", "(no bound)", "the longest data directory"),
    ("entry_commands_min", "count", "0", "commands of the longest entry"),
    ("stall", "bool", "false", "it ends in a stall, which `beyond_budget` allows"),
    ("marks", "[text]", "[]", "rare paths that some node must take; `chronon-sim list` names them"),
    ("never", "[text]", "[]", "paths that no node may take"),
    ("attempts_min", "{ refused = 1 }", "{}", "attempts at side effects, by what became of them"),
    ("fates_min", "{ duplicate = 1 }", "{}", "what became of events and their deliveries"),
];

const FORK: &[Words] = &[
    ("at", "span", "", "the last moment before it"),
    ("branch", "number", "", "the branch that draws are of from then on"),
];

const CHANGE: &[Words] = &[
    ("add", "{ at, node }", "(one of these)", "a node learns"),
    ("promote", "{ at, node }", "(one of these)", "a learner votes"),
    ("remove", "{ at, node }", "(one of these)", "a member leaves"),
    ("replace", "{ at, node, by }", "(one of these)", "a voter leaves, and a learner votes in its place"),
    (
        "outlive",
        "{ at, node }",
        "(one of these)",
        "of two voters this one is lost, and the other one goes on alone",
    ),
    ("lead", "{ at, node }", "(one of these)", "a voter leads"),
];

const OF_FAULTS: &[Words] = &[
    ("at", "span", "", "when, from the beginning of the run"),
    ("node", "number", "", "whom it befalls"),
    ("down", "span", "", "how long the process is away"),
    ("for", "span", "", "how long it lasts"),
    ("every", "span", "(once)", "again and again, so far apart, until the end"),
    ("nth", "count", "", "which operation on the disk, counted from `at`"),
    (
        "file",
        "word",
        "(any)",
        "the only file whose operations are counted: manifest, snapshot, segment or archive",
    ),
    ("protocol", "number", "", "the latest protocol version that the new build speaks"),
    ("apart", "span", "\"0s\"", "between the return of one node and of the next"),
    ("from", "[1, \"c2\", \"clients\"]", "(see links)", "one side of the links"),
    ("to", "[1, \"c2\", \"clients\"]", "(everybody else)", "the other side"),
    ("links", "[\"1>2\"]", "(see from)", "in place of `from`, the links one by one"),
    ("one_way", "bool", "false", "only what `from` sends"),
    ("share", "share", "", "messages that are lost"),
    ("kind", "word", "(any)", "the kind of message; `chronon-sim list` names them"),
    ("attempts", "count", "(no bound)", "only the first so many attempts to send a message"),
    ("bytes_min", "bytes", "0", "only messages that are as long"),
    ("count", "count", "(no bound)", "so many messages at most"),
    ("how", "word", "", "bit, sector, block, lost, stray or unreadable"),
    ("room", "bytes", "0", "what is left when it begins"),
    ("gives", "word", "", "what is read instead: bit, stray or next"),
    ("copy", "1 to 8", "", "which copy of the manifest"),
    ("by", "number", "(of `replace` alone)", "who votes in its place"),
    ("group", "number", "(the first)", "the group"),
];
