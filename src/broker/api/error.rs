//! The error of every call. Front ends derive their answers from its code, field and retry class, and
//! never from its text.

use std::fmt::Debug;
use std::time::Duration;

use chronon_core::codec::wire::EncodeDerive as Encode;

use crate::validate::{Field, InvalidEvent};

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
    /// The request is invalid. [`Refused::invalid`] and [`Refused::invalid_field`] make it.
    #[error("{}", .0.why)]
    Invalid(Fault),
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

/// The details of an invalid request.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Fault {
    /// The cause and the remedy, for people.
    pub why: String,
    code: ErrorCode,
    field: Option<Field>,
}

/// The kind of an error. It is exhaustive, so that each front end must choose a status for a new one.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum ErrorCode {
    Unavailable,
    Overloaded,
    Invalid,
    /// An invalid change: the event has become due, or has ended.
    NotScheduled,
    NotFound,
    NotAMember,
    Replaced,
    Unauthenticated,
    Denied,
    OverQuota,
}

/// The effect of sending the same call again.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Retry {
    /// It fails again, unless the caller or an operator changes something.
    Never,
    /// It may succeed later, or on another node now.
    Safe,
    /// The first call may have taken effect, or may still do so. Only an idempotent call is safe to repeat.
    OutcomeUnknown,
    /// It may succeed after this time. The first call was not executed.
    After(Duration),
}

impl Refused {
    /// Returns the error of a call that needs partitions whose consensus groups are down.
    pub fn partitions_down(ids: &[i32]) -> Self {
        const NAMED_MAX: usize = 32;
        let names = Vec::from_iter(ids.iter().take(NAMED_MAX).map(i32::to_string)).join(", ");
        let rest = if ids.len() > NAMED_MAX {
            format!(" and {} more", ids.len() - NAMED_MAX)
        } else {
            String::new()
        };
        Self::Unavailable(format!(
            "these partitions do not answer, and may have no quorum: {names}{rest}; see `chronon cluster status`, and try again"
        ))
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unavailable(_) => ErrorCode::Unavailable,
            Self::Overloaded(_) => ErrorCode::Overloaded,
            Self::Invalid(fault) => fault.code,
            Self::NotFound(_) => ErrorCode::NotFound,
            Self::NotAMember => ErrorCode::NotAMember,
            Self::Replaced => ErrorCode::Replaced,
            Self::Unauthenticated(_) => ErrorCode::Unauthenticated,
            Self::Denied(_) => ErrorCode::Denied,
            Self::OverQuota { .. } => ErrorCode::OverQuota,
        }
    }

    /// Returns the argument at fault, if the request is invalid because of one.
    pub fn field(&self) -> Option<Field> {
        if let Self::Invalid(fault) = self { fault.field } else { None }
    }

    pub fn retry(&self) -> Retry {
        match self {
            Self::Unavailable(_) => Retry::OutcomeUnknown,
            Self::Overloaded(_) => Retry::Safe,
            Self::OverQuota { retry_after, .. } => Retry::After(*retry_after),
            Self::Invalid(_)
            | Self::NotFound(_)
            | Self::NotAMember
            | Self::Replaced
            | Self::Unauthenticated(_)
            | Self::Denied(_) => Retry::Never,
        }
    }

    /// The error for an invalid request in which no single argument is at fault.
    pub fn invalid(why: String) -> Self {
        Self::blaming(None, why)
    }

    pub fn invalid_field(field: Field, why: String) -> Self {
        Self::blaming(Some(field), why)
    }

    /// The error for an invalid event, in the words of a front end.
    pub fn invalid_event(error: &InvalidEvent, why: String) -> Self {
        let field = match error.field {
            Field::Content => Some(Field::Payload),
            Field::Time => None,
            field => Some(field),
        };
        Self::blaming(field, why)
    }

    pub(crate) fn blaming(field: Option<Field>, why: String) -> Self {
        Self::Invalid(Fault { why, code: ErrorCode::Invalid, field })
    }

    pub(crate) fn not_scheduled(why: String) -> Self {
        Self::Invalid(Fault { why, code: ErrorCode::NotScheduled, field: None })
    }

    /// The error for an answer of the wrong kind.
    pub(crate) fn unexpected(answer: &impl Debug) -> Self {
        Self::Unavailable(format!("a partition gave an unexpected answer: {answer:?}"))
    }

    /// The error for a limit of this node.
    pub(crate) fn at_limit(max: usize, what: &str) -> Self {
        Self::Overloaded(format!("this node has reached its limit of {max} {what}; retry on another node"))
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
        Self::invalid_field(
            Field::Page,
            format!("page {page:?} is not a valid token; pass next_page of the previous response"),
        )
    }
}
