//! The commands of Kafka producers, transactions and key compaction.

use chronon_db::builtin::BuiltinState;
use chronon_db::events::{
    EventStatus, EventsAnswer, EventsCommand, EventsQuery, EventsView, HoldChange, KeptFrom, LogId,
    MarkedRecord, PlacedEvent, ProducerSequence, RecordBatch, StagedAck, StagedPart,
};

use super::Users;
use super::samples::batch;
use crate::oracle::event_fates::read_log;

impl Users {
    pub(super) fn append(&mut self) -> Option<EventsCommand> {
        let transaction = self.one_in(3).then(|| self.transaction());
        let batches = self.some(2, Self::batch);
        Some(EventsCommand::Append { log: self.log(), transaction, batches, changes: Vec::new() })
    }

    pub(super) fn stage(&mut self) -> Option<EventsCommand> {
        let transaction = (!self.one_in(3)).then(|| self.transaction());
        let count = self.pick(&[1, 1, 1, 2]);
        let parts = (0..count).map(|_| self.part()).collect();
        Some(EventsCommand::Stage { transaction, parts })
    }

    pub(super) fn seal(&mut self) -> Option<EventsCommand> {
        Some(EventsCommand::Seal(self.transaction()))
    }

    /// Decides the oldest open transaction. At times it also decides another, or repeats a decision.
    pub(super) fn resolve(&mut self) -> Option<EventsCommand> {
        let mut decisions = Vec::from_iter(self.one_in(4).then(|| (self.transaction(), self.draw.coin())));
        decisions.push((self.first_open, !self.one_in(3)));
        self.first_open += 1;
        Some(EventsCommand::Resolve { decisions, floor: self.first_open - self.draw.below(2) })
    }

    /// Mostly lets a producer use the sequence numbers of a refused batch again.
    pub(super) fn note_answer(&mut self, command: &EventsCommand, answer: &EventsAnswer) {
        let (EventsCommand::Append { batches, .. }, EventsAnswer::Appended { results, .. }) =
            (command, answer)
        else {
            return;
        };
        for (batch, result) in batches.iter().zip(results) {
            if result.is_err() && !self.one_in(10) {
                self.batches.retain(|(sent, _)| Some(*sent) != batch.producer);
            }
        }
    }

    pub(super) fn truncate(&mut self) -> Option<EventsCommand> {
        let below = (!self.one_in(4)).then(|| self.seq());
        Some(EventsCommand::Truncate { log: self.log(), below })
    }

    /// Moves the hold of Kafka groups, or readmits the producers of a deleted topic.
    pub(super) fn hold(&mut self) -> Option<EventsCommand> {
        let log = self.log();
        let change = match self.draw.below(8) {
            0 => {
                return Some(EventsCommand::Readmit { log, producer_max: self.draw.below(2) as i64 });
            }
            1..=3 => HoldChange::Lower(self.seq()),
            4 | 5 => HoldChange::Set(Some(self.seq())),
            _ => HoldChange::Set(None),
        };
        // Some moves come late.
        let revision = self.next_seq() + self.draw.below(4);
        Some(EventsCommand::Hold { log, change, revision })
    }

    /// Removes some obsolete events, or ends a pass of key compaction.
    pub(super) fn compact(&mut self) -> Option<EventsCommand> {
        let log = self.log();
        if self.one_in(3) {
            let BuiltinState::Events(state) = self.run.scripted.executor.state() else { return None };
            let ended = read_log(state, log.clone(), 0).cleaning.grace.filter(|_| self.draw.coin());
            let has_tombstones = !self.one_in(4);
            return Some(EventsCommand::Cleaned { log, below: self.seq(), has_tombstones, ended });
        }
        let question =
            EventsQuery::Kept { topic: log.topic.clone(), group: String::new(), from: KeptFrom::Seq(0) };
        let EventsView::Kept { rows, .. } = self.run.ask(question) else { return None };
        let topic = self.run.ledger.model.topics.get(&log.topic).filter(|topic| topic.id == log.id)?;
        let mut later_keys = Vec::new();
        let mut superseded = Vec::new();
        let mut tombstones = Vec::new();
        for row in rows.iter().rev().filter(|row| row.seq < topic.stable_end()) {
            let content = topic.contents[&row.offset];
            let Some(key) = content.key else { continue };
            if later_keys.contains(&key) {
                superseded.extend(self.draw.coin().then_some(row.seq));
            } else if content.may_be_tombstone {
                tombstones.push(row.seq);
            }
            later_keys.push(key);
        }
        Some(EventsCommand::Compact { log, superseded, tombstones, retention: self.span(&[0, 200]) })
    }

    pub(super) fn restore_log(&mut self) -> Option<EventsCommand> {
        let mut seq = self.next_seq().saturating_sub(1);
        let mut events = self.some(3, |users| {
            seq += users.draw.below(3);
            let restored = users.restored_event();
            let statuses = vec![EventStatus::Processed; restored.endings.len()];
            PlacedEvent { seq, timestamp: 0, is_named: users.draw.coin(), restored, statuses }
        });
        events.pop();
        Some(EventsCommand::RestoreLog { log: self.log(), events, end: seq })
    }

    fn batch(&mut self) -> RecordBatch {
        let (producer, count) = self.sequence();
        let records: Vec<_> =
            (0..count).map(|_| (self.pick(&["a", "b", "c"]), self.pick(&[None, Some("value")]))).collect();
        let mut marked = Vec::new();
        for index in 0..count as u32 {
            let due = self.one_in(5).then(|| self.due());
            let message_id = self.one_in(3).then(|| self.message_id());
            if due.is_some() || message_id.is_some() {
                marked.push(MarkedRecord { index, due, message_id });
            }
        }
        // None, 1970 or 2100.
        let timestamp_max = if self.one_in(16) { 4_102_444_800_000 } else { self.pick(&[-1, 0]) };
        RecordBatch { producer, marked, timestamp_max, ..batch(&records) }
    }

    /// Returns the producer of a batch and its number of records. It follows or repeats a recent batch,
    /// or begins an epoch.
    fn sequence(&mut self) -> (Option<ProducerSequence>, usize) {
        let count = self.draw.between(1, 3) as usize;
        let fresh = ProducerSequence { id: self.draw.below(2) as i64, epoch: 0, first: 0 };
        let earlier: Vec<_> = self.batches.iter().filter(|(sent, _)| sent.id == fresh.id).copied().collect();
        let (last, last_count) = earlier.first().copied().unwrap_or((fresh, 0));
        let sequence = match self.draw.below(12) {
            0..4 => return (None, count),
            4 | 5 if !earlier.is_empty() => {
                let (repeated, count) = self.pick(&earlier);
                return (Some(repeated), count);
            }
            6 => ProducerSequence { epoch: last.epoch + 1, ..fresh },
            _ => ProducerSequence { first: last.first + last_count as i32, ..last },
        };
        self.batches.insert(0, (sequence, count));
        self.batches.truncate(BATCHES_KEPT);
        (Some(sequence), count)
    }

    fn part(&mut self) -> StagedPart {
        let events = (0..self.draw.below(3)).map(|_| self.event()).collect();
        let delivery = self.draw.coin().then(|| self.delivery()).flatten();
        let acks = delivery.map(|(group, member, open)| StagedAck {
            group,
            member,
            grant: open.grant,
            attempt: open.attempt,
        });
        StagedPart { log: self.log(), events, acks: Vec::from_iter(acks) }
    }

    /// Returns a transaction. It may be decided already.
    fn transaction(&mut self) -> u64 {
        (self.first_open + self.pick(&[0, 1, 1, 1, 1, 1, 2, 2, 2, 3]) - 1).max(1)
    }

    pub(super) fn log(&self) -> LogId {
        LogId { topic: self.topic.clone(), id: self.topic_id }
    }
}

const BATCHES_KEPT: usize = 16;
