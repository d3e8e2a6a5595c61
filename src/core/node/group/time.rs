//! A group's time, when its log is ahead of the clocks.
//!
//! New events would be due by the log's time, and so fire early. Beyond [`CLOCK_JUMP_MAX`], the primary therefore
//! prepares no command and no wake-up, until the clocks return or an operator sets the log's time back.
//!
//! A timer is due by the timestamp that the next entry would get. If clocks jump back, timers that the log has
//! already passed thus do not wait for them.

use super::Group;
use crate::consensus::{ClusterClock, Context, Timeouts};
use crate::kernel::ChrApplication;
use crate::types::{CLOCK_JUMP_MAX, Nanos, Now, Timestamp};

impl<A: ChrApplication> Group<A> {
    /// Returns the timestamp for the next commands or wake-up, or `None` if they must wait for the clocks.
    pub(in crate::node) fn next_timestamp(
        &self,
        now: Now,
        clock: &ClusterClock,
        timeouts: &Timeouts,
    ) -> Option<Timestamp> {
        let time = self.replica.time(now, clock, timeouts)?;
        (!self.is_too_far(self.reached_time().since(time)))
            .then(|| time.max(self.replica.head_timestamp().next()))
    }

    /// Returns the latest time that the group is known to have had.
    pub(in crate::node) fn reached_time(&self) -> Timestamp {
        let idle_time = self.idle_time.filter(|(head, _)| *head == self.replica.head());
        idle_time.map_or(self.replica.head_timestamp(), |(_, time)| time)
    }

    pub(in crate::node) fn forget_reached_time(&mut self) {
        self.idle_time = None;
    }

    /// Compares the cluster's `time` with the group's. Call it at each heartbeat.
    pub(super) fn note_time(&mut self, time: Timestamp) {
        let reached = self.reached_time().max(time);
        self.idle_time = Some((self.replica.head(), reached));
        let lead = reached.since(time);
        self.ahead =
            if self.is_too_far(lead) { lead } else { self.replica.head_timestamp().next().since(time) };
    }

    pub(super) fn is_too_far(&self, lead: Nanos) -> bool {
        lead > CLOCK_JUMP_MAX && A::TIME_RESET.is_some_and(|schema| self.executor.schema() >= schema)
    }

    /// On the primary, sets the log's time back to the cluster's, unless the clocks' tolerance explains its lead.
    pub(in crate::node) fn reset_time(&mut self, ctx: &mut Context<'_>) {
        if self.halted.is_none()
            && !self.awaits_handshake()
            && self.replica.can_propose(ctx.limits)
            && let Some(time) = self.replica.time(ctx.now, ctx.clock, ctx.timeouts)
            && self.replica.head_timestamp().since(time) > ctx.timeouts.clock_tolerance.times(4)
        {
            self.replica.propose_time_reset(ctx, time);
            self.note_time(time);
        }
    }
}
