//! Every record that a user has sent, and its *write*: the batch or transaction that is all or nothing.

use std::ops::RangeInclusive;

use chronon_broker::records::{
    self, DELAY_HEADER, DUE_HEADER, EVENT_ID_HEADER, ID_HEADER, Record, split_batch,
};
use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};
use chronon_core::types::Blob;
use chronon_db::coordinator::{ProducerEpoch, TopicPartition};
use chronon_db::events::Due;

use super::super::super::names::{INPUT, OUTPUT};
use super::super::findings::Findings;
use super::timeline::Moment;

/// Records and writes, each numbered in the order of their creation.
#[derive(Clone, Default)]
pub(crate) struct Records {
    pub sent: Vec<Sent>,
    writes: Vec<Write>,
    /// The record that has appeared for each message id of a partition.
    ids: SortedMap<(Option<TopicPartition>, u64), usize>,
    /// The record that has appeared for each [`Sent::source`].
    outputs: SortedMap<(&'static str, usize), usize>,
}

/// A record or a native event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    pub write: usize,
    pub topic: String,
    /// `None` until a native event appears.
    pub position: Option<u32>,
    /// `None` for a native event.
    pub producer: Option<ProducerEpoch>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub timestamp: i64,
    pub due: Option<Due>,
    pub id: Option<u64>,
    /// The group that has made it, and the number of its input.
    pub source: Option<(&'static str, usize)>,
    /// Lower bounds on the time at which it was accepted, and on its offset.
    pub accepted_ms_min: i64,
    pub offset_min: u64,
    /// Its offset, once a reply has shown it.
    pub offset: Option<u64>,
    pub receipt: Receipt,
}

/// The answer to the batch of a record in a Kafka transaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Receipt {
    #[default]
    Unknown,
    /// It gets its offset at the commit.
    Staged,
    Offset(u64),
}

/// A client's knowledge of a write.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    /// It has not asked for a commit.
    Open,
    Unknown,
    Committed,
    Failed,
}

#[derive(Clone)]
struct Write {
    outcome: Outcome,
    is_transaction: bool,
    /// True once one of its records or offsets has appeared.
    has_appeared: bool,
    /// The moment at which its client learnt of the commit.
    committed_at: Option<Moment>,
    records: Vec<usize>,
}

impl Sent {
    pub(crate) fn partition(&self) -> Option<TopicPartition> {
        Some((self.topic.clone(), self.position?))
    }

    /// Returns the headers of the record with this number, if it has this due time.
    pub(crate) fn headers(&self, number: usize, due: Option<Due>) -> Vec<(&'static str, Option<String>)> {
        let mut headers = vec![(NUMBER_HEADER, Some(number.to_string()))];
        headers.extend(due.map(|due| match due {
            Due::At(ms) => (DUE_HEADER, Some(ms.to_string())),
            Due::In(ms) => (DELAY_HEADER, Some(ms.to_string())),
        }));
        headers.extend(self.id.map(|id| (ID_HEADER, Some(format!("id-{id}")))));
        if number.is_multiple_of(8) {
            headers.extend([("twice", None), ("twice", Some(String::new()))]);
        }
        headers
    }

    /// Returns a lower bound on the time at which it may become ready.
    pub(super) fn ready_ms_min(&self) -> i64 {
        match self.due {
            Some(Due::At(ms)) => ms.max(self.accepted_ms_min),
            Some(Due::In(ms)) => self.accepted_ms_min + ms as i64,
            None => self.accepted_ms_min,
        }
    }

    pub(super) fn matches(&self, number: usize, record: &Record<'_>) -> bool {
        let has_time = match self.due {
            Some(Due::At(ms)) => record.timestamp == ms,
            Some(Due::In(_)) => record.timestamp >= self.ready_ms_min(),
            None => record.timestamp == self.timestamp,
        };
        let mut headers = self.headers(number, self.due.map(|_| Due::At(record.timestamp)));
        // A consumer may copy the headers to a new record, which must not become a duplicate.
        if let Some(at) = headers.iter().position(|(name, _)| *name == ID_HEADER) {
            let (_, id) = headers.remove(at);
            headers.push((EVENT_ID_HEADER, id));
        }
        let headers =
            headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref().map(str::as_bytes)));
        has_time
            && (record.key, record.value) == (self.key.as_deref(), self.value.as_deref())
            && (self.producer.is_none() || headers.eq(record.headers.iter()))
    }
}

impl Records {
    pub(crate) fn begin(&mut self, is_transaction: bool) -> usize {
        let outcome = if is_transaction { Outcome::Open } else { Outcome::Unknown };
        self.writes.push(Write {
            outcome,
            is_transaction,
            has_appeared: false,
            committed_at: None,
            records: Vec::new(),
        });
        self.writes.len() - 1
    }

    pub(crate) fn add(&mut self, sent: Sent) -> usize {
        self.writes[sent.write].records.push(self.sent.len());
        self.sent.push(sent);
        self.sent.len() - 1
    }

    pub(super) fn of_write(&self, write: usize) -> impl Iterator<Item = &Sent> {
        self.writes[write].records.iter().map(|number| &self.sent[*number])
    }

    pub(super) fn may_appear(&self, write: usize) -> bool {
        matches!(self.writes[write].outcome, Outcome::Unknown | Outcome::Committed)
    }

    /// Returns true if a record may have taken an offset before the end of its transaction.
    pub(super) fn may_precede_commit(&self, sent: &Sent) -> bool {
        self.writes[sent.write].is_transaction && sent.producer.is_some() && sent.receipt != Receipt::Staged
    }

    pub(super) fn committed(&mut self, write: usize, now: Moment) {
        self.writes[write].committed_at.get_or_insert(now);
    }

    /// Returns true if a transaction may have been open at the moment `since`, with a record at one of these offsets.
    pub(super) fn may_be_open(
        &self,
        at: &TopicPartition,
        offsets: RangeInclusive<u64>,
        since: Moment,
    ) -> bool {
        self.sent.iter().rev().any(|sent| {
            let is_within = match (sent.receipt, sent.offset) {
                (Receipt::Offset(offset), _) | (_, Some(offset)) => offsets.contains(&offset),
                _ => sent.offset_min <= *offsets.end(),
            };
            is_within
                && self.may_precede_commit(sent)
                && (&sent.topic, sent.position) == (&at.0, Some(at.1))
                && self.writes[sent.write].committed_at.is_none_or(|moment| moment >= since)
        })
    }

    pub(super) fn must_appear(&self, write: usize) -> bool {
        self.writes[write].outcome == Outcome::Committed || self.writes[write].has_appeared
    }

    pub(super) fn conclude(&mut self, write: usize, outcome: Outcome, findings: &mut Findings) {
        let known = &mut self.writes[write];
        if outcome == Outcome::Failed || (known.outcome, outcome) == (Outcome::Failed, Outcome::Committed) {
            findings.check("FailureIsFinal", outcome == Outcome::Failed && !known.has_appeared, || {
                format!(
                    "expected write {write} to have no effect, because it was refused or aborted, but it has"
                )
            });
        }
        if known.outcome != Outcome::Failed {
            known.outcome = outcome;
        }
    }

    /// Checks that a reader may see a record or an offset of this write.
    pub(super) fn appeared(&mut self, write: usize, findings: &mut Findings) {
        findings.check("OnlyCommittedRead", self.may_appear(write), || {
            format!(
                "expected nothing of write {write} to be visible, because it is {:?}",
                self.writes[write].outcome
            )
        });
        self.writes[write].has_appeared = true;
    }

    /// Checks the place at which a record has appeared.
    pub(super) fn locate(
        &mut self,
        number: usize,
        at: &TopicPartition,
        offset: u64,
        findings: &mut Findings,
    ) {
        self.appeared(self.sent[number].write, findings);
        let sent = &mut self.sent[number];
        let first = (&sent.topic, *sent.position.get_or_insert(at.1), *sent.offset.get_or_insert(offset));
        findings.check("RecordOnce", first == (&at.0, at.1, offset), || {
            format!("expected record {number} only at {first:?}, but it is at offset {offset} of {at:?}")
        });
        findings.check(
            "OffsetOnce",
            !matches!(sent.receipt, Receipt::Offset(told) if told != offset),
            || {
                format!(
                    "expected record {number} at the offset of its receipt, {:?}, but it is at {offset}",
                    sent.receipt
                )
            },
        );
        if let Some(id) = sent.id {
            let first = *self.ids.entry((sent.partition(), id)).or_insert(number);
            findings.check("RecordOnce", first == number, || {
                format!("expected one record with id {id} in {at:?}, but it has records {first} and {number}")
            });
        }
        if let Some(source @ (group, input)) = sent.source {
            let first = *self.outputs.entry(source).or_insert(number);
            findings.check("TransformedOnce", first == number, || {
                format!("expected one output of the {group} for record {input}, but got {first} and {number}")
            });
        }
    }

    /// Checks the order of all records, and that the topics which keep everything lack none.
    pub(super) fn owed(&self, findings: &mut Findings) {
        let is_missing = |number: &&usize| {
            let sent = &self.sent[**number];
            let is_duplicate = sent.id.is_some_and(|id| self.ids.contains_key(&(sent.partition(), id)));
            sent.offset.is_none() && !is_duplicate && [INPUT, OUTPUT].contains(&sent.topic.as_str())
        };
        for (index, write) in self.writes.iter().enumerate().filter(|(index, _)| self.must_appear(*index)) {
            let missing = write.records.iter().find(is_missing);
            let invariant = if write.is_transaction { "TransactionWhole" } else { "AcknowledgedRead" };
            findings.check(invariant, missing.is_none(), || {
                format!(
                    "expected all of write {index}, which took effect, but record {missing:?} never appeared"
                )
            });
        }
        self.check_order(findings);
    }

    pub(super) fn check_transformed(&self, group: &'static str, findings: &mut Findings) {
        for (input, _) in
            self.sent.iter().enumerate().filter(|(_, of)| of.topic == INPUT && of.offset.is_some())
        {
            findings.check("TransformedOnce", self.outputs.contains_key(&(group, input)), || {
                format!("expected an output of the {group} for record {input}, but there is none")
            });
        }
    }

    /// Scheduled records are left out, because their due times order them.
    fn check_order(&self, findings: &mut Findings) {
        let mut placed: Vec<_> =
            self.sent.iter().enumerate().filter(|(_, of)| of.offset.is_some() && of.due.is_none()).collect();
        placed.order_by_key(|&(_, of)| (&of.topic, of.position, of.offset));
        let mut edges = SortedSet::new();
        for log in
            placed.chunk_by(|(_, one), (_, next)| (&one.topic, one.position) == (&next.topic, next.position))
        {
            let mut last = SortedMap::new();
            for (number, producer) in log.iter().filter_map(|(number, of)| Some((*number, of.producer?))) {
                let before = last.insert(producer.0, number);
                findings.check("ProducerOrder", before < Some(number), || {
                    format!("expected record {number} of producer {producer:?} before its record {before:?}")
                });
            }
            // As in Kafka, open transactions interleave in a log.
            let ordered = Vec::from_iter(log.iter().filter(|(_, sent)| !self.may_precede_commit(sent)));
            edges.extend(
                ordered
                    .windows(2)
                    .map(|pair| (pair[0].1.write, pair[1].1.write))
                    .filter(|(one, next)| one != next),
            );
        }
        // A topological sort leaves the writes in and after a cycle.
        let mut earlier = vec![0; self.writes.len()];
        edges.iter().for_each(|(_, next)| earlier[*next] += 1);
        let mut free: Vec<usize> = (0..earlier.len()).filter(|write| earlier[*write] == 0).collect();
        while let Some(write) = free.pop() {
            for (_, next) in edges.range((write, 0)..(write + 1, 0)) {
                earlier[*next] -= 1;
                free.extend((earlier[*next] == 0).then_some(*next));
            }
        }
        let stuck = earlier.iter().position(|count| *count > 0);
        findings.check("NoWriteCycle", stuck.is_none(), || {
            format!(
                "expected one order of writes in all partitions, but write {stuck:?} is in or after a cycle"
            )
        });
    }
}

/// Returns the valid batches at the start of `bytes`, each with its size.
pub(crate) fn batches_of(bytes: &Blob) -> impl Iterator<Item = (usize, records::Records)> + use<> {
    let mut rest = bytes.0.clone();
    std::iter::from_fn(move || {
        let batch = split_batch(&mut rest)?;
        Some((batch.len(), records::Records::parse(&batch).ok()?))
    })
}

pub(crate) fn number_of(record: &Record<'_>) -> Option<usize> {
    let (_, value) = record.headers.iter().find(|(name, _)| *name == NUMBER_HEADER.as_bytes())?;
    str::from_utf8(value?).ok()?.parse().ok()
}

/// The header, or meta key, with a record's number.
pub(crate) const NUMBER_HEADER: &str = "n";
