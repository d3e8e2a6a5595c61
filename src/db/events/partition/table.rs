//! The partitions of a consensus group, with a short record of those that recent entries have touched.
//!
//! The record lets a node test only the long polls of those partitions. It is not replicated state.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::Partition;
use chronon_core::collections::PersistentMap;
use chronon_core::types::Op;

/// Partitions by number.
#[derive(Clone, Debug, Default)]
pub(in crate::events) struct Partitions {
    /// While a snapshot shares the map, a command copies its own partition and no neighbour.
    by_number: PersistentMap<u32, Arc<Partition>>,
    /// `None` until the first entry after a restore or a migration.
    touches: Option<Touches>,
    /// False if no partition has a run.
    pub(in crate::events) may_have_runs: bool,
}

#[derive(Clone, Debug)]
struct Touches {
    /// The entry that is being applied.
    op: Op,
    /// The list has every touch of the later entries.
    complete_after: Op,
    list: VecDeque<(Op, u32)>,
}

impl Partitions {
    pub(in crate::events) fn len(&self) -> usize {
        self.by_number.len()
    }

    pub(in crate::events) fn get(&self, number: &u32) -> Option<&Partition> {
        self.by_number.get(number).map(Arc::as_ref)
    }

    pub(in crate::events) fn last(&self) -> Option<(&u32, &Partition)> {
        self.by_number.last().map(|(number, partition)| (number, &**partition))
    }

    pub(in crate::events) fn range(
        &self,
        from: Bound<&u32>,
    ) -> impl Iterator<Item = (&u32, &Partition)> + use<'_> {
        self.by_number.range(from).map(|(number, partition)| (number, &**partition))
    }

    pub(in crate::events) fn values(&self) -> impl Iterator<Item = &Partition> {
        self.by_number.values().map(Arc::as_ref)
    }

    pub(in crate::events) fn begin_entry(&mut self, op: Op) {
        let complete_after = op.previous().unwrap_or_default();
        self.touches.get_or_insert_with(|| Touches { op, complete_after, list: VecDeque::new() }).op = op;
    }

    pub(in crate::events) fn forget_touches(&mut self) {
        self.touches = None;
    }

    /// Returns the partitions that the entries after `op` may have changed, or `None` if that is unknown.
    pub(in crate::events) fn touched_after(&self, op: Op) -> Option<Vec<u32>> {
        let touches = self.touches.as_ref().filter(|touches| touches.complete_after <= op)?;
        Some(touches.list.iter().rev().take_while(|(at, _)| *at > op).map(|(_, number)| *number).collect())
    }

    pub(in crate::events) fn get_mut(&mut self, number: &u32) -> Option<&mut Partition> {
        self.touch(*number);
        self.get_mut_unwatched(*number)
    }

    /// Like [`Self::get_mut`], for a change that no query can see.
    pub(in crate::events) fn get_mut_unwatched(&mut self, number: u32) -> Option<&mut Partition> {
        self.by_number.get_mut(&number).map(Arc::make_mut)
    }

    pub(in crate::events) fn insert(&mut self, number: u32, partition: Partition) {
        self.touch(number);
        self.by_number.insert(number, Arc::new(partition));
    }

    pub(in crate::events) fn remove(&mut self, number: &u32) {
        self.touch(*number);
        self.by_number.remove(number);
    }

    fn touch(&mut self, number: u32) {
        let Some(Touches { op, complete_after, list }) = &mut self.touches else { return };
        list.pop_back_if(|(_, last)| *last == number);
        list.push_back((*op, number));
        if list.len() > TOUCHES_MAX
            && let Some((oldest, _)) = list.pop_front()
        {
            *complete_after = oldest;
        }
    }
}

impl PartialEq for Partitions {
    fn eq(&self, other: &Self) -> bool {
        self.by_number == other.by_number
    }
}

impl Eq for Partitions {}

const TOUCHES_MAX: usize = 128;
