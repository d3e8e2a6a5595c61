//! Retention of ready events: by count once all consumer groups have settled them, by age, by
//! bytes, and on an operator's command.
//!
//! An event that a group has not settled is retained, unless the topic has `expires_unsettled`; it
//! then expires for that group. An event that belongs to no group has no such protection, nor has a record of
//! a log that only share groups wait for. The count also spares the events that a Kafka group has yet to read.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::events::BATCH_MAX;
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::values::Mode;
use crate::events::backlog::Ready;
use crate::events::bounds::Bounds;
use crate::events::group::{Ended, Group, GroupKey, Moment};
use crate::events::ids::PREFETCH_MAX;
use crate::events::log_state::TIME_PAGE;
use crate::events::partition::Partition;
use crate::model::{Feature, Retention};
use chronon_core::types::{Timestamp, u64_of};

impl Partition {
    /// Applies the topic's retention to a bounded number of events. Later log entries continue.
    pub(in crate::events) fn apply_retention(&mut self, moment: Moment, agenda: &mut Agenda) {
        let bounds = self.retention_bounds(moment.now);
        if !self.backlog.stamps.is_empty() {
            // The next event may be older than the one for which the alarm was set.
            self.clear_retain_alarm(agenda);
        }
        let mut evicted = 0;
        loop {
            evicted += self.evict(&bounds, EVENTS_AT_ONCE - evicted, moment, agenda).0;
            let stored_bytes = self.backlog.stored_bytes();
            self.backlog.prune();
            // The log can exceed its size again without the rest of a saving.
            if self.backlog.stored_bytes() == stored_bytes {
                break;
            }
        }
        // A record batch or a truncation can leave more than one log entry removes.
        if (evicted == EVENTS_AT_ONCE || self.awaits_disk(&bounds) || self.has_aborted())
            && self.schema.has(Feature::ResumedRetention)
        {
            self.clear_retain_alarm(agenda);
            agenda.set(*self.retain_at.insert(moment.now.next()), Alarm::Retain { topic: self.number });
        }
        self.set_retain_alarm(&bounds, moment, agenda);
    }

    /// Lets the next entry use the credits and keys of the deliveries that retention has ended. This one has made its grants.
    pub(super) fn defer_grants(&mut self, moment: Moment, agenda: &mut Agenda) {
        let end = self.stable_end();
        for (number, group) in &mut self.groups {
            let is_active = !self.config.is_paused && !group.head.is_paused && !group.retiring();
            if is_active && group.room() > 0 && group.has_buffered(end) {
                group.defer_work(GroupKey { topic: self.number, group: *number }, moment, agenda);
            }
        }
    }

    /// Returns true if new records count by their timestamps and their compressed size.
    #[inline]
    pub(super) fn retains_as_kafka(&self) -> bool {
        self.schema.has(Feature::RecordRetention) && self.config.retention == Retention::Log
    }

    pub(in crate::events) fn retention_bounds(&self, now: Timestamp) -> Bounds {
        Bounds {
            below: Some(self.log.head.floor),
            held_from: self.log.hold.from,
            ..Bounds::of(&self.config, now)
        }
    }

    /// Returns true if the next event that these bounds remove is on disk.
    #[inline]
    pub(in crate::events) fn awaits_disk(&self, bounds: &Bounds) -> bool {
        let backlog = &self.backlog;
        if backlog.cold.is_empty() {
            return false;
        }
        let is_cold = |(seq, _): &(u64, Ready)| backlog.cold.contains(*seq);
        let goes = |(seq, ready): (u64, Ready)| {
            if ready.ended {
                backlog.is_surplus(bounds, seq, &ready)
            } else {
                self.may_expire(seq) && backlog.exceeds(bounds, seq, &ready)
            }
        };
        [backlog.first(), backlog.first_ended()].into_iter().flatten().filter(is_cold).any(goes)
    }

    /// Returns true if no consumer group protects an event that has not ended.
    pub(in crate::events) fn may_expire(&self, seq: u64) -> bool {
        self.config.expires_unsettled || self.groups_for(seq) == 0 || self.is_left_to_share_groups(seq)
    }

    /// Returns true if this is a log with a group that does not hold back its retention.
    pub(in crate::events) fn has_share_group(&self) -> bool {
        self.config.retention == Retention::Log && self.groups.values().any(is_share_group)
    }

    /// Returns true if a share group has the record, and all other groups have settled it.
    pub(super) fn is_left_to_share_groups(&self, seq: u64) -> bool {
        if !self.has_share_group() {
            return false;
        }
        let groups = || self.groups.values().filter(|group| group.is_for(seq));
        // Dead letters may be on disk, so any of them counts as this record's.
        let has_settled = |group: &Group| seq < group.first_unfinished() && group.counts().dead == 0;
        groups().any(is_share_group) && groups().all(|group| is_share_group(group) || has_settled(group))
    }

    /// Removes up to `most` events that exceed the bounds, and stops at one on disk. Returns their number and bytes.
    pub(in crate::events) fn evict(
        &mut self,
        bounds: &Bounds,
        most: u64,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> (u64, u64) {
        let mut gone = Vec::new();
        let keeps_order = self.schema.has(Feature::OldestFirst) && self.config.retention == Retention::Log;
        while u64_of(gone.len()) < most && !self.awaits_disk(bounds) {
            // Kafka's consumers settle nothing, so they may still need an event that has ended.
            if keeps_order {
                self.reopen_first(bounds);
                self.expire_first(bounds, moment.now, agenda);
                if !self.backlog.stamps.is_empty()
                    && self.backlog.first().is_some_and(|(seq, ready)| !ready.ended && self.may_expire(seq))
                {
                    break;
                }
            }
            if let Some(oldest) = self.take_oldest(bounds) {
                gone.push(oldest);
                continue;
            }
            if self.awaits_disk(bounds) || !self.expire_first(bounds, moment.now, agenda) {
                break;
            }
        }
        for some in gone.chunks(PREFETCH_MAX) {
            self.ids.prefetch_fates(some.iter().map(|(_, ready)| ready.record.name));
            some.iter().for_each(|(seq, ready)| self.forget(*seq, ready, agenda));
        }
        for neighbours in
            gone.chunk_by(|(one, _), (next, _)| one + 1 == *next && !next.is_multiple_of(TIME_PAGE))
        {
            neighbours.last().into_iter().for_each(|(seq, _)| self.note_evicted(*seq));
        }
        let may_end_deliveries = self.config.expires_unsettled || self.has_share_group();
        if !gone.is_empty() && may_end_deliveries && self.schema.has(Feature::GrantsAfterRetention) {
            self.defer_grants(moment, agenda);
        }
        (u64_of(gone.len()), gone.iter().map(|(_, ready)| u64::from(ready.record.bytes)).sum())
    }

    /// Records that the retention alarm has fired, which also continues an abort.
    pub(in crate::events) fn retain_alarm_was_taken(&mut self, now: Timestamp, agenda: &mut Agenda) {
        self.retain_at = None;
        self.remove_aborted(now, agenda);
    }

    /// Clears the retention alarm, for example because the configuration has changed.
    pub(in crate::events) fn clear_retain_alarm(&mut self, agenda: &mut Agenda) {
        if let Some(at) = self.retain_at.take() {
            agenda.clear(at, Alarm::Retain { topic: self.number });
        }
    }

    /// Counts the consumer groups that an event belongs to.
    pub(in crate::events) fn groups_for(&self, seq: u64) -> u32 {
        groups_for(&self.groups, seq)
    }

    /// Records that a consumer group has finished with an event.
    pub(in crate::events) fn settled(&mut self, ended: &Ended, now: Timestamp) {
        let groups = &self.groups;
        if let Some(record) =
            self.backlog.settle(ended.seq(), |seq, ready| groups_that_hold(groups, seq, ready))
        {
            self.begin_window(&record, now);
        }
    }

    /// Lets the first event expire for a consumer group that came after its end. Retention would otherwise
    /// pass over it, and take a newer one.
    fn reopen_first(&mut self, bounds: &Bounds) {
        if let Some((seq, ready)) = self.backlog.first()
            && ready.ended
            && self.backlog.exceeds(bounds, seq, &ready)
        {
            self.backlog.reopen_if_held(seq, self.groups_that_hold(seq));
        }
    }

    /// Ends the first event if it exceeds the bounds and no consumer group protects it.
    fn expire_first(&mut self, bounds: &Bounds, now: Timestamp, agenda: &mut Agenda) -> bool {
        let Some((seq, ready)) = self.backlog.first() else { return false };
        let goes = !ready.ended && self.backlog.exceeds(bounds, seq, &ready);
        if !goes || !self.may_expire(seq) {
            return false;
        }
        self.expire_for_all(seq, true, now, agenda);
        true
    }

    fn take_oldest(&mut self, bounds: &Bounds) -> Option<(u64, Ready)> {
        let groups = &self.groups;
        self.backlog.drop_oldest(bounds, |seq, ready| groups_that_hold(groups, seq, ready))
    }

    /// Counts the groups that must settle an event before it ends.
    pub(in crate::events) fn groups_that_hold(&self, seq: u64) -> u32 {
        self.backlog.get(seq).map_or(0, |ready| groups_that_hold(&self.groups, seq, &ready))
    }

    /// Removes every reference to an event that has left the backlog.
    pub(in crate::events) fn forget(&mut self, seq: u64, ready: &Ready, agenda: &mut Agenda) {
        self.references.remove(ready.record.stored.op);
        if let Some(at) = ready.expires {
            agenda.clear(at, Alarm::Expires { topic: self.number, seq });
        }
        self.ids.set_last_fate(ready.record.name, ready.record.offset, self.last_fate(seq, ready));
        self.groups.values_mut().for_each(|group| group.forget(seq));
        self.acknowledged_earlier.remove(seq);
        self.jobs.forget(seq);
    }

    fn set_retain_alarm(&mut self, bounds: &Bounds, moment: Moment, agenda: &mut Agenda) {
        let (Some(age), None) = (self.config.retain_age, self.retain_at) else { return };
        let oldest = self.backlog.first().filter(|(seq, ready)| ready.ended || self.may_expire(*seq));
        let Some((seq, ready)) = oldest.or_else(|| self.backlog.first_ended()) else { return };
        let at = Timestamp::from_nanos(
            self.backlog.born_at(bounds, seq, &ready).as_nanos().saturating_add(age.as_nanos()),
        );
        let at = at.max(moment.now.next());
        self.retain_at = Some(at);
        agenda.set(at, Alarm::Retain { topic: self.number });
    }
}

/// For an expired event, counts only the groups that have settled it or hold it as a dead letter.
fn groups_that_hold(groups: &BTreeMap<u32, Group>, seq: u64, ready: &Ready) -> u32 {
    if !ready.expired {
        return groups_for(groups, seq);
    }
    let present = groups.values().filter(|group| !group.retiring());
    let held = present.filter(|group| group.dead_letter(seq).is_some()).count();
    ready.settled_by.saturating_add(u32::try_from(held).unwrap_or(u32::MAX))
}

fn is_share_group(group: &Group) -> bool {
    group.head.options.mode == Mode::Kafka
}

fn groups_for(groups: &BTreeMap<u32, Group>, seq: u64) -> u32 {
    let count = groups.values().filter(|group| group.is_for(seq)).count();
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// The maximum number of events that automatic retention removes in one log entry. It exceeds the
/// number that one command can settle.
pub(in crate::events) const EVENTS_AT_ONCE: u64 = 2 * BATCH_MAX;
