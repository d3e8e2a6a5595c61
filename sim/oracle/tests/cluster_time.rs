//! Tests of the timestamp oracle on constructed entries.

use bytes::Bytes;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{Limits, NodeEffect, NodeInput, NodeStatus, PeerMessage, Timeouts};
use chronon_core::types::{
    ClusterId, CommitIndex, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Monotonic, Nanos, NodeId, Now,
    Timestamp, View, Wall,
};

use crate::oracle::{ClusterTime, Counts, Observed, Oracle};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The wall time at the start of each test.
const EPOCH: u64 = 1_000 * SECOND;

fn init() -> GroupInit {
    GroupInit {
        cluster: ClusterId::new(7),
        group: GroupId::new(1),
        kind: "register".to_owned(),
        voters: (1..=3).map(NodeId::new).collect(),
        sessions_max: 8,
        archive: None,
    }
}

/// Three nodes whose clocks have the given offsets.
struct Stage {
    oracle: ClusterTime,
    head: EntryHeader,
    at: WorldTime,
}

impl Stage {
    fn new(offsets_ms: [i64; 3]) -> Self {
        Self::with_clock_leap(offsets_ms, Nanos::default())
    }

    /// Creates nodes that accept a clock jump only after `clock_leap`.
    fn with_clock_leap(offsets_ms: [i64; 3], clock_leap: Nanos) -> Self {
        let mut oracle = ClusterTime::default();
        let nodes = [1, 2, 3].map(NodeId::new);
        let groups = [init()];
        let limits = Limits::default();
        let timeouts = Timeouts { clock_leap, ..Timeouts::default() };
        let begin = Observed::Begin { nodes: &nodes, groups: &groups, limits: &limits, timeouts: &timeouts };
        oracle.observe(WorldTime::ZERO, &begin, &mut Vec::new());
        let mut stage = Self { oracle, head: init().genesis(), at: WorldTime::ZERO };
        for (node, offset) in (1..).zip(offsets_ms) {
            stage.show(node, offset);
        }
        stage
    }

    /// Sets a node's clock `offset_ms` ahead of world time.
    fn show(&mut self, node: u64, offset_ms: i64) {
        let wall = EPOCH + self.at.as_nanos();
        let now = Now {
            monotonic: Monotonic::from_nanos(self.at.as_nanos()),
            wall: Wall::from_nanos(wall.saturating_add_signed(offset_ms * MILLISECOND as i64)),
        };
        let input = Observed::Input { node: NodeId::new(node), boot: 1, now, input: &NodeInput::Timeout };
        self.oracle.observe(self.at, &input, &mut Vec::new());
    }

    /// Has node 1 create an entry stamped `offset_ms` after world time. Returns the violated
    /// invariant, if any.
    fn stamp(&mut self, offset_ms: i64) -> Option<&'static str> {
        let now = EPOCH + self.at.as_nanos();
        self.stamp_at(now.saturating_add_signed(offset_ms * MILLISECOND as i64))
    }

    fn stamp_at(&mut self, ns: u64) -> Option<&'static str> {
        let view = View::new(2);
        let entry =
            Entry::next(&self.head, EntryKind::Commands, view, Timestamp::from_nanos(ns), Bytes::new());
        self.head = *entry.header();
        let body = VsrMessage::Prepare { view, commit: CommitIndex::None, entry };
        let message = PeerMessage::Group { group: GroupId::new(1), body: GroupMessage::Vsr(body) };
        let effects = [NodeEffect::Send { to: NodeId::new(2), message }];
        let status = NodeStatus::default();
        let step = Observed::Step { node: NodeId::new(1), effects: &effects, status: &status, changed: &[] };
        let mut found = Vec::new();
        self.oracle.observe(self.at, &step, &mut found);
        found.first().map(|violation| violation.invariant)
    }
}

#[test]
fn a_time_backed_by_a_majority_of_clocks_passes_and_is_counted() {
    let mut stage = Stage::new([0, 100, -100]);
    assert_eq!(stage.stamp(0), None);
    assert_eq!(stage.stamp(1), None);
    let mut counts = Counts::default();
    stage.oracle.count(&mut counts);
    assert_eq!(counts.iter().collect::<Vec<_>>(), [("TimeBounded", 2), ("TimeMonotone", 1)]);
}

#[test]
fn a_distant_timestamp_breaks_the_bound_regardless_of_the_primarys_clock() {
    assert_eq!(Stage::new([60_000, 0, 0]).stamp(60_000), Some("TimeBounded"));
    assert_eq!(Stage::new([-60_000, 0, 0]).stamp(-60_000), Some("TimeBounded"));
    assert_eq!(Stage::new([60_000, 0, 60_000]).stamp(60_000), None);
    assert_eq!(Stage::new([60_000, 0, -60_000]).stamp(60_000), Some("TimeBounded"), "no two agree");
}

#[test]
fn a_minimal_timestamp_increment_passes_when_clocks_go_back() {
    let mut stage = Stage::new([0, 0, 0]);
    assert_eq!(stage.stamp(0), None);
    let head = stage.head.timestamp().as_nanos();
    for at in [100, 200] {
        stage.at = WorldTime::from_nanos(at * SECOND);
        for node in [1, 2, 3] {
            stage.show(node, -3_600_000);
        }
    }
    assert_eq!(stage.stamp_at(head + 1), None);
    assert_eq!(stage.stamp_at(head + 5_000_000_000), Some("TimeBounded"));
}

#[test]
fn old_readings_of_other_clocks_count_for_a_limited_time() {
    let mut stage = Stage::new([0, 0, 0]);
    stage.at = WorldTime::from_nanos(50 * SECOND);
    for node in [2, 3] {
        stage.show(node, -60_000);
    }
    assert_eq!(stage.stamp(0), None, "the primary may not have seen the jump yet");
    stage.at = WorldTime::from_nanos(100 * SECOND);
    for node in [1, 2, 3] {
        stage.show(node, if node == 1 { 0 } else { -60_000 });
    }
    assert_eq!(stage.stamp(0), Some("TimeBounded"));
}

#[test]
fn a_jump_of_all_clocks_counts_only_after_it_persists() {
    let leapt = |seconds: &[u64]| {
        let mut stage = Stage::with_clock_leap([0, 0, 0], Nanos::from_secs(30));
        for at in seconds {
            stage.at = WorldTime::from_nanos(at * SECOND);
            [1, 2, 3].into_iter().for_each(|node| stage.show(node, 60_000));
        }
        stage
    };
    assert_eq!(leapt(&[10, 39]).stamp(60_000), Some("TimeBounded"));
    assert_eq!(leapt(&[10, 39]).stamp(0), None);
    assert_eq!(leapt(&[10, 41]).stamp(60_000), None);
}

#[test]
fn a_repeated_timestamp_breaks_the_order() {
    let mut stage = Stage::new([0, 0, 0]);
    assert_eq!(stage.stamp(0), None);
    assert_eq!(stage.stamp(0), Some("TimeMonotone"));
}
