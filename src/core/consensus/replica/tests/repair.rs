//! Single-replica tests of repairing missing and corrupt entries from peers.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Harness, first_entries, founding, init, kinds, log_of, prepare};
use crate::codec;
use crate::consensus::VsrMessage;
use crate::consensus::{Beat, Replica};
use crate::engine::{RecoveredEntry, RecoveredLog};
use crate::types::{CommitIndex, Entry, EntryKind, MembershipChange, NoMarks, NodeId, Op, View, usize_of};

/// Marks the payload of an entry as corrupt.
fn lose(log: &mut RecoveredLog, op: u64) {
    let (_, entry) = log.entries.get_mut(&Op::new(op)).expect("it was staged");
    *entry = RecoveredEntry::Faulty(*entry.header());
}

/// Returns a backup in view 1 that restarts with these entries, of which op 2 is corrupt.
fn with_faulty_second(entries: &[Entry]) -> Harness {
    let mut first = Harness::fresh(3);
    first.step(|replica, ctx| replica.start(ctx));
    for entry in entries {
        first.hear(1, prepare(1, entry)).0.expect("it is taken");
    }
    let last = first.journal.last();
    let staged = usize_of(last.get());
    let mut log = log_of(first.journal.take(staged).collect());
    lose(&mut log, 2);
    let mut harness = Harness::recovered(3, &log, last);
    harness.step(|replica, ctx| replica.start(ctx));
    harness
}

#[test]
fn a_corrupt_entry_is_neither_held_nor_nacked_and_is_repaired_from_a_peer() {
    let entries = first_entries(3);
    let mut backup = with_faulty_second(&entries);
    let told = |harness: &Harness| -> Vec<(u64, bool, bool)> {
        let message = harness.replica.view_change_message(Op::GENESIS, &harness.replica.suffix_headers());
        message.suffix.iter().skip(1).map(|slot| (slot.header.op().get(), slot.present, slot.nack)).collect()
    };
    assert_eq!(told(&backup), [(1, true, false), (2, false, false), (3, true, false)]);
    assert_eq!(kinds(&backup.wait()), [(1, "request-entries")]);
    let answer = VsrMessage::Entries {
        log_view: View::new(1),
        commit: CommitIndex::None,
        entries: entries[1..2].to_vec(),
    };
    backup.hear(1, answer).0.expect("it is taken");
    assert_eq!(told(&backup)[1], (2, false, false), "the entry was present before and is being rewritten");
    backup.sync();
    assert_eq!(told(&backup)[1], (2, true, false));
}

#[test]
fn the_peer_that_sent_missing_entries_is_asked_for_the_rest() {
    let entries = first_entries(5);
    let mut backup = Harness::begun(3);
    let head = Op::new(5);
    let commit = CommitIndex::At(head);
    let beat =
        Beat { view: View::new(1), leads: true, commit, head, released: Op::new(0), complete_to: head };
    backup.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(1), beat));
    assert_eq!(kinds(&backup.wait()), [(1, "request-entries")]);
    // Node 1 does not respond.
    assert_eq!(kinds(&backup.wait()), [(2, "request-entries")]);
    for entry in &entries[..4] {
        let answer = VsrMessage::Entries { log_view: View::new(1), commit, entries: vec![entry.clone()] };
        let (result, out) = backup.hear(2, answer);
        assert_eq!((result, kinds(&out)), (Ok(()), vec![(2, "request-entries")]));
    }
}

#[test]
fn a_corrupt_entry_is_not_nacked_after_its_segment_is_gone() {
    let entries = first_entries(3);
    let mut backup = with_faulty_second(&entries);
    let written = backup.journal.last();
    backup.step(|replica, ctx| replica.copy_entries(ctx, Op::new(3), written));
    let last = backup.journal.last();
    // The freed segment held the records from before the restart: a hard state and the entries.
    let first_life = 1 + entries.len();
    let left = log_of(backup.journal.take(usize_of(last.get()) - first_life).collect());
    assert_eq!(left.entries[&Op::new(2)].1, RecoveredEntry::Faulty(*entries[1].header()));
    let again = Harness::recovered(3, &left, last);
    let message = again.replica.view_change_message(Op::GENESIS, &again.replica.suffix_headers());
    let told: Vec<_> = message.suffix.iter().skip(1).map(|slot| (slot.present, slot.nack)).collect();
    assert_eq!(told, [(true, false), (false, false), (true, false)]);
}

#[test]
fn installing_a_snapshot_applies_the_announced_commit() {
    let entries = first_entries(4);
    let mut backup = with_faulty_second(&entries);
    let commit = CommitIndex::At(Op::new(4));
    let view = View::new(1);
    let head = Op::new(4);
    let beat = Beat { view, leads: true, commit, head, released: Op::new(3), complete_to: head };
    backup.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(1), beat));
    assert_eq!(backup.replica.commit(), CommitIndex::At(Op::new(1)), "op 2 is corrupt");
    backup.hear(1, VsrMessage::Covered { to: Op::new(3) }).0.expect("it lacks op 2");
    assert_eq!(backup.replica.needs_snapshot(), Some((NodeId::new(1), Op::new(3))));
    let last = *entries[2].header();
    assert!(backup.step(|replica, ctx| replica.install_snapshot(ctx, last, &founding())).0);
    assert_eq!(backup.replica.commit(), commit, "the heartbeat was received and is not repeated");
    assert_eq!(backup.replica.next_to_apply(), Some(entries[3].clone()));
}

#[test]
fn entries_covered_by_a_snapshot_are_present_even_if_corrupt() {
    let genesis = init(3).genesis();
    let entries = first_entries(3);
    let mut first = Harness::fresh(3);
    first.step(|replica, ctx| replica.start(ctx));
    for entry in &entries {
        first.hear(1, prepare(1, entry)).0.expect("it is taken");
    }
    let staged = usize_of(first.journal.last().get());
    let mut log = log_of(first.journal.take(staged).collect());
    let whole = log.clone();
    lose(&mut log, 2);
    let snapshot = *entries[1].header();
    let replica = Replica::recover(init(3), NodeId::new(3), (snapshot, founding()), &log, &mut NoMarks)
        .expect("readable");
    assert_eq!(replica.missing(), None, "it is in the snapshot");
    let message = replica.view_change_message(Op::new(2), &replica.suffix_headers());
    assert!(message.suffix.iter().all(|slot| slot.present), "{message:?}");

    // After a later snapshot, the log drops the entries that it covers.
    let mut replica = Replica::recover(init(3), NodeId::new(3), (genesis, founding()), &whole, &mut NoMarks)
        .expect("readable");
    replica.log.forget_to(Op::new(2));
    let message = replica.view_change_message(Op::new(2), &replica.suffix_headers());
    assert!(message.suffix.iter().all(|slot| slot.present), "{message:?}");
}

#[test]
fn do_view_change_is_not_resent_after_a_snapshot_replaces_the_log() {
    let mut backup = Harness::begun(3);
    backup.wait();
    backup.hear(2, VsrMessage::StartViewChange { view: View::new(2) }).0.expect("the message is accepted");
    assert_eq!(kinds(&backup.sync()), [(2, "do-view-change")]);
    let last = *first_entries(3)[2].header();
    let (is_of_use, mut said) = backup.step(|replica, ctx| replica.install_snapshot(ctx, last, &founding()));
    assert!(is_of_use);
    assert!(said.contains(&(2, VsrMessage::StartViewChange { view: View::new(3) })), "{said:?}");
    said.extend(backup.wait());
    assert!(!kinds(&said).contains(&(2, "do-view-change")), "{said:?}");
}

#[test]
fn the_peer_that_sent_backfill_is_asked_for_the_rest_at_once() {
    let entries = first_entries(3);
    let mut backup = Harness::begun(2);
    assert!(backup.step(|replica, ctx| replica.install_snapshot(ctx, *entries[2].header(), &founding())).0);
    backup.step(|replica, ctx| replica.request_backfill(ctx, Op::GENESIS));
    let log_view = View::new(1);
    let commit = CommitIndex::At(Op::new(3));
    let mut hear = |entries: &[Entry]| {
        backup.hear(3, VsrMessage::Entries { log_view, commit, entries: entries.to_vec() }).1
    };
    assert_eq!(hear(&entries[..1]), [(3, VsrMessage::RequestEntries { from: Op::new(2), to: Op::new(3) })]);
    assert_eq!(hear(&entries[..1]), [], "a duplicate response triggers no second request");
    assert_eq!(hear(&entries[1..]), []);
}

/// Restarts node 3 with ops 1 to 3 committed and op 2 corrupt, then moves it into an epoch whose
/// first view `lead` leads. Returns the replica and the three entries.
fn in_a_new_epoch_without_op_2(lead: u64) -> (Harness, Vec<Entry>) {
    let entries = first_entries(3);
    let mut before = Harness::fresh(3);
    before.step(|replica, ctx| replica.start(ctx));
    for entry in &entries {
        before.hear(1, prepare(1, entry)).0.expect("it is taken");
    }
    let last = before.journal.last();
    let mut log = log_of(before.journal.take(usize_of(last.get())).collect());
    log.commit = CommitIndex::At(Op::new(3));
    lose(&mut log, 2);
    let mut harness = Harness::recovered(3, &log, last);
    harness.step(|replica, ctx| replica.start(ctx));

    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let next = founding().changed(&change, Op::new(4), NodeId::new(lead)).expect("there is room");
    let head = entries[2].header();
    let payload = Bytes::from(codec::encode(&next));
    let entry = Entry::next(head, EntryKind::Membership, View::new(1), head.timestamp().next(), payload);
    harness.hear(1, committed(&entry)).0.expect("it ends the epoch");
    assert_eq!(harness.replica.views().0, next.first_view);
    assert_eq!(harness.replica.missing(), Some(Op::new(2)));
    (harness, entries)
}

/// A repair answer with one entry, from a peer that has committed op 4.
fn committed(entry: &Entry) -> VsrMessage {
    let commit = CommitIndex::At(Op::new(4));
    VsrMessage::Entries { log_view: View::new(1), commit, entries: vec![entry.clone()] }
}

#[test]
fn a_backup_asks_for_a_corrupt_committed_entry_after_a_membership_change() {
    let (mut backup, entries) = in_a_new_epoch_without_op_2(1);
    backup.sync();
    let asked: Vec<VsrMessage> = backup.wait().into_iter().map(|(_, message)| message).collect();
    assert_eq!(asked, [VsrMessage::RequestEntries { from: Op::new(2), to: Op::new(4) }]);
    backup.hear(1, committed(&entries[1])).0.expect("it is taken");
    assert_eq!(backup.replica.missing(), None);
}

#[test]
fn a_replica_that_lacks_a_committed_entry_does_not_lead_a_new_epoch() {
    let (mut replica, entries) = in_a_new_epoch_without_op_2(3);
    replica.sync();
    assert!(!replica.replica.leads(), "it could not apply anything that it commits");
    assert_eq!(kinds(&replica.wait())[..2], [(1, "start-view-change"), (2, "start-view-change")]);
    replica.hear(1, committed(&entries[1])).0.expect("it is taken");
    assert_eq!(replica.replica.missing(), None);
}
