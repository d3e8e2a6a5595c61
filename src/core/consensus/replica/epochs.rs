//! Membership changes (reconfiguration, VRR section 7), committed through the group's own log.
//!
//! 1. The primary prepares a membership entry. It is the last entry of its epoch, so nothing is
//!    prepared after it.
//! 2. The entry commits once majorities of both the old and the new voters hold it. Both epochs
//!    therefore share every commit.
//! 3. A replica that knows of the commit and holds the log up to it enters the first view of the
//!    next epoch. That view's log is already known, so no view change is needed. Later views of the
//!    epoch start with a normal view change.
//!
//! A replica cannot act on a message from a later epoch, because it does not know that epoch's
//! members. It requests the missing entries and follows the log into the epoch. A joining node does
//! the same, starting from the genesis.
//!
//! The epoch is the upper bits of the view number, so hard states, messages and fencing tokens compare correctly
//! without knowing of epochs. One entry can promote a learner and remove a voter: both majorities hold it, so a
//! replacement needs no intermediate step.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Backup, Beat, Election, Primary, Replica, Status, Term, ViewChangeRequest};
use crate::codec;
use crate::consensus::{Context, Limits, VsrMessage};
use crate::types::{
    EntryKind, Majority, Mark, Marks, Membership, MembershipChange, MembershipError, Monotonic, NodeId, Op,
    Quorums, Timestamp, View, u64_of,
};

/// A peer that is in a later epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerAhead {
    pub(super) node: NodeId,
    view: View,
    /// The heartbeat from the primary of the latest view known to have started in that epoch. It is
    /// kept because the primary will not repeat it.
    beat: Option<(NodeId, Beat)>,
}

/// The reason a membership change was not proposed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NotNow {
    /// Another change is in progress, the pipeline is full, or the log with which the view started
    /// is not committed yet.
    Busy,
    /// The learner to be promoted lags too far behind.
    Lags {
        /// Number of ops that it lacks.
        ops: u64,
    },
    /// A future voter lacks part of the group's retained history, or only a departing node is known
    /// to have all of it.
    Lacks {
        /// The node that lacks history, or the departing node.
        node: NodeId,
    },
    /// Too few of the future voters are reachable to form a majority.
    Silent {
        /// The unreachable nodes, ascending.
        nodes: Vec<NodeId>,
    },
    /// The change is invalid.
    Refused(MembershipError),
}

impl Replica {
    /// Returns the group's membership as this replica knows it.
    pub fn membership(&self) -> &Membership {
        self.members.membership()
    }

    /// Returns true if this node is a voter.
    pub fn votes(&self) -> bool {
        self.members.is_voter(self.members.me())
    }

    /// Returns true if this node is not a member, or is a new voter that does not participate yet.
    pub fn is_outside(&self) -> bool {
        matches!(self.status, Status::Outside)
    }

    /// Returns the op up to which a member's log is known to be durable. Returns `None` unless this
    /// replica is the primary.
    pub fn acknowledged_by(&self, node: NodeId) -> Option<Op> {
        let Status::Primary(primary) = &self.status else { return None };
        let index = self.members.index(node)?;
        // A lost acknowledgement is not repeated once everything is committed, but heartbeats carry
        // the same information.
        let acknowledged = primary.acknowledged[index].max(self.complete[index]);
        Some(if index == self.members.me() { self.log.durable_to() } else { acknowledged })
    }

    /// Returns true if the member is known to hold the retained history up to `least`, with no gap
    /// after it.
    fn has_full_history(&self, node: NodeId, least: Op) -> bool {
        match self.members.index(node) {
            Some(index) if index == self.members.me() => self.complete_to() >= least && !self.has_gap(),
            Some(index) => self.complete[index] >= least && !self.gaps.contains(&index),
            None => false,
        }
    }

    /// Proposes a membership change as the next entry and returns its op.
    pub fn change_membership(
        &mut self,
        ctx: &mut Context<'_>,
        timestamp: Timestamp,
        change: &MembershipChange,
    ) -> Result<Op, NotNow> {
        let primary = self.members.node(self.members.me());
        let next = self.membership().changed(change, self.head().next(), primary).map_err(NotNow::Refused)?;
        if !self.can_change(ctx.limits) {
            return Err(NotNow::Busy);
        }
        if next.voters != self.membership().voters
            && let Err(refusal) = self
                .may_vote(&next.voters, ctx.limits)
                .and_then(|()| self.check_majority_alive(&next.voters, ctx))
        {
            ctx.marks.hit(match refusal {
                NotNow::Lags { .. } => Mark::PromotionTooEarly,
                NotNow::Silent { .. } => Mark::ChangeWaitsForMajority,
                NotNow::Busy | NotNow::Lacks { .. } | NotNow::Refused(_) => Mark::ChangeWaitsForHistory,
            });
            return Err(refusal);
        }
        Ok(self.propose_membership(ctx, timestamp, &next))
    }

    pub(super) fn propose_membership(
        &mut self,
        ctx: &mut Context<'_>,
        timestamp: Timestamp,
        next: &Membership,
    ) -> Op {
        assert!(self.can_change(ctx.limits), "a view commits its first log before it changes the members");
        assert!(next.at == self.head().next(), "a membership names the op of its entry");
        assert!(next.epoch == self.membership().epoch.next(), "a change leads to the next epoch");
        let payload = Bytes::from(codec::encode(next));
        self.propose_entry(ctx, timestamp, EntryKind::Membership, payload)
    }

    /// Checks that `next` may become the voters. Each new voter must know that it is a member, and
    /// hold the log except for entries that may be in flight. No retained history may leave the
    /// group with a departing node.
    fn may_vote(&self, next: &[NodeId], limits: &Limits) -> Result<(), NotNow> {
        let head = self.head();
        let in_flight = u64::from(limits.pipeline_entries_max);
        // Entries that this log has dropped are not in flight: the voter would need a snapshot for
        // them.
        let begins = self.membership().at.max(self.log.base_op());
        let least = Op::new(head.get().saturating_sub(in_flight)).max(begins);
        let is_new = |voter: &&NodeId| !self.membership().voters.contains(voter);
        for voter in next.iter().filter(is_new) {
            let acknowledged = self.acknowledged_by(*voter).unwrap_or_default();
            if acknowledged < least {
                return Err(NotNow::Lags { ops: head.above(acknowledged) });
            }
            if !self.has_full_history(*voter, least) {
                return Err(NotNow::Lacks { node: *voter });
            }
        }
        let me = self.members.node(self.members.me());
        let is_kept = if next.contains(&me) {
            self.has_full_history(me, least)
        } else {
            next.iter().any(|voter| self.has_full_history(*voter, least))
        };
        if is_kept { Ok(()) } else { Err(NotNow::Lacks { node: me }) }
    }

    /// Checks that a majority of `next` is alive. The membership entry cannot be revoked and
    /// nothing may follow it, so without that majority the group would stall until a node returns.
    /// An example is removing a live voter out of three while another is dead.
    fn check_majority_alive(&self, next: &[NodeId], ctx: &Context<'_>) -> Result<(), NotNow> {
        let me = self.members.node(self.members.me());
        let is_silent = |voter: &NodeId| *voter != me && !ctx.is_alive(*voter);
        let nodes: Vec<NodeId> = next.iter().copied().filter(is_silent).collect();
        let is_majority =
            u64_of(next.len() - nodes.len()) >= u64::from(Quorums::of(next.len()).replication());
        if is_majority { Ok(()) } else { Err(NotNow::Silent { nodes }) }
    }

    /// Returns true if the primary may propose a membership change. Entries from earlier views must
    /// be committed first (Ongaro, "bug in single-server membership changes", raft-dev 2015).
    pub(super) fn can_change(&self, limits: &Limits) -> bool {
        let Status::Primary(primary) = &self.status else { return false };
        self.can_append(limits) && self.commit >= primary.read_rounds.began_with()
    }

    /// Returns true if the group is known to be in a later epoch.
    pub(super) fn is_behind(&self) -> bool {
        self.ahead.is_some_and(|ahead| ahead.view.epoch() > self.view.epoch())
    }

    /// Returns true if the log has a membership entry that ends this epoch. Nothing may be proposed
    /// until it is committed.
    pub(super) fn ends_epoch(&self) -> bool {
        self.pending_membership().is_some()
    }

    /// Returns the op of the entry that ends this epoch. Only Raft's no-ops may follow it.
    pub(super) fn pending_membership(&self) -> Option<Op> {
        let ops = (self.commit.get()..=self.log.head_op().get()).rev().map(Op::new);
        let last = ops.map_while(|op| self.log.header(op)).find(|header| !header.is_noop())?;
        (last.kind() == EntryKind::Membership && last.op() > self.membership().at).then(|| last.op())
    }

    /// Returns the membership of the next epoch, if its entry is in the log and intact.
    pub(crate) fn next_membership(&self) -> Option<Membership> {
        self.membership_at(self.pending_membership()?)
    }

    /// Returns the majority of the next epoch's voters, which must also acknowledge the head if the
    /// head is a membership entry.
    pub(super) fn next_majority(&self) -> Option<Majority> {
        let next = self.next_membership()?;
        Some(if self.is_rebuilding() { self.members.majority() } else { self.members.majority_of(&next) })
    }

    /// Decodes the membership entry at `op`. Returns `None` for another kind of entry or a missing
    /// payload.
    pub(super) fn membership_at(&self, op: Op) -> Option<Membership> {
        let entry = self.log.entry(op).filter(|entry| entry.header().kind() == EntryKind::Membership)?;
        match codec::decode(entry.payload()) {
            Ok(membership) => Some(membership),
            Err(error) => panic!("group {} op {op}: invalid membership: {error}", self.init.group),
        }
    }

    /// Returns the first op from the commit up to `op` that ends the current epoch, or `op` if
    /// there is none.
    pub(super) fn end_of_epoch(&self, op: Op) -> Op {
        if self.commit > self.membership().at && self.makes_a_membership(self.commit) {
            return self.commit;
        }
        let mut below = (self.commit.next().get()..op.get()).map(Op::new);
        below.find(|op| self.makes_a_membership(*op)).unwrap_or(op)
    }

    fn makes_a_membership(&self, op: Op) -> bool {
        self.log.header(op).is_some_and(|header| header.kind() == EntryKind::Membership)
    }

    /// Enters the next epoch if the entry that ends the current one is committed.
    pub(super) fn advance_epoch(&mut self, ctx: &mut Context<'_>) {
        while self.commit > self.membership().at && self.makes_a_membership(self.commit) {
            let Some(next) = self.membership_at(self.commit) else { return };
            assert!(next.at == self.commit, "an epoch starts at the entry of its membership");
            if !self.persist_forced_commit(ctx) {
                return;
            }
            self.broadcast_epoch_end(ctx);
            self.enter_epoch(ctx, next);
        }
    }

    /// On the primary, broadcasts the committed membership entry. No later `Prepare` would carry
    /// that commit.
    fn broadcast_epoch_end(&self, ctx: &mut Context<'_>) {
        if !self.leads() {
            return;
        }
        let Some(entry) = self.log.entry(self.commit) else { return };
        let log_view = if self.is_raft() { View::default() } else { self.log_view };
        let message = VsrMessage::Entries { log_view, commit: self.commit(), entries: vec![entry] };
        self.send_to_others(ctx, &message);
    }

    /// Enters the first view of an epoch. That view's log is the committed log of this replica.
    pub(super) fn enter_epoch(&mut self, ctx: &mut Context<'_>, membership: Membership) {
        ctx.marks.hit(Mark::EpochEntered);
        let has_voted = self.votes() && !self.waits_to_vote;
        self.take_membership(membership);
        self.waits_to_vote = self.votes() && !has_voted;
        let view = self.membership().first_view;
        self.view = view;
        self.log_view = view;
        self.term = Term::led_by(self.primary_of(view));
        let cut = self.drop_stale_noops(ctx);
        self.apply_later_heartbeats(ctx.marks);
        self.status = if self.waits_to_vote {
            Status::Outside
        } else if self.members.takes_part(self.members.me()) {
            self.status_in_first_view(ctx.now.monotonic)
        } else {
            ctx.marks.hit(Mark::LeftOut);
            Status::Outside
        };
        self.write_hard_state(ctx, cut);
        self.timers.resend = None;
        self.arm_progress_timer(ctx);
        self.follow(ctx);
        self.resume_repair(ctx);
    }

    /// Resumes the repair of missing payloads once the replica has its role in a new epoch.
    ///
    /// A restart can find a committed payload corrupt. The replica enters later epochs without it,
    /// and no message of the group points at a gap below the commit, so only the resend timer gets
    /// it repaired. A primary accepts no entries from its peers, so it gives up its view instead.
    fn resume_repair(&mut self, ctx: &mut Context<'_>) {
        if self.missing().is_none() {
            return;
        }
        if matches!(self.status, Status::Primary(_)) {
            self.step_down(ctx);
            self.arm_progress_timer(ctx);
        }
        self.schedule_resend(ctx);
    }

    /// Applies the saved heartbeats of peers that reached this epoch earlier. They report what
    /// those peers have on disk, and an idle group will not repeat them.
    fn apply_later_heartbeats(&mut self, marks: &mut dyn Marks) {
        for (node, beat) in core::mem::take(&mut self.later_heartbeats) {
            if let Some(member) = self.members.index(node) {
                self.note_released(member, beat.released, marks);
                self.note_complete(member, &beat);
            }
            if beat.view.epoch() > self.view.epoch() {
                self.later_heartbeats.insert(node, beat);
            }
        }
    }

    pub(super) fn status_in_first_view(&self, now: Monotonic) -> Status {
        // Committed entries may have brought a waiting Raft voter into a later term.
        if self.is_raft() && self.view > self.membership().first_view {
            Status::Election(Election::Waiting)
        } else if self.primary_of(self.view) == self.members.me() {
            Status::Primary(Primary::new(self.commit, self.log.head_op(), self.members.len(), now))
        } else {
            Status::Backup(Backup::new(now))
        }
    }

    /// Returns true if this replica has become a voter but may not act as one until a quorum has
    /// recorded its node's boot.
    ///
    /// A node that was not a voter when it booted did not have to prove that its disk is intact.
    /// The same holds for a node whose disk was wiped and formatted again to join.
    pub fn waits_to_vote(&self) -> bool {
        self.waits_to_vote
    }

    /// Starts participating as a voter. The node calls this once a quorum of the voters has
    /// recorded its boot.
    pub fn start_voting(&mut self, ctx: &mut Context<'_>) {
        if !core::mem::take(&mut self.waits_to_vote) {
            return;
        }
        assert!(self.votes(), "only a voter waits to vote");
        self.status = self.status_in_first_view(ctx.now.monotonic);
        self.arm_progress_timer(ctx);
        // The primary's heartbeat may have come during the wait, and an idle group does not repeat it.
        if let Some((from, beat)) = self.last_heartbeat.filter(|(_, beat)| beat.view >= self.view) {
            ctx.marks.hit(Mark::NewVoterIsLate);
            self.handle_heartbeat(ctx, from, beat);
        }
        self.resume_repair(ctx);
        self.advance_durable(ctx);
    }

    /// Moves to the view of the peer that was ahead if this replica has reached its epoch.
    /// Otherwise requests more entries.
    fn follow(&mut self, ctx: &mut Context<'_>) {
        let Some(ahead) = self.ahead else { return };
        if ahead.view.epoch() > self.view.epoch() {
            return self.request_missing(ctx);
        }
        self.ahead = None;
        if let Some((primary, beat)) = ahead.beat {
            self.handle_heartbeat(ctx, primary, beat);
        }
    }

    /// Switches to `membership` and moves the per-member state to the new indexes.
    fn take_membership(&mut self, membership: Membership) {
        let members = self.members.succeeded_by(membership);
        // A former member that returns may have dropped its replica since it last reported.
        let before = |index: usize| {
            let is_same = |old: &usize| {
                index == members.me() || self.members.takes_part(*old) || !members.takes_part(index)
            };
            self.members.index(members.node(index)).filter(is_same)
        };
        let released = |index| before(index).map_or(Op::GENESIS, |index| self.released[index]);
        self.released = (0..members.len()).map(released).collect();
        let left = |index: &usize| before(*index).is_some_and(|index| self.left_behind.contains(&index));
        self.left_behind = (0..members.len()).filter(left).collect();
        let complete = |index| before(index).map_or(Op::GENESIS, |index| self.complete[index]);
        self.complete = (0..members.len()).map(complete).collect();
        let has_gap = |index: &usize| before(*index).is_some_and(|index| self.gaps.contains(&index));
        self.gaps = (0..members.len()).filter(has_gap).collect();
        self.view_change_requests = vec![ViewChangeRequest::default(); members.len()];
        self.members = members;
    }

    /// Notes that `node` mentioned a view of a later epoch, and schedules a repair request.
    pub(super) fn on_later_epoch(
        &mut self,
        ctx: &mut Context<'_>,
        node: NodeId,
        view: View,
        beat: Option<Beat>,
    ) {
        ctx.marks.hit(Mark::LaterEpochHeardOf);
        let known = self.ahead;
        let before = known.and_then(|known| known.beat);
        // A StartViewChange for a view that may never start must not displace a primary's
        // heartbeat.
        let led = beat.filter(|beat| beat.leads).map(|beat| (node, beat));
        let led = led.filter(|(_, beat)| before.is_none_or(|(_, known)| known.view <= beat.view));
        let is_news = known.is_none_or(|known| {
            known.view < view || (known.view == view && (led.is_some() || known.beat.is_none()))
        });
        let beat = led.or(before);
        self.ahead = Some(match known {
            Some(known) if !is_news => PeerAhead { beat, ..known },
            Some(_) | None => PeerAhead { node, view, beat },
        });
        self.schedule_resend(ctx);
    }
}

impl VsrMessage {
    /// Returns the view that the sender is in or asks for, if the message has one.
    pub(super) fn view(&self) -> Option<View> {
        match self {
            Self::Prepare { view, .. }
            | Self::PrepareOk { view, .. }
            | Self::StartViewChange { view }
            | Self::HandOver { view }
            | Self::StartView { view, .. }
            | Self::ConfirmView { view, .. }
            | Self::ViewConfirmed { view, .. } => Some(*view),
            Self::DoViewChange(message) => Some(message.view),
            Self::RequestEntries { .. }
            | Self::Covered { .. }
            | Self::Entries { .. }
            | Self::RequestReadIndex { .. }
            | Self::ReadIndex { .. } => None,
        }
    }
}
