//! The coordinator's refusals, and its limits.

use alloc::string::String;
use core::ops::RangeInclusive;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;

/// The reason that the coordinator refused a command. Most are Kafka's errors of similar names.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum CoordinatorError {
    /// A name is empty or too long.
    #[error("the id of a group, member or transaction must have 1 to {ID_BYTES_MAX} bytes")]
    BadName,
    /// The session timeout is out of range.
    #[error("a session timeout must be 1 second to 30 minutes")]
    BadSessionTimeout,
    /// The transaction timeout is out of range.
    #[error(
        "a transaction's timeout must be 1 ms to 15 minutes, or for a Kafka producer, to transaction.max.timeout.ms"
    )]
    BadTransactionTimeout,
    /// The member shares no assignor or protocol type with its group.
    #[error("the member has no protocol in common with its group")]
    InconsistentProtocol,
    /// The member must join again with this id.
    #[error("join again as {0}")]
    MemberIdRequired(String),
    /// The group does not have this member.
    #[error("not a member of the group")]
    UnknownMember,
    /// Another member has taken over the instance id.
    #[error("another member has taken over the instance id")]
    FencedInstance,
    /// The group has another generation.
    #[error("the group has another generation")]
    IllegalGeneration,
    /// The member must join again.
    #[error("the group is rebalancing")]
    Rebalancing,
    /// There is no such group.
    #[error("no such Kafka group")]
    UnknownGroup,
    /// The group has members, or a transaction holds its offsets.
    #[error("the Kafka group is in use; stop its consumers first")]
    GroupInUse,
    /// The group or the transaction would exceed its size.
    #[error(
        "a Kafka group has at most {GROUP_BYTES_MAX} bytes, and may have no room beyond {MEMBERS_MAX} members"
    )]
    TooLarge,
    /// An offset's metadata is too long.
    #[error("an offset's metadata has at most {METADATA_BYTES_MAX} bytes")]
    MetadataTooLong,
    /// An offset's topic or partition does not exist.
    #[error("no such topic or partition")]
    UnknownPartition,
    /// The coordinator has reached a limit of the whole cluster.
    #[error("the cluster has reached its limit of Kafka groups or transactions; try again later")]
    Full,
    /// The transaction is unknown, or has another producer id.
    #[error("no such transaction: it was never begun, or its outcome is no longer kept")]
    UnknownTransaction,
    /// Another identity has created the transaction.
    #[error("the transaction belongs to another identity")]
    OtherOwner,
    /// The transactional id has a later epoch.
    #[error("a newer producer has the transactional id, or the transaction has timed out")]
    Fenced,
    /// The last transaction is still being resolved, or the groups have changed.
    #[error("another call is changing the transaction; try again")]
    Concurrent,
    /// The request may be a delayed one. The front end closes its connection without an answer.
    #[error("the connection is older than the transaction")]
    StaleLink,
    /// The step is not possible in the transaction's phase.
    #[error("the transaction {}", .0.words())]
    WrongPhase(Phase),
    /// A member subscribes to the topic whose offset was to be deleted.
    #[error("a member of the Kafka group subscribes to the topic")]
    Subscribed,
}

/// The progress of a transaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Phase {
    /// A Kafka producer has begun none yet.
    #[default]
    Unused,
    /// It takes events, acknowledgements and offsets.
    Open,
    /// It can commit, and has no timeout.
    Prepared,
    /// It was committed.
    Committed,
    /// It was aborted.
    Aborted,
    /// It was aborted by its timeout or by a rebalance.
    TimedOut,
}

impl Phase {
    fn words(self) -> &'static str {
        match self {
            Self::Unused => "has not begun",
            Self::Open => "is open",
            Self::Prepared => "is prepared; commit or abort it",
            Self::Committed => "has been committed",
            Self::Aborted => "has been aborted",
            Self::TimedOut => "has timed out, and was aborted",
        }
    }
}

pub(super) fn check_id(id: &str) -> Result<(), CoordinatorError> {
    if (1..=ID_BYTES_MAX).contains(&id.len()) { Ok(()) } else { Err(CoordinatorError::BadName) }
}

const ID_BYTES_MAX: usize = 255;
/// Under schema 3, a group takes further members while it has ample room.
pub(super) const MEMBERS_MAX: usize = 1000;
/// The size of a group's members and offsets, and of a transaction's offsets.
pub(super) const GROUP_BYTES_MAX: usize = 3 << 20;
pub(super) const METADATA_BYTES_MAX: usize = 4096;
/// The size of all groups and transactions, from which nothing new is added.
pub(super) const STATE_BYTES_MAX: usize = 256 << 20;
/// Complete named transactions whose outcomes are kept.
pub(super) const OUTCOMES_MAX: usize = 100_000;
pub(super) const SESSION_TIMEOUTS: RangeInclusive<Nanos> = Nanos::from_secs(1)..=Nanos::from_secs(1800);
/// A setting replaces it for Kafka's producers.
pub(super) const TRANSACTION_TIMEOUT_MAX: Nanos = Nanos::from_secs(900);
/// The time for which an idle transaction is kept, and by default, offsets that no member uses.
pub(super) const IDLE_MAX: Nanos = Nanos::from_secs(7 * 24 * 3600);
