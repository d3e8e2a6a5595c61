//! Deletion and seek of a consumer group.
//!
//! Each event counts the groups that have settled it, so a group cannot vanish at once. It
//! *retires*: event by event, a bounded number for each log entry, it withdraws its settlements and
//! releases the events that waited for it.
//!
//! A seek retires the group too, and immediately creates a successor with the same name, members
//! and dead letters. Open deliveries stay with the retiring group, so no member holds them any
//! longer.

use super::limits::tasks::NamedLimits;
use super::{Group, GroupKey, Head};
use crate::events::agenda::{Agenda, Alarm};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

/// The reason that a group is retiring.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Retirement {
    /// It was deleted. Its unsettled events wait for other groups.
    Deleted,
    /// A seek replaced it. Events before the new position are skipped.
    Sought,
}

impl Group {
    pub(in crate::events) fn retiring(&self) -> bool {
        self.head.retiring.is_some()
    }

    /// Retires this group and returns its successor, which starts at `start`.
    pub(in crate::events) fn restart_at(
        &mut self,
        (place, anew): (GroupKey, GroupKey),
        start: u64,
        since: Op,
        agenda: &mut Agenda,
    ) -> Self {
        assert!(!self.retiring(), "a consumer group has one successor");
        let mut group = Self::restored(Head {
            since,
            retiring: None,
            start,
            floor: start,
            next: start,
            deferred_at: None,
            ..self.head.clone()
        });
        group.dead = self.dead.clone();
        group.unsettled = self.unsettled.clone();
        group.outcomes = self.outcomes.clone();
        group.records_attempts = self.records_attempts;
        group.gaps = self.gaps.clone();
        group.jobs.allowance = self.jobs.allowance.clone();
        group.jobs.named = self.jobs.named.clone();
        group.jobs.declared = self.jobs.declared.clone();
        group.jobs.task_runs = self.jobs.task_runs.clone();
        group.jobs.workers = self.jobs.workers.clone();
        group.successes = self.successes.clone();
        group.histories = self.histories.clone();
        group.cold.dead = self.cold.dead.clone();
        for seq in self.dead_seqs(0) {
            if seq < start {
                group.earlier.insert(seq);
            } else {
                // Only a redrive delivers a dead letter again.
                group.settled.insert(seq);
            }
        }
        group.raise_floor();
        self.move_paces(place, &mut group);
        group.members = self.move_members(place, anew, agenda);
        self.retire(Retirement::Sought, place, agenda);
        group
    }

    /// Removes all members and marks the group as retiring.
    pub(in crate::events) fn retire(&mut self, why: Retirement, place: GroupKey, agenda: &mut Agenda) {
        self.forget_members(place, agenda);
        self.jobs.allowance = None;
        self.jobs.named = NamedLimits::default();
        self.jobs.division = None;
        self.jobs.loans = PersistentMap::default();
        self.head.retiring = Some(why);
    }

    /// Ends up to `most` open deliveries, backoffs, paces or held places, and clears their alarms. Returns their
    /// number.
    pub(in crate::events) fn end_deliveries(
        &mut self,
        place: GroupKey,
        most: u64,
        agenda: &mut Agenda,
    ) -> u64 {
        let GroupKey { topic, group } = place;
        let mut count = 0;
        while count < most {
            // Both kinds count as unsettled.
            if let Some((seq, open)) = self.open.pop_first() {
                agenda.clear(open.until, Alarm::Unsettled { topic, group, seq });
                self.again.insert(seq, open.attempt);
            } else if let Some((seq, backoff)) = self.resting.pop_first() {
                agenda.clear(backoff.until, Alarm::BackoffEnded { topic, group, seq });
                self.again.insert(seq, backoff.attempts);
            } else if !self.drop_any_pace(place, agenda) && !self.free_any_place(place, agenda) {
                break;
            }
            count += 1;
        }
        count
    }

    /// Returns the events that the group holds from before its starting position.
    pub(in crate::events) fn earlier_seqs(&self) -> impl Iterator<Item = u64> {
        self.earlier.behind(None)
    }

    /// Releases the first event that the group holds from before its starting position.
    pub(in crate::events) fn release_earlier(&mut self) -> Option<u64> {
        let first = self.earlier.first()?;
        self.earlier.remove(first);
        Some(first)
    }

    /// Releases all events up to and including `seq`.
    pub(in crate::events) fn release_to(&mut self, seq: u64) {
        self.head.start = seq + 1;
    }

    /// Returns true if the group's settlement is included in the event's count.
    pub(in crate::events) fn had_settled(&self, seq: u64, key: u64) -> bool {
        !self.dead.contains_key(&seq) && self.is_settled(seq, key)
    }

    /// Clears the alarm for deferred work, once the group has released everything.
    pub(in crate::events) fn clear_alarm(&mut self, place: GroupKey, agenda: &mut Agenda) {
        if let Some(at) = self.head.deferred_at.take() {
            agenda.clear(at, Alarm::Grant { topic: place.topic, group: place.group });
        }
    }

    /// Returns true if an event that was never granted must be skipped.
    pub(super) fn is_passed_over(&self, seq: u64) -> bool {
        self.settled.contains(seq)
    }
}
