//! `JobService`: cancels and searches events, limits consumer groups, and tells outcomes.

use std::time::Duration;

use chronon_db::events::EventName;
use tonic::{Request, Response, Status};

use super::{Answers, Api, answers, respond, status};
use crate::shared::convert::millis;
use crate::shared::fates::{add_cancelled_deliveries, described};
use crate::shared::job_options::{narrow, refusal, span, whole_ms};
use crate::shared::timestamps::{check_millis, now_ms};
use chronon_broker::api::{
    AttemptDetail, AwaitOutcome, CancelMatching, CancelProgress, CancelUnfinished, Cancellation, Cancelled,
    DescribeGroupJobs, ErrorCode, EventFilter, Fate, Field, GroupLimits, Item, ListRuns, NamedLimit, Outcome,
    Rate, Refused, SetGroupLimits,
};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::job_service_server::JobService;

#[tonic::async_trait]
impl JobService for Api {
    type CancelMatchingStream = Answers<ext::CancelProgress>;

    async fn cancel(
        &self,
        request: Request<ext::CancelRequest>,
    ) -> Result<Response<ext::CancelledEvents>, Status> {
        let ext::CancelRequest { topic, message_id, partition_key } = request.into_inner();
        let event = EventName { partition_key, message_id };
        match self.call(CancelUnfinished { topic, event }).await {
            Err(error) if error.code() == ErrorCode::NotScheduled => {
                Err(Status::failed_precondition(status(&error).message()))
            }
            result => respond(result.map(write_cancelled)),
        }
    }

    async fn cancel_matching(
        &self,
        request: Request<ext::CancelMatchingRequest>,
    ) -> Result<Response<Self::CancelMatchingStream>, Status> {
        let ext::CancelMatchingRequest { topic, filter, all, dry_run } = request.into_inner();
        let filter = read_filter(filter).map_err(|error| status(&error))?;
        let items = self.stream(CancelMatching { topic, filter, all, dry_run });
        Ok(Response::new(answers(items, |item| {
            let Item::Cancelling(CancelProgress { scanned, matched, cancelled }) = item else { return None };
            Some(ext::CancelProgress { scanned, matched, cancelled: Some(write_cancelled(cancelled)) })
        })))
    }

    async fn search(
        &self,
        request: Request<ext::SearchRequest>,
    ) -> Result<Response<ext::ListByStateResponse>, Status> {
        let ext::SearchRequest { listing, filter } = request.into_inner();
        let filter = read_filter(filter).map_err(|error| status(&error))?;
        respond(self.list_in_state(listing.unwrap_or_default(), Some(filter)).await)
    }

    async fn describe_group(
        &self,
        request: Request<ext::GroupRequest>,
    ) -> Result<Response<ext::GroupJobs>, Status> {
        let ext::GroupRequest { topic, consumer_group: group } = request.into_inner();
        let jobs = self.ask(DescribeGroupJobs { topic, group }).await?;
        let workers = jobs.workers.into_iter().map(|(name, open)| ext::GroupWorker { name, open }).collect();
        Ok(Response::new(ext::GroupJobs { limits: Some(write_limits(jobs.limits)), workers }))
    }

    async fn set_limits(
        &self,
        request: Request<ext::SetLimitsRequest>,
    ) -> Result<Response<ext::GroupLimits>, Status> {
        let ext::SetLimitsRequest { topic, consumer_group: group, limits } = request.into_inner();
        let limits = read_limits(limits).map_err(|error| status(&error))?;
        self.ask(SetGroupLimits { topic, group, limits: limits.clone() }).await?;
        Ok(Response::new(write_limits(limits)))
    }

    async fn await_outcome(
        &self,
        request: Request<ext::AwaitOutcomeRequest>,
    ) -> Result<Response<ext::EventOutcome>, Status> {
        let ext::AwaitOutcomeRequest { event, consumer_group: group, wait_ms } = request.into_inner();
        let ext::GetEventRequest { topic, message_id, partition_key } = event.unwrap_or_default();
        let event = EventName { partition_key, message_id };
        let wait = Duration::from_millis(wait_ms.into());
        let outcome = self.ask(AwaitOutcome { topic, event, group, wait }).await?;
        Ok(Response::new(write_outcome(*outcome)))
    }

    async fn list_runs(
        &self,
        request: Request<ext::RecurringRequest>,
    ) -> Result<Response<ext::ScheduleRuns>, Status> {
        let ext::RecurringRequest { topic, name } = request.into_inner();
        let runs = self.ask(ListRuns { topic, name }).await?.into_iter().map(|run| ext::ScheduleRun {
            message_id: run.message_id,
            at_ts: run.at_ms,
            status: run.fate.report.statuses.event.word().to_owned(),
        });
        Ok(Response::new(ext::ScheduleRuns { runs: runs.collect() }))
    }
}

fn read_filter(filter: Option<ext::EventFilter>) -> Result<EventFilter, Refused> {
    let ext::EventFilter { key, flow, meta, due_from_ts, due_before_ts } = filter.unwrap_or_default();
    for (field, at) in [("due_from_ts", due_from_ts), ("due_before_ts", due_before_ts)] {
        check_millis(field, at.unwrap_or_default(), now_ms())?;
    }
    let mut meta = Vec::from_iter(meta);
    meta.sort();
    Ok(EventFilter { key, flow, meta, due_from_ms: due_from_ts, due_before_ms: due_before_ts })
}

fn read_limits(limits: Option<ext::GroupLimits>) -> Result<GroupLimits, Refused> {
    // A forgotten field must not remove the limits.
    let missing = "limits is required; an empty message removes all limits";
    let ext::GroupLimits {
        concurrency,
        rate,
        flow_concurrency,
        flow_rate,
        timeout_ms,
        backoff_jitter,
        max_lost_leases,
        failure_topic,
        flows,
        tasks,
    } = limits.ok_or_else(|| Refused::invalid_field(Field::Named("limits"), missing.to_owned()))?;
    let read_rate = |ext::Rate { count, period_ms }| Rate { count, period: span(period_ms) };
    let mut limits = GroupLimits {
        concurrency,
        rate: rate.map(read_rate),
        flow_concurrency,
        flow_rate: flow_rate.map(read_rate),
        timeout: timeout_ms.map(span),
        jitter_percent: backoff_jitter.map(narrow),
        lost_leases_max: max_lost_leases,
        failure_topic,
        ..GroupLimits::default()
    };
    let read_named = |ext::NamedLimit { name, concurrency, rate }| NamedLimit {
        name,
        concurrency,
        rate: rate.map(read_rate),
    };
    limits.flows = flows.into_iter().map(read_named).collect();
    limits.tasks = tasks.into_iter().map(read_named).collect();
    limits.check().map_err(refusal)?;
    Ok(limits)
}

fn write_limits(limits: GroupLimits) -> ext::GroupLimits {
    let write_rate = |Rate { count, period }| ext::Rate { count, period_ms: whole_ms(period) };
    let write_named = |NamedLimit { name, concurrency, rate }| ext::NamedLimit {
        name,
        concurrency,
        rate: rate.map(write_rate),
    };
    ext::GroupLimits {
        concurrency: limits.concurrency,
        rate: limits.rate.map(write_rate),
        flow_concurrency: limits.flow_concurrency,
        flow_rate: limits.flow_rate.map(write_rate),
        timeout_ms: limits.timeout.map(whole_ms),
        backoff_jitter: limits.jitter_percent.map(u32::from),
        max_lost_leases: limits.lost_leases_max,
        failure_topic: limits.failure_topic,
        flows: limits.flows.into_iter().map(write_named).collect(),
        tasks: limits.tasks.into_iter().map(write_named).collect(),
    }
}

fn write_cancelled(Cancelled { scheduled, waiting, running, .. }: Cancelled) -> ext::CancelledEvents {
    ext::CancelledEvents { scheduled, waiting, running }
}

fn write_outcome(Outcome { fate, is_finished, details, cancellation }: Outcome) -> ext::EventOutcome {
    let mut event = described(&fate);
    if let Some(cancellation) = &cancellation {
        add_cancelled_deliveries(&mut event, cancellation);
    }
    let attempts =
        details.attempts.into_iter().map(|detail| write_attempt(&fate, cancellation.as_ref(), detail));
    let results = details.results.into_iter();
    ext::EventOutcome {
        event: Some(event),
        finished: is_finished,
        results: results
            .map(|(consumer_group, result)| ext::JobResult { consumer_group, result: result.0 })
            .collect(),
        may_lack_results: details.may_lack_results,
        attempts: attempts.collect(),
    }
}

fn write_attempt(
    Fate { report, .. }: &Fate,
    cancellation: Option<&Cancellation>,
    detail: AttemptDetail,
) -> ext::AttemptDetail {
    let AttemptDetail { group, at, worker, duration, trace } = detail;
    let present = report.view.deliveries.iter().map(|(name, _)| name).zip(&report.attempts);
    let cancelled = cancellation.into_iter().flat_map(|cancel| &cancel.attempts);
    let mut histories = present.chain(cancelled.map(|(name, history)| (name, history)));
    let history = histories.find(|(name, _)| **name == group).map(|(_, history)| history);
    let attempt = history.into_iter().flatten().find(|attempt| attempt.at == at);
    ext::AttemptDetail {
        consumer_group: group,
        number: attempt.map_or(0, |attempt| attempt.number),
        ended_ts: millis(at),
        worker,
        duration_ms: duration.map(whole_ms),
        stack: trace,
    }
}
