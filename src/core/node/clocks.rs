//! Decides when a node follows a large jump of its wall clock.
//!
//! The monotonic clock shows that the time has not passed, so the node keeps its earlier time. It follows the jump
//! only on an operator's request, or on evidence that the earlier time was the wrong one.

use super::io::NodeEffects;
use super::{Lifecycle, Node};
use crate::kernel::ChrApplication;
use crate::types::{CLOCK_JUMP_MAX, Marks, Nanos, Now, Timestamp};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Returns the size of a jump forward that waits for an operator.
    pub fn held_jump(&self) -> Option<Nanos> {
        A::TIME_RESET.map(|_| self.clock.lead()).filter(|lead| *lead > CLOCK_JUMP_MAX)
    }

    /// Returns the time of the last step, without a jump that the node has not followed.
    pub fn followed_time(&self) -> Now {
        self.now
    }

    /// Follows a held jump that ends at the time of the other voters, or that brings the node nearer to a time
    /// that a group has reached and the node lags far behind.
    pub(super) fn follow_confirmed_jump(&mut self) {
        let Some(jump) = self.held_jump() else { return };
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let kept = Timestamp::from_nanos(self.now.wall.as_nanos());
        let shown = kept.after(jump);
        let is_confirmed = running.groups.iter().any(|group| {
            let agreed = group.replica.time(self.now, running.heartbeats.clock(), &self.config.timeouts);
            let is_agreed = agreed.is_some_and(|time| shown.since(time) <= CLOCK_JUMP_MAX);
            let lag = group.reached_time().since(kept);
            is_agreed || (lag > CLOCK_JUMP_MAX && shown.since(group.reached_time()) < lag)
        });
        if is_confirmed && self.clock.has_persisted(self.config.timeouts.patience()) {
            self.now = self.clock.accept().expect("a jump is held");
        }
    }

    /// Takes the wall clock as right, and sets back the time of each log that this node leads, if it is ahead.
    pub(super) fn accept_clock(&mut self, effects: &mut NodeEffects) {
        self.now = self.clock.accept().unwrap_or(self.now);
        for index in 0..self.groups().len() {
            let id = self.groups()[index].id();
            let least = self.least_schema(id).and_then(|(_, schema)| schema);
            let active = self.groups()[index].executor().schema();
            let may_reset = A::TIME_RESET.is_some() && least.max(Some(active)) >= A::TIME_RESET;
            self.with_group(id, effects, |group, ctx| {
                group.forget_reached_time();
                if may_reset {
                    group.reset_time(ctx);
                }
            });
        }
    }
}
