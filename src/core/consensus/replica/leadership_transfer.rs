//! Leadership transfer: the primary passes its role to a chosen voter (Raft thesis, 3.10).
//!
//! ```text
//! primary                         target                        other voters
//!    | stops preparing entries      |                              |
//!    | <------ PrepareOk(head) ---- |                              |
//!    | HandOver(w) ---------------> | ---------------------------> |   w: the target's next view
//!    | enters w                     | enters w                     | enters w
//!    | DoViewChange(w) -----------> | <--------- DoViewChange(w) - |   a normal view change follows
//! ```
//!
//! Safety does not depend on this module. `HandOver` has the same effect as a quorum of
//! `StartViewChange` messages, and the target chooses the log from a quorum like any new primary.
//! The view change is short because the target already holds the old primary's entire log. If the
//! target does not catch up in time, the primary resumes normal operation.
//!
//! A Raft leader sends `TimeoutNow` to the target instead, and leads until the target asks for its
//! vote.

use alloc::vec::Vec;

use super::{Primary, Replica, Status};
use crate::consensus::raft::RaftMessage;
use crate::consensus::{Context, Discard, VsrMessage};
use crate::types::{Mark, Monotonic, NodeId, View, usize_of};

/// The state of a leadership transfer on the primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeadershipTransfer {
    to: usize,
    /// Deadline for the target to catch up. Nothing is prepared meanwhile.
    until: Monotonic,
    /// End of the backoff after the target failed to catch up in time. It keeps repeated operator
    /// requests from blocking the group.
    backoff_until: Option<Monotonic>,
    /// True once `TimeoutNow` was sent.
    is_told: bool,
}

/// The reason a leadership transfer was not started.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NoHandOver {
    /// The target is not a voter.
    NoVoter,
    /// The target is already the primary.
    Leads,
    /// A membership change is in progress.
    Changing,
    /// The target has sent no recent heartbeat and may be dead.
    Silent,
    /// The target lacks more ops than can be in flight to it.
    Lags {
        /// Number of ops that it lacks.
        ops: u64,
    },
    /// The previous attempt timed out, and its backoff has not ended.
    Rests,
}

impl Replica {
    /// Starts a leadership transfer to `node`, which completes once that node holds the entire log.
    pub fn transfer_leadership(&mut self, ctx: &mut Context<'_>, node: NodeId) -> Result<(), NoHandOver> {
        let now = ctx.now.monotonic;
        let to = self.members.index(node).filter(|index| self.members.is_voter(*index));
        let to = to.ok_or(NoHandOver::NoVoter)?;
        if to == self.members.me() {
            return Err(NoHandOver::Leads);
        }
        if self.ends_epoch() {
            return Err(NoHandOver::Changing);
        }
        let lacks = self.head().above(self.acknowledged_by(node).unwrap_or_default());
        if lacks > u64::from(ctx.limits.pipeline_entries_max) {
            ctx.marks.hit(Mark::HandOverTooEarly);
            return Err(NoHandOver::Lags { ops: lacks });
        }
        if !ctx.is_alive(node) {
            return Err(NoHandOver::Silent);
        }
        let Status::Primary(primary) = &mut self.status else { return Err(NoHandOver::NoVoter) };
        match primary.transfer {
            Some(LeadershipTransfer { backoff_until: Some(until), .. }) if now < until => {
                return Err(NoHandOver::Rests);
            }
            // This transfer is already running. Keep its deadline.
            Some(LeadershipTransfer { to: known, backoff_until: None, .. }) if known == to => {}
            _ => {
                let until = now.after(ctx.timeouts.view_change);
                primary.transfer =
                    Some(LeadershipTransfer { to, until, backoff_until: None, is_told: false });
                self.prepare_head_again(ctx, to);
            }
        }
        self.advance_leadership_transfer(ctx);
        Ok(())
    }

    /// Transfers leadership to any eligible voter before the node shuts down. The other voters are
    /// tried in order, starting at index `first` modulo their number.
    pub(crate) fn transfer_to_any(&mut self, ctx: &mut Context<'_>, first: u32) {
        if !self.leads() || self.is_transferring_leadership() {
            return;
        }
        let mut others: Vec<NodeId> = self.members.voters().to_vec();
        others.retain(|voter| *voter != self.members.node(self.members.me()));
        let Some(first) = usize_of(first.into()).checked_rem(others.len()) else { return };
        others.rotate_left(first);
        // A voter that is not eligible now may be on a later call.
        others.into_iter().any(|node| self.transfer_leadership(ctx, node).is_ok());
    }

    /// Resends the head's `Prepare`. Its acknowledgement may have been lost, and once everything is
    /// committed only a `Prepare` makes the backup repeat it.
    fn prepare_head_again(&mut self, ctx: &mut Context<'_>, to: usize) {
        if self.is_raft() {
            return self.probe(ctx, to);
        }
        let Some(entry) = self.log.entry(self.log.head_op()) else { return };
        let view = self.view;
        let commit = self.commit();
        self.send(ctx, to, VsrMessage::Prepare { view, commit, entry });
    }

    /// Returns true while a leadership transfer blocks new entries.
    pub(super) fn is_transferring_leadership(&self) -> bool {
        matches!(&self.status, Status::Primary(primary)
            if primary.transfer.is_some_and(|transfer| transfer.backoff_until.is_none()))
    }

    /// Completes the transfer once the target holds the entire log, or aborts it at the deadline.
    pub(super) fn advance_leadership_transfer(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.monotonic;
        let Status::Primary(primary) = &self.status else { return };
        let Some(LeadershipTransfer { to, until, backoff_until: None, is_told }) = primary.transfer else {
            return;
        };
        if self.leads() && primary.acknowledged[to] >= self.head() && !is_told {
            ctx.marks.hit(Mark::HandedOver);
            if self.is_raft() {
                return self.send_timeout_now(ctx, to);
            }
            let view = self.next_view_of(to);
            for voter in self.members.others().filter(|index| self.members.is_voter(*index)) {
                self.send(ctx, voter, VsrMessage::HandOver { view });
            }
            self.enter(ctx, view);
        } else if now >= until {
            ctx.marks.hit(Mark::HandOverGivenUp);
            let backoff_until = Some(now.after(ctx.timeouts.view_change.times(BACKOFF_FACTOR)));
            if let Status::Primary(primary) = &mut self.status {
                primary.transfer = Some(LeadershipTransfer { to, until, backoff_until, is_told });
            }
        }
    }

    fn send_timeout_now(&mut self, ctx: &mut Context<'_>, to: usize) {
        assert!(self.members.is_voter(to), "only a voter is asked to lead");
        self.send_raft(ctx, to, RaftMessage::TimeoutNow { term: self.view });
        if let Status::Primary(Primary { transfer: Some(transfer), .. }) = &mut self.status {
            transfer.is_told = true;
            transfer.until = transfer.until.max(ctx.now.monotonic.after(ctx.timeouts.resend));
        }
    }

    /// Returns the deadline of the running transfer.
    pub(super) fn hand_over_deadline(&self) -> Option<Monotonic> {
        let Status::Primary(primary) = &self.status else { return None };
        primary.transfer.filter(|transfer| transfer.backoff_until.is_none()).map(|transfer| transfer.until)
    }

    /// Returns the first view after the current one in which `voter` is the primary.
    pub(super) fn next_view_of(&self, voter: usize) -> View {
        assert!(self.members.is_voter(voter), "only a voter leads a view");
        let mut view = self.view.next();
        while self.primary_of(view) != voter {
            view = view.next();
        }
        view
    }

    /// Handles `HandOver` by entering the view that the old primary names.
    pub(super) fn on_hand_over(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        view: View,
    ) -> Result<(), Discard> {
        if view <= self.view {
            return Err(Discard::OldView);
        }
        if !self.members.is_voter(from) || !self.votes() {
            return Err(Discard::OutOfPlace);
        }
        ctx.marks.hit(Mark::HandOverFollowed);
        self.enter(ctx, view);
        Ok(())
    }
}

/// Backoff after an aborted transfer, as a multiple of the time for which it blocked the group.
const BACKOFF_FACTOR: u64 = 4;
