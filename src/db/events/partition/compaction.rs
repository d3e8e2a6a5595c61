//! Archive compaction: relocates long-lived events to the head of the log.
//!
//! A pending event pins the archive from its entry on. The primary's gateway therefore re-appends
//! such events with [`EventsCommand::Carry`](crate::events::EventsCommand::Carry), as a
//! log-structured store cleans its segments (Rosenblum and Ousterhout 1991). Only the location of
//! the payload changes.

use alloc::vec::Vec;
use core::ops::{Bound, Range};

use crate::events::EventsState;
use crate::events::agenda::Agenda;
use crate::events::api::values::{Carried, Holder, Stored};
use crate::events::api::view::{Held, HeldPlace, Payloads};
use crate::events::backlog::Ready;
use crate::events::partition::Partition;
use crate::events::schedule::Slot;
use crate::model::Retention;
use chronon_core::types::Op;

impl EventsState {
    /// Returns the op from which the log must be retained.
    pub(in crate::events) fn oldest_referenced_op(&self) -> Option<Op> {
        self.first_reference_from(self.history.progress.released)
    }

    /// Returns an op below which no payload is needed, whether from a node or from object storage.
    pub(in crate::events) fn first_reference(&self) -> Option<Op> {
        self.first_reference_from(Op::GENESIS)
    }

    /// Returns the first op from `from` on that may hold a needed payload.
    pub(in crate::events) fn first_reference_from(&self, from: Op) -> Option<Op> {
        let open = self.partitions.values().filter(|partition| partition.closes.is_none());
        open.filter_map(|partition| partition.first_reference_from(from)).min()
    }

    /// Returns the partitions from this number on that may refer to entries below `below`.
    pub(in crate::events) fn referring_below(
        &self,
        below: Op,
        from: u32,
    ) -> impl Iterator<Item = &Partition> {
        let partitions = self.partitions.range(Bound::Included(&from)).map(|(_, partition)| partition);
        let open = partitions.filter(|partition| partition.closes.is_none());
        open.filter(move |partition| partition.first_reference().is_some_and(|first| first < below))
    }

    /// Returns, for each of these ops, some of the events on disk whose payloads lie below it.
    pub(in crate::events) fn cold_payloads_below(&self, ops: &[Op]) -> Vec<Payloads> {
        let ops = &ops[..ops.len().min(PREFIXES_MAX)];
        let mut totals = alloc::vec![Payloads::default(); ops.len()];
        // Earlier events may be in object storage, and need no copy.
        let from = self.history.progress.uploaded;
        let spans = self.partitions.values().flat_map(|partition| partition.cold.references.spans_from(from));
        for (end, payloads) in spans.take(SPANS_MAX) {
            for (_, total) in ops.iter().zip(&mut totals).filter(|(op, _)| end <= **op) {
                total.events += payloads.events;
                total.bytes += payloads.bytes;
            }
        }
        totals
    }

    /// Returns one page of the references to entries below `below`, and the cursor for the next
    /// page. The work for each query is bounded. It leaves out the events that object storage serves.
    pub(in crate::events) fn held_below(
        &self,
        below: Op,
        after: Option<HeldPlace>,
    ) -> (Vec<Held>, Option<HeldPlace>) {
        let (topic, last) = after.map_or((0, None), |(topic, holder)| (topic, Some(holder)));
        let mut held = Vec::new();
        let mut looked_at = 0;
        let mut cursor = after;
        let mut cold_partitions = 0;
        for partition in self.referring_below(below, topic) {
            let is_cold = partition.has_cold_references_below(below);
            cold_partitions += usize::from(is_cold);
            if cold_partitions > COLD_PARTITIONS_MAX {
                return (held, Some((partition.number, BEFORE_ALL)));
            }
            let mut cold_rows = 0;
            let last = last.filter(|_| partition.number == topic);
            let first_ready = self.first_ready_to_list(partition, below, last);
            let edge = partition.backlog.cold.next(first_ready).filter(|_| is_cold);
            let first_awaited = partition.first_awaited();
            let is_covered = |event: &(u64, Ready)| self.history.progress.covers(event, first_awaited);
            let holders = partition.holders(last, first_ready..edge.unwrap_or(u64::MAX), is_covered);
            for Reference { holder, stored, bytes, ended, is_covered } in holders {
                if stored.op < below && !is_covered {
                    let topic = partition.name.clone();
                    let id = partition.id;
                    held.push(Held { topic, id, holder, stored, bytes, ended });
                }
                looked_at += 1;
                cold_rows += u64::from(is_cold && matches!(holder, Holder::Scheduled { .. }));
                cursor = Some((partition.number, holder));
                if looked_at >= LOOKED_AT_MAX || held.len() >= HELD_MAX || cold_rows >= COLD_ROWS_MAX {
                    return (held, cursor);
                }
            }
            if edge.is_some() {
                return (held, cursor);
            }
        }
        (held, None)
    }

    /// Returns the sequence number from which a page of references looks at the ready events of a partition.
    pub(in crate::events) fn first_ready_to_list(
        &self,
        partition: &Partition,
        below: Op,
        last: Option<Holder>,
    ) -> u64 {
        let next = if let Some(Holder::Ready { seq }) = last { seq.saturating_add(1) } else { 0 };
        let first_local = partition.first_reference_from(self.history.progress.uploaded);
        if first_local.is_none_or(|first| below <= first) {
            next.max(partition.first_awaited())
        } else {
            next
        }
    }
}

/// A reference of a partition into the log.
struct Reference {
    holder: Holder,
    stored: Stored,
    bytes: u32,
    /// True for a settled event of a queue that no Kafka group has yet to read.
    ended: bool,
    /// True if object storage serves it.
    is_covered: bool,
}

impl Partition {
    pub(in crate::events) fn has_cold_references_below(&self, below: Op) -> bool {
        self.cold.first_reference.is_some_and(|first| first < below)
    }

    /// Returns the references into the log that follow `after`, with the ready events in memory among `seqs`.
    fn holders(
        &self,
        after: Option<Holder>,
        seqs: Range<u64>,
        is_covered: impl Fn(&(u64, Ready)) -> bool,
    ) -> impl Iterator<Item = Reference> {
        let pending =
            |holder, stored, bytes| Reference { holder, stored, bytes, ended: false, is_covered: false };
        let recurring = self.recurring.after_number(None).map(move |(schedule, known)| {
            pending(Holder::Recurring { schedule, revision: known.revision }, known.made, 0)
        });
        let recurring = recurring.filter(move |reference| after.is_none_or(|after| reference.holder > after));
        let slot = match after {
            Some(Holder::Scheduled { due_ms, offset }) => Some(Slot { due_ms, offset }),
            _ => None,
        };
        let scheduled = (!matches!(after, Some(Holder::Ready { .. }))).then(|| self.schedule.saved(slot));
        let scheduled = scheduled.into_iter().flatten().map(move |record| {
            pending(
                Holder::Scheduled { due_ms: record.due_ms, offset: record.offset },
                record.stored,
                record.bytes,
            )
        });
        let ready =
            self.backlog.in_memory(seqs.start.checked_sub(1)).take_while(move |(seq, _)| *seq < seqs.end);
        let ready = ready.map(move |event @ (seq, Ready { record, ended, .. })| Reference {
            holder: Holder::Ready { seq },
            stored: record.stored,
            bytes: record.bytes,
            ended: ended
                && self.config.retention != Retention::Log
                && self.log.hold.from.is_none_or(|from| seq < from),
            is_covered: is_covered(&event),
        });
        recurring.chain(scheduled).chain(ready)
    }

    /// Points an event's holder at the new copy. Returns false if the holder no longer exists.
    pub(in crate::events) fn relocate(&mut self, carried: &Carried, stored: Stored) -> bool {
        let before = match carried.holder {
            Holder::Recurring { schedule, revision } => {
                let known = self.recurring.get_mut(schedule).filter(|known| known.revision == revision);
                known.map(|known| core::mem::replace(&mut known.made, stored))
            }
            Holder::Scheduled { due_ms, offset } => self.schedule.relocate(Slot { due_ms, offset }, stored),
            Holder::Ready { seq } => self.backlog.relocate(seq, stored),
        };
        if let Some(before) = before {
            self.references.add(stored.op);
            self.references.remove(before.op);
        }
        before.is_some()
    }

    /// Removes an ended event that is retained for future groups, unless a new group now needs it.
    pub(in crate::events) fn evict_ended(&mut self, seq: u64, agenda: &mut Agenda) {
        let holders = self.groups_that_hold(seq);
        if let Some(ready) = self.backlog.drop_ended(seq, holders) {
            self.forget(seq, &ready, agenda);
            self.prune_times(seq);
        }
    }
}

/// A cursor before every reference of a partition.
const BEFORE_ALL: Holder = Holder::Recurring { schedule: 0, revision: Op::GENESIS };
/// The maximum number of references that one query examines.
const LOOKED_AT_MAX: usize = 50_000;
/// The maximum number of references that one query returns.
const HELD_MAX: usize = 1000;
/// One query admits up to [`COLD_ROWS_MAX`] events of each of this many partitions, and looks at no others on disk.
pub(in crate::events) const COLD_PARTITIONS_MAX: usize = 2;
pub(in crate::events) const COLD_ROWS_MAX: u64 = 2000;
const PREFIXES_MAX: usize = 32;
const SPANS_MAX: usize = 200_000;
