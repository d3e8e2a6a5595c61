//! The table of ChronosDB's server flags and variables, with Chronon's treatment of each.

use Kind::{Decimal, Duration, Integer, Switch, Text};
use Treatment::{Honoured, NoEffect, Refused};

/// A flag of ChronosDB.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    pub name: &'static str,
    pub kind: Kind,
    pub treatment: Treatment,
}

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Switch,
    Integer,
    Decimal,
    Duration,
    Text,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Treatment {
    /// The flag takes effect, as the text describes.
    Honoured(&'static str),
    /// The node starts, and warns with this reason.
    NoEffect(&'static str),
    /// The flag asks for protection that the node would not give. The node does not start if a
    /// switch is on, a number is above 1 or a text is not empty.
    Refused(&'static str),
}

/// Returns every flag.
pub(super) fn all() -> impl Iterator<Item = Flag> {
    let row = |(treatment, flags): &(Treatment, &'static [(&'static str, Kind)])| {
        let treatment = *treatment;
        flags.iter().map(move |&(name, kind)| Flag { name, kind, treatment })
    };
    FLAGS.iter().flat_map(row)
}

pub(super) fn find(name: &str) -> Option<Flag> {
    all().find(|flag| flag.name == name)
}

/// Returns the flag that a variable sets: `CRONOS_DATA_DIR` sets `-data-dir`, and so on.
pub(super) fn of_variable(variable: &str) -> Option<Flag> {
    let name = variable.strip_prefix("CRONOS_")?.to_ascii_lowercase().replace('_', "-");
    find(if name == "min-in-sync-replicas" { "min-insync-replicas" } else { &name })
}

/// Returns the treatment of a variable that has no corresponding flag.
pub(super) fn of_other_variable(variable: &str) -> Treatment {
    match variable {
        "CRONOS_REGIONS" => Refused("Chronon does not replicate between regions"),
        _ if variable.starts_with("CRONOS_CDC_") => {
            NoEffect("there is no change feed; `chronon endpoint set` posts a topic's events to a URL")
        }
        _ => NoEffect("Chronon has no such setting"),
    }
}

pub(super) fn help() -> String {
    let row = |(treatment, flags): &(Treatment, &[(&str, Kind)])| {
        let names: Vec<String> = flags.iter().map(|(name, _)| format!("-{name}")).collect();
        let (label, text) = match treatment {
            Honoured(text) => ("", text),
            NoEffect(text) => ("No effect: ", text),
            Refused(text) => ("Refused: ", text),
        };
        format!("  {}\n      {label}{text}\n", names.join(", "))
    };
    let rows: String = FLAGS.iter().map(row).collect();
    format!(
        "Start a node with ChronosDB's flags, as in `chronon -node-id=node-1 -data-dir=./data`.\n\n{rows}\n\
         `chronon --help` lists Chronon's own commands."
    )
}

const FLAGS: &[(Treatment, &[(&str, Kind)])] = &[
    (Honoured("Names the node in its log; required"), &[("node-id", Text)]),
    (Honoured("The data directory, formatted on first use [default: ./data]"), &[("data-dir", Text)]),
    (Honoured("The address for gRPC [default: :9000]"), &[("grpc-addr", Text)]),
    (Honoured("The address for health checks and metrics [default: :8080]"), &[("http-addr", Text)]),
    (
        Honoured(
            "The number of partitions when the data directory is first formatted, up to 56 [default: 1]",
        ),
        &[("partition-count", Integer)],
    ),
    (
        Honoured(
            "Silences the warning that this node runs without the replication, tokens and encryption that \
         ChronosDB requires in production",
        ),
        &[("dev", Switch)],
    ),
    (
        Honoured("Serve gRPC over TLS"),
        &[("tls-enabled", Switch), ("tls-cert-file", Text), ("tls-key-file", Text)],
    ),
    (Honoured("Require client certificates"), &[("tls-client-auth", Switch), ("tls-ca-file", Text)]),
    (
        Honoured("Deduplication window and retention limits of the topics that are created on first use"),
        &[("dedup-ttl", Integer), ("retention-max-age-hours", Integer), ("retention-max-size-gb", Integer)],
    ),
    (
        Refused(
            "this flag would let every client in; start without it and run `chronon auth enable`, or use -tls-client-auth",
        ),
        &[("auth-enabled", Switch)],
    ),
    (
        Refused("Chronon does not encrypt its files; put the data directory on an encrypted volume instead"),
        &[("encryption-enabled", Switch)],
    ),
    (
        Refused(
            "nodes need certificates that name them; make those with `chronon tls init`, and use `chronon serve`",
        ),
        &[("replication-tls-enabled", Switch)],
    ),
    (
        Refused(
            "these flags would start a single node with one copy of the data; for a cluster, run `chronon format` \
             and `chronon serve --chronosdb` on each node",
        ),
        &[
            ("cluster", Switch),
            ("cluster-seeds", Text),
            ("raft-join", Text),
            ("replication-factor", Integer),
            ("min-insync-replicas", Integer),
        ],
    ),
    (
        NoEffect("`chronon auth` configures tokens for the whole cluster"),
        &[("auth-jwt-secret", Text), ("auth-jwt-public-key", Text), ("auth-policy-file", Text)],
    ),
    (NoEffect("Chronon does not encrypt its files"), &[("encryption-key-file", Text)]),
    (
        NoEffect("every write is flushed to disk before it is acknowledged"),
        &[("fsync-mode", Text), ("flush-interval", Integer)],
    ),
    (
        NoEffect("the journal sizes its own files, and lives in the data directory"),
        &[("segment-size", Integer), ("index-interval", Integer), ("raft-dir", Text)],
    ),
    (
        NoEffect("timers fire to the millisecond and need no tuning"),
        &[
            ("tick-ms", Integer),
            ("wheel-size", Integer),
            ("hot-window-minutes", Integer),
            ("hydrator-min-interval", Integer),
            ("hydrator-max-interval", Integer),
        ],
    ),
    (
        NoEffect(
            "the ack timeout and retries are set per consumer group, with --ack-timeout, --max-attempts \
             and --backoff of `chronon consumers create`",
        ),
        &[("ack-timeout", Duration), ("max-retries", Integer), ("retry-backoff", Duration)],
    ),
    (
        NoEffect(
            "each subscription limits its own unacknowledged deliveries, with max_buffer_size in its \
             subscribe request",
        ),
        &[("max-credits", Integer), ("max-in-flight", Integer)],
    ),
    (
        NoEffect("only webhook endpoints have circuit breakers; see `chronon endpoint set --help`"),
        &[("cb-failure-threshold", Decimal), ("cb-min-attempts", Integer), ("cb-open-duration-ms", Integer)],
    ),
    (
        NoEffect("Chronon detects duplicate message ids without a Bloom filter"),
        &[("bloom-capacity", Integer)],
    ),
    (
        NoEffect("Chronon always commits consumers' acknowledgements to its replicated log"),
        &[("exactly-once-commits", Switch)],
    ),
    (
        NoEffect(
            "Chronon limits publishing per topic, by the number of events that are not due yet; see \
             `chronon topic alter --help`",
        ),
        &[
            ("max-ready-queue", Integer),
            ("max-timing-wheel-size", Integer),
            ("load-shedding-threshold", Decimal),
            ("topic-rate-limit", Decimal),
            ("topic-rate-burst", Decimal),
            ("max-memory-percent", Decimal),
            ("memory-check-interval", Integer),
            ("max-ingest-rate", Integer),
            ("ingest-burst-size", Integer),
        ],
    ),
    (
        NoEffect("it tunes ChronosDB's own clustering, which Chronon does not use"),
        &[
            ("cluster-gossip-addr", Text),
            ("cluster-grpc-addr", Text),
            ("cluster-raft-addr", Text),
            ("virtual-nodes", Integer),
            ("heartbeat-interval", Duration),
            ("failure-timeout", Duration),
            ("suspect-timeout", Duration),
            ("use-memberlist", Switch),
            ("clock-skew-threshold-ms", Integer),
            ("replication-batch", Integer),
            ("replication-timeout", Duration),
            ("snapshot-catchup-threshold", Integer),
            ("replication-tls-ca-file", Text),
            ("replication-tls-cert-file", Text),
            ("replication-tls-key-file", Text),
            ("follower-reads", Switch),
            ("node-rack", Text),
            ("node-zone", Text),
            ("node-region", Text),
        ],
    ),
    (
        NoEffect("set OTEL_EXPORTER_OTLP_ENDPOINT to export spans of events with a sampled `traceparent`"),
        &[
            ("tracing-enabled", Switch),
            ("tracing-exporter", Text),
            ("tracing-otlp-endpoint", Text),
            ("tracing-sample-ratio", Decimal),
            ("tracing-insecure", Switch),
        ],
    ),
];
