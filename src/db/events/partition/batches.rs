//! Accepts the records of a Kafka batch as events.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::error::Refusal;
use crate::events::api::log_values::{AppendError, RecordBatch, RecordChange, STAGED_MAX};
use crate::events::api::values::{Due, Stored};
use crate::events::group::Moment;
use crate::events::log_state::{Incoming, Owner};
use crate::events::name::NameHash;
use crate::events::partition::{IDS_FORGOTTEN_AT_ONCE, Partition, due_ms};
use crate::events::schedule::{EVENT_BYTES_MAX, Record, at_ms};
use chronon_core::types::u64_of;

/// The records of one command that change scheduled events.
pub(in crate::events) struct Changes<'a> {
    /// By ascending item.
    pub asked: &'a [RecordChange],
    /// Those of the last batch, each with the offset of the event after it.
    pub accepted: Vec<(&'a RecordChange, u64)>,
}

impl Changes<'_> {
    /// Returns false for a record that is no change.
    fn accept(&mut self, item: u32, next_offset: u64) -> bool {
        let index = self.asked.binary_search_by_key(&item, |change| change.item).ok();
        self.accepted.extend(index.map(|index| (&self.asked[index], next_offset)));
        index.is_some()
    }
}

impl Partition {
    /// Accepts or stages a batch, without the records whose message ids are known. Returns its first
    /// sequence number if all records became ready. `is_open` is false if the transaction has ended.
    pub(in crate::events) fn append(
        &mut self,
        batch: &RecordBatch,
        changes: &mut Changes<'_>,
        (transaction, is_open): (Option<u64>, bool),
        first: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Option<u64>, AppendError> {
        let count = batch.records.len();
        if let Some(answer) = batch.producer.and_then(|producer| self.log.producers.verdict(producer, count))
        {
            return answer;
        }
        if !is_open {
            return Err(AppendError::TransactionOver);
        }
        let stager = transaction.filter(|transaction| !self.appends_at_once(*transaction, batch));
        if transaction.is_some() && self.log.uncommitted.stretch_count() >= STAGED_MAX {
            return Err(AppendError::Refused(Refusal::TooManyStaged));
        }
        let duplicates = self.check_batch(batch, stager, moment).map_err(AppendError::Refused)?;
        let base = self.backlog.next_seq();
        let mut marks = batch.marked.iter().peekable();
        for (index, &(key, bytes)) in (0..).zip(&batch.records) {
            let mark = marks.next_if(|mark| mark.index == index);
            if mark.is_some()
                && (duplicates.contains(&index) || changes.accept(first.item + index, self.next_offset))
            {
                continue;
            }
            let due = mark.and_then(|mark| mark.due);
            let name = mark.and_then(|mark| mark.message_id.as_deref()).map(|id| NameHash::new("", id));
            let record = Record {
                offset: self.take_offset(first.op),
                due_ms: due_ms(due.unwrap_or(Due::In(0)), moment),
                stored: Stored { item: first.item + index, ..first },
                name: name.map(NameHash::tag).unwrap_or_default(),
                key,
                bytes,
            };
            let timestamp = due.is_none().then_some(batch.timestamp_max);
            let event = Incoming { record, name, bare_id: None, expires_ms: None, timestamp };
            match stager {
                Some(transaction) => self.log.stage(transaction, event),
                None => self.admit(event, moment, agenda),
            }
        }
        let answer = (self.backlog.next_seq() - base == u64_of(count)).then_some(base);
        if let Some(transaction) = transaction.filter(|_| stager.is_none()) {
            self.log.uncommitted.extend(Owner::Transaction(transaction), base..self.backlog.next_seq());
        }
        if answer.is_some() && self.retains_as_kafka() {
            self.backlog.savings.add(base, batch);
        }
        if let Some(producer) = batch.producer {
            self.log.producers.note(producer, count, answer, moment.now);
        }
        Ok(answer)
    }

    /// Checks the limits of the partition. Returns the indexes of the duplicates.
    fn check_batch(
        &mut self,
        batch: &RecordBatch,
        transaction: Option<u64>,
        moment: Moment,
    ) -> Result<BTreeSet<u32>, Refusal> {
        let max = self.config.payload_bytes_max.min(EVENT_BYTES_MAX);
        if batch.records.iter().any(|(_, bytes)| *bytes > max) {
            return Err(Refusal::PayloadTooLong { max });
        }
        if transaction.is_some() && self.log.staged_count() + batch.records.len() > STAGED_MAX {
            return Err(Refusal::TooManyStaged);
        }
        self.forget_old_ids(moment.now, IDS_FORGOTTEN_AT_ONCE * batch.marked.len());
        let mut names = BTreeSet::new();
        let mut duplicates = BTreeSet::new();
        let mut scheduled = 0;
        for mark in &batch.marked {
            if let Some(name) = mark.message_id.as_deref().map(|id| NameHash::new("", id))
                && (self.original_of(name, transaction, moment.now)?.is_some() || !names.insert(name))
            {
                duplicates.insert(mark.index);
            } else if mark.due.is_some_and(|due| at_ms(due_ms(due, moment)) > moment.now) {
                scheduled += 1;
            }
        }
        self.check_room(u64_of(names.len()), scheduled).map(|()| duplicates)
    }
}
