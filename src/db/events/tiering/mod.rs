//! The partitions of a group as tables whose rows can move to disk, and the rows that each command and query needs.
//!
//! A command or query that is missing here would take an event on disk for an unknown one. So the matches have no
//! wildcard, and the simulator compares every reply with that of a state which stays in memory.

mod backlogs;
mod commands;
mod queries;
mod queues;

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::EventsState;
use super::agenda::Agenda;
use super::backlog::Stage;
use super::ids::{Fate, Named};
use super::name::NameHash;
use super::partition::Partition;
use super::partition::cold::rows::ROW_EVENTS_MAX;
use super::partition::cold::{SCHEDULED, key_of, lane_of, name_tag};
use super::schedule::Slot;
use crate::model::PartitionName;
use chronon_core::kernel::runs::{ColdTable, Needs, Row, RowBatch, RowKey, Tiered};
use chronon_core::types::Timestamp;

impl Tiered for EventsState {
    fn tables(&self) -> Vec<(u64, u64)> {
        let open = self.partitions.values().filter(|partition| partition.closes.is_none());
        open.map(|partition| (partition.table_id(), partition.hot_rows())).collect()
    }

    fn table(&self, id: u64) -> Option<&ColdTable> {
        Some(&self.owner_of(id)?.cold.table)
    }

    fn table_mut(&mut self, id: u64) -> Option<&mut ColdTable> {
        self.partitions.may_have_runs = true;
        Some(&mut self.owner_mut(id)?.0.cold.table)
    }

    fn list(&self, table: u64, lane: u8, after: Option<RowKey>, batch: &mut RowBatch) {
        if let Some(partition) = self.owner_of(table) {
            partition.list_rows(lane, after, self.retention_ahead(), batch);
        }
    }

    fn evict(&mut self, table: u64, row: Row<'_>) -> bool {
        self.owner_mut(table).is_some_and(|(partition, agenda)| partition.evict_row(row, agenda))
    }

    fn admit(&mut self, table: u64, row: Row<'_>) {
        let (partition, agenda) = self.owner_mut(table).expect("a row on disk has its partition");
        partition.admit_row(row, agenda);
    }

    fn declare_companions(&self, table: u64, row: Row<'_>, needs: &mut Needs) {
        self.owner_of(table).into_iter().for_each(|partition| partition.declare_companions(row, needs));
    }

    fn follow_table(&mut self, table: u64) {
        self.owner_mut(table).into_iter().for_each(|(partition, _)| partition.follow_table());
    }

    fn is_deletion_due(&self, now: Timestamp) -> bool {
        let is_due = |partition: &Partition| partition.retain_at.is_some_and(|at| at <= now);
        self.partitions.values().any(|partition| partition.closes.is_some() || is_due(partition))
    }

    fn has_runs(&self) -> bool {
        self.partitions.may_have_runs
    }
}

impl EventsState {
    fn owner_of(&self, table: u64) -> Option<&Partition> {
        let partition = self.partitions.get(&number_of(table))?;
        (partition.table_id() == table && partition.closes.is_none()).then_some(partition)
    }

    fn owner_mut(&mut self, table: u64) -> Option<(&mut Partition, &mut Agenda)> {
        let partition = self.partitions.get_mut_unwatched(number_of(table))?;
        (partition.table_id() == table && partition.closes.is_none()).then_some((partition, &mut self.agenda))
    }

    /// Returns the partition of this name, if it has runs.
    fn cold_partition(&self, topic: &PartitionName) -> Option<&Partition> {
        self.partition_of(topic).filter(|partition| !partition.cold.table.is_empty())
    }
}

impl Partition {
    /// Declares the event that holds a name, unless that is in memory.
    fn declare_name(&self, name: NameHash, needs: &mut Needs) {
        if self.ids.cold.names > 0 && self.ids.get(name).is_none() {
            needs.tagged(self.table_id(), name_tag(name), u64::MAX);
        }
    }

    /// Declares the event of an id, if that has expired and is still retained.
    pub(in crate::events) fn declare_expired(&self, named: &Named, needs: &mut Needs) {
        if let Fate::Expired { seq } = named.fate {
            self.declare_seqs(core::iter::once(seq), needs);
        }
    }

    /// Declares the first `count` retained events from `from` on.
    fn declare_window(&self, from: u64, count: u64, needs: &mut Needs) {
        for stage in Stage::ALL.into_iter().filter(|stage| self.backlog.lacks(*stage, from, count)) {
            self.declare_stage(stage, from..=u64::MAX, count, needs);
        }
    }

    /// Declares retained events by their ascending sequence numbers.
    fn declare_seqs(&self, seqs: impl Iterator<Item = u64>, needs: &mut Needs) {
        let cold: Vec<u64> = seqs.filter(|seq| self.backlog.cold.contains(*seq)).collect();
        for neighbours in cold.chunk_by(|one, next| one + 1 == *next) {
            self.declare_all(neighbours[0]..=neighbours[neighbours.len() - 1], needs);
        }
    }

    /// Declares the events that a search for this time of readiness needs. Returns a sequence number that is not
    /// above its result, and at most two pages of events below.
    fn declare_time(&self, at: Timestamp, needs: &mut Needs) -> u64 {
        let pages = self.backlog.cold.pages_around(at);
        let from = self.backlog.since_in_memory(at).max(pages[0].as_ref().map_or(0, |page| *page.start()));
        pages.into_iter().flatten().for_each(|page| self.declare_all(page, needs));
        from
    }

    fn declare_all(&self, seqs: RangeInclusive<u64>, needs: &mut Needs) {
        Stage::ALL.into_iter().for_each(|stage| self.declare_stage(stage, seqs.clone(), u64::MAX, needs));
    }

    /// Declares the first `count` events of a stage that are on disk in this range.
    fn declare_stage(&self, stage: Stage, seqs: RangeInclusive<u64>, count: u64, needs: &mut Needs) {
        let cold = &self.backlog.cold;
        let Some(first) = cold.next_of(stage, *seqs.start()) else { return };
        let Some((count, last)) = cold.measure(stage, seqs, count) else { return };
        let after = first.checked_sub(1).map(|position| RowKey { position, id: u64::MAX });
        // The row of a Kafka batch has the position of its last record.
        let position_max = last - last % ROW_EVENTS_MAX + (ROW_EVENTS_MAX - 1);
        needs.range(self.table_id(), lane_of(stage), after, position_max, count);
    }

    fn declare_slot(&self, slot: Slot, needs: &mut Needs) {
        if let Some(key) = key_of(slot).filter(|_| self.schedule.get(slot).is_none()) {
            needs.row(self.table_id(), SCHEDULED, key);
        }
    }
}

fn number_of(table: u64) -> u32 {
    u32::try_from(table & u64::from(u32::MAX)).expect("the mask leaves 32 bits")
}
