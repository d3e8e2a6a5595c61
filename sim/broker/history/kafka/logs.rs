//! The contents and bounds of each partition, as far as replies have shown them.

use std::ops::Range;

use chronon_broker::api::{SoughtOffset, TruncateLog};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::GroupId;
use chronon_db::coordinator::TopicPartition;

use super::super::super::names::{INPUT, OUTPUT, TABLE, WINDOW, WINDOW_RECORD_BYTES};
use super::super::super::tuning::{self, LogTuning, Retention};
use super::super::findings::Findings;
use super::records::{Receipt, Records, Sent};
use super::timeline::{Moment, Rising};
use crate::config::BrokerSetup;

/// The partitions that a description has listed.
#[derive(Clone)]
pub(crate) struct Logs {
    all: SortedMap<TopicPartition, Log>,
    pub tuning: LogTuning,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    pub group: Option<GroupId>,
    pub start: Rising<u64>,
    pub end: Rising<u64>,
    pub stable_end: Rising<u64>,
    /// By offset: the record's number, its timestamp, and the moment at which a fetch first left it out.
    pub numbers: SortedMap<u64, usize>,
    pub timestamps: SortedMap<u64, i64>,
    pub holes: SortedMap<u64, Moment>,
    /// The highest start that anybody has asked for.
    pub truncated: u64,
    pub searches: Vec<Search>,
    /// The acknowledged records that are neither scheduled nor possible duplicates.
    acknowledged: u64,
}

/// A search by time. It is judged at the end, when all timestamps are known.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub sought: SoughtOffset,
    /// A lower bound on the last stable offset when it began.
    pub end: u64,
    pub found: Option<(u64, i64)>,
}

impl Logs {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { all: SortedMap::new(), tuning: tuning::logs(setup) }
    }

    /// Returns the partitions of the topics whose names start with `prefix`.
    pub(crate) fn partitions(&self, prefix: &str) -> Vec<TopicPartition> {
        self.all.keys().filter(|(topic, _)| topic.starts_with(prefix)).cloned().collect()
    }

    pub(crate) fn bounds(&self, at: &TopicPartition) -> Range<u64> {
        self.get(at).map_or(0..0, |log| log.start.last()..log.end.last())
    }

    pub(crate) fn group_of(&self, at: &TopicPartition) -> Option<GroupId> {
        self.get(at)?.group
    }

    pub(super) fn get(&self, at: &TopicPartition) -> Option<&Log> {
        self.all.get(at)
    }

    pub(super) fn entry(&mut self, at: &TopicPartition) -> &mut Log {
        self.all.entry(at.clone()).or_default()
    }

    pub(super) fn acknowledged(&mut self, at: &TopicPartition, now: Moment) {
        let log = self.entry(at);
        log.acknowledged += 1;
        log.end.raise(now, log.acknowledged);
    }

    pub(super) fn truncating(&mut self, call: &TruncateLog) {
        let log = self.entry(&call.partition);
        log.truncated = log.truncated.max(call.below.unwrap_or(u64::MAX));
    }

    pub(super) fn owed(&self, records: &Records, findings: &mut Findings) {
        for (at, log) in &self.all {
            let unread = log.retained().find(|offset| !log.timestamps.contains_key(offset));
            findings.check("AcknowledgedRead", unread.is_none(), || {
                format!("expected the auditor to read offset {unread:?} of {at:?}, but it never could")
            });
            if ![INPUT, OUTPUT].contains(&at.0.as_str()) {
                log.check_count(&at.0, records, findings);
            }
            if at.0 != TABLE {
                log.check_holes(at, records, findings);
            }
            for search in &log.searches {
                findings.check("TimeSearchExact", log.confirms(search), || {
                    format!("expected the first matching record of {at:?}, but got {search:?}")
                });
            }
            if at.0 == WINDOW {
                let kept = log.retained().count() as u64;
                let retention = self.tuning.retention;
                let most = if let Retention::Bytes(bytes) = retention {
                    bytes / WINDOW_RECORD_BYTES.start
                } else {
                    0
                };
                findings.check("LogStartJustified", kept <= most, || {
                    format!("expected {retention:?} to leave {most} records at most, but {at:?} has {kept}")
                });
            }
        }
    }
}

impl Log {
    /// Returns the offsets that are not known to be gone.
    pub(super) fn retained(&self) -> impl Iterator<Item = u64> {
        (self.start.last()..self.end.last()).filter(|offset| !self.holes.contains_key(offset))
    }

    /// Records may be removed before anybody reads them, but each has taken one offset.
    fn check_count(&self, topic: &str, records: &Records, findings: &mut Findings) {
        let writes = || records.sent.iter().filter(|sent| sent.topic == topic).map(|sent| sent.write);
        let least = writes().filter(|write| records.must_appear(*write)).count() as u64;
        let may_have_offset =
            |sent: &&Sent| records.may_appear(sent.write) || records.may_precede_commit(sent);
        let most =
            records.sent.iter().filter(|sent| sent.topic == topic).filter(may_have_offset).count() as u64;
        let end = self.end.last();
        let what = || format!("expected {least} to {most} offsets in {topic}, but it has {end}");
        findings.check("AcknowledgedRead", least <= end, what);
        findings.check("RecordOnce", end <= most, what);
    }

    /// Without key compaction, only an aborted transaction leaves holes.
    fn check_holes(&self, at: &TopicPartition, records: &Records, findings: &mut Findings) {
        let own = records.sent.iter().filter(|sent| sent.topic == at.0 && sent.position == Some(at.1));
        let aborted = own.filter(|sent| records.may_precede_commit(sent) && !records.must_appear(sent.write));
        let receipts = Vec::from_iter(aborted.map(|sent| sent.receipt));
        let unexplained =
            Vec::from_iter(self.holes.keys().filter(|offset| !receipts.contains(&Receipt::Offset(**offset))));
        let unanswered = receipts.iter().filter(|receipt| **receipt == Receipt::Unknown).count();
        let holds = unexplained.len() <= unanswered
            && self.holes.keys().all(|offset| !self.numbers.contains_key(offset));
        findings.check("ReadsInOrder", holds, || {
            format!("expected only aborted records to be missing from {at:?}, but a fetch has skipped {unexplained:?}")
        });
    }

    fn confirms(&self, &Search { sought, end, found }: &Search) -> bool {
        let is_better = |offset: u64, at: i64| match (sought, found) {
            (SoughtOffset::Since(since), _) => at >= since && offset < found.map_or(end, |(first, _)| first),
            (_, Some((first, best))) => at > best && offset < end || at == best && offset < first,
            (_, None) => offset < end,
        };
        let is_match = |(offset, at): (u64, i64)| {
            self.timestamps.get(&offset).is_none_or(|known| *known == at)
                && !matches!(sought, SoughtOffset::Since(since) if at < since)
        };
        found.is_none_or(is_match)
            && !self
                .retained()
                .any(|offset| self.timestamps.get(&offset).is_some_and(|at| is_better(offset, *at)))
    }
}
