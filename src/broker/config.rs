//! The configuration of a broker: its cluster, its rules for topics, its limits and its timeouts.

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{Archiving, GroupId, GroupInit, Hash, NodeId};
use chronon_db::events::TopicConfig;

/// The configuration of one broker. It does not change while the broker runs.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Config {
    /// The node that the broker runs on.
    pub node: NodeId,
    /// The consensus groups that formatting created.
    pub groups: Vec<GroupInit>,
    pub policy: TopicPolicy,
    pub buffers: Buffers,
    pub limits: Limits,
    pub timeouts: Timeouts,
    /// Has no effect. The field remains for programs that set it.
    pub assumes_no_access_control: bool,
    /// Has no effect, likewise.
    pub assumes_no_placement: bool,
    /// Has no effect, likewise.
    pub assumes_no_coordinator: bool,
    /// Set on a development node, whose time may be advanced: the sum of the advances before this start.
    /// The driver passes the machine's time, and the broker adds the advances.
    pub clock_ahead: Option<Duration>,
}

/// The rules for creating topics and addressing their partitions.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TopicPolicy {
    /// The first publish or subscription creates a topic.
    pub creates_topics: bool,
    /// The limits of a topic that is created that way.
    pub config: TopicConfig,
    /// Clients see ChronosDB's partition ids; see [`crate::api::Partition`].
    pub numbers_from_zero: bool,
    pub key_hash: KeyHash,
}

/// The hash of routing keys. It never changes during the life of a cluster.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum KeyHash {
    #[default]
    Blake3,
    /// 64-bit FNV-1a, which ChronosDB's client uses to predict the partition of a key.
    Fnv1a,
}

/// The node's memory budget for buffered events, in bytes. Each use has a fixed share, so that a
/// stuck consumer cannot block publishers, and the other way round.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Buffers {
    /// Requests that a front end is receiving or decoding. The front end enforces this share.
    pub requests: usize,
    /// Published events that are not committed yet.
    pub publishes: usize,
    /// Log entries that were read for their payloads.
    pub cache: usize,
    /// Events in responses and streams that are not written to their connections yet.
    pub responses: usize,
    /// Events that are being posted to webhooks or forwarded.
    pub posts: usize,
}

/// Limits on counts and sizes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Limits {
    /// Calls that have not been answered.
    pub calls: usize,
    /// Commands in flight per consensus group.
    pub sessions: usize,
    /// Log lookups in flight. As many again are kept for the consensus groups that have none.
    pub lookups: usize,
    /// Bytes that a sequential reader reads beyond the entry that it needs.
    pub read_ahead_bytes: u32,
    /// Publishes, settlements or forwards that are combined into one command. It also limits the rows of
    /// a page, and the items in one step of a job.
    pub batch_items: usize,
    /// The size of such a command. A single item may be larger.
    pub batch_bytes: usize,
    /// Settlements of clients that wait to be committed.
    pub settlements: usize,
    /// Consumer-group members of subscriptions, counted once per partition.
    pub members: usize,
    /// Consumer groups for which claims wait, counted once per partition.
    pub long_polls: usize,
    /// Streams that watch an event.
    pub event_watchers: usize,
    /// Webhook requests and forwards in flight.
    pub posts: usize,
    /// Unwritten bytes of one stream, at which the broker stops adding to it.
    pub stream_window_bytes: usize,
    /// The size of a page or a claim's answer. A single event may be larger.
    pub page_bytes: usize,
}

/// Timeouts and intervals.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Timeouts {
    /// The time for which a command, query or lookup is retried.
    pub request: Duration,
    /// The time that one node gets to answer.
    pub attempt: Duration,
    /// The time for which a node holds a long poll.
    pub long_poll: Duration,
    /// The time for which a member stays in its consumer group after its broker has died.
    pub member_lease: Duration,
    /// The time for which the node must be cut off before it sends its clients away.
    pub cut_off: Duration,
    /// The time without a written byte after which a stream counts as stalled.
    pub stalled_stream: Duration,
    /// The interval at which controllers compare the catalog with the cluster.
    pub reconcile: Duration,
    /// The interval at which all partitions are read, for metrics and for their configuration.
    pub survey: Duration,
    /// The interval between checks of the spread of primaries.
    pub balance: Duration,
    /// The interval between reviews of the plans of recurring schedules.
    pub review: Duration,
    /// The interval between reads of the access state, and between checks of open calls.
    pub access_refresh: Duration,
    /// The age of its copy of the access state from which the broker serves no calls.
    pub access_age_max: Duration,
}

impl Config {
    /// Returns the default configuration for a node of a cluster.
    pub fn new(node: NodeId, groups: Vec<GroupInit>, policy: TopicPolicy) -> Self {
        let (buffers, limits, timeouts) = Default::default();
        Self {
            node,
            groups,
            policy,
            buffers,
            limits,
            timeouts,
            assumes_no_access_control: false,
            assumes_no_placement: false,
            assumes_no_coordinator: false,
            clock_ahead: None,
        }
    }

    /// Returns the groups of one kind in ascending order.
    pub fn groups_of(&self, kind: &str) -> Vec<GroupId> {
        let of_kind = self.groups.iter().filter(|init| init.kind == kind);
        let mut groups: Vec<GroupId> = of_kind.map(|init| init.group).collect();
        groups.order();
        groups
    }

    /// Returns the archive settings of a group, if it has an archive.
    pub(crate) fn archiving(&self, group: GroupId) -> Option<Archiving> {
        // A group that placement has founded is like the first events group.
        let model = || self.groups.iter().find(|init| init.kind == "events");
        self.groups.iter().find(|init| init.group == group).or_else(model)?.archive
    }
}

impl KeyHash {
    /// Hashes a routing key.
    pub fn of(self, key: &str) -> u64 {
        match self {
            Self::Blake3 => {
                let hash = Hash::of(key.as_bytes());
                hash.as_bytes().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
            }
            Self::Fnv1a => {
                key.bytes().fold(FNV_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
            }
        }
    }
}

impl Buffers {
    /// The default of the whole budget.
    pub const BYTES_DEFAULT: usize = 1 << 30;
    /// The smallest budget at which every share holds the longest request or event twice.
    pub const BYTES_MIN: usize = 128 << 20;

    /// Divides a budget into its shares.
    pub fn of(bytes: usize) -> Self {
        Self {
            requests: bytes / 2,
            publishes: bytes / 8,
            cache: bytes / 16,
            responses: bytes / 4,
            posts: bytes / 16,
        }
    }
}

impl Limits {
    /// Returns the items in a page or a step that has at most `most`. The default limit lowers none.
    pub(crate) fn page_items(&self, most: usize) -> usize {
        most.min(self.batch_items)
    }
}

impl Default for Buffers {
    fn default() -> Self {
        Self::of(Self::BYTES_DEFAULT)
    }
}

impl Limits {
    /// Returns the size of a command of a restore or a compaction, unless one event is larger. Nobody waits for
    /// a single one, so it exceeds [`Self::batch_bytes`] unless that has been lowered.
    pub(crate) fn bulk_bytes(&self) -> usize {
        if self.batch_bytes < Self::default().batch_bytes { self.batch_bytes } else { 1 << 20 }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            calls: 250_000,
            sessions: 16,
            lookups: 4,
            read_ahead_bytes: 256 << 10,
            batch_items: 1024,
            batch_bytes: 256 << 10,
            settlements: 250_000,
            // Each holds a long poll. The node queues 16,384 queries per group, and refuses more as busy.
            members: 10_000,
            long_polls: 10_000,
            event_watchers: 1000,
            posts: 1024,
            stream_window_bytes: 256 << 10,
            // The default limit of gRPC clients.
            page_bytes: 4 << 20,
        }
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            // Shorter than typical client timeouts, so that clients receive the cause of a failure.
            request: Duration::from_secs(8),
            attempt: Duration::from_secs(2),
            long_poll: Duration::from_secs(5),
            member_lease: Duration::from_secs(15),
            // Longer than a view change, so that a failover does not drain clients.
            cut_off: Duration::from_secs(3),
            stalled_stream: Duration::from_secs(3),
            reconcile: Duration::from_millis(500),
            survey: Duration::from_secs(5),
            balance: Duration::from_secs(10),
            review: Duration::from_secs(30),
            access_refresh: Duration::from_millis(500),
            // Several view changes, so that a failover of the catalog ends no stream.
            access_age_max: Duration::from_secs(10),
        }
    }
}

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

#[cfg(test)]
mod tests {
    use super::{Buffers, KeyHash};

    #[test]
    fn both_hashes_give_their_published_values() {
        assert_eq!(KeyHash::Fnv1a.of(""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(KeyHash::Fnv1a.of("foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(KeyHash::Blake3.of(""), 0xaf13_49b9_f5f9_a1a6);
    }

    #[test]
    fn the_shares_add_up_to_the_budget() {
        let Buffers { requests, publishes, cache, responses, posts } = Buffers::default();
        assert_eq!(requests + publishes + cache + responses + posts, Buffers::BYTES_DEFAULT);
    }
}
