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

use super::{Phase, Status, ViewChange, VsrNode};
use crate::consensus::StepContext;
use crate::types::{Mark, Monotonic};

impl VsrNode {
    /// Steps down if this primary has had no clock quorum, or a stalled disk, for too long.
    /// `disk_owes_since` is the time since which the disk has completed no pending operation.
    /// Called at every heartbeat.
    pub fn judge_own_use(
        &mut self,
        turn: &mut StepContext<'_>,
        knows_time: bool,
        disk_owes_since: Option<Monotonic>,
    ) {
        let now = turn.now.monotonic;
        let Status::Primary(primary) = &mut self.status else { return };
        primary.timeless_since = if knows_time { None } else { primary.timeless_since.or(Some(now)) };
        let lasts = |since: Option<Monotonic>, patience| since.is_some_and(|at| now.since(at) >= patience);
        let is_timeless = lasts(primary.timeless_since, turn.timeouts.abdicate);
        let is_stalled = lasts(disk_owes_since, turn.timeouts.disk_patience);
        if self.members.voters().len() == 1 || !(is_timeless || is_stalled) {
            return;
        }
        turn.marks.hit(if is_timeless { Mark::ResignedWithoutTime } else { Mark::ResignedOverDisk });
        self.resign(turn);
        self.arm_patience(turn);
    }

    /// Steps down if this primary has waited too long for a peer's snapshot. The peers may be
    /// halted at a later event, which this primary cannot skip for them. Called at every heartbeat.
    pub fn judge_own_state(&mut self, turn: &mut StepContext<'_>, lacks_state: bool) {
        let now = turn.now.monotonic;
        let Status::Primary(primary) = &mut self.status else { return };
        primary.stateless_since = lacks_state.then(|| primary.stateless_since.unwrap_or(now));
        let is_in_vain =
            primary.stateless_since.is_some_and(|since| now.since(since) >= turn.timeouts.abdicate);
        if is_in_vain && self.members.voters().len() > 1 {
            self.resign(turn);
            self.arm_patience(turn);
        }
    }

    /// Steps down as primary and asks for the next view.
    pub(super) fn resign(&mut self, turn: &mut StepContext<'_>) {
        turn.marks.hit(Mark::Resigned);
        self.fall_silent();
        self.wish(turn);
    }

    /// Stops participating in the current view.
    pub(super) fn fall_silent(&mut self) {
        let message = self.view_change_message(self.commit, &self.suffix_headers());
        self.status = Status::ViewChange(ViewChange { message, phase: Phase::Silent });
    }
}
