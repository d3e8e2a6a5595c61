//! Waits for an event to finish, and reads its results and the details of its attempts.

use std::sync::Arc;
use std::time::Duration;

use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{EventStatus, EventsQuery, query};

use super::{fates, ids, search};
use crate::api::{AwaitOutcome, CallId, Fate, Field, Outcome, Refused};
use crate::task::{Context, Next, Step};
use crate::topics;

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
            let query = EventsQuery::Fate {
                topic: partition.name(),
                event: event.clone(),
                offset,
                known: Some(report),
            };
            cx.long_poll_any(&[(partition.group, BuiltinQuery::events(query))], deadline)?;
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
        let query = query::Outcome { topic: fate.partition.name(), offset: fate.report.view.offset };
        let mut details =
            topics::ask(cx, &fate.partition, query)?.map(Arc::unwrap_or_clone).unwrap_or_default();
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

fn is_finished(Fate { report, .. }: &Fate, group: &str) -> bool {
    let mut deliveries = report.view.deliveries.iter().zip(&report.statuses.deliveries);
    report.statuses.event.is_final()
        || deliveries.any(|((name, _), status)| name == group && status.is_final())
}

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The assumed size of an outcome without its results and traces.
const FATE_BYTES: usize = 2048;
