//! The coordinator's queries, and its answers to queries and commands.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::commands::{CommittedOffset, Listeners, MemberRef, ProducerEpoch, TopicPartition, TransactionKey};
use super::error::{CoordinatorError, Phase};
use super::kafka_settings::KafkaSettings;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, GroupId, Nanos, NodeId, Timestamp};

/// A query to the coordinator. Its answer has the type of a command's.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CoordinatorQuery {
    /// Reads the counters and the nodes' addresses.
    Summary,
    /// Lists a page of the groups whose names sort after this one.
    GroupsAfter(String),
    /// Describes a group.
    Group(String),
    /// Continues a join or a sync. As a long poll, it waits until the answer is not `Waiting`.
    Resume(Ticket),
    /// Describes a transaction.
    Transaction(TransactionKey),
    /// Lists the decisions that groups have yet to apply.
    Decided,
    /// Lists a page of the prepared transactions whose numbers are higher than this one.
    PreparedAfter(u64),
    /// Reads the offsets of the first group whose name sorts after this one, as they will be once the decided
    /// transactions are complete. Only builds that support schema 3 know this query.
    DecidedOffsetsAfter(String),
    /// Selects the transactions that are not complete. Only builds that support schema 3 know this query.
    UnfinishedAmong(Vec<u64>),
    /// Reads the settings. Only builds that support schema 3 know this query and the following ones.
    Settings,
    /// Lists a page of the offsets of the groups whose names sort after this one.
    PositionsAfter(String),
    /// Lists up to this many transactional ids of Kafka, from this one on. A page may have fewer.
    KafkaTransactionsFrom(String, u32),
    /// Asks for the id of the last producer at the latest deletion of a topic with this name.
    ProducerAtDeletion(String),
    /// Asks whether a heartbeat of this member of a group would only renew its session.
    Session(String, MemberRef),
    /// Lists the further listeners of all nodes.
    Listeners,
}

/// The result of a command or a query.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CoordinatorAnswer {
    /// The command has no result.
    Done,
    /// One result for each member or offset.
    Each(Vec<Result<(), CoordinatorError>>),
    /// A join or a sync waits for other members.
    Waiting(Ticket),
    /// The member is in a generation.
    Joined(Generation),
    /// The member has its assignment.
    Synced(Assigned),
    /// The id of a new producer.
    Producer(i64),
    /// The transaction as it is now.
    Transaction(TransactionView),
    /// The decisions, or `None` if every decided transaction is complete.
    Decided(Option<Decisions>),
    /// The counters and addresses.
    Summary(Summary),
    /// Groups without their members and offsets. An empty page is the last.
    Groups(Vec<KafkaGroup>),
    /// One group.
    Group(KafkaGroup),
    /// Prepared transactions, oldest first. An empty page is the last.
    Prepared(Vec<PreparedTransaction>),
    /// A group's name and offsets, or `None` after the last group.
    Offsets(Option<(String, Vec<(TopicPartition, CommittedOffset)>)>),
    /// The selected transaction numbers.
    Unfinished(Vec<u64>),
    /// The settings.
    Settings(KafkaSettings),
    /// Offsets. An empty page is the last.
    Positions(Positions),
    /// Transactional ids, ascending. An empty page is the last.
    KafkaTransactions(Vec<KafkaTransaction>),
    /// The producer's id, unless no such deletion is known.
    ProducerAtDeletion(Option<i64>),
    /// The member's session timeout, if its heartbeat may be recorded later.
    Session(Option<Nanos>),
    /// The nodes that have further listeners.
    Listeners(BTreeMap<NodeId, Listeners>),
}

/// The committed offsets of some Kafka groups.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Positions {
    /// The coordinator's revision.
    pub revision: u64,
    /// The name and the offsets of each group that has any.
    pub groups: Vec<(String, Vec<(TopicPartition, i64)>)>,
}

/// A transactional id of Kafka, with its latest transaction.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaTransaction {
    /// The transactional id.
    pub id: String,
    /// The identity that has created it.
    pub owner: Option<String>,
    /// Its current producer.
    pub producer: ProducerEpoch,
    /// The progress of the transaction.
    pub phase: Phase,
    /// True while a consensus group has yet to apply the decision.
    pub is_resolving: bool,
    /// The time for which a transaction may stay open.
    pub timeout: Nanos,
    /// The start of the transaction, while it is open.
    pub began_at: Option<Timestamp>,
}

/// A join or a sync that waits.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Ticket {
    pub(super) group: String,
    /// With the generation that it waits for.
    pub(super) member: MemberRef,
    pub(super) is_sync: bool,
    /// A replica with a lower revision has not applied the command yet.
    pub(super) revision: u64,
}

/// The coordinator's state apart from groups and transactions.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Summary {
    /// Grows with every command and decision of the coordinator.
    pub revision: u64,
    /// From its first command on, grows with every other command of the catalog.
    pub catalog_changes: u64,
    /// The id of the last producer.
    pub last_producer: i64,
    /// The number of the last transaction that has begun.
    pub last_transaction: u64,
    /// The host and port of each node that serves Kafka clients.
    pub addresses: BTreeMap<NodeId, (String, u16)>,
}

/// The phase of a Kafka group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum GroupState {
    /// It has no members.
    #[default]
    Empty,
    /// It waits for its members to join.
    PreparingRebalance,
    /// It waits for its leader's assignments.
    CompletingRebalance,
    /// Its members have their assignments.
    Stable,
}

/// The description of a Kafka group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaGroup {
    /// Its name.
    pub name: String,
    /// Its phase.
    pub state: GroupState,
    /// Its generation.
    pub generation: i32,
    /// Empty if it has never had a member.
    pub protocol_type: String,
    /// The assignor of the generation.
    pub protocol: String,
    /// The topics of its members and offsets.
    pub topics: BTreeSet<String>,
    /// Its members.
    pub members: Vec<KafkaMember>,
    /// Its committed offsets.
    pub offsets: BTreeMap<TopicPartition, CommittedOffset>,
    /// The partitions for which a transaction holds an offset.
    pub unstable: BTreeSet<TopicPartition>,
}

/// A member of a Kafka group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaMember {
    /// Its id.
    pub id: String,
    /// Its instance id, if it is static.
    pub instance: Option<String>,
    /// The client's name for itself.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// Its metadata for the generation's assignor.
    pub metadata: Blob,
    /// Empty unless the group is stable.
    pub assignment: Blob,
}

/// The result of a join.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Generation {
    /// The caller.
    pub member: MemberRef,
    /// The kind of group.
    pub protocol_type: String,
    /// The assignor.
    pub protocol: String,
    /// The id of the member that assigns partitions.
    pub leader: String,
    /// True if the generation already has its assignments.
    pub is_assigned: bool,
    /// Empty unless the caller is the leader.
    pub members: Vec<KafkaMember>,
}

/// The result of a sync.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Assigned {
    /// The kind of group.
    pub protocol_type: String,
    /// The assignor.
    pub protocol: String,
    /// The leader's opaque assignment for the caller.
    pub assignment: Blob,
}

/// The description of a transaction.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TransactionView {
    /// Its number, which is never reused.
    pub number: u64,
    /// Its progress.
    pub phase: Phase,
    /// The identity that has created it.
    pub owner: Option<String>,
    /// The current producer of a Kafka transaction.
    pub producer: ProducerEpoch,
    /// The groups that may hold its staged work.
    pub groups: BTreeSet<GroupId>,
    /// While it is decided and not complete: what those groups must apply to complete it.
    pub decisions: Option<Decisions>,
}

/// A named transaction that waits for its client's decision.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PreparedTransaction {
    /// Its number.
    pub number: u64,
    /// The client's name for it.
    pub id: String,
    /// The identity that has created it.
    pub owner: Option<String>,
}

/// Decisions that groups have yet to apply.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Decisions {
    /// Every transaction below this number is complete.
    pub floor: u64,
    /// For each group, transaction numbers in the order of their decisions, with true for a commit. No
    /// earlier decision for that group is missing.
    pub groups: BTreeMap<GroupId, Vec<(u64, bool)>>,
}

impl GroupState {
    /// Returns Kafka's name for the phase.
    pub fn word(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}
