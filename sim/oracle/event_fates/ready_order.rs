//! Computes the position at which each event becomes ready, from the commands and wake-ups in the
//! log alone (`FireOnce`).

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::job_state::Singletons;

/// The expected ready sequence of one topic.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadyOrder {
    /// The due times and offsets of the scheduled events.
    scheduled: SortedSet<(u64, u64)>,
    /// The due time of each scheduled event, by offset.
    due: SortedMap<u64, u64>,
    next_seq: u64,
    /// The number of positions that restores have left unused.
    skipped: u64,
    /// The positions and offsets that `take_new` has not returned yet.
    new: Vec<(u64, u64)>,
    pub(super) singletons: Singletons,
}

impl ReadyOrder {
    /// Accepts or reschedules an event. If it is due, it becomes ready at once.
    pub(super) fn set_due(&mut self, offset: u64, due: u64, now: u64) {
        self.remove(offset);
        if due <= now {
            return self.make_ready(offset);
        }
        self.scheduled.insert((due, offset));
        self.due.insert(offset, due);
    }

    /// Leaves the positions below `seq` unused.
    pub(super) fn skip_to(&mut self, seq: u64) {
        self.skipped += seq.saturating_sub(self.next_seq);
        self.next_seq = self.next_seq.max(seq);
    }

    pub(super) fn next_seq(&self) -> u64 {
        self.next_seq
    }

    pub(super) fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Returns the number of scheduled events.
    pub(super) fn scheduled(&self) -> u64 {
        self.scheduled.len() as u64
    }

    /// Returns the due time of an event that is still scheduled.
    pub(super) fn due_of(&self, offset: u64) -> Option<u64> {
        self.due.get(&offset).copied()
    }

    /// Removes an event from the schedule, if it is there.
    pub(super) fn remove(&mut self, offset: u64) {
        if let Some(due) = self.due.remove(&offset) {
            self.scheduled.remove(&(due, offset));
        }
    }

    /// Makes the events that are due by `now` ready, up to the position `below`.
    pub(super) fn wake(&mut self, now: u64, below: u64) {
        while let Some(&(_, offset)) = self.scheduled.first().filter(|(due, _)| *due <= now)
            && self.next_seq < below
        {
            self.remove(offset);
            self.make_ready(offset);
        }
    }

    /// Returns the position and the offset of each event that became ready since the last call.
    pub(super) fn take_new(&mut self) -> Vec<(u64, u64)> {
        std::mem::take(&mut self.new)
    }

    fn make_ready(&mut self, offset: u64) {
        if self.singletons.skips(offset, self.next_seq) {
            return;
        }
        self.new.push((self.next_seq, offset));
        self.next_seq += 1;
    }
}
