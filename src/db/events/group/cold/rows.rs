//! Moves all that a consumer group knows of one event into the event's row, and back.
//!
//! A row names the first group of a line of seeks, and the one that wrote it. A seek thus rewrites no row: its
//! successor takes the dead letters and attempts when the row is admitted.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Lineage, QueueKind, backoff_alarm};
use crate::events::agenda::Agenda;
use crate::events::api::trail::DeliveryAttempt;
use crate::events::api::values::DeadLetter;
use crate::events::group::attempts::Success;
use crate::events::group::flows::Place;
use crate::events::group::{Backoff, Group, GroupKey, Unsettled};
use crate::events::seqs::Queued;
use crate::events::status::EventStatus;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{TimeReset, Timestamp};

/// One group's part of the row of a ready event.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct DeliveryRow {
    lineage: Lineage,
    /// The number of the group that wrote it. Its successors have higher ones.
    writer: u32,
    facts: Vec<Fact>,
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Fact {
    Waits(Wait),
    LostLeases(u32),
    Unsettled(Unsettled),
    Outcome(EventStatus),
    Success(Success),
    Attempt(DeliveryAttempt),
    /// It has the reason of the attempt before it. Ten long reasons would not fit a row.
    SimilarAttempt(DeliveryAttempt),
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Wait {
    Backoff(Backoff),
    /// In `again` or in `held`. The packed queues tell which, because an event on disk can get its key.
    Buffered {
        attempts: u32,
    },
    Repeat {
        backoff_end: Timestamp,
        attempts: u32,
    },
    Lane(Place),
    Dead(DeadLetter),
}

impl DeliveryRow {
    /// Returns true if the event has a place in one of the group's queues.
    pub(in crate::events) fn is_queued(&self) -> bool {
        self.wait().is_some()
    }

    pub(in crate::events) fn writer(&self) -> u32 {
        self.writer
    }

    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        if let Some(Fact::Waits(
            Wait::Backoff(Backoff { until, .. }) | Wait::Repeat { backoff_end: until, .. },
        )) = self.facts.first_mut()
        {
            reset.shift(until);
        }
    }

    fn wait(&self) -> Option<&Wait> {
        if let Some(Fact::Waits(wait)) = self.facts.first() { Some(wait) } else { None }
    }
}

impl Fact {
    /// Returns true if a seek copies it to the group's successor.
    fn outlasts_a_seek(&self) -> bool {
        match self {
            Self::Waits(wait) => matches!(wait, Wait::Dead(_)),
            Self::LostLeases(_) => false,
            Self::Unsettled(_)
            | Self::Outcome(_)
            | Self::Success(_)
            | Self::Attempt(_)
            | Self::SimilarAttempt(_) => true,
        }
    }
}

impl Wait {
    /// `held_key` is the ordering key, if the event waits for that.
    fn place(&self, seq: u64, held_key: Option<u64>) -> (QueueKind, Queued) {
        match (self, held_key) {
            (Self::Backoff(backoff), _) => (QueueKind::Resting, Queued::by_time(backoff.until, seq)),
            (Self::Buffered { .. }, Some(key)) => (QueueKind::Held, Queued::by_name(key, seq)),
            (Self::Buffered { .. }, None) => (QueueKind::Again, Queued::by_seq(seq)),
            (Self::Repeat { backoff_end, .. }, _) => (QueueKind::Repeats, Queued::by_time(*backoff_end, seq)),
            (Self::Lane(Place { lane, order, .. }), _) => {
                (QueueKind::Lanes(lane.level), Queued { name: lane.flow, order: *order, seq })
            }
            (Self::Dead(_), _) => (QueueKind::Dead, Queued::by_seq(seq)),
        }
    }
}

impl Group {
    /// Returns true if the event must stay in memory for this group. A retiring group writes no rows.
    pub(in crate::events) fn pins(&self, seq: u64) -> bool {
        self.open.contains_key(&seq)
            || self.jobs.steps.is_waiting(seq)
            || (self.retiring() && self.resting.contains_key(&seq))
    }

    /// Returns `None` if the group, which has this number, has no record of the event.
    pub(in crate::events) fn delivery_row(&self, number: u32, seq: u64, key: u64) -> Option<DeliveryRow> {
        let mut facts = Vec::new();
        facts.extend(self.wait_of(seq, key).map(Fact::Waits));
        facts.extend(self.jobs.lost_leases.get(&seq).copied().map(Fact::LostLeases));
        facts.extend(self.unsettled(seq).map(Fact::Unsettled));
        facts.extend(self.outcome(seq).map(Fact::Outcome));
        facts.extend(self.successes.get(&seq).copied().map(Fact::Success));
        let mut last_reason = None;
        for attempt in self.histories.get(&seq).into_iter().flatten() {
            facts.push(if last_reason == Some(&attempt.reason) {
                Fact::SimilarAttempt(DeliveryAttempt { reason: String::new(), ..*attempt })
            } else {
                Fact::Attempt(attempt.clone())
            });
            last_reason = Some(&attempt.reason);
        }
        (!facts.is_empty()).then(|| DeliveryRow { lineage: self.lineage(number), writer: number, facts })
    }

    /// Removes the records that are in `row` from memory.
    pub(in crate::events) fn evict(
        &mut self,
        place: GroupKey,
        (seq, key): (u64, u64),
        row: &DeliveryRow,
        agenda: &mut Agenda,
    ) {
        if let Some(wait) = row.wait() {
            let (kind, entry) = wait.place(seq, self.held.contains_key(&(key, seq)).then_some(key));
            if let Some(backoff) = self.resting.remove(&seq) {
                agenda.clear(backoff.until, backoff_alarm(place, seq));
            }
            // This comes first, so that a lane does not lose its turn with its last event in memory.
            self.change_queue(place, kind, agenda, |queue| queue.insert(entry));
        }
        self.drop_records(place, seq, key, agenda);
    }

    /// Removes all that [`Self::delivery_row`] would list.
    pub(in crate::events) fn drop_records(
        &mut self,
        place: GroupKey,
        seq: u64,
        key: u64,
        agenda: &mut Agenda,
    ) {
        self.dequeue(place, seq, key, agenda);
        self.dead.remove(&seq);
        self.jobs.lost_leases.remove(&seq);
        self.forget_outcome(seq);
    }

    /// Reverses [`Self::evict`], as far as the row belongs to this group.
    pub(in crate::events) fn admit(
        &mut self,
        place: GroupKey,
        (seq, key): (u64, u64),
        row: &DeliveryRow,
        agenda: &mut Agenda,
    ) {
        let is_heir = row.lineage == self.lineage(place.group) && row.writer <= place.group;
        if !is_heir || (self.retiring() && !self.is_for(seq)) {
            return;
        }
        let mut history: Vec<DeliveryAttempt> = Vec::new();
        for fact in row.facts.iter().filter(|fact| row.writer == place.group || fact.outlasts_a_seek()) {
            match fact.clone() {
                Fact::Waits(wait) => self.admit_wait(place, (seq, key), wait, agenda),
                Fact::LostLeases(count) => _ = self.jobs.lost_leases.insert(seq, count),
                Fact::Unsettled(reason) => _ = self.unsettled.insert(seq, reason),
                Fact::Outcome(status) => self.note_outcome(seq, status),
                Fact::Success(success) => _ = self.successes.insert(seq, success),
                Fact::Attempt(attempt) => history.push(attempt),
                Fact::SimilarAttempt(attempt) => {
                    let reason = history.last().expect("a first attempt has its reason").reason.clone();
                    history.push(DeliveryAttempt { reason, ..attempt });
                }
            }
        }
        if !history.is_empty() {
            history.shrink_to_fit();
            self.histories.insert(seq, history);
        }
    }

    fn admit_wait(&mut self, place: GroupKey, (seq, key): (u64, u64), wait: Wait, agenda: &mut Agenda) {
        let is_held = self.cold.held.contains(Queued::by_name(key, seq));
        let (kind, entry) = wait.place(seq, is_held.then_some(key));
        self.change_queue(place, kind, agenda, |queue| queue.remove(entry));
        match wait {
            Wait::Backoff(backoff) => {
                agenda.set(backoff.until, backoff_alarm(place, seq));
                self.resting.insert(seq, backoff);
            }
            Wait::Buffered { attempts } if is_held => _ = self.held.insert((key, seq), attempts),
            Wait::Buffered { attempts } => _ = self.again.insert(seq, attempts),
            Wait::Repeat { backoff_end, attempts } => self.repeats.push(seq, attempts, backoff_end),
            Wait::Lane(lane_place) => self.jobs.flows.insert(seq, lane_place),
            Wait::Dead(letter) => _ = self.dead.insert(seq, letter),
        }
    }

    fn wait_of(&self, seq: u64, key: u64) -> Option<Wait> {
        let buffered = self.again.get(&seq).or_else(|| self.held.get(&(key, seq)));
        (buffered.map(|&attempts| Wait::Buffered { attempts }))
            .or_else(|| self.jobs.flows.places.get(&seq).copied().map(Wait::Lane))
            .or_else(|| self.resting(seq).cloned().map(Wait::Backoff))
            .or_else(|| {
                self.repeats.get(seq).map(|(backoff_end, attempts)| Wait::Repeat { backoff_end, attempts })
            })
            .or_else(|| self.dead_letter(seq).cloned().map(Wait::Dead))
    }
}
