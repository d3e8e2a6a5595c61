//! Holds the commands that the application screens, until the primary has applied its whole log.
//!
//! They then lead the next entry, so the application sees exactly the state that they will meet. Meanwhile the primary
//! prepares at most one wake-up and no other work. That delays other commands by two commits at most.

use super::Group;
use super::queue::Queue;
use crate::consensus::Limits;
use crate::kernel::ChrApplication;
use crate::types::Timestamp;

#[derive(Clone, Debug, Default)]
pub(super) struct Screening {
    pub queue: Queue,
    /// True if a wake-up has gone before the queued commands. Timers that are always due would otherwise starve them.
    has_yielded: bool,
}

impl Screening {
    pub(super) fn is_waiting(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn holds_timers(&self) -> bool {
        self.has_yielded
    }

    pub(super) fn note_wakeup(&mut self) {
        self.has_yielded = self.is_waiting();
    }
}

impl<A: ChrApplication> Group<A> {
    pub(super) fn has_applied_head(&self) -> bool {
        self.executor.applied() == self.replica.head()
    }

    /// Screens one batch, and moves it to the front of the queue. The caller must prepare the next entry at `time`.
    pub(super) fn screen(&mut self, limits: &Limits, time: Timestamp) {
        assert!(self.has_applied_head(), "no entry comes between a screened command and the state");
        let mut commands = self.screening.queue.take_commands(limits);
        self.executor.screen(&mut commands, time);
        self.queue.prepend(commands);
        self.screening.has_yielded = false;
    }
}
