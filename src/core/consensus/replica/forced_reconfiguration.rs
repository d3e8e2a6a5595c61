//! Forced reconfiguration: one of two voters continues alone after an operator declares the other
//! lost (`docs/internals/consensus.md`, rule 12).
//!
//! With two voters every quorum contains both, so each holds every committed entry. On the
//! operator's command the survivor acts as a quorum by itself, only in this epoch and only to
//! remove the lost voter. With voters {1, 3} and node 1 lost, node 3:
//!
//! 1. Enters a view that it leads, with its own log. That log contains everything that was
//!    committed.
//! 2. Commits the entire log, followed by the membership {3}.
//! 3. Makes that commit durable, because no peer could report it after a restart.
//! 4. Enters the next epoch.
//!
//! The other voter may be alive and may even receive client requests. It cannot commit without the
//! survivor's acknowledgement, and the survivor commits everything that it has acknowledged. When
//! the two reconnect, the other voter learns that it is no longer a member.
//!
//! Safety depends on one condition that the code cannot check: the operator must not also tell the
//! other voter that this one is lost.
//!
//! A *rebuild* takes the same steps in a group of any size that has lost its majority. It loses the commits that only
//! the lost voters held, and those voters must never return, because they are a quorum by themselves. A learner
//! may hold those commits too, so the voters exchange no message with it until they are in a membership without it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Election, Replica, Status, Write};
use crate::consensus::Context;
use crate::types::{Epoch, Mark, Marks, Membership, MembershipChange, MembershipError, NodeId, Op, View};

/// The reason a voter refuses a forced reconfiguration.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum NoOutliving {
    /// The group does not have exactly two voters, or the lost node is not one of them.
    #[error(transparent)]
    Refused(#[from] MembershipError),
    /// This node is not a voter, or is itself the node declared lost.
    #[error("node {node} is not the other voter, which goes on alone")]
    NotTheOther {
        /// The node that received the request.
        node: u64,
    },
    /// The membership has changed, or may have changed, without this node.
    #[error("the members may have changed without this node: node {node} may have gone on with others")]
    MayHaveLeft {
        /// The node declared lost.
        node: u64,
    },
    /// An entry that is corrupt on this disk may have been committed.
    #[error("op {op} rotted on this disk, and may be committed: only node {node} could have it")]
    Lacks {
        /// The lowest such op.
        op: Op,
        /// The node declared lost.
        node: u64,
    },
}

/// The operator's order under which a voter is a quorum by itself.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Forced {
    /// The only other voter is lost.
    Outlive(NodeId),
    Rebuild(Rebuild),
}

/// The order to go on without the `lost` nodes, in an epoch after `epoch`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Rebuild {
    /// The voter whose log the group keeps.
    pub survivor: NodeId,
    pub lost: Vec<NodeId>,
    pub epoch: Epoch,
}

impl Rebuild {
    pub(crate) fn is_done(&self, membership: &Membership) -> bool {
        membership.epoch > self.epoch && !membership.voters.iter().any(|voter| self.lost.contains(voter))
    }

    /// The survivor may have become a voter after `membership`.
    fn leaves_out(&self, membership: &Membership, node: NodeId) -> bool {
        node != self.survivor && (self.lost.contains(&node) || !membership.voters.contains(&node))
    }
}

/// A survivor passes through each epoch that it has missed.
const EPOCHS_MISSED_MAX: u32 = 1000;

impl Replica {
    /// Returns the view that ranks this log among those of other replicas, as an election would.
    pub(crate) fn view_of_log(&self) -> View {
        match self.log.header(self.head()) {
            Some(head) if self.is_raft() => head.view(),
            _ => self.log_view,
        }
    }

    /// Returns the op up to which this replica has every payload that it has yet to apply.
    pub(crate) fn held_to(&self) -> Op {
        self.log.held_to(self.applied, self.head())
    }

    /// Returns the last op of each view that has entries above the commit.
    pub(crate) fn view_ends(&self) -> Vec<(View, Op)> {
        let ops = (self.commit.next().get()..=self.head().get()).rev().map(Op::new);
        let mut ends = Vec::from_iter(ops.filter_map(|op| Some((self.log.header(op)?.view(), op))));
        ends.dedup_by_key(|(view, _)| *view);
        ends
    }

    /// Returns the reason why the group cannot go on with this replica's log.
    pub(crate) fn check_rebuild(&self, rebuild: &Rebuild) -> Result<(), String> {
        let group = self.group();
        let is_lost = |voter: &NodeId| rebuild.lost.contains(voter);
        if !self.votes() || self.next_membership().is_some_and(|next| next.voters.iter().all(is_lost)) {
            return Err(format!("it has no vote in group {group}; restore a backup"));
        }
        if rebuild.epoch.get().saturating_sub(self.membership().epoch.get()) > EPOCHS_MISSED_MAX {
            return Err(format!(
                "it has missed over {EPOCHS_MISSED_MAX} membership changes of group {group}"
            ));
        }
        match self.log.first_faulty_above(self.applied) {
            Some(op) => Err(format!("op {op} of group {group} is corrupt on its disk; restore a backup")),
            None => Ok(()),
        }
    }

    /// Forgets what the nodes that a rebuild leaves out have said, and ignores them until it is done.
    ///
    /// The order need not be durable. A restarted replica does not start until it gets the order again.
    pub(crate) fn expect_rebuild(&mut self, rebuild: Rebuild) {
        let membership = self.members.membership();
        let is_left_out = |node| rebuild.leaves_out(membership, node);
        // Their later epochs are not those that this replica will enter.
        self.ahead.take_if(|ahead| is_left_out(ahead.node));
        self.later_heartbeats.retain(|node, _| !is_left_out(*node));
        self.last_heartbeat.take_if(|(node, _)| is_left_out(*node));
        self.covered_by.take_if(|(node, _)| is_left_out(*node));
        self.expected_rebuild = Some(rebuild);
    }

    /// Returns true if a rebuild that is under way leaves `peer` out. The return of a lost node cancels that.
    pub(super) fn ignores(&self, ctx: &Context<'_>, peer: NodeId) -> bool {
        self.expected_rebuild.as_ref().is_some_and(|rebuild| {
            rebuild.leaves_out(self.membership(), peer)
                && !rebuild.lost.iter().any(|node| ctx.is_alive(*node))
        })
    }

    /// Drops the messages to the nodes that a rebuild leaves out, because its entries may contradict their commits.
    pub(super) fn confine_rebuild(&mut self, ctx: &mut Context<'_>) {
        if self.expected_rebuild.is_none() {
            return;
        }
        let messages = core::mem::take(ctx.out);
        *ctx.out = messages.into_iter().filter(|(to, _)| !self.ignores(ctx, *to)).collect();
        self.expected_rebuild.take_if(|rebuild| rebuild.is_done(self.members.membership()));
    }

    /// Starts a rebuild from this replica's log. Repeating the call has no effect.
    pub(crate) fn rebuild(&mut self, ctx: &mut Context<'_>, rebuild: Rebuild) {
        self.force(ctx, Forced::Rebuild(rebuild));
    }

    /// Returns true if this replica commits a membership without the voters that it names.
    pub(crate) fn is_rebuilding(&self) -> bool {
        matches!(self.forced, Some(Forced::Rebuild(_)))
    }

    /// Checks that this voter can continue without `lost`, the only other voter. It must be certain
    /// to hold every committed entry.
    ///
    /// # Errors
    /// [`NoOutliving`] with the reason it cannot.
    pub fn check_outliving(&self, lost: NodeId, marks: &mut dyn Marks) -> Result<(), NoOutliving> {
        let me = self.members.node(self.members.me());
        self.membership().changed(&MembershipChange::Outlive { node: lost }, self.head().next(), me)?;
        if me == lost || !self.votes() {
            return Err(NoOutliving::NotTheOther { node: me.get() });
        }
        // A pending change was committed if both voters held it. Other nodes may then be running
        // the new membership.
        let next = self.next_membership();
        if self.is_behind() || next.is_some_and(|next| !next.voters.contains(&me)) {
            return Err(NoOutliving::MayHaveLeft { node: lost.get() });
        }
        if let Some(op) = self.log.first_faulty_above(self.applied) {
            marks.hit(Mark::SurvivorLacks);
            return Err(NoOutliving::Lacks { op, node: lost.get() });
        }
        Ok(())
    }

    /// Starts a forced reconfiguration that removes `lost`, the only other voter. Repeating the
    /// call has no effect.
    pub(crate) fn force_out(&mut self, ctx: &mut Context<'_>, lost: NodeId) {
        self.force(ctx, Forced::Outlive(lost));
    }

    fn force(&mut self, ctx: &mut Context<'_>, order: Forced) {
        if self.forced.replace(order) == self.forced {
            return;
        }
        ctx.marks.hit(Mark::GoesOnAlone);
        self.members.become_sole_quorum();
        // No other voter is left to record this node's boot.
        self.start_voting(ctx);
        if self.is_raft() {
            self.count_votes(ctx);
            self.on_raft_durable(ctx);
        } else if self.leads() {
            self.acknowledge_own(ctx);
        } else {
            self.enter(ctx, self.next_view_of(self.members.me()));
        }
        self.settle(ctx);
    }

    /// Returns true if the replica may enter the next epoch. In a forced reconfiguration, the
    /// commit that ends the epoch must be durable first, so this writes the hard state if needed.
    /// After a restart no quorum could commit it again, and the operator may already have been told
    /// that it succeeded.
    pub(super) fn persist_forced_commit(&mut self, ctx: &mut Context<'_>) -> bool {
        if self.forced.is_some() && self.hard_state_commit < self.commit {
            self.write_hard_state(ctx, None);
        }
        self.forced.is_none() || !self.writes.iter().any(Write::is_hard_state)
    }

    /// Advances a forced reconfiguration: takes the lead, then proposes the membership without the
    /// lost voter once the view's initial log is committed.
    pub(super) fn advance_forced_reconfiguration(&mut self, ctx: &mut Context<'_>) {
        let Some(order) = &self.forced else { return };
        let me = self.members.me();
        let at = self.head().next();
        let next = match order {
            _ if !self.votes() => None,
            Forced::Outlive(lost) => self
                .membership()
                .changed(&MembershipChange::Outlive { node: *lost }, at, self.members.node(me))
                .ok(),
            Forced::Rebuild(rebuild) if rebuild.is_done(self.membership()) => None,
            Forced::Rebuild(rebuild) => {
                Some(self.membership().rebuilt(&rebuild.lost, at, self.members.node(me)))
            }
        };
        let Some(next) = next else {
            self.forced = None;
            return;
        };
        // A pending change may have started another epoch with the same two voters.
        self.members.become_sole_quorum();
        if self.is_raft() && (self.follows() || matches!(self.status, Status::Election(Election::Waiting))) {
            self.campaign(ctx, false);
        } else if !self.is_raft() && self.primary_of(self.view) != me {
            self.enter(ctx, self.next_view_of(me));
        } else if self.can_change(ctx.limits)
            && let Some(time) = self.next_timestamp(ctx.now, ctx.clock, ctx.timeouts)
        {
            self.propose_membership(ctx, time, &next);
        }
    }
}
