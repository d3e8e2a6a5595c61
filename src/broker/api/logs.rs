//! Calls that use topics as Kafka's logs. A partition is given by its position in its topic, and an
//! offset is a position in the ready sequence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, GroupId, NodeId};
use chronon_db::coordinator::{CoordinatorError, Listeners, TopicPartition};
use chronon_db::events::AppendError;

use super::error::Refused;
use super::topics::KnownTopic;
use crate::records::{BatchError, ProducedBatch};

/// A failure that Kafka has its own error code for. Others are a [`Refused`].
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum LogError {
    #[error(
        "a topic's name must have 1 to 249 letters, digits, dots, underscores or hyphens, and not be . or .."
    )]
    BadName,
    #[error("the topic already exists")]
    Exists,
    #[error("{0}")]
    BadPartitions(String),
    #[error("{0}")]
    BadSetting(String),
    #[error("the offset is outside the log, which has {start} to {end}")]
    OutOfRange { start: u64, end: u64 },
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
    /// The failure of one topic or partition among several.
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// Tells the broker the address at which Kafka clients reach its node. The broker registers it with the
/// cluster. The node's own front end makes this call, without a credential.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AdvertiseKafka {
    pub host: String,
    pub port: u16,
    pub listeners: Listeners,
}

/// Lists the nodes that serve Kafka clients, and the partitions of topics.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeLogs {
    /// `None` means all that the caller may see and whose names Kafka allows.
    pub topics: Option<Vec<String>>,
    /// True to create missing topics, if the node allows it and the caller may publish to them.
    pub creates: bool,
    /// The name of a further listener. Only the nodes that have it are then listed, with its addresses.
    pub listener: Option<String>,
}

/// The result of a [`DescribeLogs`]. Its coordinator and its routes have only nodes of `nodes`.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogDirectory {
    /// The recently reachable nodes with their hosts and ports, ascending. The local one is among them.
    pub nodes: Vec<(NodeId, String, u16)>,
    /// The best node for groups, transactions and administration. Any node serves them.
    pub coordinator: NodeId,
    pub topics: Vec<(String, Result<LogRoutes, LogError>)>,
    /// The partitions of a topic that is created without a number.
    pub default_partitions: u32,
    /// The number of nodes that hold the catalog. A new partition gets as many.
    pub default_replicas: u32,
    /// The unreachable holders of the topics' consensus groups.
    pub(crate) offline: BTreeMap<GroupId, Vec<NodeId>>,
}

/// A topic, and the nodes that are closest to its partitions.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogRoutes {
    pub topic: Arc<KnownTopic>,
    /// For each partition, its leader and then its other reachable holders.
    pub partitions: Vec<Vec<NodeId>>,
}

/// Creates a topic that is a log.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreateLog {
    pub topic: String,
    /// `None` means one per event group.
    pub partitions: Option<u32>,
    /// By Kafka's keys. `None` selects the default.
    pub settings: Vec<(String, Option<String>)>,
    pub validates_only: bool,
}

/// The result of a [`CreateLog`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CreatedLog {
    pub partitions: u32,
    pub settings: Vec<super::log_settings::LogSetting>,
}

/// Changes the settings of a topic.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ConfigureLog {
    pub topic: String,
    /// By Kafka's keys. `None` selects the default.
    pub settings: Vec<(String, Option<String>)>,
    /// True to reset all other settings.
    pub replaces: bool,
    pub validates_only: bool,
}

/// Raises the partition count of a topic by splits that move no keyed native events.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GrowLog {
    pub topic: String,
    pub partitions: u32,
    pub validates_only: bool,
}

/// Deletes the records below an offset, or with `None`, all. The reply is the new start.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TruncateLog {
    pub partition: TopicPartition,
    pub below: Option<u64>,
}

/// Appends batches to a partition, in their order and in one command. Calls may overtake each other.
///
/// The reply has the offset of each batch, if all of its records became ready at once. Only
/// [`Refused::Unavailable`] leaves the outcome unknown.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Produce {
    pub partition: TopicPartition,
    pub transactional_id: Option<String>,
    /// Together they must be within `BATCH_BYTES_MAX`, `EXPANDED_BYTES_MAX` and `RECORDS_MAX`.
    pub batches: Vec<ProducedBatch>,
}

/// Reads partitions, with one result for each. It sees every record that was acknowledged before it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fetch {
    pub partitions: Vec<FetchFrom>,
    /// The call waits for this many bytes, for an error, or until `wait` has passed.
    pub bytes_min: u32,
    pub wait: Duration,
    /// The first batch of the reply may exceed this limit and that of its partition.
    pub bytes_max: u32,
}

/// One partition of a [`Fetch`].
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct FetchFrom {
    pub partition: TopicPartition,
    pub offset: i64,
    pub bytes_max: u32,
}

/// The records of one partition.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fetched {
    pub start: u64,
    /// The high watermark.
    pub end: u64,
    /// The last stable offset.
    pub stable_end: u64,
    /// Whole record batches.
    pub batches: Blob,
    /// The number of the topic that was read. A topic that is created again has another.
    pub topic_number: u32,
}

/// Finds an offset. The reply has it with its record's timestamp, which is -1 for the ends of the log.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListOffset {
    pub partition: TopicPartition,
    pub sought: SoughtOffset,
}

/// The offset that a [`ListOffset`] finds.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum SoughtOffset {
    Start,
    End,
    /// The first offset of an open transaction, or else the end.
    StableEnd,
    /// The first record with this timestamp or a later one.
    Since(i64),
    /// The first record with the highest timestamp.
    Newest,
}

/// Lists the idempotent producers that have last written to a partition.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeProducers {
    pub partition: TopicPartition,
}

impl LogDirectory {
    /// Returns the unreachable holders of a partition of one of the topics.
    pub fn offline(&self, topic: &KnownTopic, position: usize) -> &[NodeId] {
        let holders = topic.routes.get(position).and_then(|(group, _)| self.offline.get(group));
        holders.map_or(&[], Vec::as_slice)
    }
}

impl Produce {
    /// Returns the size that budgets and quotas charge.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(ProducedBatch::bytes).sum()
    }
}
