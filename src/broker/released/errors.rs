//! The errors of version 0.2.0, which have no field, and the items that name them.

use std::time::Duration;

use chronon_core::codec::wire::EncodeDerive as Encode;
use chronon_core::coordinator::CoordinatorError;
use chronon_core::events::{AppendError, TopicConfig};
use chronon_core::types::NodeId;

use crate::api::internal::{self, AlterTopic, LogRoutes, WebhookUrl};
use crate::records::BatchError;

/// The reason why a call failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Refused {
    /// The cluster is unavailable. The call may or may not have taken effect.
    #[error("{0}")]
    Unavailable(String),
    /// A capacity limit was reached. The client may retry.
    #[error("{0}")]
    Overloaded(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The topic, partition, group or event does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The consumer is no longer a member of its group.
    #[error("not a member of the consumer group any more: subscribe again")]
    NotAMember,
    /// Another subscription has taken over the same subscription id.
    #[error(
        "another subscription to the consumer group has taken over this subscription_id; give each \
         consumer its own"
    )]
    Replaced,
    /// The call has no valid credential.
    #[error("{0}")]
    Unauthenticated(String),
    /// The caller's identity lacks a right.
    #[error("{0}")]
    Denied(String),
    /// The caller's identity has reached a quota. The call was not executed.
    #[error("{why}; retry in {} ms", .retry_after.as_millis())]
    OverQuota { why: String, retry_after: Duration },
}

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

/// The result of a `DescribeLogs`. Every node in it is one of `nodes`.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LogDirectory {
    /// The recently reachable nodes with their hosts and ports, ascending. The local one is among them.
    pub nodes: Vec<(NodeId, String, u16)>,
    /// The best node for groups, transactions and administration. Any node serves them.
    pub coordinator: NodeId,
    pub topics: Vec<(String, Result<LogRoutes, LogError>)>,
}

impl Refused {
    /// The error for a page token that no earlier response can have returned.
    pub fn bad_page(page: &str) -> Self {
        internal::Refused::bad_page(page).into()
    }
}

impl AlterTopic {
    /// Returns a configuration with these changes.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for a limit outside its range.
    pub fn apply(&self, config: &TopicConfig) -> Result<TopicConfig, Refused> {
        Ok(self.applied_to(config)?)
    }
}

impl WebhookUrl {
    /// Parses a URL. An error does not quote it, because it may hold a secret.
    ///
    /// # Errors
    /// [`Refused::Invalid`].
    pub fn parse(url: &str) -> Result<Self, Refused> {
        Ok(Self::read(url)?)
    }
}

impl From<internal::Refused> for Refused {
    fn from(refused: internal::Refused) -> Self {
        use internal::Refused as Working;
        match refused {
            Working::Unavailable(why) => Self::Unavailable(why),
            Working::Overloaded(why) => Self::Overloaded(why),
            Working::Invalid(fault) => Self::Invalid(fault.why),
            Working::NotFound(why) => Self::NotFound(why),
            Working::NotAMember => Self::NotAMember,
            Working::Replaced => Self::Replaced,
            Working::Unauthenticated(why) => Self::Unauthenticated(why),
            Working::Denied(why) => Self::Denied(why),
            Working::OverQuota { why, retry_after } => Self::OverQuota { why, retry_after },
        }
    }
}

impl From<internal::LogError> for LogError {
    fn from(error: internal::LogError) -> Self {
        use internal::LogError as Working;
        match error {
            Working::BadName => Self::BadName,
            Working::Exists => Self::Exists,
            Working::BadPartitions(why) => Self::BadPartitions(why),
            Working::BadSetting(why) => Self::BadSetting(why),
            Working::OutOfRange { start, end } => Self::OutOfRange { start, end },
            Working::Batch(error) => Self::Batch(error),
            Working::Append(error) => Self::Append(error),
            Working::Coordinator(error) => Self::Coordinator(error),
            Working::Refused(refused) => Self::Refused(refused.into()),
        }
    }
}

impl From<internal::LogDirectory> for LogDirectory {
    fn from(directory: internal::LogDirectory) -> Self {
        let topics = directory.topics.into_iter().map(|(name, routes)| (name, log_result(routes)));
        Self { nodes: directory.nodes, coordinator: directory.coordinator, topics: topics.collect() }
    }
}

pub(super) fn log_result<T>(result: Result<T, internal::LogError>) -> Result<T, LogError> {
    result.map_err(LogError::from)
}
