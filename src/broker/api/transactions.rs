//! Calls about transactions: native ones, and those of Kafka's producers.
//!
//! A call that commits returns once all effects are visible. After [`Refused::Unavailable`](super::Refused),
//! the outcome is unknown, and the cluster finishes or aborts the transaction by itself.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;
use chronon_db::coordinator::{Link, ProducerEpoch, TopicPartition};
use chronon_db::events::{EventData, GrantId, Published, Settled};

use super::consumers::Membership;
use super::events::{Receipt, event_bytes};
use super::kafka_groups::CommitOffsets;

/// Lists the transactional ids of Kafka that the caller may use.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListKafkaTransactions {
    /// Selects one id.
    pub id: Option<String>,
}

/// Acknowledges deliveries and publishes events, all or none. A duplicate event is no obstacle.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Transact {
    /// At most 4,096.
    pub acks: Vec<Acknowledgement>,
    /// At most 4,096 with their topics, and [`TRANSACT_BYTES_MAX`] in all.
    pub events: Vec<(String, EventData)>,
}

/// An open delivery. Once its ack timeout has passed, no transaction can acknowledge it.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Acknowledgement {
    pub membership: Membership,
    pub grant: GrantId,
    pub attempt: u32,
}

/// The result of each part of a [`Transact`] or a [`Stage`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Staged {
    pub acks: Vec<Settled>,
    pub events: Vec<Receipt>,
}

/// Begins a named transaction. It is safe to repeat while the transaction is open.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct BeginTransaction {
    pub id: String,
    pub timeout: Nanos,
}

/// Adds work to a named transaction. It is safe to repeat, except for events with `allow_duplicate`.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Stage {
    pub id: String,
    pub work: Transact,
}

/// Prepares, commits or aborts a named transaction. It is safe to repeat. The first two abort a
/// transaction of which a part was refused.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EndTransaction {
    pub id: String,
    pub end: TransactionEnd,
}

/// Lists the prepared transactions that the caller may decide, oldest first.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ListPrepared;

/// The step that an [`EndTransaction`] takes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum TransactionEnd {
    Prepare,
    Commit,
    Abort,
}

/// Makes the [`Link`] of a new Kafka connection. The front end must have the reply before it answers the
/// connection's first request. It needs no credential.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Handshake;

/// Issues a producer id, or the next epoch of a transactional id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct InitProducer {
    pub transactional_id: Option<String>,
    pub timeout: Nanos,
    pub current: Option<ProducerEpoch>,
}

/// Serves AddPartitionsToTxn, and without partitions, AddOffsetsToTxn. The reply is the connection's next
/// [`Link::added`] for this transactional id.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AddToTransaction {
    pub transactional_id: String,
    pub producer: ProducerEpoch,
    pub partitions: Vec<TopicPartition>,
}

/// Serves TxnOffsetCommit. It stages all offsets or none.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StageOffsets {
    pub transactional_id: String,
    pub producer: ProducerEpoch,
    pub link: Link,
    pub commit: CommitOffsets,
}

/// Serves EndTxn.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EndKafkaTransaction {
    pub transactional_id: String,
    pub producer: ProducerEpoch,
    pub link: Link,
    pub commits: bool,
}

impl Transact {
    /// Returns the size that budgets and quotas charge.
    pub fn bytes(&self) -> usize {
        let events = self.events.iter().map(|(_, event)| event_bytes(event));
        events.chain(self.acks.iter().map(|ack| 44 + ack.membership.group.len())).sum()
    }
}

impl Staged {
    /// Returns true if no part was refused. Otherwise nothing of the transaction takes effect.
    pub fn is_accepted(&self) -> bool {
        self.acks.iter().all(|ack| *ack == Settled::Done)
            && !self.events.iter().any(|receipt| matches!(receipt.published, Published::Refused(_)))
    }
}

/// The size of a [`Transact`]. The largest event fits.
pub const TRANSACT_BYTES_MAX: usize = 4608 << 10;
