//! The partitions of a group as tables whose rows can move to disk, and the rows that each command and query needs.
//!
//! A command or query that is missing here would take an event on disk for an unknown one. So the matches have no
//! wildcard, and the simulator compares every reply with that of a state which stays in memory.

mod commands;
mod queries;

use alloc::vec::Vec;

use super::EventsState;
use super::name::NameHash;
use super::partition::Partition;
use super::partition::cold::{SCHEDULED, key_of, name_tag};
use super::schedule::Slot;
use crate::kernel::runs::{ColdTable, Needs, Row, RowBatch, RowKey, Tiered};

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
        Some(&mut self.owner_mut(id)?.cold.table)
    }

    fn list(&self, table: u64, lane: u8, after: Option<RowKey>, batch: &mut RowBatch) {
        if let Some(partition) = self.owner_of(table) {
            partition.list_rows(lane, after, batch);
        }
    }

    fn evict(&mut self, table: u64, row: Row<'_>) -> bool {
        self.owner_mut(table).is_some_and(|partition| partition.evict_row(row))
    }

    fn admit(&mut self, table: u64, row: Row<'_>) {
        self.owner_mut(table).expect("a row on disk has its partition").admit_row(row);
    }

    fn follow_table(&mut self, table: u64) {
        self.owner_mut(table).into_iter().for_each(Partition::follow_table);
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

    fn owner_mut(&mut self, table: u64) -> Option<&mut Partition> {
        let partition = self.partitions.get_mut_unwatched(number_of(table))?;
        (partition.table_id() == table && partition.closes.is_none()).then_some(partition)
    }

    /// Returns the partition of this name, if it has runs.
    fn cold_partition(&self, topic: &str) -> Option<&Partition> {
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

    fn declare_slot(&self, slot: Slot, needs: &mut Needs) {
        if let Some(key) = key_of(slot).filter(|_| self.schedule.get(slot).is_none()) {
            needs.row(self.table_id(), SCHEDULED, key);
        }
    }
}

fn number_of(table: u64) -> u32 {
    u32::try_from(table & u64::from(u32::MAX)).expect("the mask leaves 32 bits")
}
