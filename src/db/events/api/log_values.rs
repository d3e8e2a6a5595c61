//! The values in the commands for record batches, transactions and key compaction.

use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::error::Refusal;
use crate::events::api::values::{Due, GrantId, MemberId, NewEvent, RestoredEvent};
use crate::events::name::EventName;
use crate::events::status::EventStatus;
use crate::model::PartitionName;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Timestamp};

/// The effect of compression on the retained records among 1,024 sequence numbers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Saving {
    /// The first sequence number, divided by 1,024.
    pub page: u64,
    /// The size of those records that came in compressed batches, after decompression.
    pub expanded_bytes: u64,
    /// The part of that which takes no space.
    pub saved_bytes: u64,
}

/// A move of a partition's [`Hold`](crate::events::Hold).
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum HoldChange {
    /// The lowest offset of all Kafka groups. It has no effect if the hold follows a later revision.
    Set(Option<u64>),
    /// The offset of one Kafka group. It has no effect if the hold is lower.
    Lower(u64),
}

/// A partition as its group knows it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogId {
    /// The topic.
    pub topic: PartitionName,
    /// The topic's id.
    pub id: u32,
}

/// A Kafka record batch, with the facts that a partition needs without decoding it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RecordBatch {
    /// The batch as it arrived, without its producer fields.
    pub bytes: Blob,
    /// The sender, if it is idempotent.
    pub producer: Option<ProducerSequence>,
    /// The highest timestamp, in milliseconds since the Unix epoch.
    pub timestamp_max: i64,
    /// For each record, the [`ordering_hash`](crate::events::ordering_hash) of its key, and its size.
    pub records: Vec<(u64, u32)>,
    /// The records that have a due time or a message id, in order.
    pub marked: Vec<MarkedRecord>,
}

/// The position of a batch among those of its producer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ProducerSequence {
    /// The producer's id.
    pub id: i64,
    /// The producer's epoch.
    pub epoch: i16,
    /// The producer's number for the first record. It wraps to 0 after [`i32::MAX`].
    pub first: i32,
}

/// The scheduling headers of a record.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MarkedRecord {
    /// The record's index in its batch.
    pub index: u32,
    /// Its due time.
    pub due: Option<Due>,
    /// Its message id.
    pub message_id: Option<String>,
}

/// A record that cancels or moves a scheduled event of its partition, and becomes no event itself.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RecordChange {
    /// The record's index, counted across the batches of its command.
    pub item: u32,
    /// The event.
    pub event: EventName,
    /// Its new due time, or `None` to cancel it.
    pub due: Option<Due>,
}

/// The reason that a batch was refused.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum AppendError {
    /// The batch neither follows its producer's last one nor repeats one of the last five.
    #[error("the batch does not follow the producer's last one")]
    OutOfOrder,
    /// The producer has a later epoch.
    #[error("the producer has a later epoch")]
    OldEpoch,
    /// The partition does not know the producer, and the batch is not its first.
    #[error("the partition has none of the producer's earlier batches")]
    UnknownProducer,
    /// The transaction is sealed or resolved.
    #[error("the transaction has ended")]
    TransactionOver,
    /// A record was refused.
    #[error(transparent)]
    Refused(Refusal),
}

/// The share of a transaction that concerns one partition.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StagedPart {
    /// The partition.
    pub log: LogId,
    /// The events to publish.
    pub events: Vec<NewEvent>,
    /// The deliveries to acknowledge.
    pub acks: Vec<StagedAck>,
}

/// The acknowledgement of an open delivery.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StagedAck {
    /// The consumer group.
    pub group: String,
    /// The member that holds the delivery.
    pub member: MemberId,
    /// The delivery.
    pub grant: GrantId,
    /// The attempt number.
    pub attempt: u32,
}

/// The period for which tombstones stay after key compaction has removed the values before them.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Grace {
    /// It covers the tombstones below this sequence number.
    pub below: u64,
    /// Its start.
    pub since: Timestamp,
}

/// A ready event from a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PlacedEvent {
    /// Its former sequence number.
    pub seq: u64,
    /// Its timestamp for Kafka clients, in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// False for a record whose message id was made up, and takes no part in deduplication.
    pub is_named: bool,
    /// The event.
    pub restored: RestoredEvent,
    /// The status of each of its endings.
    pub statuses: Vec<EventStatus>,
}

/// The maximum number of records in one command.
pub const RECORDS_MAX: usize = 1 << 16;
/// The maximum number of staged events in a partition. One log entry may have to commit all of them.
pub const STAGED_MAX: usize = 1_000_000;
