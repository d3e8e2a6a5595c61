//! Checks that each occurrence of a recurring (cron) schedule is created exactly once and in time
//! (`PlannedOnce`).
//!
//! Occurrences are published ahead of time in batches, called plans. This reference model tracks
//! the time up to which each schedule has occurrences, and when it must request the next batch.

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::types::Op;
use chronon_db::events::{
    Declaration, EventName, EventsAnswer, EventsCommand, NewEvent, Published, RecurringView,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::broken::Broken;
use super::fate::EventFate;
use crate::oracle::time_step::StepBack;

/// All schedules, by topic and name.
#[derive(Clone, Debug, Default)]
pub(super) struct Plans(SortedMap<(PartitionName, String), Schedule>);

#[derive(Clone, Debug)]
struct Schedule {
    revision: Op,
    until_ms: i64,
    is_paused: bool,
    /// Time from which the schedule needs a new plan, in nanoseconds.
    wants_from: u64,
    /// The due time of each occurrence in nanoseconds, by offset.
    planned: SortedMap<u64, u64>,
    /// The offset of each of their names. A user may publish another event under one.
    offsets: SortedMap<EventName, u64>,
}

impl Plans {
    /// Records and checks a schedule command that was executed at `now`.
    pub(super) fn told(
        &mut self,
        command: &EventsCommand,
        answer: &EventsAnswer,
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        match (command, answer) {
            (
                EventsCommand::Recur { topic, schedule, .. } | EventsCommand::Pause { topic, schedule, .. },
                EventsAnswer::Recurs { revision, until_ms, withdrawn },
            ) => {
                let is_paused = matches!(command, EventsCommand::Pause { pauses: true, .. });
                let known = self.0.entry((topic.clone(), schedule.clone()));
                let known = known.or_insert(Schedule {
                    revision: Op::GENESIS,
                    until_ms: 0,
                    is_paused: false,
                    wants_from: 0,
                    planned: SortedMap::new(),
                    offsets: SortedMap::new(),
                });
                // A redundant pause or resume changes nothing. The revision alone does not show
                // this, because one entry may change a schedule twice.
                let pauses = matches!(command, EventsCommand::Pause { .. }).then_some(is_paused);
                if known.revision == *revision && pauses == Some(known.is_paused) {
                    return Ok(());
                }
                known.check_withdrawn(schedule, withdrawn, now)?;
                *known = Schedule {
                    revision: *revision,
                    until_ms: *until_ms,
                    is_paused,
                    wants_from: now,
                    planned: SortedMap::new(),
                    offsets: SortedMap::new(),
                };
                Ok(())
            }
            (
                EventsCommand::Occur { topic, schedule, revision, after_ms, events, .. },
                EventsAnswer::Occurred { until_ms, published },
            ) => {
                compared.planned += 1;
                compared.fate(EventFate::Planned);
                let known = self.0.get_mut(&(topic.clone(), schedule.clone()));
                let is_next = |known: &Schedule| {
                    !known.is_paused && (known.revision, known.until_ms) == (*revision, *after_ms)
                };
                match known {
                    Some(known) if is_next(known) => {
                        known.until_ms = *until_ms;
                        known.planned.extend(published.iter().filter_map(|result| match result {
                            Published::Accepted { offset, due_ms } => Some((*offset, nanos(*due_ms))),
                            Published::Duplicate { .. } | Published::KeyMoved | Published::Refused(_) => None,
                        }));
                        for (event, result) in events.iter().zip(published) {
                            if let Published::Accepted { offset, .. } = result {
                                known.offsets.insert(event.name.clone(), *offset);
                            }
                        }
                        // If that time has passed, the next wake-up requests the plan.
                        known.wants_from = half_of(events, published, *until_ms).max(now + 1);
                        Ok(())
                    }
                    other => {
                        let other = other.map(|known| (known.revision, known.until_ms, known.is_paused));
                        Err(Broken::new(
                            "PlannedOnce",
                            format!(
                                "expected new occurrences only where an active recurring schedule left \
                                 off, but a batch for schedule {schedule} after {after_ms} ms at revision \
                                 {revision} was accepted while the schedule's (revision, planned \
                                 until, paused) is {other:?}"
                            ),
                        ))
                    }
                }
            }
            (EventsCommand::Forget { topic, schedule }, EventsAnswer::Forgotten { withdrawn }) => {
                let known = self.0.remove(&(topic.clone(), schedule.clone()));
                known.map_or(Ok(()), |known| known.check_withdrawn(schedule, withdrawn, now))
            }
            // A user may cancel or move a single occurrence.
            (EventsCommand::CancelHolder { topic, .. }, EventsAnswer::CancelledHolder { offset }) => {
                self.cancelled(topic, *offset);
                Ok(())
            }
            (EventsCommand::RescheduleHolder { topic, .. }, EventsAnswer::Rescheduled { offset, due_ms }) => {
                let dues = self.of_topic(topic).filter_map(|known| known.planned.get_mut(offset));
                dues.for_each(|due| *due = nanos(*due_ms));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn cancelled(&mut self, topic: &PartitionName, offset: u64) {
        self.of_topic(topic).for_each(|known| _ = known.planned.remove(&offset));
    }

    fn of_topic(&mut self, topic: &PartitionName) -> impl Iterator<Item = &mut Schedule> {
        self.0.iter_mut().filter(move |((name, _), _)| name == topic).map(|(_, known)| known)
    }

    /// Checks that a declaration loses no occurrence, and forgets the `kept` offsets, which it need
    /// not withdraw.
    pub(super) fn check_declaration(
        &mut self,
        Declaration { topic, schedule, after_ms, stale_from_ms, transfer, kept: kept_names, .. }: &Declaration,
        answer: &EventsAnswer,
        kept: impl Iterator<Item = u64>,
        now: u64,
    ) -> Result<(), Broken> {
        let now_ms = (now / 1_000_000) as i64;
        let mut expected_ms = after_ms.unwrap_or(i64::MAX).min(now_ms);
        let mut staying: Vec<u64> = kept.collect();
        if let Some(known) = self.0.get_mut(&(topic.clone(), schedule.clone())) {
            if let Some(at_ms) = stale_from_ms.filter(|at_ms| *at_ms <= known.until_ms.min(now_ms)) {
                let what = format!(
                    "expected the declaration of schedule {schedule} to be refused, because the instant {at_ms} has fired"
                );
                return Err(Broken::new("PlannedOnce", what));
            }
            expected_ms = expected_ms.min(known.until_ms);
            staying.extend(kept_names.iter().filter_map(|name| known.offsets.get(name)));
            known.planned.retain(|offset, _| !staying.contains(offset));
            staying.extend(known.planned.iter().filter(|(_, due)| **due <= now).map(|(offset, _)| offset));
        }
        // A schedule that arrives from another partition continues where it stopped there.
        expected_ms = transfer.and_then(|transfer| transfer.until_ms).unwrap_or(expected_ms);
        if let EventsAnswer::Recurs { until_ms, withdrawn, .. } = answer
            && *until_ms == expected_ms
            && !withdrawn.iter().any(|offset| staying.contains(offset))
        {
            return Ok(());
        }
        let what = format!(
            "expected the declaration of schedule {schedule} to continue after {expected_ms} ms and to keep \
             the occurrences {staying:?}, but its answer is {answer:?}"
        );
        Err(Broken::new("PlannedOnce", what))
    }

    /// Returns a schedule's revision, and whether it is paused.
    pub(super) fn state(&self, topic: &PartitionName, schedule: &str) -> Option<(Op, bool)> {
        self.0.get(&(topic.clone(), schedule.to_owned())).map(|known| (known.revision, known.is_paused))
    }

    /// Keeps the pause of a schedule that has just been changed.
    pub(super) fn keep_paused(&mut self, topic: &PartitionName, schedule: &str) {
        self.0.entry((topic.clone(), schedule.to_owned())).and_modify(|known| known.is_paused = true);
    }

    /// Drops the schedules of a deleted topic.
    pub(super) fn forget(&mut self, topic: &PartitionName) {
        self.0.retain(|(of, _), _| of != topic);
    }

    /// Checks that every schedule whose plan is half used requests the next one.
    pub(super) fn audit(
        &self,
        unplanned: &[RecurringView],
        woken: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for ((topic, name), known) in &self.0 {
            compared.planned += 1;
            let row = unplanned.iter().find(|row| (&row.topic, &row.name) == (topic, name));
            let must = !known.is_paused && known.wants_from <= woken && known.until_ms < i64::MAX;
            let may = !known.is_paused && known.until_ms < i64::MAX;
            if must && row.is_none() || !may && row.is_some() {
                let (expected, actual) =
                    if must { ("to request", "does not") } else { ("not to request", "does") };
                let what = format!(
                    "a recurring schedule must request more occurrences once half of its last batch is due, \
                     and never while paused or finished: expected schedule {name} of topic {topic} \
                     {expected} its next batch of occurrences at time {woken}, but it {actual}"
                );
                return Err(Broken::new("PlannedOnce", what));
            }
        }
        Ok(())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for known in self.0.values_mut() {
            known.planned.retain(|_, due| *due > step.from);
            known.until_ms = known.until_ms.min(step.to_ms());
            known.wants_from = 0;
        }
    }
}

impl Schedule {
    /// Checks that a change of the schedule withdrew all its future occurrences.
    fn check_withdrawn(&self, name: &str, withdrawn: &[u64], now: u64) -> Result<(), Broken> {
        let stays = |(offset, due): &(&u64, &u64)| **due > now && !withdrawn.contains(offset);
        match self.planned.iter().find(stays) {
            Some((offset, due)) => {
                let what = format!(
                    "expected the change of recurring schedule {name} at time {now} to cancel occurrence \
                     {offset}, due at time {due}, but it remains scheduled"
                );
                Err(Broken::new("PlannedOnce", what))
            }
            None => Ok(()),
        }
    }
}

/// Returns the time at which half of a plan's occurrences are due.
fn half_of(events: &[NewEvent], published: &[Published], until_ms: i64) -> u64 {
    let mut dues: Vec<i64> = events
        .iter()
        .zip(published)
        .filter_map(|(_, result)| match result {
            Published::Accepted { due_ms, .. } => Some(*due_ms),
            Published::Duplicate { .. } | Published::KeyMoved | Published::Refused(_) => None,
        })
        .collect();
    dues.order();
    let half = dues.get(dues.len() / 2).copied().unwrap_or(until_ms);
    nanos(half)
}

fn nanos(ms: i64) -> u64 {
    u64::try_from(ms).unwrap_or_default().saturating_mul(1_000_000)
}
