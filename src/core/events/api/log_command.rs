//! The commands for record batches, transactions and key compaction, and their answers.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::events::api::answer::{Published, Settled};
use crate::events::api::command::{Due, GrantId, MemberId, NewEvent, RestoredEvent};
use crate::events::api::error::Refusal;
use crate::events::name::EventName;
use crate::events::status::EventStatus;
use crate::types::{Blob, Nanos, Timestamp};

/// A command of schema 2. Its log form is [`LogCommand::body`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum LogCommand {
    /// Accepts record batches, each as a whole or not at all.
    Append {
        /// The partition.
        log: LogId,
        /// The number of the transaction that stages the records, if any.
        transaction: Option<u64>,
        /// At most [`RECORDS_MAX`] records in all. `Stored::item` counts across the batches.
        batches: Vec<RecordBatch>,
    },
    /// Stages events and acknowledgements.
    Stage {
        /// The transaction's number. With `None` they take effect at once, unless one is refused.
        transaction: Option<u64>,
        /// At most 4,096 events and as many acknowledgements. `Stored::item` counts across the parts.
        parts: Vec<StagedPart>,
    },
    /// Refuses all further staging of the transaction with this number.
    Seal(u64),
    /// Applies the coordinator's decisions. Those that are already applied have no effect.
    Resolve {
        /// Transaction numbers in the order of their decisions, with true for a commit.
        decisions: Vec<(u64, bool)>,
        /// Every transaction below this number is complete.
        floor: u64,
    },
    /// Raises the start of a log.
    Truncate {
        /// The partition.
        log: LogId,
        /// The new start. `None` means the end of the log.
        below: Option<u64>,
    },
    /// Removes ready events for key compaction, except those that a consumer group still needs.
    Compact {
        /// The partition.
        log: LogId,
        /// At most 4,096 events whose key has a later ready event.
        superseded: Vec<u64>,
        /// At most 4,096 tombstones. They stay unless the partition's [`Grace`] covers them and has ended.
        tombstones: Vec<u64>,
        /// The length of a grace period.
        retention: Nanos,
    },
    /// Records the end of a pass of key compaction.
    Cleaned {
        /// The partition.
        log: LogId,
        /// Below this sequence number, each key has at most one event.
        below: u64,
        /// True if tombstones remain there.
        has_tombstones: bool,
        /// The grace period whose tombstones the pass has removed.
        ended: Option<Grace>,
    },
    /// Accepts events from a backup at their former sequence numbers, as far as those are free.
    Restore {
        /// The partition.
        log: LogId,
        /// At most 4,096, by ascending sequence number.
        events: Vec<PlacedEvent>,
        /// Later events get at least this sequence number.
        end: u64,
    },
    /// Moves the point from which the limit on the count of settled events removes none. It needs schema 3.
    Hold {
        /// The partition.
        log: LogId,
        /// The move.
        change: HoldChange,
        /// The coordinator's revision from whose offsets the move follows.
        revision: u64,
    },
    /// Lets unknown producers go on at any sequence number. It needs schema 3.
    Readmit {
        /// The partition.
        log: LogId,
        /// The highest id of a producer that may have written to an earlier topic of the same name.
        producer_max: i64,
    },
    /// Lets the records of a backup count at their former size. It precedes them, and needs schema 3.
    RestoreSavings {
        /// The partition.
        log: LogId,
        /// At most 4,096.
        savings: Vec<Saving>,
    },
    /// Lets the topics that are created after a rebuild begin at sequence number 0. It needs schema 3.
    BoundLostTopics {
        /// The rebuild, by the first sequence number of the partitions that its lost entries may have opened.
        first_seq: u64,
        /// The highest id of a topic, as read after that rebuild.
        topic_id_max: u32,
    },
}

/// The effect of compression on the retained records among 1,024 sequence numbers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum HoldChange {
    /// The lowest offset of all Kafka groups. It has no effect if the hold follows a later revision.
    Set(Option<u64>),
    /// The offset of one Kafka group. It has no effect if the hold is lower.
    Lower(u64),
}

/// The answer to a [`LogCommand`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum LogAnswer {
    /// For each batch, the sequence number of its first record, if all of its records became ready.
    Appended(Vec<Result<Option<u64>, AppendError>>),
    /// For each part, the results of its events and of its acknowledgements.
    Staged(Vec<(Vec<Published>, Vec<Settled>)>),
    /// The transaction is sealed or resolved, so nothing was staged.
    TransactionOver,
    /// True if the group has accepted everything that the transaction tried to stage.
    Sealed(bool),
    /// The start of the log, or `None` if the requested one is beyond its end.
    Truncated(Option<u64>),
    /// The lowest of the events that stay.
    Compacted(Option<u64>),
    /// One result for each event.
    Restored(Vec<Published>),
    /// The command has no result.
    Done,
    /// Like [`Self::Appended`], with the items of the changes that have had no effect.
    AppendedWithMisses(Vec<Result<Option<u64>, AppendError>>, Vec<u32>),
}

/// A partition as its group knows it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct LogId {
    /// The topic.
    pub topic: String,
    /// The topic's id.
    pub id: u32,
}

/// A Kafka record batch, with the facts that a partition needs without decoding it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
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
#[bincode(crate = "crate::codec::wire")]
pub struct Grace {
    /// It covers the tombstones below this sequence number.
    pub below: u64,
    /// Its start.
    pub since: Timestamp,
}

/// A ready event from a backup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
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

impl LogCommand {
    /// Returns true if the command is accepted while a quorum's disks are full.
    pub(in crate::events) fn frees_space(&self) -> bool {
        !matches!(self, Self::Append { .. } | Self::Stage { .. } | Self::Restore { .. })
    }
}

/// The maximum number of records in one command.
pub const RECORDS_MAX: usize = 1 << 16;
/// The maximum number of staged events in a partition. One log entry may have to commit all of them.
pub const STAGED_MAX: usize = 1_000_000;
