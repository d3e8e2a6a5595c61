//! Executes the commands of Kafka logs and transactions across the partitions of a consensus group. See `docs/internals/events.md`.
//!
//! Invariants:
//! * Staging makes every check, so a commit cannot fail.
//! * Once a transaction is resolved here, nothing more is staged for it.

use alloc::vec::Vec;

use super::{BATCH_MAX, EventsState, check_range};
use crate::events::agenda::Agenda;
use crate::events::api::answer::{EventsAnswer, Published, Settled};
use crate::events::api::error::EventsError;
use crate::events::api::log_values::{
    AppendError, LogId, RECORDS_MAX, RecordBatch, RecordChange, Saving, StagedPart,
};
use crate::events::api::log_view::{Hold, LogPage, LogRead, ProducerView};
use crate::events::api::values::Stored;
use crate::events::event::FieldTable;
use crate::events::group::Moment;
use crate::events::name::NameHash;
use crate::events::partition::{Changes, Partition};
use crate::events::schedule::Slot;
use crate::model::Feature;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::{u64_of, usize_of};

impl EventsState {
    /// Answers reads in their order. Those after the first `bytes_max` get no runs.
    pub(super) fn read_logs(&self, reads: &[LogRead], bytes_max: u32) -> Vec<LogPage> {
        let mut bytes = u64::from(bytes_max);
        let mut runs = RUNS_MAX;
        let page = |read: &LogRead| {
            let Some(partition) = self.partition_with(&read.log) else {
                return LogPage { is_deleted: self.closed.contains_key(&read.log.id), ..LogPage::default() };
            };
            let page = partition.read_log(read, bytes.min(read.bytes_max.into()), runs);
            // A fetch takes nothing from a paused partition, which must not starve the others.
            if page.is_paused && reads.len() > 1 {
                return LogPage { runs: Vec::new(), next: read.from, ..page };
            }
            bytes = bytes.saturating_sub(page.runs.iter().map(|run| run.bytes).sum());
            runs -= page.runs.len();
            page
        };
        reads.iter().map(page).collect()
    }

    /// Lists the partitions that have a hold, and those among `wanted` that exist.
    pub(super) fn holds(&self, wanted: &[LogId]) -> Vec<(LogId, Hold)> {
        let open = self.partitions.values().filter(|partition| partition.closes.is_none());
        let held = open.filter(|partition| partition.log.hold.from.is_some());
        let unheld = wanted.iter().filter_map(|log| self.partition_with(log));
        let all = held.chain(unheld.filter(|partition| partition.log.hold.from.is_none()));
        all.map(|partition| (LogId { topic: partition.name.clone(), id: partition.id }, partition.log.hold))
            .collect()
    }

    pub(super) fn savings(&self, log: &LogId, page: u64) -> Vec<Saving> {
        let savings =
            self.partition_with(log).into_iter().flat_map(|partition| partition.backlog.savings.from(page));
        savings.take(usize_of(BATCH_MAX)).collect()
    }

    pub(super) fn producers(&self, log: &LogId) -> Vec<ProducerView> {
        self.partition_with(log).map(|partition| partition.log.producers.views()).unwrap_or_default()
    }

    /// Returns true if a partition has been deleted, or is not paused and has grown beyond a read's start.
    pub(super) fn has_log_news(&self, LogRead { log, from, .. }: &LogRead) -> bool {
        match self.partition_with(log) {
            Some(partition) => !partition.config.is_paused && partition.stable_end() > *from,
            None => self.closed.contains_key(&log.id),
        }
    }

    pub(super) fn partition_with(&self, log: &LogId) -> Option<&Partition> {
        self.partition_of(&log.topic).filter(|known| known.id == log.id)
    }

    /// A batch makes its `changes` when it is accepted, so a retry repeats none.
    pub(super) fn append(
        &mut self,
        log: &LogId,
        transaction: Option<u64>,
        batches: &[RecordBatch],
        changes: &[RecordChange],
        mut stored: Stored,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        let records = batches.iter().map(|batch| u64_of(batch.records.len().max(1))).sum();
        check_range("records", records, 1, u64_of(RECORDS_MAX))?;
        let number = self.log(log)?.0.number;
        let is_open = transaction.is_none_or(|transaction| self.enrol(transaction, &[number]));
        let mut changes = Changes { asked: changes, accepted: Vec::new() };
        let mut missed = Vec::new();
        let mut results = Vec::with_capacity(batches.len());
        let mut refused_senders = SortedSet::new();
        let keeps_order = self.schema.has(Feature::RefusalsKeepOrder);
        for batch in batches {
            let (partition, agenda) = self.log(log)?;
            let sender = batch.producer.map(|producer| (producer.id, producer.epoch));
            // A producer that the partition has forgotten may go on at any sequence number, so no gap would show.
            let overtakes = sender.is_some_and(|sender| {
                refused_senders.contains(&sender) && !partition.log.producers.knows(sender.0)
            });
            let result = if overtakes {
                Err(AppendError::OutOfOrder)
            } else {
                partition.append(batch, &mut changes, (transaction, is_open), stored, moment, agenda)
            };
            refused_senders
                .extend(sender.filter(|_| keeps_order && matches!(result, Err(AppendError::Refused(_)))));
            results.push(result);
            stored.item += u32::try_from(batch.records.len()).unwrap_or_default();
            for (change, next_offset) in changes.accepted.drain(..) {
                missed.extend(
                    (!self.change_scheduled(log, change, next_offset, moment)).then_some(change.item),
                );
            }
        }
        let (partition, agenda) = self.log(log)?;
        partition.grant(None, moment, agenda);
        Ok(EventsAnswer::Appended { results, misses: missed })
    }

    /// Returns true if it has cancelled or moved an event below `next_offset`. A later one has come after the change.
    fn change_scheduled(
        &mut self,
        log: &LogId,
        change: &RecordChange,
        next_offset: u64,
        moment: Moment,
    ) -> bool {
        let Ok((partition, agenda)) = self.log(log) else { return false };
        let holder = partition.ids.get(NameHash::of(&change.event));
        let is_earlier = holder.is_some_and(|named| named.offset < next_offset);
        if !is_earlier {
            return false;
        }
        let Some(due) = change.due else {
            return partition.cancel(&change.event, moment.now, agenda).is_ok();
        };
        // The append grants once at its end, because a grant visits every consumer group.
        let Ok((offset, due_ms)) = partition.reschedule(&change.event, due, moment, agenda) else {
            return false;
        };
        self.note_rescheduled(&log.topic, Slot { due_ms, offset });
        true
    }

    pub(super) fn stage(
        &mut self,
        transaction: Option<u64>,
        parts: &[StagedPart],
        fields: &FieldTable,
        mut stored: Stored,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        check_range("events", parts.iter().map(|part| u64_of(part.events.len())).sum(), 0, BATCH_MAX)?;
        check_range("settlements", parts.iter().map(|part| u64_of(part.acks.len())).sum(), 0, BATCH_MAX)?;
        let numbers = parts.iter().map(|part| Ok(self.log(&part.log)?.0.number));
        let numbers = numbers.collect::<Result<Vec<u32>, EventsError>>()?;
        if transaction.is_some_and(|transaction| !self.enrol(transaction, &numbers)) {
            return Ok(EventsAnswer::TransactionOver);
        }
        let before = transaction.is_none().then(|| self.clone());
        let own = transaction.unwrap_or(AT_ONCE);
        let mut results: Vec<(Vec<Published>, Vec<Settled>)> = Vec::new();
        let mut has_refusal = false;
        for part in parts {
            let (partition, agenda) = self.log(&part.log)?;
            let mut published = Vec::with_capacity(part.events.len());
            for event in &part.events {
                let outcome =
                    partition.stage_event(own, &fields.in_place(event, stored.item), stored, moment);
                has_refusal |= match outcome {
                    Published::Accepted { .. } | Published::Duplicate { .. } => false,
                    // The broker stages a moved event in the child, which one command cannot do.
                    Published::KeyMoved => transaction.is_none(),
                    Published::Refused(_) => true,
                };
                published.push(outcome);
                stored.item += 1;
            }
            results.push((
                published,
                part.acks.iter().map(|ack| partition.stage_ack(own, ack, agenda)).collect(),
            ));
            partition.grant(None, moment, agenda);
        }
        has_refusal |= results.iter().any(|(_, acks)| acks.iter().any(|of| *of != Settled::Done));
        match before {
            Some(before) if has_refusal => *self = before,
            Some(_) => self.resolve(numbers, (own, true), moment),
            None => self.transactions.join(own).into_iter().for_each(|own| own.has_refusal |= has_refusal),
        }
        Ok(EventsAnswer::Staged(results))
    }

    /// Records that a transaction stages work in some partitions. Returns false if it may not.
    fn enrol(&mut self, transaction: u64, partitions: &[u32]) -> bool {
        let own = self.transactions.join(transaction).filter(|own| !own.is_sealed);
        own.map(|own| own.partitions.extend(partitions)).is_some()
    }

    pub(super) fn resolve(
        &mut self,
        partitions: impl IntoIterator<Item = u32>,
        decision: (u64, bool),
        moment: Moment,
    ) {
        for number in partitions {
            if let Some(partition) = self.partitions.get_mut(&number).filter(|known| known.closes.is_none()) {
                partition.resolve(decision, moment, &mut self.agenda);
            }
        }
    }

    pub(super) fn log(
        &mut self,
        LogId { topic, id }: &LogId,
    ) -> Result<(&mut Partition, &mut Agenda), EventsError> {
        match self.partition(topic)? {
            (other, _) if other.id != *id => {
                Err(EventsError::OtherTopic { topic: topic.clone(), id: other.id })
            }
            found => Ok(found),
        }
    }
}

/// The number of a transaction that consists of one command. The coordinator counts from 1.
const AT_ONCE: u64 = 0;
/// The runs in one answer.
const RUNS_MAX: usize = 20_000;
/// Leaves room to count on within Kafka's signed offsets.
pub(super) const SEQ_MAX: u64 = 1 << 62;
/// 1,024 records of 16 MiB.
pub(super) const PAGE_BYTES_MAX: u64 = 1 << 34;
