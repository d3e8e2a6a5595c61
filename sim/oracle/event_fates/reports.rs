//! Checks that the status reported for an event matches the commands and results in the log
//! (`FateIsTrue`).
//!
//! The model follows every accepted event by its offset, including events that share a message id.
//! It reads from the state under test only an event's position in the ready sequence, which
//! `FireOnce` checks.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{
    ATTEMPTS_KEPT, AttemptOutcome, Disposition, EventName, EventState, EventStatus, EventsAnswer,
    EventsCommand, EventsQuery, EventsView, FateReport, NewEvent, Published, Settled,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::broken::Broken;
use super::topic::{Topic, nanos};
use crate::oracle::time_step::StepBack;

/// The history of one topic.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    events: SortedMap<u64, Event>,
    offsets: SortedMap<EventName, SortedSet<u64>>,
    /// By ready sequence, then by consumer group.
    deliveries: SortedMap<u64, SortedMap<String, Delivery>>,
}

#[derive(Clone, Debug)]
struct Event {
    accepted_at: u64,
    due: u64,
    is_cancelled: bool,
    /// False once it has given up its message id.
    is_tracked: bool,
    /// The statuses that a backup gave it, by consumer group. `None` is a dead letter.
    restored: SortedMap<String, Option<EventStatus>>,
}

/// The actions of consumers and operators on one event in one consumer group, across seeks and
/// deletions.
#[derive(Clone, Debug, Default)]
struct Delivery {
    acknowledged: bool,
    filtered: bool,
    discarded: bool,
    /// The status that the last settlement requires, until a seek or a deletion of the group.
    settled_as: Option<EventStatus>,
}

impl History {
    /// Records an elementary command.
    pub(super) fn record(&mut self, (command, answer): (&EventsCommand, &EventsAnswer), now: u64) {
        let mut accept = |event: &NewEvent, result: &Published, restored| {
            if let Published::Accepted { offset, due_ms } = result {
                let due = nanos(*due_ms);
                // Endings apply only to an event that is ready at once.
                let restored = if due <= now { restored } else { SortedMap::new() };
                let accepted =
                    Event { accepted_at: now, due, is_cancelled: false, is_tracked: true, restored };
                self.insert(&event.name, *offset, accepted);
            }
        };
        match (command, answer) {
            (EventsCommand::Publish { events, .. }, EventsAnswer::Published(results))
            | (EventsCommand::Occur { events, .. }, EventsAnswer::Occurred { published: results, .. }) => {
                events
                    .iter()
                    .zip(results)
                    .for_each(|(event, result)| accept(event, result, SortedMap::new()));
            }
            (EventsCommand::Forward { events, .. }, EventsAnswer::Forwarded(results)) => {
                let results =
                    events.iter().zip(results).filter_map(|(sent, result)| Some((sent, result.as_ref()?)));
                results.for_each(|(sent, result)| accept(&sent.event, result, SortedMap::new()));
            }
            (EventsCommand::Restore { events, .. }, EventsAnswer::Published(results)) => {
                for ((restored, statuses), result) in events.iter().zip(results) {
                    let status =
                        |place: usize| statuses.get(place).copied().unwrap_or(EventStatus::Processed);
                    let endings = restored.endings.iter().enumerate();
                    let endings = endings.map(|(place, ending)| {
                        (ending.group.clone(), ending.dead.is_none().then(|| status(place)))
                    });
                    accept(&restored.event, result, endings.collect());
                }
            }
            (_, EventsAnswer::CancelledHolder { offset }) => self.cancel(*offset),
            (_, EventsAnswer::Rescheduled { offset, due_ms }) => {
                self.events.entry(*offset).and_modify(|event| event.due = nanos(*due_ms));
            }
            // A recurring schedule frees the message ids of the occurrences that it withdraws.
            (_, EventsAnswer::Recurs { withdrawn, .. } | EventsAnswer::Forgotten { withdrawn }) => {
                for offset in withdrawn {
                    self.events
                        .entry(*offset)
                        .and_modify(|event| (event.is_cancelled, event.is_tracked) = (true, false));
                }
            }
            _ => self.record_consumption((command, answer)),
        }
    }

    /// Records a committed event, or a record with a message id.
    pub(super) fn admit(&mut self, name: &EventName, offset: u64, due_ms: i64, now: u64) {
        let restored = SortedMap::new();
        let event =
            Event { accepted_at: now, due: nanos(due_ms), is_cancelled: false, is_tracked: true, restored };
        self.insert(name, offset, event);
    }

    pub(super) fn cancel(&mut self, offset: u64) {
        self.events.entry(offset).and_modify(|event| event.is_cancelled = true);
    }

    /// Returns the offset and the time of acceptance of each event of a name.
    pub(super) fn acceptances(&self, name: &EventName) -> impl Iterator<Item = (u64, u64)> {
        self.of(name).map(|(offset, event)| (offset, event.accepted_at))
    }

    /// Records that a ready event has given up its message id.
    pub(super) fn untrack(&mut self, offset: u64) {
        self.events.entry(offset).and_modify(|event| event.is_tracked = false);
    }

    /// Records that a consumer or a transaction has acknowledged a delivery.
    pub(super) fn acknowledge(&mut self, seq: u64, group: &str) {
        let delivery = self.delivery(seq, group);
        delivery.acknowledged = true;
        delivery.settled_as = Some(EventStatus::Processed);
    }

    fn insert(&mut self, name: &EventName, offset: u64, event: Event) {
        self.events.insert(offset, event);
        self.offsets.entry(name.clone()).or_default().insert(offset);
    }

    fn record_consumption(&mut self, said: (&EventsCommand, &EventsAnswer)) {
        match said {
            (
                EventsCommand::Settle { group, settlements, notes, .. },
                EventsAnswer::Settled { results, .. },
            ) => {
                let done = settlements
                    .iter()
                    .zip(results)
                    .enumerate()
                    .filter(|(_, (_, result))| **result == Settled::Done);
                for (place, (settlement, _)) in done {
                    let is_filtered = notes.filtered.get(place) == Some(&true);
                    match settlement.disposition {
                        Disposition::Ack if is_filtered => {
                            let delivery = self.delivery(settlement.seq, group);
                            delivery.filtered = true;
                            delivery.settled_as = Some(EventStatus::Filtered);
                        }
                        Disposition::Ack => self.acknowledge(settlement.seq, group),
                        Disposition::Term { .. }
                        | Disposition::Nack { .. }
                        | Disposition::InProgress
                        | Disposition::Postpone { .. }
                        | Disposition::Release => {}
                    }
                }
            }
            (EventsCommand::Discard { group, letters, .. }, EventsAnswer::Revived(1..)) => {
                letters.iter().for_each(|seq| self.delivery(*seq, group).discarded = true);
            }
            (EventsCommand::Seek { group, .. } | EventsCommand::DeleteGroup { group, .. }, _) => {
                let deliveries = self.deliveries.values_mut().filter_map(|groups| groups.get_mut(group));
                deliveries.for_each(|delivery| delivery.settled_as = None);
            }
            _ => {}
        }
    }

    /// Checks that a cancel or a replacement has left no other event with its message id scheduled.
    pub(super) fn check_none_left(
        &self,
        (command, answer): (&EventsCommand, &EventsAnswer),
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let (name, spared, cancelled) = match (command, answer) {
            (EventsCommand::Cancel { event, .. }, EventsAnswer::Cancelled(cancelled)) => {
                (event, None, cancelled)
            }
            (
                EventsCommand::Replace { event, .. },
                EventsAnswer::Replaced { published: Published::Accepted { offset, .. }, cancelled },
            ) => (&event.name, Some(*offset), cancelled),
            (_, EventsAnswer::Replaced { published, cancelled }) if !cancelled.is_empty() => {
                return Err(untrue(format!(
                    "expected a replacement that got {published:?} to cancel nothing, but it cancelled {cancelled:?}"
                )));
            }
            (
                EventsCommand::Replace { event, rearms: true, .. },
                EventsAnswer::Replaced { published: Published::Duplicate { .. }, .. },
            ) => {
                return Err(untrue(format!(
                    "expected a replacement that rearms to publish {:?} again, but it was a duplicate",
                    event.name
                )));
            }
            (
                EventsCommand::Replace { event, .. },
                EventsAnswer::Replaced { published: Published::Duplicate { offset }, .. },
            ) => return self.check_has_fired(&event.name, *offset, now),
            _ => return Ok(()),
        };
        compared.fate_is_true += 1;
        let own = |offset: &&u64| self.offsets.get(name).is_some_and(|offsets| offsets.contains(offset));
        if let Some(offset) = cancelled.iter().find(|offset| !own(offset)) {
            return Err(untrue(format!(
                "expected cancelling message id {name:?} to affect only that id, but it cancelled event \
                 {offset}, which has another id"
            )));
        }
        match self.of(name).find(|(offset, event)| event.waits(now) && Some(*offset) != spared) {
            Some((offset, _)) => Err(untrue(format!(
                "expected a cancel or replace to cancel all scheduled events with message id {name:?}, but \
                 event {offset} is still scheduled"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the event that makes a replacement a duplicate is neither scheduled nor cancelled.
    fn check_has_fired(&self, name: &EventName, offset: u64, now: u64) -> Result<(), Broken> {
        match self.of(name).find(|(known, event)| *known == offset && event.is_tracked) {
            Some((_, event)) if event.is_cancelled || event.waits(now) => Err(untrue(format!(
                "expected a replacement to publish {name:?}, but it was a duplicate of event {offset}, \
                 which has not fired"
            ))),
            _ => Ok(()),
        }
    }

    /// Compares the report for every message id with the history.
    pub(super) fn audit(
        &mut self,
        (name, topic): (&PartitionName, &Topic),
        ask: impl Fn(&EventsQuery) -> EventsView,
        now: u64,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let mut forgotten = Vec::new();
        for event_name in self.offsets.keys() {
            let EventsView::Named(named) =
                ask(&EventsQuery::Named { topic: name.clone(), event: event_name.clone() })
            else {
                return Err(untrue(format!(
                    "expected topic {name} to report event statuses, but it reports none"
                )));
            };
            for (offset, event) in self.of(event_name) {
                let window = topic.config.dedup_window.as_nanos();
                let is_protected = now < event.accepted_at.saturating_add(window)
                    && !topic.crowding.may_have_forgotten(&topic.config, event.accepted_at);
                let is_owed = event.waits(now) || event.is_tracked && is_protected;
                match named.events.iter().find(|report| report.view.offset == offset) {
                    Some(report) if event.is_tracked => {
                        compared.fate_is_true += 1;
                        let checked = self.check(event, report, (topic, now));
                        let expected = "expected the event's reported status to match the log";
                        checked.map_err(|why| {
                            untrue(format!(
                                "message id {event_name:?}, event {offset}: {expected}, but it {why}"
                            ))
                        })?;
                    }
                    Some(_) => {}
                    None if named.more => {}
                    None if is_owed => {
                        return Err(untrue(format!(
                            "expected the status report for message id {event_name:?} to list event \
                             {offset}, but it does not"
                        )));
                    }
                    None => forgotten.push((event_name.clone(), offset)),
                }
            }
        }
        for (name, offset) in forgotten {
            self.events.remove(&offset);
            self.offsets.entry(name).and_modify(|offsets| _ = offsets.remove(&offset));
        }
        self.offsets.retain(|_, offsets| !offsets.is_empty());
        Ok(())
    }

    fn check(&self, event: &Event, report: &FateReport, (topic, now): (&Topic, u64)) -> Result<(), String> {
        let status = report.statuses.event;
        let is_true = match status {
            EventStatus::Cancelled => event.is_cancelled,
            EventStatus::Scheduled => !event.is_cancelled,
            _ => !event.is_cancelled && !event.waits(now),
        };
        if !is_true {
            return Err(format!(
                "is reported with status {}, which contradicts the due time or cancellation in the log: {event:?}",
                status.word()
            ));
        }
        let seq = match report.view.state {
            EventState::Ready { seq } | EventState::Expired { seq } => Some(seq),
            _ => topic.seqs.get(&report.view.offset).copied(),
        };
        let mut groups = seq.and_then(|seq| self.deliveries.get(&seq)).cloned().unwrap_or_default();
        for (group, restored) in &event.restored {
            let delivery = groups.entry(group.clone()).or_default();
            delivery.acknowledged |= *restored == Some(EventStatus::Processed);
            delivery.filtered |= *restored == Some(EventStatus::Filtered);
            delivery.discarded |= *restored == Some(EventStatus::Discarded);
        }
        for ((group, _), status) in report.view.deliveries.iter().zip(&report.statuses.deliveries) {
            let delivery = groups.get(group).cloned().unwrap_or_default();
            if !delivery.explains(*status) || delivery.settled_as.is_some_and(|settled| settled != *status) {
                return Err(format!(
                    "is reported with status {} in consumer group {group}, which contradicts that group's \
                     acknowledgements and discards in the log: {delivery:?}",
                    status.word()
                ));
            }
        }
        for ((group, _), attempts) in report.view.deliveries.iter().zip(&report.attempts) {
            let is_acknowledged =
                groups.get(group).is_some_and(|of| of.settled_as == Some(EventStatus::Processed));
            let has_succeeded = attempts.last().is_some_and(|last| last.outcome == AttemptOutcome::Succeeded);
            let may_have = groups.get(group).is_some_and(|of| of.acknowledged);
            if is_acknowledged && !has_succeeded
                || has_succeeded && !may_have
                || attempts.len() > ATTEMPTS_KEPT
            {
                return Err(format!(
                    "has the attempts {attempts:?} in consumer group {group}, which contradict the log"
                ));
            }
        }
        let was_acknowledged = groups.values().any(|delivery| delivery.acknowledged);
        let is_true = match status {
            // A discard names a ready sequence number, and no answer or audit has shown this
            // event's.
            EventStatus::Discarded if seq.is_none() => true,
            EventStatus::Processed => was_acknowledged,
            EventStatus::Filtered => !was_acknowledged && groups.values().any(|delivery| delivery.filtered),
            EventStatus::Discarded => groups.values().any(|delivery| delivery.discarded),
            EventStatus::Skipped => !was_acknowledged,
            _ => true,
        };
        let is_lost = report.statuses.deliveries.iter().any(|status| {
            matches!(status, EventStatus::Dead | EventStatus::Dropped | EventStatus::Discarded)
        });
        if !is_true || status == EventStatus::Processed && is_lost {
            return Err(format!(
                "is reported with overall status {}, which contradicts the outcomes of its deliveries; the \
                 log shows, by consumer group: {groups:?}",
                status.word()
            ));
        }
        Ok(())
    }

    fn of(&self, name: &EventName) -> impl Iterator<Item = (u64, &Event)> {
        let offsets = self.offsets.get(name).into_iter().flatten();
        offsets.filter_map(|offset| Some((*offset, self.events.get(offset)?)))
    }

    fn delivery(&mut self, seq: u64, group: &str) -> &mut Delivery {
        self.deliveries.entry(seq).or_default().entry(group.to_owned()).or_default()
    }

    pub(super) fn step_back(&mut self, step: StepBack, topic: &Topic) {
        for (offset, event) in &mut self.events {
            step.clamp(&mut event.accepted_at);
            if topic.seqs.contains_key(offset) || topic.order.singletons.skipped.contains(offset) {
                step.clamp(&mut event.due);
            }
        }
    }
}

impl Event {
    fn waits(&self, now: u64) -> bool {
        !self.is_cancelled && self.due > now
    }
}

impl Delivery {
    /// Returns false for a status that needs a command which the log does not have.
    fn explains(&self, status: EventStatus) -> bool {
        match status {
            EventStatus::Processed => self.acknowledged,
            EventStatus::Filtered => self.filtered,
            EventStatus::Discarded => self.discarded,
            _ => true,
        }
    }
}

#[track_caller]
fn untrue(what: String) -> Broken {
    Broken::new("FateIsTrue", what)
}
