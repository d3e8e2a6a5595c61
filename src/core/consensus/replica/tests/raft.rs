//! Single-replica tests of Raft, for the orders of events that a swarm rarely draws.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Harness, follow, founding, init, kinds, log_of, prepare};
use crate::codec;
use crate::consensus::raft::RaftMessage;
use crate::consensus::{Beat, Discard, GroupMessage, Replica, VsrMessage};
use crate::engine::{Record, RecoveredEntry, RecoveredLog};
use crate::types::{
    CommitIndex, Entry, EntryHeader, EntryKind, MembershipChange, NoMarks, NodeId, Op, Ordinal, Protocol,
    View,
};

fn genesis() -> EntryHeader {
    init(3).genesis_under(Protocol::Raft)
}

pub(super) fn start(node: u64, log: &RecoveredLog) -> Harness {
    let mut harness = Harness::recovered(node, &RecoveredLog::default(), Ordinal::new(100));
    let base = (genesis(), founding());
    harness.replica =
        Replica::recover_under(Protocol::Raft, init(3), NodeId::new(node), base, log, &mut NoMarks).unwrap();
    harness.step(Replica::start);
    harness.sync();
    harness
}

/// Returns node 2 after it has stored these entries from node 1.
fn follower(entries: &[Entry]) -> Harness {
    let mut follower = start(2, &RecoveredLog::default());
    follower.tell(1, append(1, &genesis(), entries));
    follower.sync();
    follower
}

fn append(term: u64, prev: &EntryHeader, entries: &[Entry]) -> RaftMessage {
    let prev_op = prev.op();
    let prev_term = prev.view();
    let prev_hash = prev.hash();
    let entries = entries.to_vec();
    RaftMessage::AppendEntries {
        term: View::new(term),
        prev_op,
        prev_term,
        prev_hash,
        commit: Op::GENESIS,
        entries,
    }
}

fn request_vote(term: u64, transfer: bool) -> RaftMessage {
    RaftMessage::RequestVote { term: View::new(term), last_op: Op::new(9), last_term: View::new(1), transfer }
}

fn vote(term: u64, granted: bool) -> RaftMessage {
    RaftMessage::VoteReply { term: View::new(term), granted }
}

pub(super) fn opened(sent: &[(u64, VsrMessage)]) -> Vec<RaftMessage> {
    sent.iter().filter_map(|(_, message)| RaftMessage::open(message)).collect()
}

fn membership_entry() -> Entry {
    let change = MembershipChange::AddLearner { node: NodeId::new(4), address: String::new() };
    let next = founding().changed(&change, Op::new(1), NodeId::new(1)).unwrap();
    Entry::next(
        &genesis(),
        EntryKind::Membership,
        View::new(1),
        genesis().timestamp().next(),
        codec::encode(&next).into(),
    )
}

impl Harness {
    fn tell(&mut self, from: u64, message: RaftMessage) -> Vec<RaftMessage> {
        let (result, sent) = self.hear(from, message.into());
        assert_eq!(result, Ok(()));
        opened(&sent)
    }

    /// Wins the next term with the vote of node 3.
    fn win(&mut self) {
        while opened(&self.wait()).is_empty() {}
        let term = self.replica.view.next();
        self.tell(3, RaftMessage::PreVoteReply { term, granted: true });
        self.sync();
        self.tell(3, RaftMessage::VoteReply { term, granted: true });
        self.sync();
    }

    fn accept(&mut self, op: u64) -> Vec<(u64, VsrMessage)> {
        let term = self.replica.view;
        let op = Op::new(op);
        let hash = self.replica.hash_at(op).unwrap();
        self.hear(3, RaftMessage::AppendAccepted { term, op, hash }.into()).1
    }

    fn disk(&self) -> RecoveredLog {
        log_of(self.journal.clone().take(self.journal.staged()).collect())
    }
}

#[test]
fn a_vote_waits_for_the_disk_and_survives_a_restart() {
    let mut voter = follower(&[]);
    assert_eq!(voter.tell(3, request_vote(2, false)), [vote(1, false)], "it hears its leader");
    assert_eq!(voter.tell(3, request_vote(2, true)), []);
    assert_eq!(opened(&voter.sync()), [vote(2, true)]);
    let mut voter = start(2, &voter.disk());
    assert_eq!(voter.tell(1, request_vote(2, true)), [vote(2, false)]);
    assert_eq!(voter.tell(3, request_vote(2, true)), [vote(2, true)]);
}

#[test]
fn an_inherited_entry_and_a_read_wait_for_the_noop() {
    let mut leader = follower(&[follow(&genesis(), 1)]);
    leader.win();
    assert_eq!(leader.hear(3, VsrMessage::RequestReadIndex { token: 7 }).1, []);
    assert_eq!((leader.accept(1), leader.replica.commit), (vec![], Op::GENESIS));
    let news_and_read = [(1, "entries"), (3, "entries"), (1, "confirm-view"), (3, "confirm-view")];
    assert_eq!(kinds(&leader.accept(2)), news_and_read);
    assert_eq!(leader.replica.commit, Op::new(2));
}

#[test]
fn the_noop_after_an_inherited_membership_is_dropped_also_by_recovery() {
    let mut leader = follower(&[membership_entry()]);
    leader.win();
    let before = leader.disk();
    let state = |of: &Harness| (of.replica.membership().epoch.get(), of.replica.head().get());
    leader.accept(1);
    assert_eq!(state(&leader), (0, 2));
    leader.accept(2);
    assert_eq!(state(&leader), (1, 1));
    assert_eq!(state(&start(2, &leader.disk())), (1, 1));
    assert_eq!(state(&start(2, &before)), (0, 2));
    let commit_only = RecoveredLog { commit: CommitIndex::At(Op::new(1)), ..before.clone() };
    let hard_state_only = RecoveredLog { hard_state: leader.disk().hard_state, ..before };
    for log in [commit_only, hard_state_only] {
        let mut restarted = start(2, &log);
        assert_eq!(state(&restarted), (1, 1));
        assert!(matches!(restarted.journal.take(1).next(), Some((_, Record::Truncation { .. }))));
    }
}

#[test]
fn a_winner_drops_a_corrupt_entry_only_on_a_nack_quorum() {
    let entry = follow(&genesis(), 1);
    let mut log = follower(core::slice::from_ref(&entry)).disk();
    log.entries.insert(entry.op(), (Ordinal::new(1), RecoveredEntry::Faulty(*entry.header())));
    let mut winner = start(2, &log);
    winner.win();
    let absent = RaftMessage::EntryAbsent { term: View::new(2), op: entry.op(), hash: entry.hash() };
    winner.tell(3, absent.clone());
    winner.tell(3, absent.clone());
    assert_eq!((winner.replica.leads(), winner.replica.head()), (false, entry.op()));
    let sent = winner.tell(1, absent);
    assert_eq!((winner.replica.leads(), winner.replica.head()), (false, Op::GENESIS));
    assert!(matches!(sent[..], [RaftMessage::PreVote { .. }, _]), "it stands again");
}

#[test]
fn the_write_of_a_replaced_entry_does_not_acknowledge_its_replacement() {
    let mut follower = follower(&[]);
    follower.tell(1, append(1, &genesis(), &[follow(&genesis(), 1)]));
    follower.tell(3, append(2, &genesis(), &[]));
    let old = follower.journal.last();
    follower.tell(3, append(2, &genesis(), &[follow(&genesis(), 2)]));
    follower.journal.mark_durable(old);
    let sent = opened(&follower.step(Replica::advance_durable).1);
    assert!(matches!(sent[..], [RaftMessage::AppendAccepted { op: Op::GENESIS, .. }]));
    assert!(
        matches!(opened(&follower.sync())[..], [RaftMessage::AppendAccepted { op, .. }] if op.get() == 1)
    );
}

#[test]
fn a_heartbeat_does_not_commit_the_entries_of_an_earlier_leader() {
    let mut follower = follower(&[follow(&genesis(), 1)]);
    let beat = Beat {
        view: View::new(2),
        leads: true,
        commit: CommitIndex::At(Op::new(1)),
        ..follower.replica.beat()
    };
    follower.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(3), beat));
    assert_eq!((follower.replica.leader(), follower.replica.commit), (Some(NodeId::new(3)), Op::GENESIS));
}

#[test]
fn a_leader_without_a_quorum_steps_down_and_sends_clients_elsewhere() {
    let mut leader = start(1, &RecoveredLog::default());
    for leads in [true, false] {
        leader.now += 600_000_000;
        leader.step(|replica, ctx| replica.check_health(ctx, true, None));
        assert_eq!(leader.replica.leads(), leads);
    }
    assert_eq!((leader.replica.leader(), leader.replica.primary()), (None, NodeId::new(2)));
}

#[test]
fn malformed_and_foreign_messages_change_nothing() {
    let mut follower = follower(&[]);
    let first = follow(&genesis(), 1);
    let junk = vec![Entry::envelope(Bytes::from_static(b"junk"))];
    let before = follower.journal.last();
    for (from, message, discard) in [
        (3, append(5, &genesis(), &[follow(first.header(), 1)]).into(), Discard::Inconsistent),
        (3, append(5, &genesis(), &[follow(&genesis(), 6)]).into(), Discard::Inconsistent),
        (3, append(1, &genesis(), &[]).into(), Discard::NotFromPrimary),
        (9, request_vote(5, true).into(), Discard::Stranger),
        (2, request_vote(5, true).into(), Discard::Stranger),
        (1, prepare(1, &first), Discard::Inconsistent),
        (
            1,
            VsrMessage::Entries { log_view: View::new(1), commit: CommitIndex::None, entries: junk },
            Discard::Inconsistent,
        ),
    ] {
        assert_eq!(follower.hear(from, message), (Err(discard), vec![]));
    }
    assert_eq!((follower.replica.view.get(), follower.journal.last()), (1, before));
    assert_eq!(Harness::begun(2).hear(1, request_vote(5, true).into()), (Err(Discard::Inconsistent), vec![]));
}

#[test]
fn an_envelope_survives_the_wire() {
    for message in [append(2, &genesis(), &[follow(&genesis(), 1)]), request_vote(3, true)] {
        let carried = VsrMessage::from(message.clone());
        let typed = GroupMessage::from(carried.clone());
        assert!(matches!(&typed, GroupMessage::Raft(opened) if *opened == message));
        assert_eq!(VsrMessage::from(typed), carried);
        assert_eq!(RaftMessage::open(&codec::decode(&codec::encode(&carried)).unwrap()), Some(message));
    }
}

#[test]
fn a_follower_that_lost_an_acknowledged_entry_gets_it_again() {
    let rejected = |prev| {
        let (hint_op, hint_term) = Default::default();
        RaftMessage::AppendRejected { term: View::new(1), prev_op: Op::new(prev), hint_op, hint_term }
    };
    for is_idle in [true, false] {
        let mut leader = start(1, &RecoveredLog::default());
        leader.propose("a");
        leader.accept(1);
        if is_idle {
            let beat = follower(&[]).replica.beat();
            assert_eq!(
                leader.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(3), beat)).1.len(),
                1
            );
        } else {
            leader.propose("b");
            leader.tell(3, rejected(2));
        }
        let sent = leader.tell(3, rejected(1));
        assert!(
            matches!(&sent[..], [RaftMessage::AppendEntries { prev_op: Op::GENESIS, entries, .. }] if !entries.is_empty())
        );
    }
}

#[test]
fn a_rejection_that_an_acceptance_has_overtaken_causes_a_probe() {
    let mut leader = start(1, &RecoveredLog::default());
    leader.propose("a");
    leader.propose("b");
    leader.accept(1);
    let (hint_op, hint_term) = Default::default();
    let rejected =
        RaftMessage::AppendRejected { term: View::new(1), prev_op: Op::new(1), hint_op, hint_term };
    let sent = leader.tell(3, rejected);
    assert!(
        matches!(&sent[..], [RaftMessage::AppendEntries { prev_op, entries, .. }] if prev_op.get() == 2 && entries.is_empty())
    );
}

#[test]
#[should_panic(expected = "only committed entries are applied")]
fn a_broken_invariant_stops_the_replica_at_its_next_input() {
    let mut follower = follower(&[follow(&genesis(), 1)]);
    follower.replica.applied = Op::new(1);
    follower.sync();
}
