//! Checks that each instant of a schedule occurs once in its topic, across edits, moves and restores.

use std::ops::RangeInclusive;

use chronon_broker::api::{BackupRecord, CatchUp, Request, Restore};
use chronon_db::events::{EventName, EventsAnswer, NameHash, NewEvent, Published};

use super::super::super::names::START_MS;
use super::super::ledger::Declared;
use super::super::logs::{Place, number_of};
use super::super::window::Window;
use super::Effects;
use super::schedules::{counted_end_ms, instant_ms, period_of, phase_of};
use crate::time::{MILLISECOND, SECOND, WorldTime};

impl Effects<'_> {
    /// Records an occurrence that a plan or a restore has published. Returns the place of an earlier one.
    pub(super) fn note_occurrence(
        &mut self,
        place: &Place,
        event: &NewEvent,
        result: &Published,
    ) -> Option<(i32, u64)> {
        let Published::Accepted { offset, .. } = *result else { return None };
        let key = (number_of(place.id), event.name.message_id.clone());
        self.ledger.occurrences.insert(key, (place.id, offset))
    }

    /// Records an occurrence that a plan may leave out, because it has fired in a partition that its schedule has left.
    pub(super) fn note_triggered(&mut self, place: &Place, event: &NewEvent) {
        self.ledger.triggered.insert((number_of(place.id), event.name.message_id.clone()));
    }

    pub(super) fn check_occurs_once(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        let earlier = self.note_occurrence(place, event, result);
        if earlier.is_some() && self.has_jump_outlasted_ids(place) {
            return self.findings.waive("CronOnce: a wrong clock has outlasted the deduplication window");
        }
        self.findings.check("CronOnce", earlier.is_none(), || {
            let id = &event.name.message_id;
            format!(
                "expected {id} to occur once, but partition {} has planned it after {earlier:?}",
                place.id
            )
        });
    }

    /// Returns true if a clock has been so far ahead that the topic has forgotten the ids of early occurrences.
    fn has_jump_outlasted_ids(&self, place: &Place) -> bool {
        let true_ms = START_MS + (self.now.as_nanos() / MILLISECOND) as i64;
        let ahead_ns = u64::try_from(self.wall_ms_max - true_ms).unwrap_or_default() * MILLISECOND;
        let history = Window { logs: self.window.logs, since: WorldTime::ZERO };
        let mut versions = history.versions(&place.topic).into_iter().flatten();
        ahead_ns > RESET_NS_MIN
            && versions.any(|entry| {
                entry.topic.number == number_of(place.id)
                    && entry.topic.config.dedup_window.as_nanos() < ahead_ns
            })
    }

    /// Checks that a plan has every instant of its period that has not occurred, unless its options may leave some out.
    pub(super) fn check_none_skipped(
        &mut self,
        place: &Place,
        name: &str,
        events: &[NewEvent],
        planned_ms: RangeInclusive<i64>,
    ) {
        let Some(version) = self.ledger.versions(&place.topic, name).last() else { return };
        let Declared { rule, options, .. } = version;
        // The record that points to a moved schedule gets an empty plan.
        if self.is_idle_schedule(place, name) || options.catch_up != CatchUp::All {
            return;
        }
        let from_ms = options.start_ms.max(version.counted_from_ms).unwrap_or(0).max(*planned_ms.start());
        // A plan ends at a due time, so the next one has an instant that its jitter delays beyond that.
        let ends = [options.end_ms, counted_end_ms(version)].into_iter().flatten();
        let to_ms = ends.fold(planned_ms.end() - options.jitter_ms as i64, i64::min);
        let mut instants: Box<dyn Iterator<Item = i64>> = if let Some(cron) = self.ledger.calendar(rule) {
            Box::new(cron.instants(from_ms..=to_ms))
        } else if let Some(period_ms) = period_of(rule) {
            let first_ms = from_ms + (phase_of(rule, options) - from_ms).rem_euclid(period_ms);
            Box::new((first_ms..=to_ms).step_by(period_ms as usize))
        } else {
            return;
        };
        let has_occurred = |at_ms: i64| {
            let label = jiff::Timestamp::from_millisecond(at_ms).expect("a run is within the calendar");
            let key = (number_of(place.id), format!("{name}@{label}"));
            let hash = NameHash::of(&EventName { partition_key: String::new(), message_id: key.1.clone() });
            self.ledger.occurrences.contains_key(&key)
                || self.ledger.triggered.contains(&key)
                || self.ledger.restored_ids.contains(&(place.topic.clone(), hash))
                || events.iter().any(|event| instant_ms(&event.name) == at_ms)
        };
        let skipped = instants.find(|at_ms| !has_occurred(*at_ms));
        self.findings.check("CronOnce", skipped.is_none(), || {
            format!("expected the plan of schedule {name} for {planned_ms:?} to have the instant {skipped:?}, but it has {events:?}")
        });
    }

    /// Forgets the occurrences that a command has withdrawn. A later plan may have them again.
    pub(super) fn note_withdrawn(&mut self, place: &Place, answer: &EventsAnswer) {
        if let EventsAnswer::Recurs { withdrawn, .. } | EventsAnswer::Forgotten { withdrawn } = answer {
            self.ledger.occurrences.retain(|_, (id, offset)| *id != place.id || !withdrawn.contains(offset));
        }
    }

    /// Forgets the occurrences of a deleted schedule. A new one of its name starts afresh.
    pub(super) fn note_deleted(&mut self, place: &Place, name: &str) {
        let prefix = format!("{name}@");
        self.ledger
            .occurrences
            .retain(|(number, id), _| *number != number_of(place.id) || !id.starts_with(&prefix));
    }

    /// Checks that a restored schedule plans all instants that its backup does not account for.
    pub(super) fn check_continues(&mut self, place: &Place, name: &str, template: &NewEvent, until_ms: i64) {
        let has_it = |request: &&Request| matches!(request, Request::SetSchedule(call) if call.event.payload == template.payload);
        let declaration_count = self.intents.requests().filter(has_it).count();
        let positions: Vec<i64> = self
            .intents
            .requests()
            .filter_map(|request| match request {
                Request::Restore(call) => accounted_ms(call, name, template),
                _ => None,
            })
            .collect();
        // Otherwise a user's own call may have declared it, or the backup has it paused.
        if let Some(accounted_ms) = positions.iter().max().filter(|_| positions.len() == declaration_count) {
            self.findings.check("RestoreContinues", until_ms <= *accounted_ms, || {
                format!("expected schedule {name} of {} to continue after {accounted_ms}, but it skips to {until_ms}", place.topic)
            });
        }
    }
}

/// Returns the last time that a backup mentions for a running schedule with this template.
fn accounted_ms(call: &Restore, schedule: &str, template: &NewEvent) -> Option<i64> {
    call.records.iter().find(
        |record| matches!(record, BackupRecord::Schedule(saved) if saved.event.payload == template.payload),
    )?;
    let position_ms = call.records.iter().find_map(|record| match record {
        BackupRecord::SchedulePosition { name, after_ms, .. } if name == schedule => Some(*after_ms),
        _ => None,
    })?;
    let prefix = format!("{schedule}@");
    let instants = call.records.iter().filter_map(|record| match record {
        BackupRecord::Event(saved) if saved.event.name.message_id.starts_with(&prefix) => {
            Some(instant_ms(&saved.event.name))
        }
        _ => None,
    });
    Some(instants.fold(position_ms, i64::max))
}

/// Only a jump of more than this resets the time.
const RESET_NS_MIN: u64 = 300 * SECOND;
