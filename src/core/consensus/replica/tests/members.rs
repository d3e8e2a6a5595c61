//! Single-replica tests of leadership transfer, learners and membership changes.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Harness, follow, init, kinds, log_of, prepare};
use crate::codec;
use crate::consensus::{Beat, NoHandOver, NoOutliving, NotNow, Replica};
use crate::consensus::{Discard, DoViewChange, Limits, SuffixEntry, VsrMessage};
use crate::engine::{Record, RecoveredEntry, RecoveredLog};
use crate::types::{
    CommitIndex, Entry, EntryKind, Membership, MembershipChange, Monotonic, NoMarks, NodeId, Op, Ordinal,
    View, usize_of,
};

/// Returns the primary of three voters, with one prepared entry and recent heartbeats from both
/// backups, and a `PrepareOk` for that entry.
fn primary() -> (Harness, VsrMessage) {
    let mut primary = Harness::begun(1);
    let (op, messages) = primary.propose("x");
    primary.sync();
    let Some((_, VsrMessage::Prepare { entry, .. })) = messages.into_iter().next() else {
        panic!("no prepare")
    };
    let now = Monotonic::from_nanos(primary.now);
    primary.heard.extend([2, 3].map(|node| (NodeId::new(node), now)));
    (primary, VsrMessage::PrepareOk { view: View::new(1), from: op, to: op, hash: entry.hash() })
}

impl Harness {
    fn hand_over(&mut self, to: u64) -> (Result<(), NoHandOver>, Vec<(u64, VsrMessage)>) {
        self.step(|replica, ctx| replica.transfer_leadership(ctx, NodeId::new(to)))
    }

    fn proposes(&self) -> bool {
        self.replica.can_propose(&Limits::default())
    }
}

/// The messages that tell both backups of a commit.
const COMMIT_NEWS: [(u64, &str); 2] = [(2, "entries"), (3, "entries")];

#[test]
fn a_transfer_pauses_proposals_and_waits_for_the_target_to_catch_up() {
    let (mut primary, ok) = primary();
    let (asked, messages) = primary.hand_over(3);
    assert_eq!((asked, kinds(&messages)), (Ok(()), vec![(3, "prepare")]));
    assert!(!primary.proposes());
    let (_, messages) = primary.hear(2, ok.clone());
    assert_eq!(kinds(&messages), COMMIT_NEWS, "the acknowledgement is not from the target");
    assert_eq!(primary.replica.commit(), CommitIndex::At(Op::new(1)));
    let (_, messages) = primary.hear(3, ok);
    assert_eq!(kinds(&messages), [(2, "hand-over"), (3, "hand-over")]);
    assert_eq!(primary.replica.views(), (View::new(3), View::new(1)));
    assert_eq!(kinds(&primary.sync()), [(3, "do-view-change")]);
}

#[test]
fn hand_over_enters_the_named_view_and_a_stale_one_is_dropped() {
    let mut backup = Harness::begun(2);
    let word = || VsrMessage::HandOver { view: View::new(3) };
    assert_eq!(backup.hear(1, word()).0, Ok(()));
    assert_eq!(kinds(&backup.sync()), [(3, "do-view-change")]);
    assert_eq!(backup.hear(1, word()).0, Err(Discard::OldView));
    assert_eq!(backup.hear(9, VsrMessage::HandOver { view: View::new(7) }).0, Err(Discard::Stranger));

    let mut target = Harness::begun(3);
    assert_eq!(target.hear(1, word()).0, Ok(()));
    target.sync();
    let genesis = SuffixEntry { header: init(3).genesis(), present: true, nack: false };
    let view = View::new(3);
    let log_view = View::new(1);
    let commit = Op::GENESIS;
    let told = DoViewChange { view, log_view, commit, suffix: vec![genesis] };
    target.hear(1, VsrMessage::DoViewChange(told)).0.expect("the message is accepted");
    assert_eq!(kinds(&target.sync()), [(1, "start-view"), (2, "start-view")]);
    assert!(target.replica.leads(), "two of three are enough");
}

#[test]
fn a_transfer_aborts_if_the_target_does_not_catch_up_in_time() {
    let (mut primary, ok) = primary();
    primary.hand_over(3).0.expect("node 3 is reachable");
    primary.wait();
    assert!(primary.proposes(), "the primary resumes after the aborted transfer");
    let (_, messages) = primary.hear(3, ok);
    assert_eq!(kinds(&messages), COMMIT_NEWS, "it is too late");
    primary.heard.insert(NodeId::new(3), Monotonic::from_nanos(primary.now));
    assert_eq!(primary.hand_over(3).0, Err(NoHandOver::Rests));
}

#[test]
fn an_acknowledgement_is_repeated_for_a_prepare_that_comes_again() {
    let mut backup = Harness::begun(2);
    let entry = follow(&init(3).genesis(), 1);
    let view = View::new(1);
    let commit = CommitIndex::At(Op::new(1));
    let prepare = || VsrMessage::Prepare { view, commit, entry: entry.clone() };
    let (_, messages) = backup.hear(1, prepare());
    assert_eq!(kinds(&messages), []);
    let (_, messages) = backup.hear(1, prepare());
    assert_eq!(kinds(&messages), [], "it is not durable yet");
    assert_eq!(kinds(&backup.sync()), [(1, "prepare-ok")]);
    let (_, messages) = backup.hear(1, prepare());
    assert_eq!(kinds(&messages), [(1, "prepare-ok")]);
}

#[test]
fn a_refused_transfer_gives_the_reason() {
    let (mut primary, _) = primary();
    assert_eq!(primary.hand_over(9).0, Err(NoHandOver::NoVoter));
    assert_eq!(primary.hand_over(1).0, Err(NoHandOver::Leads));
    for _ in 0..20 {
        let (op, messages) = primary.propose("x");
        primary.sync();
        let Some((_, VsrMessage::Prepare { entry, .. })) = messages.into_iter().next() else {
            panic!("no prepare")
        };
        let ok = VsrMessage::PrepareOk { view: View::new(1), from: Op::new(1), to: op, hash: entry.hash() };
        primary.hear(2, ok).0.expect("the message is accepted");
    }
    assert_eq!(primary.hand_over(3).0, Err(NoHandOver::Lags { ops: 21 }));
    primary.heard.clear();
    primary.now += 1_000_000_000;
    assert_eq!(primary.hand_over(2).0, Err(NoHandOver::Silent));
    assert!(primary.proposes(), "a refused transfer does not block proposals");
}

fn a_learner() -> Membership {
    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let founding = Membership::founding(&init(3));
    founding.changed(&change, Op::new(1), NodeId::new(1)).expect("there is room")
}

/// Returns a replica of a group of three voters that added learner 4 at op 1.
fn with_a_learner(node: u64) -> Harness {
    let entry = follow(&init(3).genesis(), 1);
    let log = RecoveredLog::default();
    let mut harness = Harness::restored(node, (*entry.header(), a_learner()), &log, Ordinal::new(0));
    harness.step(|replica, ctx| replica.start(ctx));
    harness.sync();
    harness
}

#[test]
fn view_change_messages_from_a_learner_are_ignored() {
    // Node 2 is the primary of the epoch's second view. It has DoViewChange slots for three voters,
    // and the learner's index is beyond them.
    let mut primary = with_a_learner(2);
    let first = primary.replica.views().0;
    primary.hear(3, VsrMessage::HandOver { view: first.next() }).0.expect("the replica enters the view");
    primary.sync();
    let view = primary.replica.views().0;
    assert_eq!(primary.replica.primary(), NodeId::new(2));
    for request in [first, view, view.next(), view.next().next()] {
        let (said, messages) = primary.hear(4, VsrMessage::StartViewChange { view: request });
        assert!(said.is_err() && messages.is_empty(), "{said:?} {messages:?}");
    }
    let header = *follow(&init(3).genesis(), 1).header();
    let suffix = vec![SuffixEntry { header, present: true, nack: false }];
    let told = |view| DoViewChange { view, log_view: first, commit: Op::new(1), suffix: suffix.clone() };
    for view in [view, view.next()] {
        let said = primary.hear(4, VsrMessage::DoViewChange(told(view))).0;
        assert_eq!(said, Err(Discard::OutOfPlace));
    }
    assert_eq!(primary.hear(4, VsrMessage::HandOver { view: view.next() }).0, Err(Discard::OutOfPlace));
    assert_eq!(primary.replica.views(), (view, first));
    primary.hear(3, VsrMessage::DoViewChange(told(view))).0.expect("a voter's message is accepted");
    primary.sync();
    assert!(primary.replica.leads());
}

#[test]
fn a_learner_takes_no_part_in_a_leadership_transfer() {
    let mut learner = with_a_learner(4);
    let first = learner.replica.views().0;
    assert_eq!(learner.hear(1, VsrMessage::HandOver { view: first.next() }).0, Err(Discard::OutOfPlace));
    assert_eq!(learner.hand_over(4).0, Err(NoHandOver::NoVoter));
}

#[test]
fn a_new_voter_is_silent_until_a_quorum_has_recorded_its_boot() {
    let mut learner = with_a_learner(4);
    let change = MembershipChange::Promote { node: NodeId::new(4) };
    let next = a_learner().changed(&change, Op::new(2), NodeId::new(1)).expect("a learner");
    let view = learner.replica.views().0;
    let first = next.first_view;
    let header = *follow(&init(3).genesis(), 1).header();
    let kind = EntryKind::Membership;
    let time = header.timestamp().next();
    let entry = Entry::next(&header, kind, view, time, Bytes::from(codec::encode(&next)));
    let commit = CommitIndex::At(Op::new(2));
    learner
        .hear(1, VsrMessage::Prepare { view, commit, entry: entry.clone() })
        .0
        .expect("the prepare is accepted");
    assert_eq!(learner.replica.views(), (first, first));
    assert!(learner.replica.votes() && learner.replica.waits_to_vote());
    assert_eq!(kinds(&learner.sync()), [], "it acknowledges nothing");
    let third = Entry::next(entry.header(), EntryKind::Commands, first, time.next(), Bytes::new());
    let prepare = || VsrMessage::Prepare { view: first, commit, entry: third.clone() };
    assert_eq!(learner.hear(1, prepare()).0, Err(Discard::OutOfPlace));
    assert_eq!(
        learner.hear(2, VsrMessage::StartViewChange { view: first.next() }).0,
        Err(Discard::OutOfPlace)
    );
    assert_eq!(learner.hear(2, VsrMessage::HandOver { view: first.next() }).0, Err(Discard::OutOfPlace));

    let ((), messages) = learner.step(|replica, ctx| replica.start_voting(ctx));
    assert_eq!(kinds(&messages), [(1, "prepare-ok")]);
    assert!(learner.replica.follows());
    learner.hear(1, prepare()).0.expect("the prepare is accepted");
    assert_eq!(kinds(&learner.sync()), [(1, "prepare-ok")]);
}

#[test]
fn a_sole_voter_fetches_missing_entries_from_learners() {
    let founding = Membership::founding(&init(1));
    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let members = founding.changed(&change, Op::new(1), NodeId::new(1)).expect("there is room");
    let entry = follow(&init(3).genesis(), 1);
    let log = RecoveredLog::default();
    let mut voter = Harness::restored(1, (*entry.header(), members), &log, Ordinal::new(0));
    let asked: Vec<NodeId> = (0..4).map(|_| voter.replica.next_peer()).collect();
    assert_eq!(asked, [NodeId::new(4); 4]);
}

#[test]
fn the_membership_is_recovered_from_the_journal_without_a_snapshot() {
    let mut voter = with_a_learner(2);
    let view = voter.replica.views().0;
    let last = |log: &RecoveredLog| Replica::last_membership(&init(3), log);
    assert_eq!(last(&RecoveredLog::default()), Membership::founding(&init(3)));
    voter.hear(1, VsrMessage::HandOver { view: view.next() }).0.expect("the replica enters the view");
    let staged = usize_of(voter.journal.last().get());
    let log = log_of(voter.journal.take(staged).collect());
    assert_eq!(last(&log), a_learner());
    // The journal's last entry counts too, although it may be uncommitted.
    let mut primary = Harness::begun(1);
    let payload = Bytes::from(codec::encode(&a_learner()));
    let genesis = init(3).genesis();
    let view = primary.replica.views().0;
    let entry = Entry::next(&genesis, EntryKind::Membership, view, genesis.timestamp().next(), payload);
    primary.journal.append(Record::Entry(entry));
    let staged = usize_of(primary.journal.last().get());
    assert_eq!(last(&log_of(primary.journal.take(staged).collect())), a_learner());
}

/// Delivers the committed entry that adds the learner.
fn enter_epoch_of_a_learner(backup: &mut Harness) {
    let genesis = init(3).genesis();
    let kind = EntryKind::Membership;
    let time = genesis.timestamp().next();
    let payload = Bytes::from(codec::encode(&a_learner()));
    let entry = Entry::next(&genesis, kind, View::new(1), time, payload);
    let commit = CommitIndex::At(Op::new(1));
    let entries = VsrMessage::Entries { log_view: View::new(1), commit, entries: vec![entry] };
    backup.hear(1, entries).0.expect("it is committed");
    assert_eq!(backup.replica.views().0, a_learner().first_view);
}

#[test]
fn heartbeats_from_a_later_epoch_apply_once_it_is_entered() {
    let mut backup = Harness::begun(3);
    let view = a_learner().first_view;
    let head = Op::new(1);
    let commit = CommitIndex::At(head);
    let released = Op::GENESIS;
    let beat = Beat { view, leads: false, commit, head, released, complete_to: head };
    for node in [2, 4] {
        backup.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(node), beat));
    }
    enter_epoch_of_a_learner(&mut backup);
    assert_eq!(backup.replica.complete, [Op::GENESIS, head, Op::GENESIS, head], "nobody says it again");
}

#[test]
fn start_view_change_does_not_displace_a_later_primarys_heartbeat() {
    let mut backup = Harness::begun(3);
    let next = a_learner();
    let op = Op::new;
    let first = next.first_view;
    let commit = CommitIndex::At(op(3));
    let head = op(3);
    let released = Op::GENESIS;
    let complete_to = Op::GENESIS;
    let beat = Beat { view: first, leads: true, commit, head, released, complete_to };
    backup.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(1), beat));
    backup.hear(2, VsrMessage::StartViewChange { view: first.next() }).0.expect("the message is accepted");
    enter_epoch_of_a_learner(&mut backup);
    let messages = backup.wait();
    let asks = |(_, message): &(u64, VsrMessage)| matches!(message, VsrMessage::RequestEntries { from, to } if (*from, *to) == (op(2), op(3)));
    assert!(messages.iter().any(asks), "{messages:?}");
}

/// Returns node 2 of two voters, with an intact or corrupt entry at op 2 that is not known to be
/// committed.
fn one_of_two(is_corrupt: bool) -> Harness {
    let change = MembershipChange::Remove { node: NodeId::new(3) };
    let two = Membership::founding(&init(3)).changed(&change, Op::new(1), NodeId::new(1)).expect("three");
    let first = follow(&init(3).genesis(), 1);
    let second = follow(first.header(), two.first_view.get());
    let header = *second.header();
    let entry = if is_corrupt { RecoveredEntry::Faulty(header) } else { RecoveredEntry::Whole(second) };
    let mut log = RecoveredLog::default();
    log.entries.insert(Op::new(2), (Ordinal::new(1), entry));
    let mut harness = Harness::restored(2, (*first.header(), two), &log, Ordinal::new(1));
    harness.step(|replica, ctx| replica.start(ctx));
    harness.sync();
    harness
}

#[test]
fn the_survivor_of_two_commits_its_entire_log() {
    let mut survivor = one_of_two(false);
    let lost = NodeId::new(1);
    assert_eq!(survivor.replica.check_outliving(lost, &mut NoMarks), Ok(()));
    survivor.step(|replica, ctx| replica.force_out(ctx, lost));
    assert!(!survivor.replica.leads(), "its view is not durable yet");
    let end = CommitIndex::At(Op::new(3));
    let mut was_committed_before = false;
    for _ in 0..5 {
        survivor.sync();
        let replica = &survivor.replica;
        was_committed_before |= replica.commit() == end && replica.membership().voters.len() == 2;
    }
    assert!(was_committed_before, "the next epoch starts only once the end of this one is durable");
    assert!(survivor.replica.leads());
    assert_eq!(survivor.replica.membership().voters, [NodeId::new(2)]);
    assert_eq!(survivor.replica.commit(), end, "the commit covers the entire log");
}

#[test]
fn the_survivor_of_two_refuses_if_a_corrupt_entry_may_be_committed() {
    let survivor = one_of_two(true);
    let lost = NodeId::new(1);
    let why = NoOutliving::Lacks { op: Op::new(2), node: 1 };
    assert_eq!(survivor.replica.check_outliving(lost, &mut NoMarks), Err(why));
}

/// Returns the primary of three voters after it has added learner 4.
fn leader_of_a_learner() -> Harness {
    let mut primary = Harness::begun(1);
    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let (proposed, messages) = primary.changes(&change);
    let Some((_, VsrMessage::Prepare { entry, .. })) = messages.into_iter().next() else {
        panic!("{proposed:?}")
    };
    primary.sync();
    let view = View::new(1);
    let op = entry.op();
    primary
        .hear(2, VsrMessage::PrepareOk { view, from: op, to: op, hash: entry.hash() })
        .0
        .expect("the message is accepted");
    primary.sync();
    primary
}

impl Harness {
    fn changes(&mut self, change: &MembershipChange) -> (Result<Op, NotNow>, Vec<(u64, VsrMessage)>) {
        self.agree();
        let now = Monotonic::from_nanos(self.now);
        self.heard.extend(self.replica.membership().members().map(|node| (node, now)));
        self.step(|replica, ctx| {
            let timestamp = replica.next_timestamp(ctx.now, ctx.clock, ctx.timeouts);
            replica.change_membership(ctx, timestamp.expect("a majority of clocks agrees"), change)
        })
    }
}

#[test]
fn a_learner_with_a_gap_in_its_archive_gets_no_vote() {
    let mut primary = leader_of_a_learner();
    let (op, messages) = primary.propose("x");
    let Some((_, VsrMessage::Prepare { view, entry, .. })) = messages.into_iter().next() else {
        panic!("no prepare")
    };
    primary.sync();
    for peer in [2, 4] {
        let ok = VsrMessage::PrepareOk { view, from: op, to: op, hash: entry.hash() };
        primary.hear(peer, ok).0.expect("the message is accepted");
    }
    let learner = NodeId::new(4);
    let mut asks_when_complete_to = |complete_to| {
        let commit = CommitIndex::None;
        let released = Op::GENESIS;
        let beat = Beat { view, leads: false, commit, head: op, released, complete_to };
        primary.step(|replica, ctx| replica.receive_beat(ctx, learner, beat));
        primary.changes(&MembershipChange::Promote { node: learner }).0
    };
    // On the learner a snapshot replaced the last entry. Its archive may still need that entry from
    // a departing voter.
    assert_eq!(asks_when_complete_to(Op::new(1)), Err(NotNow::Lacks { node: learner }));
    assert_eq!(asks_when_complete_to(op), Ok(op.next()));
}

#[test]
fn a_member_that_returns_is_not_promoted_on_the_reports_of_its_dropped_replica() {
    let mut primary = leader_of_a_learner();
    let node = NodeId::new(4);
    let view = a_learner().first_view;
    let commit = CommitIndex::None;
    let head = Op::new(9);
    let old = Beat { view, leads: false, commit, head, released: Op::GENESIS, complete_to: head };
    let returns = MembershipChange::AddLearner { node, address: String::new() };
    for change in [MembershipChange::Remove { node }, returns] {
        primary.step(|replica, ctx| replica.receive_beat(ctx, node, old));
        let (proposed, messages) = primary.changes(&change);
        let Some((_, VsrMessage::Prepare { view, entry, .. })) = messages.into_iter().next() else {
            panic!("{proposed:?}")
        };
        primary.sync();
        let ok = VsrMessage::PrepareOk { view, from: entry.op(), to: entry.op(), hash: entry.hash() };
        assert_eq!(primary.hear(2, ok).0, Ok(()));
        primary.sync();
    }
    primary.step(|replica, ctx| replica.receive_beat(ctx, node, old));
    assert_eq!(primary.changes(&MembershipChange::Promote { node }).0, Err(NotNow::Lags { ops: 3 }));
}

#[test]
fn a_primary_takes_a_snapshot_only_once_its_epoch_is_known_to_be_over() {
    let mut primary = Harness::begun(1);
    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let Some((_, VsrMessage::Prepare { entry, .. })) = primary.changes(&change).1.into_iter().next() else {
        panic!("no prepare")
    };
    primary.sync();
    let next = a_learner();
    let to = entry.op();
    let installs = |harness: &mut Harness| {
        harness.step(|replica, ctx| replica.install_snapshot(ctx, *entry.header(), &next)).0
    };
    assert_eq!(primary.hear(2, VsrMessage::Covered { to }).0, Err(Discard::OutOfPlace));
    assert!(!installs(&mut primary));

    primary
        .hear(2, VsrMessage::StartViewChange { view: next.first_view.next() })
        .0
        .expect("the message is accepted");
    assert_eq!(primary.hear(2, VsrMessage::Covered { to }).0, Ok(()));
    assert_eq!(primary.replica.needs_snapshot(), Some((NodeId::new(2), to)));
    assert!(installs(&mut primary));
    assert_eq!(primary.replica.membership(), &next);
    assert!(!primary.replica.leads(), "the hard state is not durable yet");
}

#[test]
fn a_backup_accepts_no_entry_after_the_end_of_its_epoch() {
    let mut backup = Harness::begun(2);
    let genesis = init(3).genesis();
    let payload = Bytes::from(codec::encode(&a_learner()));
    let end = Entry::next(&genesis, EntryKind::Membership, View::new(1), genesis.timestamp().next(), payload);
    assert_eq!(backup.hear(1, prepare(1, &end)).0, Ok(()));
    assert_eq!(backup.hear(1, prepare(1, &follow(end.header(), 1))).0, Err(Discard::OutOfPlace));
    assert_eq!(backup.replica.head(), end.op());
}
