//! Tests of a backup whose connection to a peer closes. Node 1 is the primary.

use alloc::vec::Vec;

use super::raft::{opened, start};
use super::{Harness, kinds};
use crate::consensus::raft::RaftMessage;
use crate::consensus::{Beat, Timeouts, VsrMessage};
use crate::engine::RecoveredLog;
use crate::types::{CommitIndex, Monotonic, NodeId, Op, View};

const MS: u64 = 1_000_000;
const REQUESTS: [(u64, &str); 2] = [(1, "start-view-change"), (3, "start-view-change")];

fn backup() -> Harness {
    Harness::begun(2).led()
}

fn follower(node: u64) -> Harness {
    start(node, &RecoveredLog::default()).led()
}

impl Harness {
    fn led(mut self) -> Self {
        let commit = CommitIndex::None;
        let head = Op::GENESIS;
        let released = Op::GENESIS;
        let complete_to = Op::GENESIS;
        let beat = Beat { view: View::new(1), leads: true, commit, head, released, complete_to };
        self.hear_idle_primary();
        self.step(|replica, ctx| replica.receive_beat(ctx, NodeId::new(1), beat));
        self
    }

    fn hear_idle_primary(&mut self) {
        self.heard.insert(NodeId::new(1), Monotonic::from_nanos(self.now));
    }

    fn close(&mut self, peer: u64) {
        let now = Monotonic::from_nanos(self.now);
        self.replica.on_connection_closed(now, NodeId::new(peer), &Timeouts::default());
    }

    /// Advances time by `ms`, and fires the timers if the deadline has come.
    fn pass(&mut self, ms: u64) -> Vec<(u64, VsrMessage)> {
        self.now += ms * MS;
        let is_due = self.replica.deadline().is_some_and(|at| at.as_nanos() <= self.now);
        if is_due { self.step(|replica, ctx| replica.fire_timers(ctx)).1 } else { Vec::new() }
    }

    fn grants_pre_vote(&mut self) -> bool {
        let request =
            RaftMessage::PreVote { term: View::new(2), last_op: Op::new(9), last_term: View::new(1) };
        matches!(
            opened(&self.hear(3, request.into()).1)[..],
            [RaftMessage::PreVoteReply { granted: true, .. }]
        )
    }
}

#[test]
fn a_backup_suspects_a_silent_primary_two_heartbeats_after_a_close() {
    let mut backup = backup();
    backup.close(1);
    assert_eq!(kinds(&backup.pass(199)), []);
    assert_eq!(kinds(&backup.pass(1)), REQUESTS);
    assert_eq!(backup.replica.views().0, View::new(1), "one voter is no quorum");
    assert_eq!(kinds(&backup.pass(225)), REQUESTS, "the request is repeated");
}

#[test]
fn a_heartbeat_after_a_close_restores_the_full_timeout() {
    let mut backup = backup();
    backup.close(1);
    backup.pass(120);
    backup.hear_idle_primary();
    assert_eq!(kinds(&backup.pass(80)), []);
    assert_eq!(kinds(&backup.pass(519)), []);
}

#[test]
fn a_late_reconnect_withdraws_the_request() {
    let mut backup = backup();
    backup.close(1);
    assert_eq!(kinds(&backup.pass(200)), REQUESTS);
    backup.hear_idle_primary();
    assert_eq!(kinds(&backup.pass(225)), []);
}

#[test]
fn a_close_by_another_backup_is_ignored() {
    let mut backup = backup();
    backup.close(3);
    assert_eq!(kinds(&backup.pass(599)), []);
}

#[test]
fn raft_followers_stand_in_turn_after_a_close() {
    for (node, ms) in [(2, 225), (3, 250)] {
        let mut follower = follower(node);
        follower.close(1);
        assert_eq!(opened(&follower.pass(ms - 1)), []);
        let sent = opened(&follower.pass(1));
        assert!(matches!(sent[..], [RaftMessage::PreVote { .. }, RaftMessage::PreVote { .. }]), "{sent:?}");
    }
}

#[test]
fn a_raft_follower_grants_a_pre_vote_only_while_its_leader_stays_silent_after_a_close() {
    let mut follower = follower(2);
    follower.close(1);
    follower.pass(199);
    assert!(!follower.grants_pre_vote());
    follower.pass(1);
    assert!(follower.grants_pre_vote());
    follower.hear_idle_primary();
    assert!(!follower.grants_pre_vote());
}
