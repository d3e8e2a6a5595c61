//! Event expiry: once an event's time to live has passed, no consumer group receives or settles it.

use crate::events::agenda::{Agenda, Alarm};
use crate::events::group::GroupKey;
use crate::events::ids::Fate;
use crate::events::partition::Partition;
use crate::events::status::EventStatus;
use crate::model::Feature;
use chronon_core::types::Timestamp;

impl Partition {
    /// Expires a ready event whose alarm has fired.
    pub(in crate::events) fn expire(&mut self, seq: u64, now: Timestamp, agenda: &mut Agenda) {
        self.backlog.clear_expiry(seq);
        self.expire_for_all(seq, false, now, agenda);
    }

    /// Expires an event for every group that has not settled it. With `letters_too`, also drops its
    /// dead letters.
    pub(in crate::events) fn expire_for_all(
        &mut self,
        seq: u64,
        letters_too: bool,
        now: Timestamp,
        agenda: &mut Agenda,
    ) {
        let Some(ready) = self.backlog.get(seq).filter(|ready| !ready.expired || letters_too) else {
            return;
        };
        let topic = self.number;
        let key = ready.record.key;
        let mut ended = 0;
        for (number, group) in
            self.groups.iter_mut().filter(|(_, group)| group.is_for(seq) && !group.retiring())
        {
            let dropped = if letters_too { group.drop_letter(seq) } else { None };
            if dropped.is_some() && self.schema.has(Feature::Fates) {
                group.note_outcome(seq, EventStatus::Dropped);
            }
            let expires = dropped.is_none() && !ready.expired;
            let expired =
                expires.then(|| group.expire(GroupKey { topic, group: *number }, seq, key, agenda)).flatten();
            ended += u32::from(dropped.or(expired).is_some());
        }
        if let Some(at) = ready.expires {
            agenda.clear(at, Alarm::Expires { topic, seq });
        }
        self.backlog.expire(seq, ended);
        let has_missed_some = ended > 0 || self.groups_for(seq) == 0;
        // An event that a former group acknowledged, and that no group waits for, stays processed.
        let was_processed = ended == 0 && self.acknowledged_earlier.contains(seq);
        if has_missed_some && !was_processed {
            self.set_fate(&ready.record, Fate::Expired { seq }, now);
        }
        self.backlog.end_settled_by(seq, self.groups_that_hold(seq));
    }
}
