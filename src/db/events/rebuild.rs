//! The state of a consensus group after a rebuild, which may have lost the end of its log.
//!
//! Invariant: a sequence number that a lost entry has given to an event is never given to another. The targets of
//! forwards would drop the new event as a repeat, and Kafka consumers would pass over it.

use core::ops::Bound;

use super::EventsState;
use crate::events::api::view::{Inventory, PartitionFacts};
use crate::model::{Feature, NUMBERS_SKIPPED, PartitionName, UNFINISHED_MAX};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The start of the partitions that lost entries may have opened.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Rebuilds {
    /// Topics with higher ids were created after the last rebuild. Only the catalog can tell, so this is `None` until a
    /// broker has asked it.
    topic_id_max: Option<u32>,
    first_seq: u64,
}

impl Rebuilds {
    /// Returns the first sequence number of a partition that is opened now.
    pub(super) fn first_seq_of(self, topic_id: u32) -> u64 {
        if self.topic_id_max.is_none_or(|highest| topic_id <= highest) { self.first_seq } else { 0 }
    }

    /// Ignores a bound that was read before the last rebuild.
    pub(super) fn bound(&mut self, first_seq: u64, topic_id_max: u32) {
        if self.unbounded() == Some(first_seq) {
            self.topic_id_max = Some(topic_id_max);
        }
    }

    fn unbounded(self) -> Option<u64> {
        (self.first_seq > 0 && self.topic_id_max.is_none()).then_some(self.first_seq)
    }
}

impl EventsState {
    pub(crate) fn skip_lost_numbers(&mut self) {
        if !self.schema.has(Feature::Rebuilds) {
            return;
        }
        self.rebuilds.topic_id_max = None;
        self.rebuilds.first_seq += NUMBERS_SKIPPED;
        for number in self.numbers.values() {
            let partition = self.partitions.get_mut(number).expect("a name belongs to a partition");
            partition.leave_gap(partition.backlog.next_seq() + NUMBERS_SKIPPED);
        }
    }

    pub(super) fn inventory(&self, after: &PartitionName) -> Inventory {
        let numbers = self.numbers.range(Bound::Excluded(after)).take(PAGE_PARTITIONS);
        let partitions = numbers.filter_map(|(_, number)| self.partitions.get(number));
        let facts = partitions.map(|partition| PartitionFacts {
            name: partition.name.clone(),
            topic_id: partition.id,
            fence: partition.splits.fence.clone(),
            has_inherited: partition.splits.has_inherited,
        });
        Inventory {
            partitions: facts.collect(),
            transactions: self.transactions.numbers().take(TRANSACTIONS_MAX).collect(),
            unbounded_rebuild: self.rebuilds.unbounded(),
        }
    }
}

const PAGE_PARTITIONS: usize = 1000;
/// More than the coordinator keeps unfinished, so prepared transactions cannot hide an orphan.
const TRANSACTIONS_MAX: usize = 2 * UNFINISHED_MAX;
