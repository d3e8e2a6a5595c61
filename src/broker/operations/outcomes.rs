//! Waits for an event to finish, and reads its results and the details of its attempts. Lists the runs of a schedule.

use std::time::Duration;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::events::{EventName, EventStatus, FateQuery, JobQuery, JobView};

use super::{fates, ids, search};
use crate::api::{
    AwaitOutcome, CallId, EventOutcome, Fate, Field, ListRuns, Outcome, Partition, Refused, Run,
};
use crate::recurrence::{instant_of, occurrence_name};
use crate::task::{Context, Next, Step};
use crate::topics::{self, Definition, Outage};

pub(crate) fn wait(cx: &mut Context<'_>, call: CallId, request: &AwaitOutcome) -> Step<Box<Outcome>> {
    let AwaitOutcome { topic, event, group, wait } = request;
    if *wait > WAIT_MAX {
        let why = format!("wait_ms is {}: it must be 0 to {}", wait.as_millis(), WAIT_MAX.as_millis());
        return Err(Refused::invalid_field(Field::Wait, why).into());
    }
    let deadline = cx.now()? + *wait;
    let found = cx.repeat(None, |cx, found| {
        let (partition, report) = ids::known(cx, Some(call), topic, event)?.events[0].clone();
        let fate = fates::fate(cx, &partition, &report)?;
        let is_over = is_finished(&fate, group) || cx.now()? >= deadline;
        // A replica that lags ends the poll at once.
        if found.replace(Box::new(fate.clone())).is_some_and(|before| before.report == fate.report)
            && !is_over
        {
            cx.sleep(fates::LAG_PAUSE)?;
        }
        if !is_over {
            let offset = report.view.offset;
            let query = FateQuery::Event {
                topic: partition.state_name(),
                event: event.clone(),
                offset,
                known: Some(report),
            };
            cx.long_poll_any(&[(partition.group, BuiltinQuery::fates(&query))], deadline)?;
        }
        Ok(Next::again_if(!is_over))
    })?;
    let fate = *found.expect("the loop ends only with a fate");
    let cancellation = if fate.report.statuses.event == EventStatus::Cancelled {
        search::trail(cx, &fate.partition, &fate.report)?.cancellation
    } else {
        None
    };
    cx.reserved(call, |cx| {
        let query = JobQuery::Outcome { topic: fate.partition.state_name(), offset: fate.report.view.offset };
        let mut details = match topics::job_view(cx, &fate.partition, query)? {
            Some(JobView::Outcome(details)) => details,
            _ => EventOutcome::default(),
        };
        details.results.retain(|(giver, _)| group.is_empty() || giver == group);
        let result_bytes: usize = details.results.iter().map(|(_, result)| result.as_slice().len()).sum();
        let trace_bytes: usize = details.attempts.iter().map(|attempt| attempt.trace.len()).sum();
        let outcome = Outcome {
            is_finished: is_finished(&fate, group),
            fate: fate.clone(),
            details,
            cancellation: cancellation.clone(),
        };
        Ok((Box::new(outcome), result_bytes + trace_bytes + FATE_BYTES))
    })
}

pub(crate) fn runs(
    cx: &mut Context<'_>,
    call: CallId,
    ListRuns { topic, name }: &ListRuns,
) -> Step<Vec<Run>> {
    let record = topics::locate_schedule(cx, topic, name)?;
    let record = record.ok_or_else(|| Refused::NotFound(format!("no such schedule: {name}")))?;
    let schedule = Definition::read(cx, record.partition.group, &record.view)?;
    let instants = past_instants(cx, &record.partition, &schedule)?;
    let partitions = cx.placement().partitions(&record.partition.topic);
    let partitions = Outage::left_out(cx, call, &partitions)?.spared(&partitions);
    let (_, runs) = cx.collect(0_usize, |cx, index, runs| {
        let Some(&at_ms) = instants.get(*index) else { return Ok(Next::Done) };
        *index += 1;
        let event = occurrence_name(name, at_ms);
        let named = ids::find_among(cx, &partitions, &event)?;
        if let Some((partition, report)) = named.events.first() {
            runs.push(Run { message_id: event.message_id, at_ms, fate: fates::fate(cx, partition, report)? });
        }
        Ok(Next::again_if(runs.len() < RUNS_MAX))
    })?;
    Ok(runs.to_vec())
}

/// Returns the instants at which a schedule may have run, newest first.
fn past_instants(cx: &mut Context<'_>, partition: &Partition, schedule: &Definition) -> Step<Vec<i64>> {
    let query = JobQuery::Runs { topic: partition.state_name(), schedule: schedule.view.name.clone() };
    let recorded = match topics::history_view(cx, partition, query)? {
        Some(JobView::Runs(message_ids)) => message_ids,
        _ => Vec::new(),
    };
    let now_ms = cx.wall_ms()?;
    // The record stays behind when a schedule moves, and no backup has it, so the rule names further instants.
    let by_rule =
        cx.once(|_| schedule.series().last_instants(now_ms, RUNS_MAX))?.map_err(Refused::invalid)?;
    let recorded =
        recorded.into_iter().map(|message_id| EventName { partition_key: String::new(), message_id });
    let names = recorded.chain(schedule.view.planned.iter().cloned());
    let instants: SortedSet<i64> = names.filter_map(|name| instant_of(&name)).chain(by_rule).collect();
    let mut past: Vec<i64> = instants.into_iter().filter(|at_ms| *at_ms <= now_ms).collect();
    past.reverse();
    Ok(past)
}

fn is_finished(Fate { report, .. }: &Fate, group: &str) -> bool {
    let mut deliveries = report.view.deliveries.iter().zip(&report.statuses.deliveries);
    report.statuses.event.is_final()
        || deliveries.any(|((name, _), status)| name == group && status.is_final())
}

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The assumed size of an outcome without its results and traces.
const FATE_BYTES: usize = 2048;
/// With 256 deliveries each, the runs stay below 4 MiB.
const RUNS_MAX: usize = 16;
