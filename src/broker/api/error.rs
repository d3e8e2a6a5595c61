//! The error of every call.

use std::fmt::Debug;
use std::time::Duration;

use chronon_core::codec::wire::EncodeDerive as Encode;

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

impl Refused {
    pub fn invalid(why: String) -> Self {
        Self::Invalid(why)
    }

    /// The error for an answer of the wrong kind.
    pub(crate) fn unexpected(answer: &impl Debug) -> Self {
        Self::Unavailable(format!("a partition gave an unexpected answer: {answer:?}"))
    }

    /// The error for a limit of this node.
    pub(crate) fn at_limit(max: usize, what: &str) -> Self {
        Self::Overloaded(format!("this node has reached its limit of {max} {what}; retry on another node"))
    }

    /// The error for a feature that needs schema 2 in a cluster that has an earlier release.
    pub(crate) fn needs_upgrade(feature: &str) -> Self {
        Self::Invalid(format!(
            "{feature} needs schema 2, which the cluster activates once every node has been upgraded and started; `chronon status` shows the nodes"
        ))
    }

    pub(crate) fn no_topic(name: &str) -> Self {
        Self::NotFound(format!("no such topic: {name}"))
    }

    pub(crate) fn no_partition(id: i32) -> Self {
        Self::NotFound(format!("no such partition: {id}"))
    }

    pub(crate) fn no_group(group: &str) -> Self {
        Self::NotFound(format!("no such consumer group: {group}"))
    }

    /// The error for a page token that no earlier response can have returned.
    pub fn bad_page(page: &str) -> Self {
        Self::Invalid(format!("page {page:?} is not a valid token; pass next_page of the previous response"))
    }
}
