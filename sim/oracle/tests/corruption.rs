//! Tests that the oracles for corruption and disk failures report violations and accept correct
//! histories.

use bytes::Bytes;
use chronon_core::consensus::{DoViewChange, GroupMessage, SuffixEntry, VsrMessage};
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, EngineConfig, FileId};
use chronon_core::node::{
    GroupStatus, HaltReason, Limits, Node, NodeConfig, NodeEffect, NodeInput, NodeStatus, PeerMessage,
    Timeouts,
};
use chronon_core::types::{Blob, EntryHeader, GroupId, NodeId, Now, Op, View};

use super::fixtures::{FILE, init, real_writes};
use super::side_effects::primary;
use crate::oracle::decode::journal::{self, EntryRecord, RecordKind, VerifiedEntries};
use crate::oracle::{FailStop, Observed, Oracle, Replication, RotRepaired, Stall, Violation};
use crate::time::WorldTime;

const NODE: NodeId = NodeId::new(1);
const GROUP: GroupId = GroupId::new(0);
const VIEW: u64 = 1;

/// Returns an oracle that has observed a single voter write its journal, and those writes.
fn written() -> (Replication, Vec<(u64, Bytes)>) {
    let mut oracle = Replication::default();
    let writes = real_writes();
    see(
        &mut oracle,
        &Observed::Begin {
            nodes: &[NODE],
            groups: &[init(1)],
            limits: &Limits::default(),
            timeouts: &Timeouts::default(),
        },
    );
    let mut ids = (1..).map(DiskOpId);
    for (offset, data) in &writes {
        let id = ids.next().expect("there are more");
        let op = DiskOp::Write { id, file: FILE, offset: *offset, data: data.clone().into() };
        see(&mut oracle, &Observed::DiskSubmitted { node: NODE, op: &op });
        let id = ids.next().expect("there are more");
        see(&mut oracle, &Observed::DiskSubmitted { node: NODE, op: &DiskOp::Barrier { id } });
        let done = DiskDone { id, outcome: DiskOutcome::Done };
        see(&mut oracle, &Observed::DiskCompleted { node: NODE, done: &done });
    }
    (oracle, writes)
}

fn see(oracle: &mut dyn Oracle, seen: &Observed<'_>) -> Vec<&'static str> {
    let mut found = Vec::new();
    oracle.observe(WorldTime::ZERO, seen, &mut found);
    found.iter().map(|Violation { invariant, .. }| *invariant).collect()
}

/// Returns the offset and bytes of the flush that holds `op`, and the entry.
fn flush_of(op: u64, writes: &[(u64, Bytes)]) -> (u64, Bytes, EntryRecord) {
    let found = writes.iter().find_map(|(offset, data)| {
        let flush = journal::read(data, *offset, &mut VerifiedEntries::default()).expect("a flush")?;
        flush.records.into_iter().find_map(|record| match record.kind {
            RecordKind::Entry(entry) if entry.op == op => Some((*offset, data.clone(), entry)),
            _ => None,
        })
    });
    found.expect("the node wrote it")
}

/// Corrupts the payload of op 2.
fn rot(oracle: &mut Replication, writes: &[(u64, Bytes)]) -> EntryRecord {
    let (offset, flush, entry) = flush_of(2, writes);
    let harmed = entry.at..entry.at + 1;
    assert_eq!(
        see(
            oracle,
            &Observed::Rot { node: NODE, what: "a flush", file: FILE, offset, flush: &flush, harmed }
        ),
        [""; 0]
    );
    entry
}

/// Returns the invariants that the node violates by sending `body`.
fn say(oracle: &mut Replication, body: VsrMessage) -> Vec<&'static str> {
    let effects = [NodeEffect::Send {
        to: NodeId::new(2),
        message: PeerMessage::Group { group: GROUP, body: GroupMessage::Vsr(body) },
    }];
    see(oracle, &Observed::Step { node: NODE, effects: &effects, status: &idle(), changed: &[] })
}

/// Returns the status of a node that has not booted.
fn idle() -> NodeStatus {
    let config = NodeConfig {
        cluster: init(1).cluster,
        node: NODE,
        engine: EngineConfig::default(),
        limits: Limits::default(),
        timeouts: Timeouts::default(),
    };
    Node::new(config, chronon_db::builtin::Builtin, [3; 32]).status()
}

#[test]
fn acknowledging_a_corrupt_entry_is_reported() {
    let (mut oracle, writes) = written();
    let entry = rot(&mut oracle, &writes);
    let view = View::new(VIEW);
    let op = Op::new(2);
    let acknowledge = VsrMessage::PrepareOk { view, from: op, to: op, hash: entry.hash };
    assert_eq!(say(&mut oracle, acknowledge.clone()), [""; 0], "the running process has the entry in memory");
    see(&mut oracle, &Observed::Start { node: NODE, boot: 2 });
    assert_eq!(say(&mut oracle, acknowledge.clone()), ["FaultySilent"]);
    let below = flush_of(1, &writes).2;
    let acknowledge = VsrMessage::PrepareOk { view, from: Op::new(1), to: Op::new(1), hash: below.hash };
    assert_eq!(say(&mut oracle, acknowledge.clone()), [""; 0], "op 1 is intact");
}

#[test]
fn reporting_a_corrupt_entry_as_present_or_nacking_it_is_a_violation() {
    let (mut oracle, writes) = written();
    rot(&mut oracle, &writes);
    let header: EntryHeader = header_of(2, &writes);
    let message = |present, nack| {
        let view = View::new(VIEW);
        let log_view = View::new(VIEW);
        let suffix = vec![SuffixEntry { header, present, nack }];
        VsrMessage::DoViewChange(DoViewChange { view, log_view, commit: Op::GENESIS, suffix })
    };
    assert_eq!(say(&mut oracle, message(true, false)), [""; 0], "it was not read since");
    see(&mut oracle, &Observed::Start { node: NODE, boot: 2 });
    assert_eq!(say(&mut oracle, message(true, false)), ["FaultySilent"]);
    assert_eq!(say(&mut oracle, message(false, true)), ["NackSound"]);
    assert_eq!(say(&mut oracle, message(false, false)), [""; 0]);
}

/// Returns the header of `op` from the directory of its flush.
fn header_of(op: u64, writes: &[(u64, Bytes)]) -> EntryHeader {
    let (_, flush, entry) = flush_of(op, writes);
    let mut found = (0..flush.len()).filter_map(|at| EntryHeader::from_layout(&flush[at..]).ok());
    found.find(|header| header.hash() == entry.hash).expect("the directory has it")
}

#[test]
fn a_stall_on_an_entry_that_some_node_holds_is_reported() {
    let (mut oracle, writes) = written();
    let stalled = |op, absent: &[NodeId], oracle: &mut Replication| {
        see(
            oracle,
            &Observed::Stalled {
                stalls: &[Stall { group: GROUP, op: Op::new(op), wants_payload: false }],
                absent,
            },
        )
    };
    assert_eq!(stalled(2, &[], &mut oracle), ["Heals"], "a disk has an intact copy");
    rot(&mut oracle, &writes);
    see(&mut oracle, &Observed::Start { node: NODE, boot: 2 });
    assert_eq!(stalled(2, &[], &mut oracle), [""; 0], "no node has the entry any more");
    assert_eq!(stalled(3, &[], &mut oracle), ["Heals"], "op 3 is not corrupt on any node");
}

#[test]
fn a_snapshot_ends_a_stall_unless_an_archive_needs_the_entry() {
    let (mut oracle, writes) = written();
    let stalled = |wants_payload, oracle: &mut Replication| {
        let stalls = &[Stall { group: GROUP, op: Op::new(2), wants_payload }];
        see(oracle, &Observed::Stalled { stalls, absent: &[] })
    };
    let changed = [GroupStatus { saved: Op::new(2), ..primary(GROUP, Op::new(2)) }];
    let saves = Observed::Step { node: NODE, effects: &[], status: &idle(), changed: &changed };
    assert_eq!(stalled(true, &mut oracle), ["Heals"], "a disk has an intact copy");
    rot(&mut oracle, &writes);
    see(&mut oracle, &Observed::Start { node: NODE, boot: 2 });
    see(&mut oracle, &saves);
    assert_eq!(stalled(false, &mut oracle), ["Heals"], "the snapshot would do");
    assert_eq!(stalled(true, &mut oracle), [""; 0], "nobody has the payload");
}

#[test]
fn corruption_read_twice_and_not_repaired_is_reported() {
    let (_, writes) = written();
    let (offset, flush, entry) = flush_of(2, &writes);
    let told_with = |head: u64, outcomes: &[DiskOutcome], writes_again: bool, ends: u64| {
        let mut oracle = RotRepaired::default();
        let changed = [primary(GROUP, Op::new(head))];
        see(&mut oracle, &Observed::Step { node: NODE, effects: &[], status: &idle(), changed: &changed });
        let harmed = entry.at..entry.at + 1;
        see(
            &mut oracle,
            &Observed::Rot { node: NODE, what: "a flush", file: FILE, offset, flush: &flush, harmed },
        );
        for (id, outcome) in (1..).map(DiskOpId).zip(outcomes) {
            // The read spans more than the flush, so a failure does not show which part is
            // unreadable.
            let op = DiskOp::Read { id, file: FILE, offset: 0, bytes: 1 << 20 };
            see(&mut oracle, &Observed::DiskSubmitted { node: NODE, op: &op });
            let done = DiskDone { id, outcome: outcome.clone() };
            see(&mut oracle, &Observed::DiskCompleted { node: NODE, done: &done });
        }
        if writes_again {
            let op = DiskOp::Write { id: DiskOpId(9), file: FILE, offset, data: flush.clone().into() };
            see(&mut oracle, &Observed::DiskSubmitted { node: NODE, op: &op });
        }
        let mut found = Vec::new();
        oracle.observe(WorldTime::from_nanos(ends), &Observed::End, &mut found);
        found.iter().map(|Violation { invariant, .. }| *invariant).collect::<Vec<_>>()
    };
    let told = |outcomes: &[DiskOutcome], writes_again, ends| told_with(2, outcomes, writes_again, ends);
    let read = DiskOutcome::Read(Blob::default());
    let failed = DiskOutcome::Failed;
    assert_eq!(told(&[read.clone(), read.clone()], false, 5_000_000_000), ["RotRepaired"]);
    assert_eq!(told(&[read.clone(), read.clone()], true, 5_000_000_000), [""; 0], "it was written again");
    assert_eq!(
        told(&[read.clone(), read.clone()], false, 1_000_000_000),
        [""; 0],
        "the node still has time to repair it"
    );
    assert_eq!(
        told(std::slice::from_ref(&read), false, 5_000_000_000),
        [""; 0],
        "a single bad read may be transient"
    );
    let read_twice = [read.clone(), read.clone()];
    assert_eq!(told_with(1, &read_twice, false, 5_000_000_000), [""; 0], "the log ends before it");
    assert_eq!(
        told(&[read, failed], false, 5_000_000_000),
        [""; 0],
        "the contents of a failed read are unknown"
    );
}

#[test]
fn halting_on_a_full_disk_is_reported() {
    let status = idle();
    let halts = [NodeEffect::Halt(HaltReason::Storage { what: "no space is left".into() })];
    let after = |outcome| {
        let mut oracle = FailStop::default();
        let input = NodeInput::Disk(DiskDone { id: DiskOpId(1), outcome });
        see(&mut oracle, &Observed::Input { node: NODE, boot: 1, now: Now::default(), input: &input });
        see(&mut oracle, &Observed::Step { node: NODE, effects: &halts, status: &status, changed: &[] })
    };
    assert_eq!(after(DiskOutcome::Full), ["FullDiskPrefix"]);
    assert_eq!(after(DiskOutcome::Done), [""; 0], "it has another reason");
}

#[test]
fn a_node_with_a_full_disk_may_halt_only_on_corruption() {
    let told = |what: &str, has_rotted: bool| {
        let mut oracle = FailStop::default();
        if has_rotted {
            let flush = &Bytes::new();
            see(
                &mut oracle,
                &Observed::Rot { node: NODE, what: "a flush", file: FILE, offset: 0, flush, harmed: 0..1 },
            );
        }
        let input = NodeInput::Disk(DiskDone { id: DiskOpId(1), outcome: DiskOutcome::Full });
        see(&mut oracle, &Observed::Input { node: NODE, boot: 1, now: Now::default(), input: &input });
        let effects = &[NodeEffect::Halt(HaltReason::Storage { what: what.into() })];
        see(&mut oracle, &Observed::Step { node: NODE, effects, status: &idle(), changed: &[] })
    };
    assert_eq!(told("flush 3 is rotten", true), [""; 0]);
    assert_eq!(told("flush 3 is rotten", false), ["FullDiskPrefix"]);
    assert_eq!(told("no space is left", true), ["FullDiskPrefix"]);
}

#[test]
fn a_node_that_goes_on_after_a_disk_operation_failed_is_reported() {
    let status = idle();
    let go_on = [NodeEffect::Disk(DiskOp::Barrier { id: DiskOpId(9) })];
    let after = |failed: &DiskOp, effects: &[NodeEffect]| {
        let mut oracle = FailStop::default();
        see(&mut oracle, &Observed::DiskSubmitted { node: NODE, op: failed });
        let done = DiskDone { id: failed.id(), outcome: DiskOutcome::Failed };
        let now = Now::default();
        let input = NodeInput::Disk(done);
        see(&mut oracle, &Observed::Input { node: NODE, boot: 1, now, input: &input });
        let step = Observed::Step { node: NODE, effects, status: &status, changed: &[] };
        let told = see(&mut oracle, &step);
        see(&mut oracle, &Observed::Start { node: NODE, boot: 2 });
        assert_eq!(see(&mut oracle, &step), [""; 0], "the failure does not carry over a restart");
        told
    };
    let id = DiskOpId(1);
    assert_eq!(after(&DiskOp::Barrier { id }, &go_on), ["FailStop"]);
    assert_eq!(
        after(
            &DiskOp::Barrier { id },
            &[NodeEffect::Halt(HaltReason::Disk { what: "a barrier failed".into() })]
        ),
        [""; 0]
    );
    let read = DiskOp::Read { id, file: FileId::Segment(0), offset: 0, bytes: 4096 };
    assert_eq!(after(&read, &go_on), [""; 0], "a failed read is retried");
}
