//! The coordinator's commands, and the types that they carry.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::kafka_settings::KafkaSettings;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, GroupId, Nanos, NodeId};

/// A command of the catalog's schema 2. Its log form is [`CoordinatorCommand::body`], and its answer is
/// a `Result<CoordinatorAnswer, CoordinatorError>`.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CoordinatorCommand {
    /// Sets or removes the host and port at which Kafka clients reach a node.
    Advertise(NodeId, Option<(String, u16)>),
    /// Acts on the Kafka group of this name.
    Group(String, GroupStep),
    /// Issues the id of an idempotent producer.
    NewProducer,
    /// Acts on a transaction.
    Transaction {
        /// Its name.
        key: TransactionKey,
        /// The caller's identity, and true for an administrator. `None` without access control.
        caller: Option<(String, bool)>,
        /// The action.
        step: TransactionStep,
    },
    /// Records the transactions that each group has resolved.
    Resolved(Vec<(GroupId, Vec<u64>)>),
    /// Turns open, unnamed transactions into prepared, named ones, and ends a restore. It does all of
    /// that or nothing, so no client can end a transaction that a resumed restore would prepare again. It needs
    /// schema 3.
    Adopt {
        /// The number and the new owner of each transaction, by its new name, which must be free.
        transactions: BTreeMap<String, (u64, Option<String>)>,
        /// The attempt whose marks the topics lose.
        restore: Option<u128>,
    },
    /// Replaces the settings. It needs schema 3.
    Configure {
        /// The settings as the sender has read them. The command is refused if they have changed.
        expected: KafkaSettings,
        /// The new settings.
        settings: KafkaSettings,
    },
    /// Replaces the further listeners of a node. It needs schema 3.
    AdvertiseListeners(NodeId, Listeners),
}

/// The advertised host and port of each further listener of a node, by the listener's name.
pub type Listeners = alloc::collections::BTreeMap<String, (String, u16)>;

/// An action on a Kafka group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum GroupStep {
    /// Joins the next generation. A member without an id gets the second field as its id.
    Join(Join, String),
    /// Asks for an assignment. The leader also gives those of all members, by their ids.
    Sync(MemberRef, Vec<(String, Blob)>),
    /// Extends a member's session.
    Heartbeat(MemberRef),
    /// Removes members, whatever their generation. An instance id alone names a static one.
    Leave(Vec<MemberRef>),
    /// Stores offsets.
    Commit(MemberRef, Vec<(TopicPartition, CommittedOffset)>),
    /// Deletes a group without members, and its offsets.
    Delete,
    /// Deletes offsets in topics to which no member subscribes. It needs schema 3.
    DeleteOffsets(Vec<TopicPartition>),
    /// Renews the sessions of the members with these ids, as of heartbeats so long ago. It needs schema 3.
    Heard(Vec<(String, Nanos)>),
}

/// A member as its client names it.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MemberRef {
    /// Empty for a new member, and for a client that is no member.
    pub id: String,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
    /// Negative if the client has none.
    pub generation: i32,
}

/// A request to join a Kafka group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Join {
    /// The member. Its generation is not used.
    pub member: MemberRef,
    /// True if a new dynamic member must first learn its id, so that its retries add no members.
    pub learns_id: bool,
    /// The client's name for itself.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The time for which the member may be silent.
    pub session_timeout: Nanos,
    /// The time for which a rebalance waits for the member.
    pub rebalance_timeout: Nanos,
    /// The kind of group, such as `consumer`.
    pub protocol_type: String,
    /// The assignors with their opaque metadata, most preferred first.
    pub protocols: Vec<(String, Blob)>,
    /// The topics that the metadata subscribes to, if it is that of a consumer.
    pub topics: BTreeSet<String>,
}

/// A topic's name, and the position of one of its partitions.
pub type TopicPartition = (String, u32);

/// The position of a Kafka group in a partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CommittedOffset {
    /// The sequence number of the next record to read.
    pub offset: i64,
    /// Stored for the client.
    pub leader_epoch: i32,
    /// Stored for the client.
    pub metadata: String,
}

/// The name of a transaction. Each front end has names of its own.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum TransactionKey {
    /// A transactional id, which names one transaction after another.
    Kafka(String),
    /// The id of a single transaction, whose outcome is kept for retries.
    Named(String),
    /// A transaction that one call begins and ends. It is forgotten once it is complete.
    Unnamed(u128),
}

/// A producer's id and epoch.
pub type ProducerEpoch = (i64, i16);

/// An action on a transaction. The first four are for Kafka's, and the others for the rest.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum TransactionStep {
    /// Fences earlier producers, and aborts their open transaction.
    Init {
        /// The time for which each transaction may stay open.
        timeout: Nanos,
        /// The caller's id and epoch, if it is recovering from an error.
        current: Option<ProducerEpoch>,
    },
    /// Notes the groups that will stage records. It begins a transaction unless one is open.
    Add(ProducerEpoch, BTreeSet<GroupId>),
    /// Stages the offsets of a Kafka group.
    StageOffsets {
        /// The caller.
        producer: ProducerEpoch,
        /// Its connection.
        link: Link,
        /// The Kafka group.
        group: String,
        /// The member that has read the records.
        member: MemberRef,
        /// The offsets.
        offsets: Vec<(TopicPartition, CommittedOffset)>,
    },
    /// Decides the open transaction.
    End {
        /// The caller.
        producer: ProducerEpoch,
        /// Its connection.
        link: Link,
        /// True to commit, false to abort.
        commits: bool,
    },
    /// Begins a transaction with this timeout and these groups. An open one stays as it is.
    Begin(Nanos, BTreeSet<GroupId>),
    /// Notes further groups.
    Enrol(BTreeSet<GroupId>),
    /// Ends the timeout of the transaction with this number. Its groups must be these sealed ones.
    Prepare(u64, BTreeSet<GroupId>),
    /// Commits the transaction with this number. If others may be staging, it must be sealed as for `Prepare`.
    Commit(u64, Option<BTreeSet<GroupId>>),
    /// Aborts the transaction with this number.
    Abort(u64),
}

/// The evidence that a Kafka request is not a delayed one of an earlier transaction. Kafka's requests
/// do not name their transaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Link {
    /// The connection's id, which is unique in the cluster.
    pub connection: u128,
    /// The number of the last transaction that had begun before the handshake was answered.
    pub handshake: Option<u64>,
    /// The last transaction of this transactional id to which the connection has added, or 0.
    pub added: u64,
}
