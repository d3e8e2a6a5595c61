//! The options by which an event or a consumer group shapes its deliveries, and their limits.

use alloc::string::String;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Blob, Nanos};

/// The options of one event. Those that it lacks come from its consumer group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct JobOptions {
    /// From 1, the most urgent, to [`PRIORITY_LOWEST`]. The default is the middle.
    pub priority: Option<u8>,
    /// The key by which events take turns and share limits. Events without one are one flow.
    pub flow: String,
    /// The number of attempts before the event is dead-lettered. 0 means no limit.
    pub attempts_max: Option<u32>,
    /// The backoff after the first failure.
    pub backoff: Option<Nanos>,
    /// The longest backoff.
    pub backoff_max: Option<Nanos>,
    /// Each backoff is shortened by up to this share.
    pub jitter_percent: Option<u8>,
    /// An attempt fails after this time, whatever its renewals.
    pub timeout: Option<Nanos>,
    /// A replacement is due at most this long after the first of the events that it follows was accepted.
    pub wait_max: Option<Nanos>,
    /// Unless this is empty, the event is skipped if the last one with this key is unfinished at its due time.
    pub singleton: String,
}

/// The limits of a consumer group. The default has none.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct GroupLimits {
    /// The open deliveries of the group. The partitions divide it, and each takes at least one.
    pub concurrency: Option<u32>,
    /// The deliveries of the group. The partitions divide it.
    pub rate: Option<Rate>,
    /// The open deliveries of each flow in a partition.
    pub flow_concurrency: Option<u32>,
    /// The deliveries of each flow in a partition.
    pub flow_rate: Option<Rate>,
    /// As in [`JobOptions`].
    pub timeout: Option<Nanos>,
    /// As in [`JobOptions`].
    pub jitter_percent: Option<u8>,
    /// A delivery that loses more leases is dead-lettered. With this limit, a lost lease uses none of its attempts.
    pub lost_leases_max: Option<u32>,
    /// The topic that gets a notice of each dead letter, or empty.
    pub failure_topic: String,
}

/// A number of deliveries, spread evenly over a period.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Rate {
    /// The deliveries.
    pub count: u32,
    /// The period.
    pub period: Nanos,
}

/// The place of a partition among those that divide a consumer group's limits.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Share {
    /// The partition's position in its topic.
    pub position: u32,
    /// The topic's partitions. Splits only raise it.
    pub count: u32,
}

/// A consumer's account of an attempt, which goes with its settlement.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct AttemptReport {
    /// The index of the settlement in its command or call.
    pub index: u32,
    /// The stack trace of a failure, or empty. It is cut to [`TRACE_BYTES_MAX`].
    pub trace: String,
    /// The result of an acknowledged attempt.
    pub result: Option<Blob>,
}

/// An option that is out of its range.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BadOption {
    /// Its name in the HTTP API.
    pub name: &'static str,
    /// Its range, in words that follow "must be".
    pub allowed: &'static str,
}

impl JobOptions {
    /// Validates the options.
    ///
    /// # Errors
    /// The first one that is out of its range.
    pub fn check(&self) -> Result<(), BadOption> {
        let Self {
            priority,
            flow,
            attempts_max,
            backoff,
            backoff_max,
            jitter_percent,
            timeout,
            wait_max,
            singleton,
        } = self;
        require(
            priority.is_none_or(|level| (1..=PRIORITY_LOWEST).contains(&level)),
            "priority",
            "1, the most urgent, to 5",
        )?;
        require(flow.len() <= KEY_BYTES_MAX, "flow", KEY_RANGE)?;
        require(singleton.len() <= KEY_BYTES_MAX, "singleton", KEY_RANGE)?;
        require(
            attempts_max.is_none_or(|count| count <= COUNT_MAX),
            "max_attempts",
            "1 to 1,000,000, or 0 for no limit",
        )?;
        for (span, name) in [(backoff, "backoff"), (backoff_max, "max_backoff"), (wait_max, "max_wait")] {
            require(span.is_none_or(|span| span <= SPAN_MAX), name, "at most 365 days")?;
        }
        let is_ascending = backoff.zip(*backoff_max).is_none_or(|(first, longest)| first <= longest);
        require(is_ascending, "max_backoff", "at least as long as backoff")?;
        check_attempt(*timeout, *jitter_percent)
    }
}

impl GroupLimits {
    /// Validates the limits.
    ///
    /// # Errors
    /// The first one that is out of its range.
    pub fn check(&self) -> Result<(), BadOption> {
        let Self {
            concurrency,
            rate,
            flow_concurrency,
            flow_rate,
            timeout,
            jitter_percent,
            lost_leases_max,
            failure_topic,
        } = self;
        for (count, name) in [(concurrency, "concurrency"), (flow_concurrency, "flow_concurrency")] {
            require(count.is_none_or(|count| (1..=COUNT_MAX).contains(&count)), name, "1 to 1,000,000")?;
        }
        for (rate, name) in [(rate, "rate"), (flow_rate, "flow_rate")] {
            let is_valid = |rate: Rate| {
                (1..=COUNT_MAX).contains(&rate.count) && (SECOND..=SPAN_MAX).contains(&rate.period)
            };
            require(rate.is_none_or(is_valid), name, "1 to 1,000,000 deliveries in 1 second to 365 days")?;
        }
        require(lost_leases_max.is_none_or(|count| count <= COUNT_MAX), "max_lost_leases", "0 to 1,000,000")?;
        require(failure_topic.len() <= KEY_BYTES_MAX, "failure_topic", KEY_RANGE)?;
        check_attempt(*timeout, *jitter_percent)
    }
}

fn check_attempt(timeout: Option<Nanos>, jitter_percent: Option<u8>) -> Result<(), BadOption> {
    require(
        timeout.is_none_or(|span| (SECOND..=SPAN_MAX).contains(&span)),
        "timeout",
        "1 second to 365 days",
    )?;
    require(jitter_percent.is_none_or(|percent| percent <= 100), "backoff_jitter", "0 to 100 percent")
}

fn require(holds: bool, name: &'static str, allowed: &'static str) -> Result<(), BadOption> {
    if holds { Ok(()) } else { Err(BadOption { name, allowed }) }
}

/// The number of the least urgent priority.
pub const PRIORITY_LOWEST: u8 = 5;
/// The maximum size of a result.
pub const RESULT_BYTES_MAX: usize = 64 << 10;
/// The size to which a stack trace is cut.
pub const TRACE_BYTES_MAX: usize = 8 << 10;
/// The size to which a worker's name is cut.
pub const WORKER_BYTES_MAX: usize = 128;
const KEY_BYTES_MAX: usize = 255;
const KEY_RANGE: &str = "at most 255 bytes long";
const COUNT_MAX: u32 = 1_000_000;
const SECOND: Nanos = Nanos::from_secs(1);
const SPAN_MAX: Nanos = Nanos::from_secs(365 * 24 * 3600);
