//! Gray failure: a primary that hears and is heard, and is of no use. Its heartbeats go on, so nobody else can tell; it gives
//! the view up itself, and quickly enough that nothing waits for it for ever, slowly enough that a stall of a disk is
//! waited for (Huang et al., "Gray Failure: The Achilles' Heel of Cloud-Scale Systems", HotOS'17).
//!
//! | what does not go on | for how long |
//! |---|---|
//! | its oldest entry is not committed | `abdicate` |
//! | no majority of clocks agrees | `abdicate` |
//! | its disk completes nothing | `disk_patience` |
//! | no peer gives it the state that it has lost | `abdicate` |

use super::{Phase, Status, ViewChange, VsrNode};
use crate::consensus::StepContext;
use crate::types::{Mark, Monotonic};

impl VsrNode {
    /// A primary that does not know the time, or whose disk has owed it something since `disk_owes_since`, gives its view
    /// up after a while. Asked with every heartbeat.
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

    /// So does one that cannot go on without a snapshot of a peer: they may stand still over a later event, which it cannot skip for
    /// them. Asked with every heartbeat.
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

    /// Gives the view up, and says nothing in it any more.
    pub(super) fn resign(&mut self, turn: &mut StepContext<'_>) {
        turn.marks.hit(Mark::Resigned);
        self.fall_silent();
        self.wish(turn);
    }

    /// Says nothing in this view any more.
    pub(super) fn fall_silent(&mut self) {
        let message = self.view_change_message(self.commit, &self.suffix_headers());
        self.status = Status::ViewChange(ViewChange { message, phase: Phase::Silent });
    }
}
