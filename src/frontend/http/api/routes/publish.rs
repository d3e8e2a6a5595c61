//! Publishes events: one, a batch, or one in the place of another.

use std::time::Instant;

use chronon_db::events::{EventData, TASK_KEY};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::Ids;
use crate::http::api::model::event::{Acceptance, Receipt, State};
use crate::http::api::model::inputs::{
    EventInput, PublishInput, ReplaceInput, as_step, check_replacement, timed,
};
use crate::http::api::model::job_options::length;
use crate::http::api::model::recurrence::{Repetition, occurrence_expires};
use crate::http::api::model::times::Calendar;
use crate::http::api::problem::Problem;
use crate::http::api::reply::{Json, Stored};
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    CompareEvent, Comparison, EventBatch, Publish, PublishBatch, ReplaceEvent, SetSchedule, WhenFull,
};

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::new(
            "POST /v1/topics/{topic}/events",
            "publish",
            "Publish an event: now, later or repeatedly",
            publish,
        ),
        Route::new("POST /v1/topics/{topic}/batch", "publishBatch", "Publish up to 10,000 events", batch),
        Route::new(
            "PUT /v1/topics/{topic}/events/{id}",
            "replaceEvent",
            "Replace or debounce a scheduled event",
            replace,
        ),
    ];
    routes.map(Route::with_payloads).into()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct BatchInput {
    #[cfg_attr(test, schema(max_items = 10_000))]
    events: Vec<EventInput>,
}

/// The results of a batch. Its valid events are stored even if others are refused.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct BatchReceipt {
    accepted: u32,
    duplicates: u32,
    refused: u32,
    /// One for each event, in order.
    results: Vec<BatchResult>,
}

/// A receipt, or the reason for a refusal.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(untagged)]
enum BatchResult {
    Stored(Receipt),
    Refused { problem: Problem },
}

async fn publish(cx: Context, _: Nothing, mut input: PublishInput) -> Result<Stored<Receipt>, Problem> {
    cx.require_body()?;
    let topic = cx.topic();
    let id = Ids::default().or_new(input.id.take().or_else(|| cx.idempotency_key()))?;
    let started = Instant::now();
    let event = input.take_content(id.clone())?;
    let mut calendar = Calendar::new(cx.now());
    if let Some(rule) = input.recurrence().resolve(Some(input.timing()), &mut calendar)? {
        if input.step.is_some() || input.compare.is_some() {
            let field = if input.step.is_some() { "step" } else { "compare" };
            return Err(Problem::invalid(field, "it cannot be combined with `cron` or `every`"));
        }
        let Repetition { cron, zone, every_ms, options } = rule;
        let mut event = EventData { expires: occurrence_expires(input.ttl)?, ..event };
        if let Some(overlap) = input.overlap {
            event.edit_job(|job| overlap.add_to(job, &id));
        }
        let schedule = cx.call(SetSchedule { topic, name: id, cron, zone, every_ms, event, options }).await?;
        return Ok(Receipt::of_schedule(schedule).stored());
    }
    if input.overlap.is_some() {
        return Err(Problem::invalid("overlap", "it needs `cron` or `every`"));
    }
    let mut event = as_step(timed(event, input.timing(), input.ttl, &mut calendar)?, input.step)?;
    let question = comparison_of(&topic, &event, input.compare);
    cx.trace().add_to(&mut event);
    let receipt = cx.call(Publish { topic: topic.clone(), event, when_full: WhenFull::Refuse }).await?;
    let receipt = counted(&cx, started, Receipt::of(topic, id, receipt))?;
    Ok(compared(&cx, receipt, question).await?.stored())
}

async fn replace(cx: Context, _: Nothing, mut input: ReplaceInput) -> Result<Stored<Receipt>, Problem> {
    let topic = cx.topic();
    let id = cx.path("id");
    let started = Instant::now();
    if input.debounce != Some(true) {
        check_replacement(&input.timing())?;
    }
    let mut event =
        timed(input.take_content(id.clone())?, input.timing(), input.ttl, &mut Calendar::new(cx.now()))?;
    event.edit_job(|job| job.wait_max = input.max_wait.map(length));
    let question = comparison_of(&topic, &event, input.compare);
    cx.trace().add_to(&mut event);
    let done = cx
        .call(ReplaceEvent {
            topic: topic.clone(),
            event,
            rearms: input.debounce == Some(true),
            coverage: cx.coverage(),
        })
        .await?;
    let receipt = counted(&cx, started, Receipt::of(topic, id, done.receipt))?;
    let receipt = compared(&cx, receipt, question).await?;
    Ok(Receipt { replaced: u32::try_from(done.count).unwrap_or(u32::MAX), ..receipt }.stored())
}

async fn batch(cx: Context, _: Nothing, input: BatchInput) -> Result<Json<BatchReceipt>, Problem> {
    let topic = cx.topic();
    let started = Instant::now();
    let mut ids = Ids::of_list(cx.idempotency_key());
    let mut calendar = Calendar::new(cx.now());
    let mut events = EventBatch::default();
    let mut decoded = Vec::with_capacity(input.events.len());
    for mut input in input.events {
        let id = ids.or_new(input.id.take())?;
        let event = input
            .take_content(id.clone())
            .and_then(|event| timed(event, input.timing(), input.ttl, &mut calendar))
            .and_then(|event| as_step(event, input.step));
        match event {
            Ok(mut event) => {
                cx.trace().add_to(&mut event);
                events.push(&topic, &event.borrowed());
                decoded.push(Ok((id, comparison_of(&topic, &event, input.compare))));
            }
            Err(problem) => decoded.push(Err(problem)),
        }
    }
    let mut receipts = cx.call(PublishBatch { events }).await?.into_iter();
    let mut all = BatchReceipt::default();
    for event in decoded {
        let stored = event.and_then(|(id, question)| {
            let receipt = receipts.next().ok_or_else(Problem::unexpected)?;
            Ok((Receipt::of(topic.clone(), id, receipt?)?, question))
        });
        let receipt = match stored {
            Ok((receipt, question)) => compared(&cx, receipt, question).await,
            Err(problem) => Err(problem),
        };
        *match &receipt {
            Ok(receipt) if receipt.status == Acceptance::Duplicate => &mut all.duplicates,
            Ok(_) => &mut all.accepted,
            Err(_) => &mut all.refused,
        } += 1;
        all.results
            .push(receipt.map_or_else(|problem| BatchResult::Refused { problem }, BatchResult::Stored));
    }
    let counts = [("accepted", all.accepted), ("duplicate", all.duplicates), ("refused", all.refused)];
    for (status, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
        cx.gateway().metrics.published(status, count.into(), started.elapsed());
    }
    Ok(Json(all))
}

/// Prepares the call that compares an event if it turns out to be a duplicate.
fn comparison_of(topic: &str, event: &EventData, is_wanted: Option<bool>) -> Option<CompareEvent> {
    (is_wanted == Some(true)).then(|| CompareEvent {
        topic: topic.to_owned(),
        event: event.name.clone(),
        payload: event.payload.clone(),
        task: event.meta.iter().find(|(key, _)| key == TASK_KEY).map(|(_, name)| name.clone()),
    })
}

async fn compared(
    cx: &Context,
    receipt: Receipt,
    question: Option<CompareEvent>,
) -> Result<Receipt, Problem> {
    match question {
        Some(question) if receipt.status == Acceptance::Duplicate => {
            let Comparison { status, differs } = cx.call(question).await?;
            Ok(Receipt { state: Some(State(status)), differs, ..receipt })
        }
        _ => Ok(receipt),
    }
}

/// Counts the result of one event in the node's metrics.
pub(super) fn counted(
    cx: &Context,
    started: Instant,
    receipt: Result<Receipt, Problem>,
) -> Result<Receipt, Problem> {
    let status = match &receipt {
        Ok(receipt) if receipt.status == Acceptance::Duplicate => "duplicate",
        Ok(_) => "accepted",
        Err(_) => "refused",
    };
    cx.gateway().metrics.published(status, 1, started.elapsed());
    receipt
}
