//! Topic deletion: frees a partition's state in batches, one for each log entry.
//!
//! The partition is unreachable by name from the start, so a new topic may already use the name.

use crate::events::BATCH_MAX;
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::answer::EventsAnswer;
use crate::events::group::Moment;
use crate::events::partition::Partition;
use chronon_core::types::u64_of;

impl Partition {
    /// Stops the partition's schedule and grants, and starts to free its state.
    pub(in crate::events) fn close(&mut self, moment: Moment, agenda: &mut Agenda) -> EventsAnswer {
        let topic = self.number;
        if let Some(at) = self.schedule.next() {
            agenda.clear(at, Alarm::Due { topic });
        }
        self.clear_retain_alarm(agenda);
        self.forget_schedules(agenda);
        let dead = self.present().map(|(_, group)| u64_of(group.counts().dead)).sum();
        let answer = EventsAnswer::Closed { scheduled: self.schedule.len(), ready: self.backlog.len(), dead };
        self.forget_cold_rows(agenda);
        self.set_close_alarm(moment, agenda);
        answer
    }

    /// Frees one batch after the `Close` alarm has fired. Sets the alarm again unless nothing is
    /// left.
    pub(in crate::events) fn close_further(&mut self, moment: Moment, agenda: &mut Agenda) {
        self.closes = None;
        let mut left = RELEASE_BATCH_MAX;
        while left > 0 {
            let ended =
                self.end_first_group(left, agenda).unwrap_or_else(|| u64::from(self.forget_one(agenda)));
            if ended == 0 {
                return;
            }
            left -= ended.min(left);
        }
        self.set_close_alarm(moment, agenda);
    }

    fn set_close_alarm(&mut self, moment: Moment, agenda: &mut Agenda) {
        let at = moment.now.next();
        self.closes = Some(at);
        agenda.set(at, Alarm::Close { topic: self.number });
    }

    /// Ends deliveries of the first group, or removes the group if it has none. Returns the work
    /// done, or `None` if there is no group.
    fn end_first_group(&mut self, most: u64, agenda: &mut Agenda) -> Option<u64> {
        let number = *self.groups.first_key_value()?.0;
        let place = self.place(number);
        let group = self.groups.get_mut(&number)?;
        let ended = group.end_deliveries(place, most, agenda);
        if ended == 0 {
            group.forget_members(place, agenda);
            group.clear_alarm(place, agenda);
            self.groups.remove(&number);
        }
        Some(ended.max(1))
    }

    /// Drops one event, name or other record. Returns false if none is left.
    fn forget_one(&mut self, agenda: &mut Agenda) -> bool {
        if let Some((seq, ready)) = self.backlog.forget_oldest() {
            self.references.remove(ready.record.stored.op);
            self.acknowledged_earlier.remove(seq);
            if let Some(at) = ready.expires {
                agenda.clear(at, Alarm::Expires { topic: self.number, seq });
            }
            return true;
        }
        if let Some(op) = self.schedule.forget_next() {
            self.references.remove(op);
            return true;
        }
        self.expiries.pop_first().is_some()
            || self.ids.forget_any()
            || self.forget_arrival()
            || self.jobs.forget_any()
    }
}

/// The maximum number of records that a deleted topic frees in one log entry.
const RELEASE_BATCH_MAX: u64 = BATCH_MAX;
