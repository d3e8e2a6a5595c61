//! Checks that each instant of a schedule occurs once in its topic, across edits, moves and restores.

use chronon_broker::api::internal::{BackupRecord, Request, Restore};
use chronon_core::events::{EventsAnswer, NewEvent, Published};

use super::super::logs::{Place, number_of};
use super::Effects;
use super::schedules::instant_ms;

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

    pub(super) fn check_occurs_once(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        let earlier = self.note_occurrence(place, event, result);
        self.findings.check("CronOnce", earlier.is_none(), || {
            let id = &event.name.message_id;
            format!(
                "expected {id} to occur once, but partition {} has planned it after {earlier:?}",
                place.id
            )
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
