//! The documented ranges of the options of jobs, and the meaning of a filter. They share no code with the broker.

use chronon_broker::api::{
    EventFilter, IfKnown, JobOptions, Rate, Request, SendWebhook, SetGroupLimits, Settle,
};
use chronon_core::types::Nanos;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::Disposition;

use super::super::names::BAD_METHOD;
use super::intents::events_of;
use super::logs::Content;

/// Returns true if a call has a value about jobs that is invalid in every state.
pub(super) fn has_bad_option(request: &Request) -> bool {
    use Request as R;
    match request {
        R::SetSchedule(call) => call.event.job().is_some_and(is_bad_job),
        R::UpdateSchedule(call) => call.job.as_deref().is_some_and(is_bad_job),
        R::SendWebhook(call) => is_bad_webhook(call),
        R::SetGroupLimits(call) => has_bad_limit(call),
        R::DeclareTasks(call) => {
            call.tasks.iter().any(|task| task.name.is_empty() || task.priority == Some(6))
        }
        R::CancelMatching(call) => {
            is_reversed(&call.filter) || call.all != (call.filter == EventFilter::default())
        }
        R::SearchEvents(call) => is_reversed(&call.filter),
        R::AwaitOutcome(call) => call.wait.as_millis() > 60_000,
        R::Settle(call) => has_bad_report(call),
        _ => events_of(request).into_iter().any(|(_, event)| event.job().is_some_and(is_bad_job)),
    }
}

/// Tells whether an event meets a filter. Returns `None` for the key of a Kafka record, which the model lacks.
pub(super) fn admits(filter: &EventFilter, due_ms: i64, content: &Content) -> Option<bool> {
    let is_due =
        (filter.due_from_ms.unwrap_or(i64::MIN)..filter.due_before_ms.unwrap_or(i64::MAX)).contains(&due_ms);
    if !is_due || !content.passes(&filter.meta) {
        return Some(false);
    }
    match content {
        Content::Event(event) => Some(
            ["", &event.ordering_key, &event.name.partition_key].contains(&filter.key.as_str())
                && ["", event.job().map_or("", |job| &job.flow)].contains(&filter.flow.as_str()),
        ),
        Content::Record(_) if !filter.flow.is_empty() => Some(false),
        Content::Record(_) => filter.key.is_empty().then_some(true),
    }
}

/// Returns the options of a copy that must never be skipped: a forwarded event, or a run that somebody has asked for.
pub(super) fn without_singleton(job: Option<&JobOptions>) -> Option<JobOptions> {
    let mut job = job?.clone();
    job.singleton.clear();
    (job != JobOptions::default()).then_some(job)
}

fn is_bad_job(job: &JobOptions) -> bool {
    job.priority.is_some_and(|priority| !(1..=5).contains(&priority))
        || job.flow.len().max(job.singleton.len()) > 255
        || job.attempts_max > Some(COUNT_MAX)
        || job.backoff.max(job.backoff_max).max(job.wait_max) > Some(YEAR)
        || job.backoff_max.is_some() && job.backoff > job.backoff_max
        || job.jitter_percent > Some(100)
        || job.timeout.is_some_and(is_bad_span)
}

fn is_bad_webhook(call: &SendWebhook) -> bool {
    // Every generated webhook has a body.
    [BAD_METHOD, "GET"].contains(&call.terms.method.as_str())
        || is_bad_job(&call.job)
        || call.job.wait_max.is_some() && call.webhook.if_known == IfKnown::Duplicate
}

fn has_bad_limit(SetGroupLimits { topic, group, limits }: &SetGroupLimits) -> bool {
    let is_bad_count = |count: u32| !(1..=COUNT_MAX).contains(&count);
    let is_bad_rate = |rate: Rate| is_bad_count(rate.count) || is_bad_span(rate.period);
    let is_for_workers = limits.timeout.is_some() || limits.lost_leases_max.is_some();
    [limits.concurrency, limits.flow_concurrency].into_iter().flatten().any(is_bad_count)
        || [limits.rate, limits.flow_rate].into_iter().flatten().any(is_bad_rate)
        || limits.timeout.is_some_and(is_bad_span)
        || limits.jitter_percent > Some(100)
        || limits.lost_leases_max > Some(COUNT_MAX)
        || limits.failure_topic == *topic
        || is_for_workers && group.starts_with(ENDPOINT_GROUP_PREFIX)
}

fn has_bad_report(Settle { settlements, reports, .. }: &Settle) -> bool {
    let are_valid = reports.iter().all(|report| {
        settlements.get(report.index as usize).is_some_and(|settlement| {
            let fits = |bytes: usize| settlement.disposition == Disposition::Ack && bytes <= 64 << 10;
            report.result.as_ref().is_none_or(|result| fits(result.as_slice().len()))
        })
    });
    !are_valid || reports.windows(2).any(|pair| pair[0].index >= pair[1].index)
}

fn is_reversed(filter: &EventFilter) -> bool {
    filter.due_before_ms.is_some() && filter.due_from_ms >= filter.due_before_ms
}

fn is_bad_span(span: Nanos) -> bool {
    !(Nanos::from_secs(1)..=YEAR).contains(&span)
}

const COUNT_MAX: u32 = 1_000_000;
const YEAR: Nanos = Nanos::from_secs(365 * 24 * 3600);
