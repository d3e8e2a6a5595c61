//! Side effects (actions outside the cluster that an application requests), their retry policy and
//! their results.

use alloc::string::String;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Blob, GroupInit, Hash, Nanos, Op, u64_of};

/// Maximum combined size of a side effect's target and body, in bytes.
pub const SIDE_EFFECT_BYTES_MAX: u32 = 256 << 10;
/// Prefix of the targets that workers pull. The rest of the target is the queue name.
pub const WORKER_PREFIX: &str = "worker:";
/// Maximum length of a queue name, in bytes.
pub const QUEUE_BYTES_MAX: usize = 128;
/// Upper limit for [`Retry::attempts_max`].
pub const ATTEMPTS_MAX: u32 = 100_000;
/// Minimum backoff. Every failure is a log entry, so fast retries would flood the log.
const BACKOFF_MIN: Nanos = Nanos::from_millis(50);
/// Length to which the log truncates an executor's response, in bytes.
pub const SIDE_EFFECT_ANSWER_BYTES_MAX: usize = 4 << 10;

/// An action outside the cluster, such as a webhook call, that should take effect once.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct SideEffect {
    target: String,
    body: Blob,
    retry: Retry,
}

/// The retry policy of a side effect. The backoff doubles after each failure.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Retry {
    /// Number of failures after which the side effect is dead-lettered: 1 to [`ATTEMPTS_MAX`].
    pub attempts_max: u32,
    /// Backoff after the first failure.
    pub first: Nanos,
    /// Maximum backoff. No backoff is shorter than 50 ms, whatever this is set to.
    pub most: Nanos,
}

notation_struct!("retry" => Retry { attempts_max, first, most });
notation_struct!("side-effect" => SideEffect { target, body, retry });

/// The reason that a side effect is invalid.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SideEffectError {
    /// The side effect is too large for the log.
    #[error("a side effect of {bytes} bytes, target and body; {SIDE_EFFECT_BYTES_MAX} are allowed")]
    TooLong {
        /// Combined size of the target and the body.
        bytes: u64,
    },
    /// The attempt limit is zero or above [`ATTEMPTS_MAX`].
    #[error("a side effect that is to be tried {found} times; 1 to {ATTEMPTS_MAX} are allowed")]
    Attempts {
        /// The requested limit.
        found: u32,
    },
    /// The queue name is empty or too long.
    #[error("a queue of {bytes} bytes; the target `worker:QUEUE` names one of 1 to {QUEUE_BYTES_MAX}")]
    Queue {
        /// Length of the name.
        bytes: usize,
    },
}

impl SideEffect {
    /// Creates a side effect for the executor that serves `target`.
    ///
    /// # Errors
    /// [`SideEffectError`] if the size, the attempt limit or the queue name is out of range.
    pub fn new(target: String, body: Blob, retry: Retry) -> Result<Self, SideEffectError> {
        let side_effect = Self { target, body, retry };
        let bytes = side_effect.bytes();
        if bytes > u64::from(SIDE_EFFECT_BYTES_MAX) {
            return Err(SideEffectError::TooLong { bytes });
        }
        if !(1..=ATTEMPTS_MAX).contains(&retry.attempts_max) {
            return Err(SideEffectError::Attempts { found: retry.attempts_max });
        }
        match side_effect.queue().map(str::len) {
            Some(bytes) if !(1..=QUEUE_BYTES_MAX).contains(&bytes) => Err(SideEffectError::Queue { bytes }),
            Some(_) | None => Ok(side_effect),
        }
    }

    /// Returns the target: an address that the driver maps to an executor, such as a URL, or
    /// `worker:QUEUE`.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// Returns the queue from which workers pull the side effect, or `None` if it is pushed to an
    /// executor.
    pub fn queue(&self) -> Option<&str> {
        self.target.strip_prefix(WORKER_PREFIX)
    }

    /// Returns the payload for the executor.
    pub fn body(&self) -> &Blob {
        &self.body
    }

    /// Returns the combined size of the target and the body.
    pub(in crate::kernel) fn bytes(&self) -> u64 {
        u64_of(self.target.len()) + u64_of(self.body.as_slice().len())
    }

    /// Returns the retry policy.
    pub fn retry(&self) -> Retry {
        self.retry
    }
}

impl Retry {
    /// Returns the backoff after `failures` failures, counted from 1.
    pub(in crate::kernel) fn rest(self, failures: u32) -> Nanos {
        let factor = 1_u64.checked_shl(failures.saturating_sub(1)).unwrap_or(u64::MAX);
        self.first.times(factor).min(self.most).max(BACKOFF_MIN)
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self { attempts_max: 20, first: Nanos::from_millis(500), most: Nanos::from_secs(60) }
    }
}

/// The log position at which a side effect was emitted.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Place {
    /// The entry whose execution emitted it.
    pub op: Op,
    /// The zero-based index among the side effects of that entry.
    pub index: u32,
}

notation_struct!("place" => Place { op, index });

/// The permanent id of a side effect, and the idempotency key of all its attempts. It is unique
/// across clusters with different ids.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct SideEffectId(pub Hash);

notation_newtype!(SideEffectId);
notation_text!(SideEffectId);

impl SideEffectId {
    /// Returns the id of the side effect that the group emitted at `place`: a BLAKE3 hash of the
    /// cluster, group, op and index.
    pub fn of(init: &GroupInit, place: Place) -> Self {
        Self(Hash::of_pieces(&[
            b"chronon side effect",
            &init.cluster.get().to_le_bytes(),
            &init.group.get().to_le_bytes(),
            &place.op.get().to_le_bytes(),
            &place.index.to_le_bytes(),
        ]))
    }
}

/// The result of one attempt.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum AttemptResult {
    /// The side effect took effect, in this attempt or an earlier one with the same key. Holds the
    /// executor's response.
    Done(Blob),
    /// The attempt failed and should be retried. It may or may not have taken effect.
    Failed {
        /// The reason for the failure.
        why: Blob,
        /// The minimum backoff that the executor requests.
        rest: Nanos,
    },
    /// The executor rejected the side effect permanently. Holds the reason.
    Refused(Blob),
}

notation_enum!(AttemptResult {
    "done" => Done(answer),
    "failed" => Failed { why, rest },
    "refused" => Refused(why),
});

impl AttemptResult {
    /// Truncates the response or reason to `bytes_max`.
    pub(in crate::kernel) fn bounded(self, bytes_max: usize) -> Self {
        let cut = |blob: Blob| {
            let length = blob.0.len().min(bytes_max);
            Blob(blob.0.slice(..length))
        };
        match self {
            Self::Done(answer) => Self::Done(cut(answer)),
            Self::Failed { why, rest } => Self::Failed { why: cut(why), rest },
            Self::Refused(why) => Self::Refused(cut(why)),
        }
    }
}

/// The final outcome of a side effect, as delivered to the application.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum SideEffectOutcome {
    /// The side effect took effect. Holds the executor's response.
    Done(Blob),
    /// The side effect was dead-lettered, because the executor rejected it or it ran out of
    /// attempts. It may still have taken effect, and an operator may redrive it.
    GivenUp {
        /// Number of attempts made, including those before a redrive.
        attempts: u32,
        /// The reason for the last failure.
        why: Blob,
    },
}

/// The result of one attempt, as stored in a log entry.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Report {
    /// The log position that identifies the side effect.
    pub place: Place,
    /// The attempt number, from 1.
    pub attempt: u32,
    /// The result.
    pub result: AttemptResult,
}
