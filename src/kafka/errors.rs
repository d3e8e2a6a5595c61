//! Maps the broker's failures to Kafka's error codes.
//!
//! An unknown outcome or a passing obstacle always gets a code that clients retry in that API.

use std::fmt::Display;

use chronon_broker::api::{LogError, Refused, error_text};
use chronon_broker::records::BatchError;
use chronon_core::coordinator::CoordinatorError;
use chronon_core::events::{AppendError, Refusal};
use chronon_core::model::Rejection;
use kafka_protocol::ResponseError as Code;
use kafka_protocol::protocol::StrBytes;

/// An error in a response.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub code: Code,
    pub message: StrBytes,
    /// True if a batch was refused for its records without a key.
    pub is_about_keys: bool,
}

/// A family of APIs whose clients treat the same codes alike.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Family {
    Produce,
    Read,
    Metadata,
    Admin,
    Group,
    Transaction,
}

/// The reason why a connection ends.
#[derive(Clone, Debug)]
pub(crate) enum Close {
    /// The client has closed it, or its socket has failed.
    Gone(String),
    Idle,
    /// The client does not read its answers.
    Stalled,
    StaleLink,
    Malformed(String),
    Unsupported(String),
    TooLarge(String),
    Unauthenticated(String),
    Overloaded(String),
    Unavailable(String),
    /// A Produce with `acks=0` has failed, which the client can learn in no other way.
    Unacknowledged(String),
    Internal(String),
}

impl Failure {
    pub(crate) fn new(code: Code, message: impl Display) -> Self {
        Self {
            code,
            is_about_keys: false,
            message: format!("{:.MESSAGE_CHARS_MAX$}", message.to_string()).into(),
        }
    }
}

impl Family {
    /// Merges the two levels of a call's failures.
    pub(crate) fn flatten<T>(
        self,
        reply: Result<Result<T, impl Into<LogError>>, Refused>,
    ) -> Result<T, Failure> {
        reply.map_err(|refused| self.failure(refused))?.map_err(|error| self.failure(error))
    }

    pub(crate) fn failure(self, error: impl Into<LogError>) -> Failure {
        let error = error.into();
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
                return Failure { is_about_keys: true, ..Failure::new(Code::InvalidRecord, error) };
            }
            LogError::Append(AppendError::OutOfOrder) => Code::OutOfOrderSequenceNumber,
            LogError::Append(AppendError::OldEpoch) => Code::InvalidProducerEpoch,
            LogError::Append(AppendError::UnknownProducer) => Code::UnknownProducerId,
            LogError::Append(AppendError::TransactionOver) => Code::InvalidTxnState,
            LogError::Append(AppendError::Refused(refusal)) => {
                return Failure::new(self.of_refusal(refusal), error_text::of_refusal(refusal));
            }
            LogError::Append(_) => Code::UnknownServerError,
            LogError::Coordinator(error) => self.of_coordinator(error),
            LogError::Refused(refused) => self.of_refused(refused),
        };
        Failure::new(code, error)
    }

    /// Returns the code after which all clients send the request again.
    pub(crate) fn retry(self) -> Code {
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
        match (refused, self) {
            (Refused::Unavailable(_), Self::Produce) => Code::RequestTimedOut,
            (Refused::Unavailable(_) | Refused::Overloaded(_) | Refused::OverQuota { .. }, _) => self.retry(),
            // The connection closes, and the client may have a new credential for the next one.
            (Refused::Unauthenticated(_), _) => self.retry(),
            (Refused::NotFound(_), _) => Code::UnknownTopicOrPartition,
            (Refused::Denied(_), Self::Group) => Code::GroupAuthorizationFailed,
            (Refused::Denied(_), Self::Transaction) => Code::TransactionalIdAuthorizationFailed,
            (Refused::Denied(_), _) => Code::TopicAuthorizationFailed,
            (Refused::Invalid(_) | Refused::NotAMember | Refused::Replaced, _) => Code::InvalidRequest,
        }
    }

    fn of_refusal(self, refusal: &Refusal) -> Code {
        match Rejection::from(refusal) {
            Rejection::IdInTransaction => self.retry(),
            Rejection::PayloadTooLong(_) | Rejection::MetaTooLong(_) => Code::MessageTooLarge,
            Rejection::TooManyPending(_) | Rejection::TooManyIds(_) | Rejection::TooManyStaged => {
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
            _ => Code::UnknownServerError,
        }
    }
}

impl Close {
    /// Returns the label for the metrics, and the text for the log.
    pub(crate) fn describe(&self) -> (&'static str, &str) {
        match self {
            Self::Gone(why) => ("client", why),
            Self::Idle => ("idle", "no whole request has arrived in time"),
            Self::Stalled => ("stalled", "the client does not read its answers"),
            Self::StaleLink => ("stale", "the connection is older than the transaction"),
            Self::Malformed(why) => ("malformed", why),
            Self::Unsupported(why) => ("unsupported", why),
            Self::TooLarge(why) => ("too_large", why),
            Self::Unauthenticated(why) => ("unauthenticated", why),
            Self::Overloaded(why) => ("overloaded", why),
            Self::Unavailable(why) => ("unavailable", why),
            Self::Unacknowledged(why) => ("unacknowledged", why),
            Self::Internal(why) => ("internal", why),
        }
    }
}

impl From<Refused> for Close {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Unauthenticated(why) => Self::Unauthenticated(why),
            Refused::Overloaded(why) | Refused::OverQuota { why, .. } => Self::Overloaded(why),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl From<std::io::Error> for Close {
    fn from(error: std::io::Error) -> Self {
        Self::Gone(error.to_string())
    }
}

/// Returns the `error_code` field for a result.
pub(crate) fn code<T>(result: &Result<T, Failure>) -> i16 {
    result.as_ref().map_or_else(|failure| failure.code.code(), |_| 0)
}

/// Returns the `error_message` field for a result.
pub(crate) fn message<T>(result: &Result<T, Failure>) -> Option<StrBytes> {
    result.as_ref().err().map(|failure| failure.message.clone())
}

/// Returns a result for each of a call's `count` parts. A failure of the call is that of every part.
pub(crate) fn each<T>(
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

#[cfg(test)]
mod tests {
    use super::Family::{Admin, Group, Metadata, Produce, Read, Transaction};
    use super::{AppendError, Code, Refusal, Refused};

    #[test]
    fn unknown_outcomes_and_passing_obstacles_are_retriable() {
        for family in [Produce, Read, Metadata, Admin, Group, Transaction] {
            assert!(family.failure(Refused::Unavailable(String::new())).code.is_retriable());
            assert!(family.failure(Refused::Overloaded(String::new())).code.is_retriable());
        }
        assert!(Produce.failure(AppendError::Refused(Refusal::ID_IS_STAGED)).code.is_retriable());
        assert_eq!(Produce.failure(Refused::Unavailable(String::new())).code, Code::RequestTimedOut);
    }
}
