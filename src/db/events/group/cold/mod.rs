//! The deliveries of a consumer group whose events are on disk.
//!
//! A group's record of an event leaves memory in the event's row (`rows.rs`). Only its place in a queue stays, packed.
//! An entry can so tell which events it will take (`fronts.rs`).
//!
//! Invariants:
//! * A waiting event is in a map of the group while it is in memory, and in a packed queue while it is on disk.
//! * An event with an open delivery is in memory.
//! * A queue keeps its order: no event in memory passes an earlier one on disk.

mod fronts;
mod rows;

pub(in crate::events) use fronts::Endings;
pub(in crate::events) use rows::DeliveryRow;

use super::{Group, GroupKey};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::jobs::PRIORITY_LOWEST;
use crate::events::seqs::{PackedQueue, Page, Queued};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Op, TimeReset};

/// The packed counterparts of the group's maps. Those of the lanes are in `Flows`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct ColdDeliveries {
    pub resting: PackedQueue,
    pub again: PackedQueue,
    pub repeats: PackedQueue,
    pub held: PackedQueue,
    pub dead: PackedQueue,
    /// Set by a seek, until the partition has no ready event on disk.
    inherited: Option<Lineage>,
}

/// Identifies a group and the successors that seeks give it. A number alone may belong to a later group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Lineage {
    since: Op,
    number: u32,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum QueueKind {
    Resting,
    Again,
    Repeats,
    Held,
    Dead,
    /// The lanes of one level of priority.
    Lanes(u8),
}

/// A snapshot row.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum QueueRow {
    Lineage(Lineage),
    Page(QueueKind, Page),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum QueueRowKey {
    Lineage,
    Page(QueueKind, Option<Queued>),
}

impl QueueKind {
    fn all() -> impl Iterator<Item = Self> {
        let lanes = (0..PRIORITY_LOWEST).map(Self::Lanes);
        [Self::Resting, Self::Again, Self::Repeats, Self::Held, Self::Dead].into_iter().chain(lanes)
    }
}

impl QueueRow {
    pub(super) fn key(&self) -> QueueRowKey {
        match self {
            Self::Lineage(_) => QueueRowKey::Lineage,
            Self::Page(kind, page) => QueueRowKey::Page(*kind, page.last()),
        }
    }

    pub(super) fn reset_time(&mut self, reset: TimeReset) {
        if let Self::Page(QueueKind::Resting | QueueKind::Repeats, page) = self {
            page.change_times(|at| reset.shift(at));
        }
    }
}

impl Group {
    /// Counts the events that wait on disk.
    pub(in crate::events) fn cold_count(&self) -> usize {
        QueueKind::all().map(|kind| self.cold_queue(kind).len()).sum()
    }

    /// Lists the events that wait on disk, except those in their backoff, which only a timer ends.
    pub(in crate::events) fn cold_seqs(&self) -> impl Iterator<Item = u64> {
        let kinds = QueueKind::all().filter(|kind| *kind != QueueKind::Resting);
        kinds.flat_map(|kind| self.cold_queue(kind).iter()).map(|entry| entry.seq)
    }

    pub(in crate::events) fn cold_backoffs(&self) -> &PackedQueue {
        &self.cold.resting
    }

    /// Lets this group take over the rows that its predecessor, which has this number, has on disk.
    pub(in crate::events) fn inherit_rows(&mut self, predecessor: &Self, number: u32) {
        self.cold.inherited = Some(predecessor.lineage(number));
    }

    /// Records that no row on disk names a predecessor any longer.
    pub(in crate::events) fn forget_predecessors(&mut self) {
        self.cold.inherited = None;
    }

    /// Forgets the events on disk of a deleted topic.
    pub(in crate::events) fn forget_cold(&mut self, place: GroupKey, agenda: &mut Agenda) {
        for kind in QueueKind::all() {
            self.change_queue(place, kind, agenda, |queue| *queue = PackedQueue::default());
        }
    }

    /// Returns the snapshot rows after `after`.
    pub(super) fn saved_queues(&self, after: Option<QueueRowKey>) -> impl Iterator<Item = QueueRow> {
        let (first_kind, last_entry) = match after {
            None | Some(QueueRowKey::Lineage) => (QueueKind::Resting, None),
            Some(QueueRowKey::Page(kind, entry)) => (kind, entry),
        };
        let pages = QueueKind::all().filter(move |kind| *kind >= first_kind).flat_map(move |kind| {
            let pages = self.cold_queue(kind).saved(last_entry.filter(|_| kind == first_kind));
            pages.map(move |page| QueueRow::Page(kind, page))
        });
        self.cold.inherited.filter(|_| after.is_none()).map(QueueRow::Lineage).into_iter().chain(pages)
    }

    pub(super) fn restore_queue(&mut self, place: GroupKey, row: QueueRow, agenda: &mut Agenda) {
        match row {
            QueueRow::Lineage(lineage) => self.cold.inherited = Some(lineage),
            QueueRow::Page(kind, page) => self.change_queue(place, kind, agenda, |queue| queue.restore(page)),
        }
    }

    fn lineage(&self, number: u32) -> Lineage {
        self.cold.inherited.unwrap_or(Lineage { since: self.head.since, number })
    }

    fn cold_queue(&self, kind: QueueKind) -> &PackedQueue {
        match kind {
            QueueKind::Resting => &self.cold.resting,
            QueueKind::Again => &self.cold.again,
            QueueKind::Repeats => &self.cold.repeats,
            QueueKind::Held => &self.cold.held,
            QueueKind::Dead => &self.cold.dead,
            QueueKind::Lanes(level) => &self.jobs.flows.cold[usize::from(level)],
        }
    }

    fn change_queue(
        &mut self,
        place: GroupKey,
        kind: QueueKind,
        agenda: &mut Agenda,
        change: impl FnOnce(&mut PackedQueue),
    ) {
        match kind {
            QueueKind::Resting => {
                agenda.change_timers(&mut self.cold.resting, |seq| backoff_alarm(place, seq), change)
            }
            QueueKind::Again => change(&mut self.cold.again),
            QueueKind::Repeats => change(&mut self.cold.repeats),
            QueueKind::Held => change(&mut self.cold.held),
            QueueKind::Dead => change(&mut self.cold.dead),
            QueueKind::Lanes(level) => change(&mut self.jobs.flows.cold[usize::from(level)]),
        }
    }
}

fn backoff_alarm(GroupKey { topic, group }: GroupKey, seq: u64) -> Alarm {
    Alarm::BackoffEnded { topic, group, seq }
}
