//! `chronon consumers limits` and `workers`.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_text::{escape_line, format_span_ms, rate};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::options::millis;
use crate::output::{Answer, table};
use crate::times::fixed_span;
use chronon_client::events::Events;
use chronon_wire::proto::ext::{GroupLimits, NamedLimit, Rate};

/// Changes to the limits of a consumer group.
#[derive(Args, Debug)]
pub(in crate::events) struct LimitArgs {
    /// Allow this many open deliveries, over all partitions.
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// Deliver at most at this rate, as in 10/m or 5/30s, over all partitions.
    #[arg(long, value_name = "RATE", value_parser = read_rate)]
    rate: Option<Rate>,
    /// Allow this many open deliveries for each flow.
    #[arg(long, value_name = "N")]
    flow_concurrency: Option<u32>,
    /// Deliver each flow at most at this rate.
    #[arg(long, value_name = "RATE", value_parser = read_rate)]
    flow_rate: Option<Rate>,
    /// Fail an attempt after this time, whatever its renewals: 1s to 365d. Not for an endpoint.
    #[arg(long, value_name = "SPAN", value_parser = fixed_span)]
    attempt_timeout: Option<Duration>,
    /// Shorten each backoff by up to this share, 0 to 100.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    backoff_jitter: Option<u32>,
    /// Let a delivery lose this many leases without using an attempt, and dead-letter it at the next. Not for
    /// an endpoint.
    #[arg(long, value_name = "N")]
    max_lost_leases: Option<u32>,
    /// Publish a notice of each dead letter to this topic.
    #[arg(long, value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    failure_topic: Option<String>,
    /// Limit one task, as in send=2, send=10/m or send=2,10/m. `send=` removes its limits. May be repeated.
    #[arg(long, value_name = "NAME=LIMITS", value_parser = read_named)]
    task: Vec<NamedLimit>,
    /// Like --task, for a flow, in place of --flow-concurrency and --flow-rate.
    #[arg(long, value_name = "NAME=LIMITS", value_parser = read_named)]
    flow: Vec<NamedLimit>,
    /// Remove this limit before the other flags apply; may be repeated.
    #[arg(long, value_name = "LIMIT", value_delimiter = ',')]
    remove: Vec<Limit>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Limit {
    Concurrency,
    Rate,
    FlowConcurrency,
    FlowRate,
    AttemptTimeout,
    BackoffJitter,
    MaxLostLeases,
    FailureTopic,
    All,
}

/// Applies the flags to the limits of a group, and shows the limits.
pub(in crate::events) async fn limits(
    events: &Events,
    (topic, group): (&str, &str),
    args: &LimitArgs,
) -> anyhow::Result<Answer> {
    let current = events.group_jobs(topic, group).await?.limits.unwrap_or_default();
    let Some(changed) = args.apply(current.clone())? else { return Ok(answer(topic, group, &current)) };
    // Equal limits are set too, because an interrupted change may have reached only some partitions.
    events.set_limits(topic, group, changed.clone()).await?;
    Ok(answer(topic, group, &changed))
}

pub(in crate::events) async fn workers(
    events: &Events,
    (topic, group): (&str, &str),
) -> anyhow::Result<Answer> {
    let workers = events.group_jobs(topic, group).await?.workers;
    let cells = workers.iter().map(|worker| [worker.name.clone(), worker.open.to_string()]);
    Ok(Answer {
        text: table(["worker", "open"], cells),
        json: workers.iter().map(|worker| json!({ "name": worker.name, "open": worker.open })).collect(),
    })
}

impl LimitArgs {
    /// Returns the changed limits, or `None` if no flag is given.
    fn apply(&self, mut kept: GroupLimits) -> anyhow::Result<Option<GroupLimits>> {
        let given = GroupLimits {
            concurrency: self.concurrency,
            rate: self.rate,
            flow_concurrency: self.flow_concurrency,
            flow_rate: self.flow_rate,
            timeout_ms: millis("--attempt-timeout", self.attempt_timeout)?,
            backoff_jitter: self.backoff_jitter,
            max_lost_leases: self.max_lost_leases,
            failure_topic: self.failure_topic.clone().unwrap_or_default(),
            flows: self.flow.clone(),
            tasks: self.task.clone(),
        };
        if self.remove.is_empty() && given == GroupLimits::default() {
            return Ok(None);
        }
        for limit in &self.remove {
            match limit {
                Limit::Concurrency => kept.concurrency = None,
                Limit::Rate => kept.rate = None,
                Limit::FlowConcurrency => kept.flow_concurrency = None,
                Limit::FlowRate => kept.flow_rate = None,
                Limit::AttemptTimeout => kept.timeout_ms = None,
                Limit::BackoffJitter => kept.backoff_jitter = None,
                Limit::MaxLostLeases => kept.max_lost_leases = None,
                Limit::FailureTopic => kept.failure_topic.clear(),
                Limit::All => kept = GroupLimits::default(),
            }
        }
        Ok(Some(GroupLimits {
            concurrency: given.concurrency.or(kept.concurrency),
            rate: given.rate.or(kept.rate),
            flow_concurrency: given.flow_concurrency.or(kept.flow_concurrency),
            flow_rate: given.flow_rate.or(kept.flow_rate),
            timeout_ms: given.timeout_ms.or(kept.timeout_ms),
            backoff_jitter: given.backoff_jitter.or(kept.backoff_jitter),
            max_lost_leases: given.max_lost_leases.or(kept.max_lost_leases),
            failure_topic: self.failure_topic.clone().unwrap_or(kept.failure_topic),
            flows: merged(kept.flows, given.flows),
            tasks: merged(kept.tasks, given.tasks),
        }))
    }
}

/// Replaces the limits of the given names. One that has none is removed.
fn merged(kept: Vec<NamedLimit>, given: Vec<NamedLimit>) -> Vec<NamedLimit> {
    let by_name: BTreeMap<_, _> =
        kept.into_iter().chain(given).map(|limit| (limit.name.clone(), limit)).collect();
    by_name.into_values().filter(|limit| limit.concurrency.is_some() || limit.rate.is_some()).collect()
}

fn read_named(text: &str) -> Result<NamedLimit, String> {
    let (name, values) = text.rsplit_once('=').ok_or("write NAME=LIMITS, as in send=2 or send=2,10/m")?;
    let mut limit = NamedLimit { name: name.to_owned(), ..NamedLimit::default() };
    for value in values.split(',').map(str::trim).filter(|value| !value.is_empty()) {
        let is_repeated = if value.contains('/') {
            limit.rate.replace(read_rate(value)?).is_some()
        } else {
            let count =
                value.parse().map_err(|_| format!("{value:?} is neither a count nor a rate such as 10/m"))?;
            limit.concurrency.replace(count).is_some()
        };
        if is_repeated {
            return Err("give at most one count and one rate".to_owned());
        }
    }
    Ok(limit)
}

fn read_rate(text: &str) -> Result<Rate, String> {
    let (count, period) = rate::parse(text).map_err(|error| error.to_string())?;
    let period_ms = u64::try_from(period.as_millis()).ok().filter(|ms| Duration::from_millis(*ms) == period);
    Ok(Rate { count, period_ms: period_ms.ok_or("the period must be a whole number of milliseconds")? })
}

fn answer(topic: &str, group: &str, limits: &GroupLimits) -> Answer {
    let show_rate = |Rate { count, period_ms }| rate::show(count, Duration::from_millis(period_ms));
    let show_count = |count: u32| count.to_string();
    let failure_topic = Some(limits.failure_topic.clone()).filter(|name| !name.is_empty());
    let named_json = |limits: &[NamedLimit]| -> serde_json::Map<_, _> {
        let values = |limit: &NamedLimit| json!({ "concurrency": limit.concurrency, "rate": limit.rate.map(show_rate) });
        limits.iter().map(|limit| (limit.name.clone(), values(limit))).collect()
    };
    let json = json!({
        "topic": topic,
        "group": group,
        "concurrency": limits.concurrency,
        "rate": limits.rate.map(show_rate),
        "flow_concurrency": limits.flow_concurrency,
        "flow_rate": limits.flow_rate.map(show_rate),
        "timeout_ms": limits.timeout_ms,
        "backoff_jitter": limits.backoff_jitter,
        "max_lost_leases": limits.max_lost_leases,
        "failure_topic": failure_topic,
        "flows": named_json(&limits.flows),
        "tasks": named_json(&limits.tasks),
    });
    let rows = [
        ("concurrency", limits.concurrency.map(show_count)),
        ("rate", limits.rate.map(show_rate)),
        ("flow-concurrency", limits.flow_concurrency.map(show_count)),
        ("flow-rate", limits.flow_rate.map(show_rate)),
        ("attempt-timeout", limits.timeout_ms.map(format_span_ms)),
        ("backoff-jitter", limits.backoff_jitter.map(|percent| format!("{percent}%"))),
        ("max-lost-leases", limits.max_lost_leases.map(show_count)),
        ("failure-topic", failure_topic),
    ];
    let mut rows: Vec<_> =
        rows.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?])).collect();
    for (kind, named) in [("task", &limits.tasks), ("flow", &limits.flows)] {
        for limit in named {
            let values = Vec::from_iter(
                limit.concurrency.map(show_count).into_iter().chain(limit.rate.map(show_rate)),
            );
            rows.push([format!("{kind} {}", limit.name), values.join(",")]);
        }
    }
    let group = escape_line(group);
    let text = if rows.is_empty() {
        format!("consumer group {group} has no limits")
    } else {
        format!("consumer group {group} has these limits:\n{}", table(["limit", "value"], rows))
    };
    Answer { text, json }
}
