//! Checks each reply that shows records, offsets or the bounds of a log.

use chronon_broker::api::{
    Claimed, Delivered, Fetch, FetchFrom, Fetched, LogError, Produce, Request, Response, SoughtOffset,
};
use chronon_broker::records::Record;
use chronon_db::coordinator::TopicPartition;

use super::super::super::names::{WINDOW, WINDOW_RECORD_BYTES};
use super::super::super::tuning::Retention;
use super::super::findings::Findings;
use super::super::log_times::LogTimes;
use super::compaction;
use super::logs::{Logs, Search};
use super::records::{NUMBER_HEADER, Receipt, Records, batches_of, number_of};
use super::timeline::Span;
use crate::config::KAFKA_TOPICS;

/// The check of one reply.
pub(super) struct Reading<'a> {
    pub logs: &'a mut Logs,
    pub records: &'a mut Records,
    pub span: Span,
    pub times: &'a LogTimes,
    pub findings: &'a mut Findings,
}

impl Reading<'_> {
    pub(super) fn check(&mut self, request: &Request, response: &Response) {
        match (request, response) {
            (_, Response::DescribeTopics(topics)) => {
                for state in topics.iter().filter(|state| state.topic.name.starts_with(KAFKA_TOPICS)) {
                    for (position, of) in (0..state.topic.topic.partitions).zip(&state.partitions) {
                        self.logs.entry(&(state.topic.name.clone(), position)).group =
                            Some(of.partition.group);
                    }
                }
            }
            (Request::Produce(call), Response::Produce(results)) => self.produced(call, results),
            (Request::Fetch(call), Response::Fetch(results)) => self.fetched(call, results),
            (_, Response::Claim(Claimed { deliveries, .. })) => {
                deliveries.iter().for_each(|of| self.delivered(of))
            }
            (Request::TruncateLog(call), Response::TruncateLog(Ok(start))) => {
                self.findings.check("BoundsNeverFall", Some(*start) >= call.below, || {
                    format!("expected {call:?} to raise the start, but it is {start}")
                });
                self.start(&call.partition, *start);
            }
            (Request::ListOffset(call), &Response::ListOffset(found)) => match (call.sought, found) {
                (SoughtOffset::Start, Some((start, _))) => self.start(&call.partition, start),
                (SoughtOffset::End, Some((end, _))) => self.end(&call.partition, end),
                (SoughtOffset::StableEnd, Some((end, _))) => self.stable_end(&call.partition, end),
                (sought, _) => {
                    let log = self.logs.entry(&call.partition);
                    log.searches.push(Search { sought, end: log.stable_end.before(self.span.began), found });
                }
            },
            _ => {}
        }
    }

    fn produced(&mut self, call: &Produce, results: &[Result<Option<u64>, LogError>]) {
        for (produced, result) in call.batches.iter().zip(results) {
            let Ok(base) = result else { continue };
            for (_, batch) in batches_of(&produced.batch.bytes) {
                for (index, number) in (0..).zip(batch.iter().filter_map(|(_, record)| number_of(&record))) {
                    let offset = base.map(|base| base + index);
                    if produced.is_transactional {
                        self.records.sent[number].receipt = offset.map_or(Receipt::Staged, Receipt::Offset);
                    } else if let Some(offset) = offset {
                        self.locate(number, &call.partition, offset);
                    }
                }
            }
        }
    }

    fn delivered(&mut self, Delivered { event, .. }: &Delivered) {
        let number = event.meta.iter().find(|(key, _)| key == NUMBER_HEADER);
        let sent = number.and_then(|(_, text)| self.records.sent.get(text.parse::<usize>().ok()?));
        let sent = sent.filter(|sent| sent.value.as_deref().unwrap_or_default() == event.payload.as_slice());
        self.findings.check("RecordIntact", sent.is_some(), || {
            format!("expected a record that was sent, but got {event:?}")
        });
        if let Some(write) = sent.map(|sent| sent.write) {
            self.records.appeared(write, self.findings);
        }
    }

    fn fetched(&mut self, call: &Fetch, results: &[Result<Fetched, LogError>]) {
        let mut sizes = Vec::new();
        let mut is_behind = false;
        let mut advances = false;
        for (from, result) in call.partitions.iter().zip(results) {
            let (Ok(Fetched { start, end, .. }) | Err(LogError::OutOfRange { start, end })) = *result else {
                continue;
            };
            self.bounds(&from.partition, start, end);
            self.findings.check(
                "ReadsInOrder",
                result.is_ok() == (start..=end).contains(&(from.offset as u64)),
                || format!("expected {from:?} to be out of range exactly if it is outside {start} to {end}"),
            );
            let Ok(fetched) = result else { continue };
            self.stable_end(&from.partition, fetched.stable_end);
            let page_sizes = self.page(from, fetched);
            let is_first = sizes.is_empty() && page_sizes.len() == 1;
            self.findings.check(
                "FetchFits",
                is_first || page_sizes.iter().sum::<usize>() <= from.bytes_max as usize,
                || format!("expected the limit of {from:?} to hold, but got batches of {page_sizes:?} bytes"),
            );
            sizes.extend(page_sizes);
            is_behind |= (from.offset as u64) < fetched.stable_end;
            advances |= !fetched.batches.0.is_empty();
        }
        let fits = sizes.len() <= 1 || sizes.iter().sum::<usize>() <= call.bytes_max as usize;
        self.findings.check(
            "FetchFits",
            fits && (advances || !is_behind || results.iter().any(Result::is_err)),
            || {
                format!(
                    "expected one batch, or several within the limit, for {call:?}, but got {sizes:?} bytes"
                )
            },
        );
    }

    /// Checks the batches of one partition. Returns the sizes of those that have records.
    fn page(&mut self, from: &FetchFrom, fetched: &Fetched) -> Vec<usize> {
        let at = &from.partition;
        let mut next = from.offset as u64;
        let mut sizes = Vec::new();
        let mut valid = 0;
        for (bytes, batch) in batches_of(&fetched.batches) {
            for (offset, record) in batch.iter() {
                self.advance(at, (next, offset as u64), fetched.stable_end);
                self.record(at, offset as u64, &record);
                next = offset as u64 + 1;
            }
            self.advance(at, (next, batch.offsets().end as u64), fetched.stable_end);
            (next, valid) = (batch.offsets().end as u64, valid + bytes);
            sizes.extend(batch.iter().next().map(|_| bytes));
        }
        self.findings.check("RecordIntact", valid == fetched.batches.0.len(), || {
            format!("expected valid batches for {from:?}, but the one at byte {valid} is not")
        });
        sizes
    }

    /// Checks a reader's step over offsets without records.
    fn advance(&mut self, at: &TopicPartition, (from, to): (u64, u64), end: u64) {
        self.findings.check("ReadsInOrder", to <= end && from <= to, || {
            format!("expected offset {from} of {at:?}, which ends at {end}, but the fetch continues at {to}")
        });
        let times = (self.now_ms(at), self.logs.tuning.grace_ms);
        let log = self.logs.entry(at);
        for offset in from..to.min(end) {
            let is_new = *log.holes.entry(offset).or_insert(self.span.ended) == self.span.ended;
            if let Some(number) = log.numbers.get(&offset).filter(|_| is_new) {
                compaction::check_removal(*number, self.records, times, self.findings);
            }
        }
    }

    fn record(&mut self, at: &TopicPartition, offset: u64, record: &Record<'_>) {
        let is_sent =
            |number: &usize| self.records.sent.get(*number).is_some_and(|sent| sent.matches(*number, record));
        let number = number_of(record).filter(is_sent);
        let log = self.logs.entry(at);
        let is_stable = *log.timestamps.entry(offset).or_insert(record.timestamp) == record.timestamp;
        self.findings.check("RecordIntact", number.is_some() && is_stable, || {
            format!("expected a record as it was sent at offset {offset} of {at:?}, but got {record:?}")
        });
        self.findings.check("ReadsInOrder", log.holes.get(&offset).is_none_or(|since| *since > self.span.began), || {
            format!("expected offset {offset} of {at:?} to be gone, because a fetch has skipped it, but it is there")
        });
        if let Some(number) = number {
            self.locate(number, at, offset);
            if self.records.sent[number].due.is_some() {
                self.times.check_due(
                    &number.to_string(),
                    record.timestamp,
                    self.logs.group_of(at),
                    self.findings,
                );
            }
        }
    }

    fn locate(&mut self, number: usize, at: &TopicPartition, offset: u64) {
        let log = self.logs.entry(at);
        let first = *log.numbers.entry(offset).or_insert(number);
        self.findings.check("OffsetOnce", first == number, || {
            format!("expected one record at offset {offset} of {at:?}, but got {first} and {number}")
        });
        log.end.raise(self.span.ended, offset + 1);
        self.records.locate(number, at, offset, self.findings);
    }

    fn bounds(&mut self, at: &TopicPartition, start: u64, end: u64) {
        self.start(at, start);
        self.end(at, end);
        if let Retention::Bytes(bytes) = self.logs.tuning.retention
            && start > self.logs.entry(at).truncated
        {
            self.findings.check("LogStartJustified", end >= start + bytes / WINDOW_RECORD_BYTES.end, || {
                format!("expected {at:?} to keep {bytes} bytes, but it has only offsets {start} to {end}")
            });
        }
    }

    fn start(&mut self, at: &TopicPartition, start: u64) {
        let now_ms = self.now_ms(at);
        let retention = self.logs.tuning.retention;
        let log = self.logs.entry(at);
        let least = log.start.before(self.span.began);
        self.findings.check("BoundsNeverFall", start >= least, || {
            format!("expected {at:?} to start at {least} or later, but it starts at {start}")
        });
        if start > log.start.last() {
            let last = log.numbers.range(..start).next_back().map(|(_, number)| &self.records.sent[*number]);
            let is_young = matches!((retention, last), (Retention::Millis(ms), Some(sent)) if sent.ready_ms_min() + ms > now_ms);
            self.findings.check("LogStartJustified", start <= log.truncated || at.0 == WINDOW && !is_young, || {
                format!("expected only truncation or retention to raise the start of {at:?}, but it is {start}")
            });
        }
        log.start.raise(self.span.ended, start);
        log.end.raise(self.span.ended, start);
    }

    fn end(&mut self, at: &TopicPartition, end: u64) {
        let log = self.logs.entry(at);
        let least = log.end.before(self.span.began);
        self.findings.check("BoundsNeverFall", end >= least, || {
            format!(
                "expected the {least} records of {at:?} that were acknowledged or read, but it ends at {end}"
            )
        });
        log.end.raise(self.span.ended, end);
    }

    fn stable_end(&mut self, at: &TopicPartition, end: u64) {
        let log = self.logs.entry(at);
        let least = log.stable_end.before(self.span.began);
        self.findings.check("BoundsNeverFall", end >= least, || {
            format!("expected {at:?} to be stable up to {least}, but it is up to {end}")
        });
        // Truncation and retention may have removed the transaction's first records.
        let first = if end <= log.truncated || at.0 == WINDOW { 0 } else { end };
        let known_end = log.end.before(self.span.began);
        let has_cause = end >= known_end || self.records.may_be_open(at, first..=end, self.span.began);
        self.findings.check("BoundsNeverFall", has_cause, || {
            format!("expected {at:?} to be stable up to {known_end}, because no open transaction has its offset {end}")
        });
        log.stable_end.raise(self.span.ended, end);
    }

    fn now_ms(&self, at: &TopicPartition) -> i64 {
        self.logs.group_of(at).map_or(0, |group| self.times.ms(group))
    }
}
