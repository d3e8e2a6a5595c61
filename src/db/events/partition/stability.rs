//! The records of Kafka's transactions in a log. They are in the ready sequence from the start, so they have offsets and can move
//! to disk.
//!
//! Invariant: no consumer and no listing sees such a record before its commit.
//!
//! The first open stretch is the *last stable offset*, at which fetches, grants and key compaction stop. An abort
//! removes its records first. No fetch thus has an aborted record, and the log needs no markers.

use super::Partition;
use super::retention::EVENTS_AT_ONCE;
use crate::events::agenda::Agenda;
use crate::events::api::log_values::RecordBatch;
use crate::events::backlog::Ready;
use crate::events::log_state::Owner;
use crate::model::{Feature, Retention};
use chronon_core::types::Timestamp;

impl Partition {
    /// Returns the sequence number at which consumers wait for a transaction, or else the end of the ready sequence.
    pub(in crate::events) fn stable_end(&self) -> u64 {
        self.log.uncommitted.first().unwrap_or(self.backlog.next_seq())
    }

    /// Returns the first retained event from `from` on that listings show.
    pub(in crate::events) fn first_listed(&self, from: u64) -> Option<u64> {
        let mut seq = self.backlog.next_retained(from)?;
        while let Some(end) = self.log.uncommitted.end_of(seq) {
            seq = self.backlog.next_retained(end)?;
        }
        Some(seq)
    }

    /// Returns a page of up to `count` such events.
    pub(in crate::events) fn listed(&self, from: u64, count: usize) -> impl Iterator<Item = (u64, Ready)> {
        let events = self.first_listed(from).into_iter().flat_map(|first| self.backlog.from(first));
        events.take(count).filter(|(seq, _)| self.log.uncommitted.end_of(*seq).is_none())
    }

    /// Returns true if a transaction's batch enters the log at once. A due time or a message id takes effect only at the commit,
    /// and the later batches must not overtake that one.
    pub(super) fn appends_at_once(&self, transaction: u64, batch: &RecordBatch) -> bool {
        self.schema.has(Feature::StableOffsets)
            && self.config.retention == Retention::Log
            && batch.marked.is_empty()
            && self.log.staged_from(transaction, 0).next().is_none()
    }

    pub(super) fn resolve_records(
        &mut self,
        transaction: u64,
        commits: bool,
        now: Timestamp,
        agenda: &mut Agenda,
    ) {
        while let Some(seqs) = self.log.uncommitted.take_first(Owner::Transaction(transaction)) {
            if !commits {
                self.log.uncommitted.insert(Owner::Aborted, seqs);
            }
        }
        self.remove_aborted(now, agenda);
    }

    pub(super) fn has_aborted(&self) -> bool {
        self.log.uncommitted.of(Owner::Aborted).next().is_some()
    }

    /// Removes a bounded number of aborted records, and stops at one on disk. The alarm of retention continues.
    pub(super) fn remove_aborted(&mut self, now: Timestamp, agenda: &mut Agenda) {
        let mut budget = EVENTS_AT_ONCE;
        while let Some(seqs) = self.log.uncommitted.take_first(Owner::Aborted) {
            while let Some(seq) = self.backlog.next_retained(seqs.start).filter(|seq| *seq < seqs.end) {
                let Some(ready) = self.backlog.get_in_memory(seq).filter(|_| budget > 0) else {
                    return self.log.uncommitted.insert(Owner::Aborted, seq..seqs.end);
                };
                self.remove_ready(seq, &ready, now, agenda);
                budget -= 1;
            }
        }
    }
}
