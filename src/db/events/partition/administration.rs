//! Admin commands for a partition's consumer groups: pause, seek, alter and delete.

use crate::events::BATCH_MAX;
use crate::events::agenda::Agenda;
use crate::events::api::answer::EventsAnswer;
use crate::events::api::error::EventsError;
use crate::events::api::values::{GroupChange, Start};
use crate::events::group::{Group, GroupKey, Moment, Retirement};
use crate::events::partition::{GROUPS_MAX, Partition, check_options};
use crate::model::Feature;
use chronon_core::types::u64_of;

impl Partition {
    /// Pauses or resumes a group.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`].
    pub(in crate::events) fn pause_group(
        &mut self,
        name: &str,
        pauses: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let (number, group) = self.group_mut(name)?;
        group.head.is_paused = pauses;
        let answer = changed(group);
        self.grant(Some(number), moment, agenda);
        Ok(answer)
    }

    /// Changes a group's options.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`], [`EventsError::OutOfRange`].
    pub(in crate::events) fn alter_group(
        &mut self,
        name: &str,
        change: &GroupChange,
    ) -> Result<EventsAnswer, EventsError> {
        let (_, group) = self.group_mut(name)?;
        let GroupChange { ack_timeout, attempts_max, rest, rest_max } = *change;
        let mut options = group.head.options.clone();
        options.ack_timeout = ack_timeout.unwrap_or(options.ack_timeout);
        options.attempts_max = attempts_max.unwrap_or(options.attempts_max);
        options.rest = rest.unwrap_or(options.rest);
        options.rest_max = rest_max.unwrap_or(options.rest_max);
        check_options(&options)?;
        group.head.options = options;
        Ok(changed(group))
    }

    /// Moves a group to another position.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`]; [`EventsError::TooMany`] while too many groups are retiring.
    pub(in crate::events) fn seek(
        &mut self,
        name: &str,
        to: Start,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        self.check_retiring_limit()?;
        let start = self.place_of(to);
        let next = self.next_group();
        let anew = self.place(next);
        let (number, group) = self.group_mut(name)?;
        let place = GroupKey { topic: anew.topic, group: number };
        let closed = u64_of(group.counts().open);
        let mut group = group.restart_at((place, anew), start, moment.op, agenda);
        if !self.backlog.cold.is_empty() {
            group.inherit_rows(&self.groups[&number], number);
        }
        self.groups.insert(next, group);
        self.continue_retirement(number, moment, agenda);
        self.grant(Some(next), moment, agenda);
        Ok(EventsAnswer::Sought { seq: start, closed })
    }

    /// Deletes a group. One that has members needs `force`.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`], [`EventsError::HasMembers`]; [`EventsError::TooMany`] while
    /// too many groups are retiring.
    pub(in crate::events) fn delete_group(
        &mut self,
        name: &str,
        force: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        self.check_retiring_limit()?;
        let number = self.group_named(name)?;
        let place = self.place(number);
        let (_, group) = self.group_mut(name)?;
        let members = u32::try_from(group.members()).unwrap_or(u32::MAX);
        if members > 0 && !force {
            return Err(EventsError::HasMembers { group: name.into(), members });
        }
        let counts = group.counts();
        group.retire(Retirement::Deleted, place, agenda);
        self.continue_retirement(number, moment, agenda);
        Ok(EventsAnswer::GroupDeleted { closed: u64_of(counts.open), dead: u64_of(counts.dead) })
    }

    /// Releases a batch of a retiring group's deliveries and events, and defers the rest to the
    /// next log entry.
    pub(in crate::events) fn continue_retirement(
        &mut self,
        number: u32,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let place = self.place(number);
        let Some(group) = self.groups.get_mut(&number) else { return };
        let ended = group.end_deliveries(place, RELEASE_BATCH_MAX, agenda);
        for _ in ended..RELEASE_BATCH_MAX {
            if self.is_next_release_on_disk(number) {
                break;
            }
            if !self.release_next(number, moment, agenda) {
                if let Some(mut group) = self.groups.remove(&number) {
                    assert!(group.cold_count() == 0, "a group releases its events on disk too");
                    group.clear_alarm(place, agenda);
                }
                self.apply_retention(moment, agenda);
                return;
            }
        }
        if let Some(group) = self.groups.get_mut(&number) {
            group.defer_work(place, moment, agenda);
        }
        self.apply_retention(moment, agenda);
    }

    fn is_next_release_on_disk(&self, number: u32) -> bool {
        let group = self.groups.get(&number).filter(|_| !self.backlog.cold.is_empty());
        let next = group.and_then(|group| {
            group.earlier_seqs().next().or_else(|| self.backlog.next_retained(group.head.start))
        });
        next.is_some_and(|seq| self.backlog.cold.contains(seq))
    }

    /// Releases one event of a retiring group. Returns false if none is left.
    fn release_next(&mut self, number: u32, moment: Moment, agenda: &mut Agenda) -> bool {
        let Some(group) = self.groups.get_mut(&number) else { return false };
        let seq = if let Some(seq) = group.release_earlier() {
            seq
        } else {
            let Some((seq, _)) = self.backlog.from(group.head.start).next() else { return false };
            group.release_to(seq);
            seq
        };
        let key = self.backlog.get(seq).map_or(0, |ready| ready.record.key);
        let had_settled = group.had_settled(seq, key);
        let alone = group.head.retiring == Some(Retirement::Sought);
        self.keep_acknowledgement(number, seq);
        if self.backlog.release(seq, had_settled, self.groups_that_hold(seq), alone) {
            self.note_end(seq, moment.now);
        }
        // The walk would otherwise gather the records of all events on disk in memory.
        let place = self.place(number);
        if let Some(group) = self.groups.get_mut(&number).filter(|_| self.schema.has(Feature::Runs)) {
            group.drop_records(place, seq, key, agenda);
        }
        true
    }

    fn group_mut(&mut self, name: &str) -> Result<(u32, &mut Group), EventsError> {
        let number = self.group_named(name)?;
        let group = self.groups.get_mut(&number);
        group.map(|group| (number, group)).ok_or_else(|| EventsError::UnknownGroup(name.into()))
    }

    fn check_retiring_limit(&self) -> Result<(), EventsError> {
        if u64_of(self.groups.len()) < u64::from(2 * GROUPS_MAX) {
            return Ok(());
        }
        Err(EventsError::TooMany { what: "consumer groups that come and go".into(), max: 2 * GROUPS_MAX })
    }
}

fn changed(group: &Group) -> EventsAnswer {
    EventsAnswer::GroupChanged { options: group.head.options.clone(), is_paused: group.head.is_paused }
}

/// The maximum number of events and deliveries that a retiring group releases in one log entry.
const RELEASE_BATCH_MAX: u64 = BATCH_MAX;
