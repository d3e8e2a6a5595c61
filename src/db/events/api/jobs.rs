//! The options by which an event or a consumer group shapes its deliveries, and their limits.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::events::api::tasks::Step;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Nanos};

/// The options of one event. Those that it lacks come from its consumer group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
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
    /// Its place in the fan-out of its ordering key. It needs schema 4.
    pub step: Option<Step>,
}

/// The limits of a consumer group. The default has none.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct GroupLimits {
    /// The open deliveries of the group, over all partitions.
    pub concurrency: Option<u32>,
    /// The deliveries of the group, over all partitions.
    pub rate: Option<Rate>,
    /// The open deliveries of each flow, over all partitions.
    pub flow_concurrency: Option<u32>,
    /// The deliveries of each flow, over all partitions.
    pub flow_rate: Option<Rate>,
    /// As in [`JobOptions`].
    pub timeout: Option<Nanos>,
    /// As in [`JobOptions`].
    pub jitter_percent: Option<u8>,
    /// A delivery that loses more leases is dead-lettered. With this limit, a lost lease uses none of its attempts.
    pub lost_leases_max: Option<u32>,
    /// The topic that gets a notice of each dead letter, or empty.
    pub failure_topic: String,
    /// The flows that have other limits than all. They need schema 4.
    pub flows: Vec<NamedLimit>,
    /// The limits of single tasks. They need schema 4.
    pub tasks: Vec<NamedLimit>,
}

/// The limits of one flow or one task in a consumer group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct NamedLimit {
    /// The flow or the task.
    pub name: String,
    /// Its open deliveries. A flow without this has the limit of all flows.
    pub concurrency: Option<u32>,
    /// Its deliveries. A flow without this has the rate of all flows.
    pub rate: Option<Rate>,
}

/// A number of deliveries, spread evenly over a period.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Rate {
    /// The deliveries.
    pub count: u32,
    /// The period.
    pub period: Nanos,
}

/// The place of a partition among those that divide a consumer group's limits.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Share {
    /// The partition's position in its topic.
    pub position: u32,
    /// The topic's partitions. Splits only raise it.
    pub count: u32,
}

/// A consumer's account of an attempt, which goes with its settlement.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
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

impl Rate {
    /// Returns the time that one delivery costs.
    pub fn interval(self) -> Nanos {
        Nanos::from_nanos(self.period.as_nanos().div_ceil(u64::from(self.count)))
    }

    /// Returns the number of parts into which partitions divide the rate. Each holder may grant at once, so there are no
    /// more parts than a burst has deliveries.
    pub fn units(self) -> u32 {
        u32::try_from(BURST.as_nanos() / self.interval().as_nanos().max(1)).unwrap_or(u32::MAX).max(1)
    }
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
            step: _,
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
    /// Returns true if a single flow or task has limits.
    pub fn has_named(&self) -> bool {
        !self.flows.is_empty() || !self.tasks.is_empty()
    }

    /// Returns true if a flow or a task has limits.
    pub fn has_scoped(&self) -> bool {
        self.flow_concurrency.is_some() || self.flow_rate.is_some() || self.has_named()
    }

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
            flows,
            tasks,
        } = self;
        for (count, name) in [(concurrency, "concurrency"), (flow_concurrency, "flow_concurrency")] {
            require(is_concurrency(*count), name, "1 to 1,000,000")?;
        }
        for (rate, name) in [(rate, "rate"), (flow_rate, "flow_rate")] {
            require(is_rate(*rate), name, "1 to 1,000,000 deliveries in 1 second to 365 days")?;
        }
        require(flows.len() <= NAMED_FLOWS_MAX, "flows", "at most 1,000")?;
        require(tasks.len() <= NAMED_TASKS_MAX, "tasks", "at most 100")?;
        check_named("flows", flows)?;
        check_named("tasks", tasks)?;
        require(lost_leases_max.is_none_or(|count| count <= COUNT_MAX), "max_lost_leases", "0 to 1,000,000")?;
        require(failure_topic.len() <= KEY_BYTES_MAX, "failure_topic", KEY_RANGE)?;
        check_attempt(*timeout, *jitter_percent)
    }
}

fn check_named(field: &'static str, limits: &[NamedLimit]) -> Result<(), BadOption> {
    let mut names = BTreeSet::new();
    for NamedLimit { name, concurrency, rate } in limits {
        require((1..=KEY_BYTES_MAX).contains(&name.len()), field, "named by 1 to 255 bytes")?;
        require(names.insert(name), field, "named once each")?;
        require(concurrency.is_some() || rate.is_some(), field, "given a concurrency or a rate each")?;
        require(is_concurrency(*concurrency), field, "given a concurrency of 1 to 1,000,000")?;
        require(is_rate(*rate), field, "given a rate of 1 to 1,000,000 deliveries in 1 second to 365 days")?;
    }
    Ok(())
}

fn is_concurrency(count: Option<u32>) -> bool {
    count.is_none_or(|count| (1..=COUNT_MAX).contains(&count))
}

fn is_rate(rate: Option<Rate>) -> bool {
    rate.is_none_or(|rate| {
        (1..=COUNT_MAX).contains(&rate.count) && (SECOND..=SPAN_MAX).contains(&rate.period)
    })
}

fn check_attempt(timeout: Option<Nanos>, jitter_percent: Option<u8>) -> Result<(), BadOption> {
    require(
        timeout.is_none_or(|span| (SECOND..=SPAN_MAX).contains(&span)),
        "timeout",
        "1 second to 365 days",
    )?;
    require(jitter_percent.is_none_or(|percent| percent <= 100), "backoff_jitter", "0 to 100 percent")
}

pub(super) fn require(holds: bool, name: &'static str, allowed: &'static str) -> Result<(), BadOption> {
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
/// A rate grants the deliveries of this much time at once, so that it needs at most ten log entries a second.
pub(in crate::events) const BURST: Nanos = Nanos::from_millis(100);
const NAMED_FLOWS_MAX: usize = 1000;
const NAMED_TASKS_MAX: usize = 100;
pub(in crate::events) const KEY_BYTES_MAX: usize = 255;
const KEY_RANGE: &str = "at most 255 bytes long";
const COUNT_MAX: u32 = 1_000_000;
const SECOND: Nanos = Nanos::from_secs(1);
const SPAN_MAX: Nanos = Nanos::from_secs(365 * 24 * 3600);

/// The priority and the flow that a consumer group gives to the calls of a task that have none of their own.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct DeclaredTask {
    /// The task.
    pub name: String,
    /// As in [`JobOptions`].
    pub priority: Option<u8>,
    /// As in [`JobOptions`].
    pub flow: String,
}

impl DeclaredTask {
    /// Validates the tasks of one consumer group.
    ///
    /// # Errors
    /// The first value that is out of its range.
    pub fn check_all(tasks: &[Self]) -> Result<(), BadOption> {
        require(tasks.len() <= DECLARED_TASKS_MAX, "tasks", "at most 1,000")?;
        let mut names = BTreeSet::new();
        for task in tasks {
            require((1..=KEY_BYTES_MAX).contains(&task.name.len()), "tasks", "named by 1 to 255 bytes")?;
            require(names.insert(&task.name), "tasks", "named once each")?;
            task.options().check()?;
        }
        Ok(())
    }

    pub(in crate::events) fn options(&self) -> JobOptions {
        JobOptions { priority: self.priority, flow: self.flow.clone(), ..JobOptions::default() }
    }
}

const DECLARED_TASKS_MAX: usize = 1000;
