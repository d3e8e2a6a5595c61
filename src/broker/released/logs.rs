//! The calls of version 0.2.0 about logs, which know one listener and no open transactions.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::coordinator::{Listeners, TopicPartition};
use chronon_core::types::Blob;

use super::errors::{LogError, log_result};
use crate::api::internal;

/// Tells the broker the address at which Kafka clients reach its node. The broker registers it with the
/// cluster. The node's own front end makes this call, without a credential.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AdvertiseKafka {
    pub host: String,
    pub port: u16,
}

/// Lists the nodes that serve Kafka clients, and the partitions of topics.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DescribeLogs {
    /// `None` means all that the caller may see and whose names Kafka allows.
    pub topics: Option<Vec<String>>,
    /// True to create missing topics, if the node allows it and the caller may publish to them.
    pub creates: bool,
}

/// The records of one partition.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fetched {
    pub start: u64,
    /// The last stable offset.
    pub end: u64,
    /// Whole record batches.
    pub batches: Blob,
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
    /// The first record with this timestamp or a later one.
    Since(i64),
    /// The first record with the highest timestamp.
    Newest,
}

impl From<AdvertiseKafka> for internal::AdvertiseKafka {
    fn from(AdvertiseKafka { host, port }: AdvertiseKafka) -> Self {
        Self { host, port, listeners: Listeners::new() }
    }
}

impl From<DescribeLogs> for internal::DescribeLogs {
    fn from(DescribeLogs { topics, creates }: DescribeLogs) -> Self {
        Self { topics, creates, listener: None }
    }
}

impl From<ListOffset> for internal::ListOffset {
    fn from(ListOffset { partition, sought }: ListOffset) -> Self {
        let sought = match sought {
            SoughtOffset::Start => internal::SoughtOffset::Start,
            SoughtOffset::End => internal::SoughtOffset::StableEnd,
            SoughtOffset::Since(at) => internal::SoughtOffset::Since(at),
            SoughtOffset::Newest => internal::SoughtOffset::Newest,
        };
        Self { partition, sought }
    }
}

pub(super) fn fetched(
    results: Vec<Result<internal::Fetched, internal::LogError>>,
) -> Vec<Result<Fetched, LogError>> {
    let convert =
        |internal::Fetched { start, stable_end, batches, .. }| Fetched { start, end: stable_end, batches };
    results.into_iter().map(|result| log_result(result.map(convert))).collect()
}
