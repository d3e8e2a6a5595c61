//! Gray-failure detection: a primary that is reachable but cannot make progress steps down.
//!
//! Its heartbeats continue, so no other node can detect the failure (Huang et al., "Gray Failure:
//! The Achilles' Heel of Cloud-Scale Systems", HotOS'17). The timeouts bound how long clients wait,
//! but are long enough to ride out a disk stall.
//!
//! | Condition | Timeout |
//! |---|---|
//! | its oldest entry is not committed | `abdicate` |
//! | no majority of clocks agrees | `abdicate` |
//! | its disk completes no operation | `disk_patience` |
//! | no peer supplies the state that it has lost | `abdicate` |

use super::{Election, Phase, Replica, Status, ViewChange};
use crate::consensus::Context;
use crate::types::{Mark, Monotonic};

impl Replica {
    /// Steps down if this primary has had no clock quorum, or a stalled disk, for too long.
    /// `disk_owes_since` is the time since which the disk has completed no pending operation.
    /// Called at every heartbeat.
    pub fn check_health(
        &mut self,
        ctx: &mut Context<'_>,
        knows_time: bool,
        disk_owes_since: Option<Monotonic>,
    ) {
        if self.is_raft() {
            self.check_quorum(ctx);
        }
        let now = ctx.now.monotonic;
        let Status::Primary(primary) = &mut self.status else { return };
        primary.no_clock_quorum_since =
            if knows_time { None } else { primary.no_clock_quorum_since.or(Some(now)) };
        let lasts = |since: Option<Monotonic>, timeout| since.is_some_and(|at| now.since(at) >= timeout);
        let lacks_clock_quorum = lasts(primary.no_clock_quorum_since, ctx.timeouts.abdicate);
        let is_stalled = lasts(disk_owes_since, ctx.timeouts.disk_patience);
        if self.members.voters().len() == 1 || !(lacks_clock_quorum || is_stalled) {
            return;
        }
        ctx.marks.hit(if lacks_clock_quorum { Mark::ResignedWithoutTime } else { Mark::ResignedOverDisk });
        self.step_down(ctx);
        self.arm_progress_timer(ctx);
    }

    /// Steps down if this primary has waited too long for a peer's snapshot. The peers may be
    /// halted at a later event, which this primary cannot skip for them. Called at every heartbeat.
    pub(crate) fn check_state(&mut self, ctx: &mut Context<'_>, lacks_state: bool) {
        let now = ctx.now.monotonic;
        let Status::Primary(primary) = &mut self.status else { return };
        primary.awaiting_state_since = lacks_state.then(|| primary.awaiting_state_since.unwrap_or(now));
        let has_timed_out =
            primary.awaiting_state_since.is_some_and(|since| now.since(since) >= ctx.timeouts.abdicate);
        if has_timed_out && self.members.voters().len() > 1 {
            self.step_down(ctx);
            self.arm_progress_timer(ctx);
        }
    }

    /// Steps down as primary. Under VSR it asks for the next view. A Raft leader would win its own
    /// election, so it lets the followers stand first.
    pub(super) fn step_down(&mut self, ctx: &mut Context<'_>) {
        assert!(matches!(self.status, Status::Primary(_)), "only a primary steps down");
        ctx.marks.hit(Mark::Resigned);
        self.fall_silent(ctx);
        if !self.is_raft() {
            self.start_view_change(ctx);
        }
    }

    /// Stops participating in the current view. A Raft replica stops leading or campaigning.
    pub(super) fn fall_silent(&mut self, ctx: &mut Context<'_>) {
        assert!(!self.is_outside(), "only a replica that takes part leaves a view");
        if self.is_raft() {
            self.status = Status::Election(Election::Waiting);
            return self.arm_progress_timer(ctx);
        }
        let message = self.view_change_message(self.commit, &self.suffix_headers());
        self.status = Status::ViewChange(ViewChange { message, phase: Phase::Silent });
    }
}
