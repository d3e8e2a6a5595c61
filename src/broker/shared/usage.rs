//! The counts behind quotas, which the guard, the calls and the planners of schedules share. They are soft
//! state: each node has its own, and a restart clears them.

use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::catalog::access::Quota;
use chronon_db::model::PartitionName;

use super::bucket::Bucket;
use crate::api::{ConnectionId, KnownTopic};

/// The usage of each identity that has a quota or a schedule.
pub(crate) type Usages = SortedMap<String, Usage>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// The schedules that have had their turn at the bytes, by partition and name.
    pub served_schedules: SortedSet<(PartitionName, String)>,
    /// The time until which those wait, because another has found no bytes left.
    pub yield_until: Duration,
    /// The limits under which the buckets were charged.
    pub quota: Quota,
    pub requests: Bucket,
    /// Without a quota of bytes, it counts only the occurrences of schedules.
    pub bytes: Bucket,
    pub connections: SortedSet<ConnectionId>,
    /// The number of the survey that was last counted, and its pending events.
    pub pending: (u64, u64),
}

/// The room that topics take in the cluster.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Footprint {
    pub topics: u64,
    pub partitions: u64,
    /// Dedicated consensus groups.
    pub groups: u64,
}

/// The size that a call may give a topic, before the cached catalog shows it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reservation {
    pub footprint: Footprint,
    pub expires: Duration,
}

impl Footprint {
    /// Returns the footprint of one topic.
    pub(crate) fn new(partitions: u32, is_dedicated: bool) -> Self {
        let partitions = u64::from(partitions);
        Self { topics: 1, partitions, groups: if is_dedicated { partitions } else { 0 } }
    }

    /// A split that has begun counts, because it cannot be undone.
    pub(crate) fn of(known: &KnownTopic) -> Self {
        Self::new(known.layout.planned_count(known.topic.partitions), known.layout.dedicated.is_some())
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// Returns the part that exceeds `other`.
    pub(crate) fn beyond(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    pub(crate) fn at_least(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            topics: operation(self.topics, other.topics),
            partitions: operation(self.partitions, other.partitions),
            groups: operation(self.groups, other.groups),
        }
    }
}
