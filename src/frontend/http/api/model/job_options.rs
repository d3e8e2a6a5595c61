//! The options that an event has as a job, and the limits of a consumer group.
//!
//! The core knows their ranges, so a value that does not fit its type saturates here and is refused there.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_text::rate;
use serde::{Deserialize, Serialize};

use super::times::{Span, nanos, span_text};
use crate::http::api::problem::Problem;
use chronon_broker::api::{GroupLimits, JobOptions, NamedLimit, Rate};
use chronon_core::types::Nanos;
use chronon_db::events;

/// The fields of a request that give an event's options.
#[derive(Clone)]
pub(crate) struct JobFields {
    pub priority: Option<u32>,
    pub flow: Option<String>,
    pub max_attempts: Option<u32>,
    pub backoff: Option<Span>,
    pub max_backoff: Option<Span>,
    pub backoff_jitter: Option<u32>,
    pub timeout: Option<Span>,
}

/// The options that an event has as a job.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct ShownOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flow: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_attempts: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_backoff: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff_jitter: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_wait: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    step: Option<Step>,
}

/// The place of an event in a fan-out or a chain, which consists of the steps with one `key`. A consumer group gets a
/// `final` step only when it has finished with all earlier steps. A step takes no delay.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    Part,
    Final,
}

/// The limits of one flow or one task. It has at least one of them.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct OwnLimits {
    /// The most open deliveries.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1_000_000))]
    concurrency: Option<u32>,
    /// The most deliveries in a period.
    #[cfg_attr(test, schema(example = "10/1m"))]
    rate: Option<String>,
}

/// With `skip`, an occurrence is skipped if the last one is unfinished when it falls due. The default is `allow`.
#[derive(Clone, Copy, Eq, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Overlap {
    Allow,
    Skip,
}

/// All limits of a consumer group or an endpoint. One that is left out is removed.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct LimitsInput {
    /// The most open deliveries, over all partitions.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1_000_000))]
    concurrency: Option<u32>,
    /// The most deliveries in a period: 1 to 1,000,000 in 1s to 365d, over all partitions.
    #[cfg_attr(test, schema(example = "10/1m"))]
    rate: Option<String>,
    /// The most open deliveries of each flow.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1_000_000))]
    flow_concurrency: Option<u32>,
    /// Like `rate`, for each flow.
    #[cfg_attr(test, schema(example = "10/1m"))]
    flow_rate: Option<String>,
    /// The longest attempt, 1s to 365d, which renewals do not extend. An endpoint does not take it.
    timeout: Option<Span>,
    /// The largest share by which a backoff is shortened at random, in percent.
    #[cfg_attr(test, schema(maximum = 100))]
    backoff_jitter: Option<u32>,
    /// The leases that a delivery may lose without using an attempt. One more makes it a dead letter. An
    /// endpoint does not take it.
    #[cfg_attr(test, schema(maximum = 1_000_000))]
    max_lost_leases: Option<u32>,
    /// Another topic, which must exist. It gets a notice of each dead letter.
    failure_topic: Option<String>,
    /// Up to 1,000 flows by name, with limits in place of `flow_concurrency` and `flow_rate`.
    flows: Option<BTreeMap<String, OwnLimits>>,
    /// Up to 100 tasks by name, which is the meta `task` of their events.
    tasks: Option<BTreeMap<String, OwnLimits>>,
}

/// The limits of a consumer group or an endpoint. Those that it lacks are null.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Limits {
    concurrency: Option<u32>,
    rate: Option<String>,
    flow_concurrency: Option<u32>,
    flow_rate: Option<String>,
    timeout: Option<String>,
    backoff_jitter: Option<u8>,
    max_lost_leases: Option<u32>,
    failure_topic: Option<String>,
    /// Left out if there are none, like `tasks`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    flows: BTreeMap<String, OwnLimits>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tasks: BTreeMap<String, OwnLimits>,
}

impl Step {
    pub(crate) fn add_to(self, job: &mut JobOptions) {
        job.step = Some(match self {
            Self::Part => events::Step::Part,
            Self::Final => events::Step::Final,
        });
    }

    fn of(step: events::Step) -> Self {
        match step {
            events::Step::Part => Self::Part,
            events::Step::Final => Self::Final,
        }
    }
}

impl JobFields {
    pub(crate) fn is_empty(&self) -> bool {
        let Self { priority, flow, max_attempts, backoff, max_backoff, backoff_jitter, timeout } = self;
        flow.is_none()
            && priority.or(*max_attempts).or(*backoff_jitter).is_none()
            && backoff.or(*max_backoff).or(*timeout).is_none()
    }

    /// Sets the options that are given, and keeps the others.
    pub(crate) fn add_to(self, job: &mut JobOptions) {
        let Self { priority, flow, max_attempts, backoff, max_backoff, backoff_jitter, timeout } = self;
        job.priority = priority.map(byte).or(job.priority);
        job.attempts_max = max_attempts.or(job.attempts_max);
        job.backoff = backoff.map(length).or(job.backoff);
        job.backoff_max = max_backoff.map(length).or(job.backoff_max);
        job.jitter_percent = backoff_jitter.map(byte).or(job.jitter_percent);
        job.timeout = timeout.map(length).or(job.timeout);
        if let Some(flow) = flow {
            job.flow = flow;
        }
    }
}

impl ShownOptions {
    pub(crate) fn of(job: Option<&JobOptions>) -> Self {
        let Some(job) = job else { return Self::default() };
        Self {
            priority: job.priority,
            flow: Some(job.flow.clone()).filter(|flow| !flow.is_empty()),
            max_attempts: job.attempts_max,
            backoff: job.backoff.map(span_text),
            max_backoff: job.backoff_max.map(span_text),
            backoff_jitter: job.jitter_percent,
            timeout: job.timeout.map(span_text),
            max_wait: job.wait_max.map(span_text),
            step: job.step.map(Step::of),
        }
    }
}

impl Overlap {
    pub(crate) fn of(job: Option<&JobOptions>) -> Self {
        if job.is_some_and(|job| !job.singleton.is_empty()) { Self::Skip } else { Self::Allow }
    }

    /// Sets the policy in the options of a schedule's occurrences.
    pub(crate) fn add_to(self, job: &mut JobOptions, schedule: &str) {
        job.singleton = match self {
            Self::Allow => String::new(),
            Self::Skip => schedule.to_owned(),
        };
    }
}

impl LimitsInput {
    pub(crate) fn decode(self) -> Result<GroupLimits, Problem> {
        Ok(GroupLimits {
            concurrency: self.concurrency,
            rate: self.rate.map(|text| read_rate("rate", &text)).transpose()?,
            flow_concurrency: self.flow_concurrency,
            flow_rate: self.flow_rate.map(|text| read_rate("flow_rate", &text)).transpose()?,
            timeout: self.timeout.map(length),
            jitter_percent: self.backoff_jitter.map(byte),
            lost_leases_max: self.max_lost_leases,
            failure_topic: self.failure_topic.unwrap_or_default(),
            flows: read_named("flows", self.flows.unwrap_or_default())?,
            tasks: read_named("tasks", self.tasks.unwrap_or_default())?,
        })
    }
}

impl Limits {
    pub(crate) fn of(limits: GroupLimits) -> Self {
        Self {
            concurrency: limits.concurrency,
            rate: limits.rate.map(rate_text),
            flow_concurrency: limits.flow_concurrency,
            flow_rate: limits.flow_rate.map(rate_text),
            timeout: limits.timeout.map(span_text),
            backoff_jitter: limits.jitter_percent,
            max_lost_leases: limits.lost_leases_max,
            failure_topic: Some(limits.failure_topic).filter(|topic| !topic.is_empty()),
            flows: show_named(limits.flows),
            tasks: show_named(limits.tasks),
        }
    }
}

/// Converts a span of an option.
pub(crate) fn length(span: Span) -> Nanos {
    nanos(span.0.average())
}

fn byte(number: u32) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

fn read_named(field: &str, limits: BTreeMap<String, OwnLimits>) -> Result<Vec<NamedLimit>, Problem> {
    let read = |(name, OwnLimits { concurrency, rate })| {
        Ok(NamedLimit { name, concurrency, rate: rate.map(|text| read_rate(field, &text)).transpose()? })
    };
    limits.into_iter().map(read).collect()
}

fn show_named(limits: Vec<NamedLimit>) -> BTreeMap<String, OwnLimits> {
    let show =
        |NamedLimit { name, concurrency, rate }| (name, OwnLimits { concurrency, rate: rate.map(rate_text) });
    limits.into_iter().map(show).collect()
}

fn read_rate(field: &str, text: &str) -> Result<Rate, Problem> {
    let (count, period) = rate::parse(text).map_err(|why| Problem::invalid(field, why))?;
    Ok(Rate { count, period: nanos(period) })
}

fn rate_text(Rate { count, period }: Rate) -> String {
    rate::show(count, Duration::from_nanos(period.as_nanos()))
}
