//! The log entries that are in object storage.
//!
//! Invariants:
//! * Each entry below `uploaded` that an event refers to is in an object.
//! * `released` never passes `uploaded`, and neither falls.
//!
//! The state refers to each payload by its place in the log, and those places stay as they are. The engine knows
//! nothing of objects: the state just asks for less of the log.
//!
//! ```text
//! log   |-- objects only --|-- objects and nodes --|-- nodes only --|
//!       first reference    released                uploaded         head
//! ```
//!
//! | Command | Effect |
//! |---|---|
//! | `Record` | Raises `uploaded`, unless the object leaves out an entry that an event refers to |
//! | `Release` | Lets the nodes drop the chunks before the first entry that an unfinished event refers to |
//! | `Forget` | Removes deleted objects from the list |
//!
//! A release scans the schedule in pages. A reschedule could move an event behind the scan's cursor, so the state
//! notes that event's entry, and stops the next release there. Events that a transaction has staged stop it too.
//!
//! A group has the only list of its objects, so it is retired only once the listed ones are deleted.

#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::ops::Bound;

use super::EventsState;
use super::backlog::Ready;
use super::group::Group;
use super::partition::Partition;
use super::references::span_end;
use super::schedule::Slot;
use crate::events::api::history::{HistoryCommand, HistoryObject, HistoryView, UnusedObjects};
use crate::model::{PartitionName, Retention};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Op, u64_of};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct History {
    pub progress: Progress,
    /// By their ends.
    objects: PersistentMap<Op, HistoryObject>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Progress {
    pub uploaded: Op,
    pub released: Op,
    revision: u64,
    /// The first uploaded entry whose event was rescheduled since the last release. A scan of the schedule may have
    /// missed that event.
    first_moved: Option<Op>,
}

/// A snapshot row. A group that has never uploaded has none.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) enum HistoryRow {
    Object(HistoryObject),
    Progress(Progress),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) enum HistoryKey {
    Object(Op),
    Progress,
}

impl History {
    /// Returns the object that covers an op.
    pub(super) fn object_of(&self, op: Op) -> Option<HistoryObject> {
        let (_, object) = self.objects.range(Bound::Excluded(&op)).next()?;
        (object.first <= op).then_some(*object)
    }

    /// Returns the snapshot rows after `after`, in ascending order.
    pub(super) fn saved(&self, after: Option<HistoryKey>) -> impl Iterator<Item = (HistoryKey, HistoryRow)> {
        let from = match after {
            None => Some(Bound::Unbounded),
            Some(HistoryKey::Object(end)) => Some(Bound::Excluded(end)),
            Some(HistoryKey::Progress) => None,
        };
        let has_progress = from.is_some() && self.progress != Progress::default();
        let objects = from.into_iter().flat_map(|from| self.objects.range(from.as_ref()));
        objects
            .map(|(end, object)| (HistoryKey::Object(*end), HistoryRow::Object(*object)))
            .chain(has_progress.then_some((HistoryKey::Progress, HistoryRow::Progress(self.progress))))
    }

    pub(super) fn restore(&mut self, row: HistoryRow) {
        match row {
            HistoryRow::Object(object) => _ = self.objects.insert(object.end, object),
            HistoryRow::Progress(progress) => self.progress = progress,
        }
    }
}

impl EventsState {
    /// Returns false if the command came too late, and has changed nothing.
    pub(super) fn change_history(&mut self, mut command: HistoryCommand, op: Op) -> bool {
        if let HistoryCommand::Forget(ends) = &mut command {
            ends.truncate(EXAMINED_MAX);
            ends.retain(|end| self.history.objects.get(end).is_some_and(|object| self.is_unused(object)));
        }
        let next_to_upload = self.first_reference_from(self.history.progress.uploaded).unwrap_or(op);
        let History { progress, objects } = &mut self.history;
        match command {
            HistoryCommand::Record(object) => {
                // References are counted by spans, and the nodes may have dropped the first entries of one.
                let follows = (progress.uploaded..span_end(next_to_upload)).contains(&object.first);
                if !follows || object.end <= object.first || op < object.end {
                    return false;
                }
                objects.insert(object.end, object);
                progress.uploaded = object.end;
            }
            HistoryCommand::Release { below, revision } => {
                if revision != progress.revision {
                    return false;
                }
                let below = below.min(progress.first_moved.take().unwrap_or(progress.uploaded));
                progress.released = progress.released.max(below);
                progress.revision += 1;
            }
            HistoryCommand::Forget(ends) => ends.iter().for_each(|end| _ = objects.remove(end)),
        }
        assert!(progress.released <= progress.uploaded, "the nodes drop only entries that are uploaded");
        true
    }

    /// Notes that an event has moved to this slot of a topic's schedule.
    pub(super) fn note_rescheduled(&mut self, topic: &PartitionName, slot: Slot) {
        let record = self.partition_of(topic).and_then(|partition| partition.schedule.get(slot));
        let progress = &mut self.history.progress;
        if let Some(op) = record.map(|record| record.stored.op).filter(|op| *op < progress.uploaded) {
            progress.first_moved = Some(progress.first_moved.map_or(op, |first| first.min(op)));
        }
    }

    /// Examines the next objects that end after an op. An event never gets a reference to an old entry, so an unused
    /// object stays so.
    pub(super) fn unused_objects(&self, after: Op) -> UnusedObjects {
        let mut later = self.history.objects.range(Bound::Excluded(&after)).map(|(_, object)| *object);
        let mut objects = Vec::from_iter(later.by_ref().take(EXAMINED_MAX));
        let next = later.next().and(objects.last()).map(|last| last.end);
        objects.retain(|object| self.is_unused(object));
        UnusedObjects { objects, next }
    }

    fn is_unused(&self, object: &HistoryObject) -> bool {
        self.first_reference_from(object.first).is_none_or(|referenced| object.end <= referenced)
    }

    pub(super) fn history_view(&self) -> HistoryView {
        let Progress { uploaded, released, revision, .. } = self.history.progress;
        let first_reference = self.first_reference();
        let open = || self.partitions.values().filter(|partition| partition.closes.is_none());
        let with_history = open().filter(|partition| partition.has_history());
        HistoryView {
            uploaded,
            released,
            revision,
            objects: u64_of(self.history.objects.len()),
            first_reference,
            next_to_upload: self.first_reference_from(uploaded),
            next_to_release: self.oldest_referenced_op(),
            first_with_history: with_history.filter_map(Partition::first_reference).min(),
            first_staged: open().filter_map(|partition| partition.log.first_staged_op()).min(),
        }
    }
}

impl Partition {
    /// Returns the first retained event that a consumer may be waiting for. Kafka's consumers settle nothing, so a log
    /// without a consumer group has none.
    pub(super) fn first_awaited(&self) -> u64 {
        let without_groups =
            if self.config.retention == Retention::Log { self.backlog.next_seq() } else { 0 };
        self.present().map(|(_, group)| Group::first_unfinished(group)).min().unwrap_or(without_groups)
    }

    fn has_history(&self) -> bool {
        self.backlog.ended_count() > 0 || self.backlog.first_seq() < self.first_awaited()
    }
}

impl Progress {
    /// Returns true if a retained event needs no copy on the nodes. One that a seek has brought back is not copied back.
    pub(super) fn covers(self, (seq, ready): &(u64, Ready), first_awaited: u64) -> bool {
        let is_history = ready.ended || *seq < first_awaited;
        ready.record.stored.op < if is_history { self.uploaded } else { self.released }
    }
}

/// Each costs a lookup in every partition.
const EXAMINED_MAX: usize = 64;
