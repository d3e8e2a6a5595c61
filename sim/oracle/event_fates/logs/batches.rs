//! Checks the answer to each record batch, and turns its records into events.

use chronon_broker::records::Records;
use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::{
    AppendError, Due, EventName, LogId, MarkedRecord, RecordBatch, Refusal, STAGED_MAX, Stored,
};

use super::producers::Appended;
use super::{Execution, Target};
use crate::oracle::event_fates::arrivals::{Arrival, IdUse, due_ms};
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::fate::EventFate;
use crate::oracle::event_fates::steps::Effect;
use crate::oracle::event_fates::topic::{Content, nanos};

/// One batch in its command.
struct Sent<'a> {
    batch: &'a RecordBatch,
    transaction: Option<u64>,
    /// The location of its first record.
    first: Stored,
    /// True if an earlier batch of its producer and epoch in the command was refused.
    follows_refusal: bool,
    /// Returns the event that holds a message id after the batch.
    holder_after: &'a dyn Fn(&EventName) -> Option<u64>,
}

impl Execution<'_> {
    pub(super) fn append(
        &mut self,
        log: &LogId,
        transaction: Option<u64>,
        batches: &[RecordBatch],
        results: &[Appended],
    ) -> Result<(), Broken> {
        let is_open = transaction.is_none_or(|number| self.logs.transactions.enrol(number, [log]));
        let holder_after = self.logged.holder_after;
        let mut first = self.first_item();
        self.act_on(log, |target| {
            for (index, (batch, result)) in batches.iter().zip(results).enumerate() {
                let sender =
                    |batch: &RecordBatch| batch.producer.map(|producer| (producer.id, producer.epoch));
                let follows_refusal = batches[..index].iter().zip(results).any(|(earlier, result)| {
                    sender(earlier) == sender(batch) && matches!(result, Err(AppendError::Refused(_)))
                });
                let holder_after = &|name: &EventName| holder_after(index, name);
                let sent = Sent { batch, transaction, first, follows_refusal, holder_after };
                target.append(&sent, is_open, result)?;
                first.item += batch.records.len() as u32;
            }
            target.effects.push(Effect::Retained);
            Ok(())
        })
    }
}

impl Target<'_> {
    fn append(&mut self, sent: &Sent<'_>, is_open: bool, result: &Appended) -> Result<(), Broken> {
        let RecordBatch { producer, records, .. } = sent.batch;
        self.compared.dedup += 1;
        self.compared.refusals += 1;
        let verdict = producer
            .and_then(|producer| self.log.producers.verdict(producer, records.len(), sent.follows_refusal));
        let (invariant, expected) = match (verdict, result) {
            (Some(repeat @ Ok(_)), _) => ("RecordOnce", repeat),
            (Some(error), _) => ("ProducerOrder", error),
            (None, _) if !is_open => ("TerminalStays", Err(AppendError::TransactionOver)),
            (None, Err(AppendError::Refused(refusal))) if self.justifies(sent, refusal) => {
                return Ok(());
            }
            (None, Err(error)) => {
                let what = format!(
                    "expected a batch of {} records from the producer {producer:?} to be accepted under {:?}, but it was refused: {error:?}",
                    records.len(),
                    self.topic.config
                );
                return Err(Broken::new("RefusalJustified", what));
            }
            (None, Ok(_)) => ("FireOnce", Ok(self.accept(sent)?)),
        };
        if *result != expected {
            let what = format!(
                "expected the answer {expected:?} to a batch of {} records from the producer {producer:?} in the transaction {:?}, but it is {result:?}",
                records.len(),
                sent.transaction
            );
            return Err(Broken::new(invariant, what));
        }
        Ok(())
    }

    /// Accepts or stages the records of a batch. Returns the first sequence number if all became ready.
    fn accept(&mut self, sent: &Sent<'_>) -> Result<Option<u64>, Broken> {
        let Sent { batch, transaction, first, .. } = *sent;
        let duplicates = self.duplicates(sent)?;
        let scheduled =
            batch.marked.iter().filter(|mark| self.waits(mark) && !duplicates.contains(&mark.index));
        if self.has_long_record(batch) || self.exceeds_pending(scheduled.count() as u64) {
            let what = format!(
                "expected a batch with the records {:?} to be refused under {:?}, but it was accepted",
                batch.records, self.topic.config
            );
            return Err(Broken::new("RefusalJustified", what));
        }
        let stager = transaction.filter(|transaction| !self.appends_at_once(*transaction, batch));
        let nulls = null_values(batch);
        let base = self.topic.order.next_seq();
        let mut marks = batch.marked.iter().peekable();
        for (index, &(key, bytes)) in (0..).zip(&batch.records) {
            let mark = marks.next_if(|mark| mark.index == index);
            if duplicates.contains(&index) {
                self.compared.fate(EventFate::Duplicate);
                continue;
            }
            let arrival = Arrival {
                offset: self.topic.accepted,
                stored: Stored { item: first.item + index, ..first },
                name: mark.and_then(name_of),
                shares_name: false,
                key,
                content: Content { key: Some(key), may_be_tombstone: nulls.contains(&index) },
                due_ms: due_ms(mark.and_then(|mark| mark.due).unwrap_or(Due::In(0)), self.times.now),
                expires: None,
            };
            self.topic.accepted += 1;
            if mark.is_none_or(|mark| mark.due.is_none()) {
                self.log.timestamps.insert(arrival.offset, batch.timestamp_max);
            }
            if let Some(transaction) = transaction.filter(|_| stager.is_none()) {
                self.topic.uncommitted.insert(self.topic.order.next_seq(), (transaction, arrival.offset));
            }
            match stager {
                Some(transaction) => self.hold(transaction, arrival, bytes.into()),
                None => self.admit(arrival, bytes.into()),
            }
        }
        let count = batch.records.len();
        let answer = (self.topic.order.next_seq() - base == count as u64).then_some(base);
        if let Some(producer) = batch.producer {
            self.log.producers.accepted(producer, count, answer, self.times.now);
        }
        Ok(answer)
    }

    /// Returns the indexes of the records of an accepted batch whose message ids are in use.
    fn duplicates(&self, sent: &Sent<'_>) -> Result<SortedSet<u32>, Broken> {
        let mut duplicates = SortedSet::new();
        let mut names = SortedSet::new();
        for mark in &sent.batch.marked {
            let Some(name) = name_of(mark) else { continue };
            let is_held = match self.topic.id_use(&name, self.times.now) {
                IdUse::Free => false,
                IdUse::Held => true,
                IdUse::Unknown => match (sent.holder_after)(&name) {
                    Some(offset) => offset < self.topic.accepted,
                    // A staged record holds no id yet. Any other would, so a later record has evicted its original.
                    None => sent.transaction.is_none(),
                },
            };
            let stager = self.log.staged_as(&name).map(|(transaction, _)| transaction);
            if !is_held && stager.is_some() && stager != sent.transaction {
                let what = format!(
                    "expected a batch with the message id {name:?} to be refused, because the transaction {stager:?} has staged that id, but it was accepted"
                );
                return Err(Broken::new("DedupHolds", what));
            }
            if is_held || stager.is_some() || !names.insert(name) {
                duplicates.insert(mark.index);
            }
        }
        Ok(duplicates)
    }

    /// Returns true if the batch may break this limit.
    fn justifies(&self, sent: &Sent<'_>, refusal: &Refusal) -> bool {
        let Sent { batch, transaction, .. } = *sent;
        let may_be_new = |name: &EventName| self.topic.id_use(name, self.times.now) != IdUse::Held;
        let new = batch.marked.iter().filter(|mark| name_of(mark).is_none_or(|name| may_be_new(&name)));
        match refusal {
            Refusal::PayloadTooLong { .. } => self.has_long_record(batch),
            Refusal::TooManyStaged => {
                transaction.is_some() && self.log.staged.len() + batch.records.len() > STAGED_MAX
            }
            Refusal::IdInTransaction => new
                .filter_map(name_of)
                .any(|name| self.log.staged_as(&name).is_some_and(|(stager, _)| Some(stager) != transaction)),
            Refusal::TooManyIds { .. } => self.may_exceed_ids(new.filter_map(name_of).count() as u64),
            Refusal::TooManyPending { .. } => {
                self.exceeds_pending(new.filter(|mark| self.waits(mark)).count() as u64)
            }
            _ => false,
        }
    }

    fn has_long_record(&self, batch: &RecordBatch) -> bool {
        batch.records.iter().any(|(_, bytes)| *bytes > self.topic.config.payload_bytes_max)
    }

    fn waits(&self, mark: &MarkedRecord) -> bool {
        mark.due.is_some_and(|due| nanos(due_ms(due, self.times.now)) > self.times.now)
    }
}

fn name_of(mark: &MarkedRecord) -> Option<EventName> {
    Some(EventName { partition_key: String::new(), message_id: mark.message_id.clone()? })
}

/// Returns the indexes of the records without a value. A malformed batch has none.
fn null_values(batch: &RecordBatch) -> Vec<u32> {
    let Ok(records) = Records::parse(&batch.bytes.0) else { return Vec::new() };
    (0..)
        .zip(records.iter())
        .filter(|(_, (_, record))| record.value.is_none())
        .map(|(index, _)| index)
        .collect()
}
