//! Records the history that would otherwise leave no trace: cancels, redrives, and the runs of schedules.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::Partition;
use crate::events::api::trail::{Cancellation, EventTrail, Redrive};
use crate::events::schedule::Record;
use crate::model::Feature;
use chronon_core::types::Timestamp;

impl Partition {
    /// Call it before the event leaves its consumer groups. `seq` is `None` for a scheduled event.
    pub(super) fn note_cancel(&mut self, record: &Record, seq: Option<u64>, now: Timestamp) {
        if !self.keeps_trails() {
            return;
        }
        let mut attempts = Vec::new();
        if let Some(seq) = seq {
            let mut room = CANCELLED_ATTEMPTS_MAX;
            for (_, group) in self.present() {
                let made = group.attempts(seq, room);
                if room > 0 && !made.is_empty() {
                    room -= made.len();
                    attempts.push((group.head.name.clone(), made));
                }
            }
        }
        let Record { offset, due_ms, stored, .. } = *record;
        self.jobs.trails.note_cancel(Cancellation { offset, at: now, due_ms, stored, attempts });
    }

    pub(super) fn note_redrive(&mut self, group: u32, offset: u64, now: Timestamp) {
        if self.keeps_trails() {
            let group = self.groups[&group].head.name.clone();
            self.jobs.trails.note_redrive(Redrive { offset, group, at: now });
        }
    }

    /// Counts an event that is no longer scheduled as a run, if its id is that of an occurrence.
    pub(super) fn note_run(&mut self, message_id: &str) {
        if self.keeps_trails()
            && let Some((name, label)) = message_id.rsplit_once('@')
            && is_time(label)
            && let Some(schedule) = self.recurring.number_of(name)
        {
            self.jobs.trails.note_run(schedule, label);
        }
    }

    /// `seq` is the event's sequence number, while it is retained.
    pub(in crate::events) fn trail(&self, offset: u64, seq: Option<u64>) -> EventTrail {
        let workers = self.present().filter_map(|(_, group)| {
            let seq = seq?;
            let attempt = group.detail_of(seq, group.open(seq)?.member, Timestamp::default())?;
            Some((attempt.group, attempt.worker))
        });
        let mut redrives: Vec<Redrive> = self.jobs.trails.redrives_of(offset).cloned().collect();
        redrives.drain(..redrives.len().saturating_sub(REDRIVES_SHOWN_MAX));
        EventTrail {
            cancellation: self.jobs.trails.cancel_of(offset).cloned(),
            redrives,
            workers: workers.collect(),
        }
    }

    /// Returns the ids of a schedule's latest runs, newest first, apart from those of its present plan.
    pub(in crate::events) fn runs(&self, name: &str) -> Option<Vec<String>> {
        let labels = self.jobs.trails.runs_of(self.recurring.number_of(name)?);
        Some(labels.map(|label| format!("{name}@{label}")).collect())
    }

    fn keeps_trails(&self) -> bool {
        self.schema.has(Feature::SafeDefaults)
    }
}

/// Returns true for a text with the shape of `2027-01-05T09:00:00Z`, with up to three decimals.
fn is_time(label: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_digit() || b"-T:.".contains(&byte);
    label.strip_suffix('Z').is_some_and(|time| (19..=23).contains(&time.len()) && time.bytes().all(is_part))
}

/// The attempts that a cancelled event keeps, over all its consumer groups.
const CANCELLED_ATTEMPTS_MAX: usize = 32;
const REDRIVES_SHOWN_MAX: usize = 32;
