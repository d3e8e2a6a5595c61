//! The `[cluster]` table of a scenario, and the `[[link]]` tables, which put its nodes apart.

use std::num::{NonZeroU32, NonZeroU64};

use chronon_core::engine::EngineConfig;
use chronon_core::kernel::COMMAND_OVERHEAD_BYTES;
use chronon_core::node::{Limits, Timeouts};
use chronon_core::types::{ClusterId, NodeId};
use chronon_testbed::dialect::{self, Form, Table, flag, number, seed, share, word};

use super::forms::{Scope, ascending, count, large_count, limit, nanos, node_id, span, timer};
use super::nodes_up_to;
use crate::config::{Build, Setup};
use crate::env::disk::DiskModel;
use crate::env::net::Distances;
use crate::time::SECOND;

pub(super) fn keys(table: &mut Table<'_>, setup: &mut Setup, nodes_max: u32) {
    table.required("nodes", nodes(nodes_max), &mut setup.nodes, "node count, or a list of node ids");
    let id = seed().map(|id| Ok(ClusterId::new(id.into())), |id| id.get() as u64);
    table.key("id", id, &mut setup.groups[0].cluster, "the cluster id");
    table.key(
        "build",
        word("build", Build::WORDS),
        &mut setup.build,
        "the nodes' first build: current, or previous, which lacks the newest schema",
    );
    table.key("protocol", large_count().optional(), &mut None, "has no effect; use `build`");
    network(table, setup);
    let clocks = &mut setup.clocks;
    // An oscillator beyond 10% counts as broken.
    table.key(
        "drift_ppm",
        count(100_000),
        &mut clocks.drift_ppm,
        "maximum clock drift, in parts per million",
    );
    table.key("wall_offset", span(), &mut clocks.offset_ns, "maximum wall-clock error in either direction");
    disk(table, &mut setup.disk);
    let meaning = "writes a second beyond which a disk stalls until its next refill";
    table.key("disk_writes_max", non_zero(), &mut setup.disk_writes_max, meaning).usually("no limit");
    let meaning = "least time between small flushes even without stalls; at most 2ms applies";
    table.key("flush_gap", span(), &mut setup.flush_gap_ns, meaning);
    let meaning = "rows of state that a node keeps in memory before some move to disk";
    table.key("hot_rows", non_zero(), &mut setup.hot_rows, meaning).usually("no limit");
    let entries =
        number(1..=u64::MAX).map(|count| Ok(NonZeroU64::new(count)), |count| count.map_or(0, u64::from));
    let meaning = "a Raft group takes a snapshot after this many applied entries";
    table.key("snapshot_threshold", entries.or(None), &mut setup.snapshot_threshold, meaning);
    engine(table, &mut setup.engine);
    limits(table, &mut setup.limits);
    timeouts(table, &mut setup.timeouts);
}

fn nodes<'a>(most: u32) -> Form<'a, Vec<NodeId>> {
    let count =
        number(1..=most).map(|count| Ok(nodes_up_to(count)), |nodes: &Vec<NodeId>| nodes.len() as u32);
    let ids = ascending(node_id(most.into()).list("3 or [1, 2, 4]"));
    let ids = ids.checked(|ids| ids.is_empty().then(|| "a cluster needs a node".to_owned()));
    count.or_list(ids, |nodes| *nodes == nodes_up_to(nodes.len() as u32))
}

fn non_zero<'a>() -> Form<'a, Option<NonZeroU32>> {
    limit().map(|count| Ok(NonZeroU32::new(count)), |count| count.map_or(0, u32::from)).or(None)
}

fn network(table: &mut Table<'_>, setup: &mut Setup) {
    let Setup { net, bytes_on_the_wire, close_on_kill, reset_every_ns, .. } = setup;
    table.key("delay", span(), &mut net.delay_ns, "typical one-way network latency");
    table.key("loss", share(), &mut net.loss_ppm, "fraction of network messages lost");
    table.key("duplicate", share(), &mut net.duplicate_ppm, "fraction of network messages delivered twice");
    table.key("bytes_on_the_wire", flag(), bytes_on_the_wire, "encodes and decodes every message");
    table.key(
        "close_on_kill",
        flag(),
        close_on_kill,
        "the peers of a killed process see its connections close",
    );
    table.key(
        "reset_every",
        timer().or(0),
        reset_every_ns,
        "mean time between spurious resets of connections",
    );
}

fn disk(table: &mut Table<'_>, disk: &mut DiskModel) {
    let mut allocate_ns = (disk.allocate_ns != disk.barrier_ns).then_some(disk.allocate_ns);
    let unit = number(0..=usize::MAX).named("512 or 4096");
    let unit =
        unit.checked(|bytes| (![512, 4096].contains(bytes)).then(|| "512 or 4096 are allowed".to_owned()));
    table.key(
        "atomic_unit",
        unit,
        &mut disk.atomic_unit,
        "bytes of a write that a crash keeps or loses as a unit",
    );
    table.key("disk_write", span(), &mut disk.write_ns, "typical write latency");
    table.key("disk_read", span(), &mut disk.read_ns, "typical read latency");
    table.key("disk_barrier", span(), &mut disk.barrier_ns, "typical latency of a sync");
    let meaning = "typical time to allocate a file on disk, excluding zero-filling";
    table.key("disk_allocate", span().optional(), &mut allocate_ns, meaning).usually("as disk_barrier");
    disk.allocate_ns = allocate_ns.unwrap_or(disk.barrier_ns);
}

fn engine(table: &mut Table<'_>, engine: &mut EngineConfig) {
    let any = || count(u32::MAX);
    table.key("segment_bytes", large_count(), &mut engine.segment_bytes, "size of a journal segment");
    table.key(
        "large_segments_within",
        nanos(span()),
        &mut engine.segment_hurried_within,
        "if a journal segment fills within this time, later ones are 4 times as large and archive writes overlap",
    );
    table.key(
        "normal_segments_after",
        nanos(span()),
        &mut engine.segment_calm_after,
        "if a journal segment takes longer than this to fill, later ones have the normal size again",
    );
    table.key(
        "flush_bytes_max",
        any(),
        &mut engine.flush_bytes_max,
        "maximum size of a batch of journal writes",
    );
    table.key("flushes_in_flight", limit(), &mut engine.flushes_in_flight_max, "maximum concurrent flushes");
    let meaning = "a journal flush of this size starts without waiting for earlier ones";
    table.key("long_flush_bytes", any(), &mut engine.long_flush_bytes, meaning);
    let meaning = "above this many full journal segments, snapshots are taken to free the oldest";
    table.key("sealed_segments", any(), &mut engine.sealed_segments_target, meaning);
    let meaning =
        "above this many full journal segments, the oldest is freed even if a lagging voter needs it";
    table.key("sealed_segments_max", any(), &mut engine.sealed_segments_max, meaning);
    table.key(
        "snapshot_chunk_bytes",
        any(),
        &mut engine.snapshot_chunk_bytes,
        "size of a chunk of a snapshot",
    );
    let meaning = "idle time after which the journal records that its last fsync completed";
    table.key("idle_mark", nanos(span()), &mut engine.idle_mark_after, meaning);
    table.key(
        "scrub_every",
        nanos(span()),
        &mut engine.scrub_every,
        "interval between checks of the whole disk",
    );
    table.key(
        "scrub_bytes",
        large_count(),
        &mut engine.scrub_bytes_per_second,
        "bytes a second that those read",
    );
}

fn limits(table: &mut Table<'_>, limits: &mut Limits) {
    let meaning = "maximum log entries that are being replicated but are not yet committed";
    table.key("pipeline_entries", limit(), &mut limits.pipeline_entries_max, meaning);
    table.key(
        "batch_commands",
        limit(),
        &mut limits.batch_commands_max,
        "maximum client commands per log entry",
    );
    // The commands of the built-in workloads must fit.
    table.key(
        "command_bytes",
        number(512..=u32::MAX),
        &mut limits.command_bytes_max,
        "maximum size of a command",
    );
    // A batch is one entry, and the largest command must fit in it.
    let least = limits.command_bytes_max.saturating_add(COMMAND_OVERHEAD_BYTES as u32);
    table.key(
        "batch_bytes",
        number(least..=u32::MAX),
        &mut limits.batch_bytes_max,
        "maximum size of a log entry",
    );
    table.key(
        "queue_requests",
        limit(),
        &mut limits.queue_requests_max,
        "maximum requests that wait for the log",
    );
    let meaning = "maximum log entries per response to a replica that fetches missing entries";
    table.key("repair_entries", limit(), &mut limits.repair_entries_max, meaning);
    table.key(
        "repair_bytes",
        count(u32::MAX),
        &mut limits.repair_bytes_max,
        "maximum bytes per such response",
    );
    table.key("side_effects", limit(), &mut limits.side_effects_max, "maximum concurrent side effects");
    let meaning = "above this many unfinished side effects, a group refuses commands";
    table.key("outbox", limit(), &mut limits.outbox_max, meaning);
    table.key("outbox_bytes", limit(), &mut limits.outbox_bytes_max, "the same, for their bytes");
}

fn timeouts(table: &mut Table<'_>, timeouts: &mut Timeouts) {
    let Timeouts {
        heartbeat, primary_silence, view_change, resend, abdicate, clock_tolerance, attempt, ..
    } = timeouts;
    for (name, timeout, meaning) in [
        ("heartbeat", heartbeat, "heartbeat interval between two nodes"),
        (
            "primary_silence",
            primary_silence,
            "backups ask for a new primary after this long without hearing from it",
        ),
        (
            "view_change",
            view_change,
            "a view change that makes no progress for this long tries the next view",
        ),
        ("resend", resend, "time before a node resends an unanswered message to another node"),
        ("abdicate", abdicate, "a primary that commits nothing for this long steps down"),
        ("clock_tolerance", clock_tolerance, "maximum error of a wall clock that is still trusted"),
        ("attempt", attempt, "timeout of one side-effect attempt"),
    ] {
        table.key(name, nanos(timer()), timeout, meaning);
    }
    let meaning = "a primary whose disk completes nothing for this long steps down";
    table.key("disk_timeout", nanos(span()), &mut timeouts.disk_patience, meaning);
    let meaning = "time for which a wall-clock jump must persist before it is accepted";
    table.key("clock_leap", nanos(span()), &mut timeouts.clock_leap, meaning);
}

#[derive(Clone, Default)]
struct Distance {
    from: Vec<NodeId>,
    to: Vec<NodeId>,
    delay_ns: u64,
}

pub(super) fn links(table: &mut Table<'_>, distances: &mut Distances, scope: &Scope) {
    let row =
        |([from, to], delay_ns): ([NodeId; 2], u64)| Distance { from: vec![from], to: vec![to], delay_ns };
    let mut rows = Vec::from_iter(std::mem::take(distances).into_iter().map(row));
    table.tables(
        "link",
        "delays between nodes that are far apart",
        &mut rows,
        Distance::default(),
        |table, row| {
            table.required("from", scope.node().list("[1, 2]"), &mut row.from, "the nodes on one side");
            table.required("to", scope.node().list("[1, 2]"), &mut row.to, "the nodes on the other side");
            let meaning = "added to the latency between the sides, in both directions; at most 10s";
            table.required("delay", dialect::span(0..=10 * SECOND), &mut row.delay_ns, meaning);
            if table.is_sound()
                && let Err(what) = add_distance(row, distances)
            {
                table.refuse("to", what);
            }
        },
    );
}

fn add_distance(Distance { from, to, delay_ns }: &Distance, distances: &mut Distances) -> Result<(), String> {
    if from.is_empty() || to.is_empty() {
        return Err("a link needs nodes in both `from` and `to`".to_owned());
    }
    // Each pair is new or an error, so the number of nodes bounds these loops.
    for near in from {
        for far in to {
            let lower = *near.min(far);
            let higher = *near.max(far);
            if lower == higher {
                return Err(format!("node {lower} is in both `from` and `to`"));
            }
            if distances.insert([lower, higher], *delay_ns).is_some() {
                return Err(format!(
                    "nodes {lower} and {higher} have a delay already, which holds in both directions"
                ));
            }
        }
    }
    Ok(())
}
