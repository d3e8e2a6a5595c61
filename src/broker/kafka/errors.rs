//! Maps the broker's failures to Kafka's error codes.
//!
//! An unknown outcome or a passing obstacle always gets a code that clients retry in that API.

use std::fmt::Display;
use std::sync::Arc;

use chronon_db::coordinator::CoordinatorError;
use chronon_db::events::{AppendError, Refusal};

use super::codes::Code;
use crate::api::{ErrorCode, LogError, Refused, Retry, error_text};
use crate::records::BatchError;

/// An error in a response.
#[derive(Clone, Debug)]
pub struct Failure {
    pub code: Code,
    pub message: Arc<str>,
    /// The records whose lack of a key has made their batch invalid.
    pub needs_keys: NeedsKeys,
}

/// The records of a batch that must have a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NeedsKeys {
    None,
    WithIds,
    All,
}

/// A family of APIs whose clients treat the same codes alike.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Family {
    Produce,
    Read,
    Metadata,
    Admin,
    Group,
    Transaction,
}

/// An API of transactional producers. Each has exceptions from the codes of its family.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum TransactionApi {
    InitProducer { is_transactional: bool },
    AddPartitions,
    AddOffsets,
    StageOffsets,
    End,
}

impl Failure {
    pub fn new(code: Code, message: impl Display) -> Self {
        Self {
            code,
            needs_keys: NeedsKeys::None,
            message: format!("{:.MESSAGE_CHARS_MAX$}", message.to_string()).into(),
        }
    }

    /// Returns the code for a commit of offsets, which has its own for a Kafka group that is too large.
    pub fn commit_code(&self) -> Code {
        if self.code == Code::GroupMaxSizeReached { Code::InvalidCommitOffsetSize } else { self.code }
    }
}

impl Family {
    /// Merges the two levels of a call's failures.
    pub fn flatten<T>(self, reply: Result<Result<T, impl Into<LogError>>, Refused>) -> Result<T, Failure> {
        reply.map_err(|refused| self.failure(refused))?.map_err(|error| self.failure(error))
    }

    pub fn failure(self, error: impl Into<LogError>) -> Failure {
        self.classify(error.into())
    }

    fn classify(self, error: LogError) -> Failure {
        let code = match &error {
            LogError::BadName => Code::InvalidTopicException,
            LogError::Exists => Code::TopicAlreadyExists,
            LogError::BadPartitions(_) => Code::InvalidPartitions,
            LogError::BadSetting(_) => Code::InvalidConfig,
            LogError::OutOfRange { .. } => Code::OffsetOutOfRange,
            LogError::Batch(BatchError::Corrupt) => Code::CorruptMessage,
            LogError::Batch(BatchError::OldFormat) => Code::UnsupportedForMessageFormat,
            LogError::Batch(BatchError::UnknownCodec) => Code::UnsupportedCompressionType,
            LogError::Batch(BatchError::TooLarge(_)) => Code::MessageTooLarge,
            LogError::Batch(BatchError::Invalid(_)) => Code::InvalidRecord,
            LogError::Batch(BatchError::NoKey) => {
                return Failure { needs_keys: NeedsKeys::All, ..Failure::new(Code::InvalidRecord, error) };
            }
            LogError::Batch(BatchError::IdWithoutKey) => {
                return Failure {
                    needs_keys: NeedsKeys::WithIds,
                    ..Failure::new(Code::InvalidRecord, error)
                };
            }
            LogError::Append(AppendError::OutOfOrder) => Code::OutOfOrderSequenceNumber,
            LogError::Append(AppendError::OldEpoch) => Code::InvalidProducerEpoch,
            LogError::Append(AppendError::UnknownProducer) => Code::UnknownProducerId,
            LogError::Append(AppendError::TransactionOver) => Code::InvalidTxnState,
            LogError::Append(AppendError::Refused(refusal)) => {
                return Failure::new(self.of_refusal(refusal), error_text::of_refusal(refusal));
            }
            LogError::Coordinator(error) => self.of_coordinator(error),
            LogError::Refused(refused) => self.of_refused(refused),
        };
        Failure::new(code, error)
    }

    /// Returns the code after which all clients send the request again.
    fn retry(self) -> Code {
        match self {
            // Unlike a timeout, it tells the producer that nothing was written.
            Self::Produce => Code::NotEnoughReplicas,
            Self::Read => Code::NotLeaderOrFollower,
            Self::Metadata => Code::LeaderNotAvailable,
            Self::Admin => Code::RequestTimedOut,
            Self::Group | Self::Transaction => Code::NotCoordinator,
        }
    }

    fn of_refused(self, refused: &Refused) -> Code {
        if self == Self::Produce && refused.retry() == Retry::OutcomeUnknown {
            return Code::RequestTimedOut;
        }
        match (refused.code(), self) {
            (ErrorCode::Unavailable | ErrorCode::Overloaded | ErrorCode::OverQuota, _) => self.retry(),
            // The connection closes, and the client may have a new credential for the next one.
            (ErrorCode::Unauthenticated, _) => self.retry(),
            (ErrorCode::NotFound, _) => Code::UnknownTopicOrPartition,
            (ErrorCode::Denied, Self::Group) => Code::GroupAuthorizationFailed,
            (ErrorCode::Denied, Self::Transaction) => Code::TransactionalIdAuthorizationFailed,
            (ErrorCode::Denied, _) => Code::TopicAuthorizationFailed,
            (
                ErrorCode::Invalid | ErrorCode::NotScheduled | ErrorCode::NotAMember | ErrorCode::Replaced,
                _,
            ) => Code::InvalidRequest,
        }
    }

    fn of_refusal(self, refusal: &Refusal) -> Code {
        match refusal {
            Refusal::IdInTransaction => self.retry(),
            Refusal::PayloadTooLong { .. } | Refusal::MetaTooLong { .. } => Code::MessageTooLarge,
            Refusal::TooManyPending { .. } | Refusal::TooManyIds { .. } | Refusal::TooManyStaged => {
                Code::PolicyViolation
            }
            _ => Code::InvalidRecord,
        }
    }

    fn of_coordinator(self, error: &CoordinatorError) -> Code {
        match error {
            CoordinatorError::BadName if self == Self::Group => Code::InvalidGroupId,
            CoordinatorError::BadName => Code::InvalidRequest,
            CoordinatorError::BadSessionTimeout => Code::InvalidSessionTimeout,
            CoordinatorError::BadTransactionTimeout => Code::InvalidTransactionTimeout,
            CoordinatorError::InconsistentProtocol => Code::InconsistentGroupProtocol,
            CoordinatorError::MemberIdRequired(_) => Code::MemberIdRequired,
            CoordinatorError::UnknownMember => Code::UnknownMemberId,
            CoordinatorError::FencedInstance => Code::FencedInstanceId,
            CoordinatorError::IllegalGeneration => Code::IllegalGeneration,
            CoordinatorError::Rebalancing => Code::RebalanceInProgress,
            CoordinatorError::UnknownGroup => Code::GroupIdNotFound,
            CoordinatorError::GroupInUse => Code::NonEmptyGroup,
            CoordinatorError::Subscribed => Code::GroupSubscribedToTopic,
            CoordinatorError::TooLarge => Code::GroupMaxSizeReached,
            CoordinatorError::MetadataTooLong => Code::OffsetMetadataTooLarge,
            CoordinatorError::UnknownPartition => Code::UnknownTopicOrPartition,
            CoordinatorError::UnknownTransaction => Code::InvalidProducerIdMapping,
            CoordinatorError::OtherOwner => Code::TransactionalIdAuthorizationFailed,
            CoordinatorError::Fenced => Code::InvalidProducerEpoch,
            CoordinatorError::WrongPhase(_) => Code::InvalidTxnState,
            CoordinatorError::Concurrent if self == Self::Transaction => Code::ConcurrentTransactions,
            CoordinatorError::Concurrent | CoordinatorError::Full | CoordinatorError::StaleLink => {
                self.retry()
            }
        }
    }
}

impl TransactionApi {
    /// Returns the code of a failure, or `None` if the connection must close without an answer.
    pub fn code(self, version: i16, error: LogError) -> Option<Code> {
        let knows_fenced = version >= if matches!(self, Self::InitProducer { .. }) { 4 } else { 2 };
        Some(match (self, error) {
            // The request may be a delayed one. A live client repeats it on a new connection.
            (Self::StageOffsets | Self::End, LogError::Coordinator(CoordinatorError::StaleLink)) => {
                return None;
            }
            (Self::StageOffsets, error) => Family::Group.failure(error).commit_code(),
            (Self::InitProducer { is_transactional: false }, LogError::Refused(Refused::Denied(_))) => {
                Code::ClusterAuthorizationFailed
            }
            (Self::AddPartitions, LogError::Refused(Refused::Denied(_))) => Code::TopicAuthorizationFailed,
            (_, LogError::Coordinator(CoordinatorError::Fenced)) if knows_fenced => Code::ProducerFenced,
            (_, error) => Family::Transaction.failure(error).code,
        })
    }
}

/// Returns a result for each of a call's `count` parts. A failure of the call is that of every part.
pub fn each<T>(
    family: Family,
    count: usize,
    reply: Result<Vec<Result<T, impl Into<LogError>>>, Failure>,
) -> Vec<Result<T, Failure>> {
    match reply {
        Ok(parts) => parts.into_iter().map(|part| family.flatten(Ok(part))).collect(),
        Err(failure) => (0..count).map(|_| Err(failure.clone())).collect(),
    }
}

const MESSAGE_CHARS_MAX: usize = 400;
