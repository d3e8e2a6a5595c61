//! The folded form of outcomes and settings, which replies and snapshots hold.
//!
//! Its enums cannot gain a variant, so
//! each later outcome is a refusal that no other cause produces.

use crate::events::api::answer::Published;
use crate::events::api::error::Refusal;
use crate::events::topic::TopicConfig;
use crate::model::{PublishOutcome, Rejection, Retention};

impl From<PublishOutcome> for Published {
    #[inline]
    fn from(outcome: PublishOutcome) -> Self {
        match outcome {
            PublishOutcome::Accepted { offset, due_ms } => Self::Accepted { offset, due_ms },
            PublishOutcome::Duplicate { offset } => Self::Duplicate { offset },
            PublishOutcome::KeyMoved => Self::Refused(Refusal::NameTooLong { what: MOVED.into(), max: 0 }),
            PublishOutcome::Refused(rejection) => Self::Refused(rejection.into()),
        }
    }
}

impl From<&Published> for PublishOutcome {
    #[inline]
    fn from(published: &Published) -> Self {
        match published {
            &Published::Accepted { offset, due_ms } => Self::Accepted { offset, due_ms },
            &Published::Duplicate { offset } => Self::Duplicate { offset },
            Published::Refused(_) if published.is_moved() => Self::KeyMoved,
            Published::Refused(refusal) => Self::Refused(refusal.into()),
        }
    }
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::IdInTransaction => Self::ID_IS_STAGED,
            Rejection::TooManyStaged => Self::TOO_MANY_STAGED,
            Rejection::NoMessageId => Self::NoMessageId,
            Rejection::ExpiresTooEarly => Self::ExpiresTooEarly,
            Rejection::NameTooLong(what, max) => Self::NameTooLong { what, max },
            Rejection::PayloadTooLong(max) => Self::PayloadTooLong { max },
            Rejection::MetaTooLong(max) => Self::MetaTooLong { max },
            Rejection::TooManyPending(max) => Self::TooManyPending { max },
            Rejection::TooManyIds(max) => Self::TooManyIds { max },
        }
    }
}

impl From<&Refusal> for Rejection {
    fn from(refusal: &Refusal) -> Self {
        match refusal.clone() {
            Refusal::ID_IS_STAGED => Self::IdInTransaction,
            Refusal::TOO_MANY_STAGED => Self::TooManyStaged,
            Refusal::NoMessageId => Self::NoMessageId,
            Refusal::ExpiresTooEarly => Self::ExpiresTooEarly,
            Refusal::NameTooLong { what, max } => Self::NameTooLong(what, max),
            Refusal::PayloadTooLong { max } => Self::PayloadTooLong(max),
            Refusal::MetaTooLong { max } => Self::MetaTooLong(max),
            Refusal::TooManyPending { max } => Self::TooManyPending(max),
            Refusal::TooManyIds { max } => Self::TooManyIds(max),
        }
    }
}

impl Published {
    /// Returns true if the partition did not take the event, because a split has moved its key.
    /// Brokers send such an event on to the child, so their clients never see this result.
    pub fn is_moved(&self) -> bool {
        matches!(self, Self::Refused(Refusal::NameTooLong { what, .. }) if what == MOVED)
    }
}

impl Refusal {
    /// An open transaction has staged the message id. The publisher may retry.
    pub const ID_IS_STAGED: Self = Self::TooManyIds { max: u64::MAX };
    /// The partition has [`STAGED_MAX`](crate::events::STAGED_MAX) staged events.
    pub const TOO_MANY_STAGED: Self = Self::TooManyPending { max: u64::MAX };
}

impl TopicConfig {
    /// Returns the rule for settled events.
    pub const fn retention(&self) -> Retention {
        Retention::decode(self.kept_max)
    }

    /// Sets the rule for settled events.
    pub const fn set_retention(&mut self, retention: Retention) {
        self.kept_max = retention.encode();
    }
}
/// The meta key under which schema 2 keeps the exact key, headers and timestamp of a Kafka record.
pub const RECORD_META_KEY: &str = "\0chronon-record";
/// Under schema 2, this many bytes of that pair's value do not count against the limit of the meta.
pub(super) const RECORD_META_BYTES_MAX: usize = 700 << 10;

const MOVED: &str = "a key that a split has moved";
