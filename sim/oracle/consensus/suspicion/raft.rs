//! Checks Raft's own failure detectors (Raft rules 6 and 7): a voter stays with a leader that it hears,
//! and a leader that hears no quorum steps down.

use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::{AdminOp, AdminRequest, GroupStatus, NodeEffect, NodeInput, PeerMessage, Role};
use chronon_core::types::{GroupId, MembershipChange, NodeId};

use super::{Peer, Process, Suspicion};
use crate::oracle::Violation;

/// The inputs of one process that only these checks need.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// The node that asks for a vote or a pre-vote in the current step, outside a transfer.
    challenger: Option<(GroupId, NodeId)>,
    /// True once a forced reconfiguration was requested, after which it may lead alone.
    is_forced: bool,
    last_timeout: u64,
}

impl Evidence {
    pub(super) fn input(&mut self, input: &NodeInput) {
        self.challenger = None;
        match input {
            NodeInput::Message {
                from,
                message:
                    PeerMessage::Group {
                        group,
                        body:
                            GroupMessage::Raft(
                                RaftMessage::PreVote { .. }
                                | RaftMessage::RequestVote { transfer: false, .. },
                            ),
                    },
            } => self.challenger = Some((*group, *from)),
            NodeInput::Order { order: AdminRequest { deed, .. }, .. } => {
                self.is_forced |= matches!(deed, AdminOp::Change(MembershipChange::Outlive { .. }));
            }
            _ => {}
        }
    }
}

impl Suspicion {
    /// Checks a step, before its changes are recorded.
    pub(super) fn check_raft(
        &mut self,
        node: NodeId,
        effects: &[NodeEffect],
        changed: &[GroupStatus],
    ) -> Result<(), Violation> {
        let process = self.nodes.or_default(node);
        for effect in effects {
            if let NodeEffect::Send { to, message: PeerMessage::Heartbeat(beat) } = effect {
                process.peers.or_default(*to).recorded = beat.witnessed.boot;
            }
        }
        if self.is_timeout {
            self.check_none_isolated(node)
        } else {
            self.check_loyal(node, effects, changed)
        }
    }

    /// Checks that a leader, or a follower that hears it, does not yield to a challenger.
    fn check_loyal(
        &mut self,
        node: NodeId,
        effects: &[NodeEffect],
        changed: &[GroupStatus],
    ) -> Result<(), Violation> {
        let process = self.nodes.or_default(node);
        let Some((group, challenger)) = process.raft.challenger else { return Ok(()) };
        let Some(replica) = process.replicas.get(group) else { return Ok(()) };
        let silence = self.timeouts.primary_silence.as_nanos();
        let hears_leader = match replica.status.role {
            Role::Primary => true,
            Role::Backup => {
                replica.acknowledged.is_some_and(|leader| leader != challenger)
                    && replica.told_at.max(replica.beat_at).is_some_and(|at| process.now - at < silence)
                    && !process.closes.excuse(replica, process.now, &self.timeouts)
            }
            _ => false,
        };
        let grants = |effect: &NodeEffect| match effect {
            NodeEffect::Send { message: PeerMessage::Group { body, .. }, .. } => {
                matches!(body, GroupMessage::Raft(RaftMessage::PreVoteReply { granted: true, .. }))
            }
            _ => false,
        };
        let term = replica.status.view;
        let leaves = |status: &GroupStatus| status.view > term && status.view.epoch() == term.epoch();
        self.compared += u64::from(hears_leader);
        if hears_leader && (effects.iter().any(grants) || changed.iter().any(leaves)) {
            let what = format!(
                "expected a voter that has heard the leader of term {term} within {silence} ns to refuse \
                 node {challenger}, but it yielded"
            );
            return Err(Violation::new("SuspicionTimely", what).of(group));
        }
        Ok(())
    }

    /// Checks that no leader goes on for long without hearing a quorum.
    fn check_none_isolated(&mut self, node: NodeId) -> Result<(), Violation> {
        let process = self.nodes.or_default(node);
        let silence = self.timeouts.primary_silence.as_nanos();
        let heartbeat = self.timeouts.heartbeat.as_nanos();
        // A longer gap between timeouts is a pause, in which the leader could notice nothing.
        let ran =
            (process.now - std::mem::replace(&mut process.raft.last_timeout, process.now)).min(heartbeat);
        for group in self.protocols.raft_groups() {
            let leader = process.replicas.get(group).filter(|replica| replica.status.role == Role::Primary);
            let Some(term) = leader.map(|replica| replica.status.view) else { continue };
            let Some(voters) = self.voters.or_default(group).get(term.epoch().get() as usize) else {
                continue;
            };
            let has_quorum = process.raft.is_forced
                || process.hears_quorum(node, voters, silence, |peer| Some(peer.heard_at));
            let Some(replica) = process.replicas.get_mut(group) else { continue };
            replica.isolated_for = if has_quorum { 0 } else { replica.isolated_for + ran };
            if replica.isolated_for > silence + HEARTBEATS_LATE_MAX * heartbeat {
                let what = format!(
                    "expected the leader of term {term} to step down after {} ns without a quorum, but it \
                     still leads after {} ns",
                    2 * silence,
                    silence + replica.isolated_for
                );
                return Err(Violation::new("SuspicionTimely", what).of(group));
            }
        }
        Ok(())
    }
}

impl Process {
    /// Returns true if `node` and the peers that it heard within `silence` are a majority.
    pub(super) fn hears_quorum(
        &self,
        node: NodeId,
        voters: &[NodeId],
        silence: u64,
        heard_at: fn(&Peer) -> Option<u64>,
    ) -> bool {
        let is_heard = |voter: &&NodeId| {
            **voter == node
                || self.peers.get(**voter).and_then(heard_at).is_some_and(|at| self.now - at < silence)
        };
        voters.iter().filter(is_heard).count() > voters.len() / 2
    }
}

/// A leader looks for its quorum once per heartbeat, so it notices the loss late and acts late.
const HEARTBEATS_LATE_MAX: u64 = 4;
