//! Tests of Raft's own invariants, on a group of three whose first term node 1 leads.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::{HardState, RaftMessage};
use chronon_core::node::{GroupStatus, Role};
use chronon_core::types::{
    Entry, EntryKind, GroupId, Hash, Membership, NodeId, Op, Protocol, Timestamp, View,
};

use super::fixtures::{init, name};
use super::side_effects::primary;
use crate::oracle::consensus::raft::{RaftModel, Trigger};
use crate::oracle::consensus::replication_claims::{SentMessages, judge_raft};
use crate::oracle::consensus::replication_commits::Group;
use crate::oracle::decode::journal::{self, EntryRecord, Flush, Payload, Record, RecordKind};
use crate::oracle::storage::shadow::DiskShadow;

const GROUP: GroupId = GroupId::new(0);
const TWO: View = View::new(2);

/// The model with its inputs. Methods return the name of the violated invariant, or "held".
#[derive(Clone)]
struct Cluster {
    model: RaftModel,
    group: Group,
    /// Indexed by node id.
    disks: Vec<DiskShadow>,
    trigger: Trigger,
    /// Op 1, of term 1. Nodes 1 and 2 hold it, and it is not committed.
    first: Entry,
}

impl Cluster {
    fn new() -> Self {
        let init = init(3);
        let mut disk = DiskShadow::default();
        disk.protocols.set(GROUP, Protocol::Raft);
        let group = Group::new(&init, &init.voters, Protocol::Raft);
        let mut cluster = Self {
            model: RaftModel::new(&init),
            group,
            disks: vec![disk; 4],
            trigger: Trigger::Other,
            first: entry(None, 1),
        };
        for (node, role, head) in [(1, Role::Primary, 1), (2, Role::Backup, 1), (3, Role::Backup, 0)] {
            assert_eq!(cluster.vote(node, 1, None), "held");
            assert_eq!(cluster.show(node, role, 1, (0, head)), "held");
        }
        [1, 2].into_iter().for_each(|node| cluster.write(node, &entry(None, 1)));
        cluster
    }

    /// Returns the cluster in which node 2 stands in term 2, after a pre-vote of node 3.
    fn campaigning() -> Self {
        let mut cluster = Self::new();
        cluster.receive(3, 2, RaftMessage::PreVoteReply { term: TWO, granted: true });
        assert_eq!(cluster.show(2, Role::ViewChange, 2, (0, 1)), "held");
        assert_eq!(cluster.vote(2, 2, Some(2)), "held");
        cluster
    }

    /// Returns the cluster in which node 2 leads term 2, and its no-op at op 2.
    fn led() -> (Self, Entry) {
        let mut cluster = Self::campaigning();
        cluster.receive(3, 2, GRANT);
        assert_eq!(cluster.show(2, Role::Primary, 2, (0, 2)), "held");
        let noop = entry(Some(&cluster.first), 2);
        cluster.write(2, &noop);
        (cluster, noop)
    }

    fn receive(&mut self, from: u64, to: u64, message: RaftMessage) {
        let ends = (NodeId::new(from), NodeId::new(to));
        let disk = self.disks[to as usize].log(GROUP);
        if let RaftMessage::VoteReply { term, granted: true } = message {
            self.group.leave(ends.0, term.get());
        }
        self.trigger = self.model.receive(ends, &GroupMessage::Raft(message), &self.group, disk);
    }

    fn send(&mut self, from: u64, to: u64, message: &RaftMessage) -> &'static str {
        let ends = (NodeId::new(from), NodeId::new(to));
        let disk = self.disks[from as usize].log(GROUP);
        let judged = self.model.send(ends, message, &mut self.group, disk);
        name(judged.and_then(|()| judge_raft(message, disk, 0, &mut SentMessages::default())))
    }

    fn show(&mut self, node: u64, role: Role, term: u64, (commit, head): (u64, u64)) -> &'static str {
        let status = GroupStatus {
            role,
            view: View::new(term),
            head: Op::new(head),
            ..primary(GROUP, Op::new(commit))
        };
        let disk = self.disks[node as usize].log(GROUP);
        name(self.model.show(NodeId::new(node), &status, self.trigger, &mut self.group, disk))
    }

    fn vote(&mut self, node: u64, term: u64, vote: Option<u64>) -> &'static str {
        self.store(node, RecordKind::HardState(hard_state(term, vote, 0)))
    }

    fn write(&mut self, node: u64, entry: &Entry) {
        let op = entry.op().get();
        let hash = entry.hash();
        let term = entry.header().view();
        self.group.see_sent(entry);
        assert_eq!(name(self.model.see_entry(term, op, hash, &mut self.group)), "held");
        let payload = Payload { is_commands: true, bytes: Bytes::new() };
        let record =
            EntryRecord { op, view: term.get(), hash, parent: entry.header().parent(), payload, at: 0 };
        assert_eq!(self.store(node, RecordKind::Entry(record)), "held");
    }

    fn store(&mut self, node: u64, kind: RecordKind) -> &'static str {
        let judged = self.model.store(NodeId::new(node), &kind);
        let records = vec![Record { group: GROUP, ordinal: 1, kind }];
        let flush = Flush {
            generation: 1,
            head: 0,
            used_bytes: 0,
            between: Vec::new(),
            number: 1,
            hash: Hash::ZERO,
            previous: Hash::ZERO,
            barrier: 0,
            records,
        };
        let mut broken = Vec::new();
        self.disks[node as usize].fold(&flush, &mut broken, &mut |_| ());
        name(broken.pop().map_or(judged, Err))
    }
}

const GRANT: RaftMessage = RaftMessage::VoteReply { term: TWO, granted: true };

fn entry(parent: Option<&Entry>, term: u64) -> Entry {
    let parent = parent.map_or(init(3).genesis_under(Protocol::Raft), |parent| *parent.header());
    Entry::next(&parent, EntryKind::Commands, View::new(term), Timestamp::from_nanos(term), Bytes::new())
}

fn hard_state(term: u64, vote: Option<u64>, commit: u64) -> Bytes {
    let term = View::new(term);
    let vote = vote.map(NodeId::new);
    let commit = Op::new(commit);
    codec::encode(&HardState { term, vote, commit, membership: Membership::founding(&init(3)) }).into()
}

fn request(last_term: u64, last_op: u64, transfer: bool) -> RaftMessage {
    RaftMessage::RequestVote {
        term: TWO,
        last_op: Op::new(last_op),
        last_term: View::new(last_term),
        transfer,
    }
}

/// Returns an append of term 2 that starts at op 1.
fn append(entries: Vec<Entry>) -> RaftMessage {
    let (prev_op, prev_term, commit) = Default::default();
    let prev_hash = init(3).genesis_under(Protocol::Raft).hash();
    RaftMessage::AppendEntries { term: TWO, prev_op, prev_term, prev_hash, commit, entries }
}

fn accepted(entry: &Entry) -> RaftMessage {
    RaftMessage::AppendAccepted { term: TWO, op: entry.op(), hash: entry.hash() }
}

#[test]
fn the_decoder_reads_the_hard_state_that_raft_writes() {
    for vote in [None, Some(3)] {
        let bytes = hard_state(7, vote, 9);
        let expected = (journal::HardState { view: 7, log_view: 7 }, vote.map(NodeId::new), 9);
        assert_eq!(journal::hard_state(&bytes, Protocol::Raft), Ok(expected));
        assert!(journal::hard_state(&bytes[..12], Protocol::Raft).is_err());
    }
}

#[test]
fn a_vote_is_sent_only_when_it_is_durable() {
    let mut cluster = Cluster::campaigning();
    assert_eq!(cluster.send(3, 2, &GRANT), "VoteDurable");
    assert_eq!(cluster.vote(3, 2, None), "held");
    assert_eq!(cluster.send(3, 2, &GRANT), "VoteDurable", "only the term is durable");
    assert_eq!(cluster.vote(3, 2, Some(2)), "held");
    assert_eq!(cluster.send(3, 2, &GRANT), "held");
    assert_eq!(cluster.send(1, 2, &request(1, 1, false)), "VoteDurable", "a candidate's own vote");
}

#[test]
fn a_vote_is_final_for_its_term_across_restarts() {
    let mut cluster = Cluster::campaigning();
    assert_eq!(cluster.vote(3, 2, Some(2)), "held");
    cluster.model.restart(NodeId::new(3));
    assert_eq!(cluster.send(3, 1, &GRANT), "VoteOnce");
    assert_eq!(cluster.clone().vote(3, 2, Some(3)), "VoteOnce");
    assert_eq!(cluster.clone().vote(3, 2, None), "VoteOnce");
    assert_eq!(cluster.vote(3, 3, Some(3)), "held");
}

#[test]
fn a_vote_needs_a_log_that_is_as_up_to_date() {
    for (last_term, last_op, verdict) in [(1, 1, "held"), (1, 0, "VoteUpToDate"), (0, 5, "VoteUpToDate")] {
        let mut cluster = Cluster::campaigning();
        cluster.receive(2, 1, request(last_term, last_op, false));
        assert_eq!(cluster.vote(1, 2, Some(2)), "held");
        assert_eq!(cluster.send(1, 2, &GRANT), verdict);
    }
    assert_eq!(Cluster::campaigning().send(2, 1, &request(2, 1, false)), "VoteUpToDate", "an overstated log");
}

#[test]
fn a_term_is_led_once_and_with_a_majority() {
    let mut cluster = Cluster::campaigning();
    cluster.receive(1, 2, RaftMessage::VoteReply { term: TWO, granted: false });
    cluster.receive(3, 2, RaftMessage::VoteReply { term: View::new(1), granted: true });
    assert_eq!(cluster.show(2, Role::Primary, 2, (0, 2)), "ElectedByQuorum");
    let mut cluster = Cluster::new();
    cluster.model.restart(NodeId::new(1));
    assert_eq!(cluster.show(1, Role::Primary, 1, (0, 1)), "ElectedByQuorum");
}

#[test]
fn a_campaign_needs_pre_votes_or_a_transfer() {
    assert_eq!(Cluster::new().show(2, Role::ViewChange, 2, (0, 1)), "Undisturbed");
    let mut cluster = Cluster::campaigning();
    assert_eq!(cluster.send(2, 1, &request(1, 1, false)), "held");
    assert_eq!(cluster.send(2, 1, &request(1, 1, true)), "Undisturbed");
    cluster.receive(1, 2, RaftMessage::TimeoutNow { term: View::new(1) });
    assert_eq!(cluster.send(2, 1, &request(1, 1, true)), "held");
}

#[test]
fn a_pre_vote_changes_no_term_and_no_vote() {
    let mut cluster = Cluster::new();
    cluster.receive(2, 3, RaftMessage::PreVote { term: TWO, last_op: Op::new(1), last_term: View::new(1) });
    assert_eq!(cluster.send(3, 2, &RaftMessage::PreVoteReply { term: TWO, granted: true }), "held");
    assert_eq!(cluster.vote(3, 1, Some(2)), "PreVoteChangesNothing");
    assert_eq!(cluster.show(3, Role::ViewChange, 2, (0, 0)), "PreVoteChangesNothing");
}

#[test]
fn a_leader_commits_and_reads_only_after_a_quorum_on_its_own_term() {
    let (mut cluster, noop) = Cluster::led();
    let reads = |cluster: &Cluster| name(cluster.model.check_serves(NodeId::new(2), "served a read"));
    cluster.receive(3, 2, accepted(&cluster.first));
    assert_eq!(cluster.clone().show(2, Role::Primary, 2, (1, 2)), "OwnTermCommit");
    assert_eq!(reads(&cluster), "OwnTermCommit");
    cluster.receive(3, 2, accepted(&noop));
    assert_eq!(cluster.show(2, Role::Primary, 2, (2, 2)), "held");
    assert_eq!(reads(&cluster), "held");
}

#[test]
fn an_inherited_membership_needs_the_noop_on_both_majorities() {
    let (mut cluster, noop) = Cluster::led();
    let voters = vec![NodeId::new(1), NodeId::new(2)];
    let next = Membership { at: Op::new(1), voters, ..Membership::founding(&init(3)) };
    let enter = |Cluster { mut model, group, disks, .. }| {
        name(model.enter(&next, Some((NodeId::new(2), TWO)), &group, disks[2].log(GROUP)))
    };
    cluster.receive(3, 2, accepted(&noop));
    cluster.receive(1, 2, accepted(&cluster.first));
    assert_eq!(enter(cluster.clone()), "OwnTermCommit");
    cluster.receive(1, 2, accepted(&noop));
    assert_eq!(enter(cluster), "held");
}

#[test]
fn a_follower_commits_only_what_it_has_matched_with_this_leader() {
    let (mut cluster, _) = Cluster::led();
    cluster.receive(2, 1, append(Vec::new()));
    assert_eq!(cluster.clone().show(1, Role::Backup, 2, (1, 1)), "CommitWithinMatch");
    cluster.receive(2, 1, append(vec![cluster.first.clone()]));
    assert_eq!(cluster.show(1, Role::Backup, 2, (1, 1)), "held");
}

#[test]
fn a_buffered_heartbeat_of_an_earlier_term_justifies_only_what_was_matched_and_announced() {
    let (mut cluster, _) = Cluster::led();
    let one = View::new(1);
    let ends = (NodeId::new(1), NodeId::new(3));
    cluster.trigger = Trigger::Leader;
    let mut unmatched = cluster.clone();
    unmatched.model.receive_heartbeat(ends, one, Op::new(1));
    assert_eq!(unmatched.show(3, Role::Backup, 2, (1, 1)), "CommitWithinMatch");

    let (prev_op, prev_term, commit) = Default::default();
    let prev_hash = cluster.first.header().parent();
    let entries = vec![cluster.first.clone()];
    let first = RaftMessage::AppendEntries { term: one, prev_op, prev_term, prev_hash, commit, entries };
    cluster.receive(1, 3, first);
    cluster.model.receive_heartbeat(ends, one, Op::GENESIS);
    assert_eq!(cluster.clone().show(3, Role::Backup, 2, (1, 1)), "CommitWithinMatch");
    cluster.model.receive_heartbeat(ends, one, Op::new(1));
    assert_eq!(cluster.show(3, Role::Backup, 2, (1, 1)), "held");
}

#[test]
fn an_acknowledgement_needs_a_durable_term_and_durable_entries() {
    let (mut cluster, noop) = Cluster::led();
    assert_eq!(cluster.send(1, 2, &accepted(&cluster.first)), "SendImpliesDurable");
    assert_eq!(cluster.vote(1, 2, None), "held");
    assert_eq!(cluster.send(1, 2, &accepted(&noop)), "SendImpliesDurable");
    cluster.write(1, &noop);
    assert_eq!(cluster.send(1, 2, &accepted(&noop)), "held");
}

#[test]
fn a_log_is_truncated_only_for_another_entry_at_that_op() {
    let mut cluster = Cluster::new();
    cluster.receive(3, 1, append(vec![cluster.first.clone()]));
    assert_eq!(cluster.clone().store(1, RecordKind::Truncation(0)), "CutOnlyAtConflict");
    cluster.receive(3, 1, append(vec![entry(None, 2)]));
    assert_eq!(cluster.store(1, RecordKind::Truncation(0)), "held");
}

#[test]
fn a_winner_truncates_only_after_a_quorum_of_true_nacks() {
    let mut cluster = Cluster::campaigning();
    let absent = RaftMessage::EntryAbsent { term: TWO, op: Op::new(1), hash: cluster.first.hash() };
    for (voter, sent, cut) in [(3, "held", "CutOnlyAtConflict"), (1, "NackSound", "held")] {
        assert_eq!(cluster.vote(voter, 2, None), "held");
        assert_eq!(cluster.send(voter, 2, &absent), sent);
        cluster.receive(voter, 2, absent.clone());
        assert_eq!(cluster.clone().store(2, RecordKind::Truncation(0)), cut);
    }
}
