//! Sets, lists, pauses, triggers, backfills and deletes recurring schedules.

use chronon_db::events::{EventData, Expires, Rule};
use chronon_text::format_span_ms;
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::{Encoding, Meta, Raw, Shown};
use crate::http::api::model::event::{Receipt, State};
use crate::http::api::model::inputs::ScheduleInput;
use crate::http::api::model::job_options::{Overlap, ShownOptions};
use crate::http::api::model::paging::{ListQuery, next_page};
use crate::http::api::model::recurrence::{CatchUp, Repetition, occurrence_expires};
use crate::http::api::model::times::{Calendar, DateTime, Time, long, span_ms};
use crate::http::api::problem::Problem;
use crate::http::api::reply::{Json, Stored};
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    self as api, Backfill, DeleteSchedule, GetSchedule, Item, ListRuns, PauseSchedule, SetSchedule,
    TriggerSchedule,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/topics/{topic}/schedules",
            "listSchedules",
            "List the recurring schedules of a topic",
            list,
        ),
        Route::new(
            "PUT /v1/topics/{topic}/schedules/{name}",
            "setSchedule",
            "Create or replace a schedule",
            set,
        ),
        Route::new(
            "GET /v1/topics/{topic}/schedules/{name}",
            "getSchedule",
            "Show a schedule with its event and next times",
            get,
        ),
        Route::new(
            "GET /v1/topics/{topic}/schedules/{name}/runs",
            "listRuns",
            "List the last occurrences of a schedule with their states",
            runs,
        ),
        Route::new(
            "PATCH /v1/topics/{topic}/schedules/{name}",
            "updateSchedule",
            "Change the given fields of a schedule",
            update,
        ),
        Route::new(
            "DELETE /v1/topics/{topic}/schedules/{name}",
            "deleteSchedule",
            "Delete a schedule",
            delete,
        ),
        Route::new(
            "POST /v1/topics/{topic}/schedules/{name}/pause",
            "pauseSchedule",
            "Pause a schedule",
            pause::<true>,
        ),
        Route::new(
            "POST /v1/topics/{topic}/schedules/{name}/resume",
            "resumeSchedule",
            "Resume it from now",
            pause::<false>,
        ),
        Route::new(
            "POST /v1/topics/{topic}/schedules/{name}/trigger",
            "triggerSchedule",
            "Publish an occurrence now",
            trigger,
        ),
        Route::new(
            "POST /v1/topics/{topic}/schedules/{name}/backfill",
            "backfillSchedule",
            "Publish the occurrences of a past period",
            backfill,
        )
        .job(),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct GetQuery {
    encoding: Option<Encoding>,
}

/// A recurring schedule.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Schedule {
    topic: String,
    name: String,
    cron: Option<String>,
    zone: Option<String>,
    every: Option<String>,
    start: Option<DateTime>,
    end: Option<DateTime>,
    count: Option<u32>,
    jitter: Option<String>,
    catch_up: CatchUp,
    grace: Option<String>,
    paused: bool,
    /// Its next few due times. Empty if it is paused or has ended.
    next: Vec<DateTime>,
    /// This and the following fields describe its event. `getSchedule` returns all, and a list the job options.
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    payload: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<BTreeMap<String, String>>))]
    meta: Option<Meta>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    overlap: Option<Overlap>,
    #[serde(flatten)]
    #[cfg_attr(test, schema(inline))]
    options: ShownOptions,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct RunList {
    /// Up to 16, newest first. Those whose ids are forgotten are left out.
    runs: Vec<Run>,
}

/// An occurrence of a schedule.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Run {
    /// The id of its event.
    id: String,
    /// Its instant by the schedule's rule, or the time of its trigger.
    at: DateTime,
    status: State,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ScheduleList {
    schedules: Vec<Schedule>,
    next_page: Option<String>,
}

/// A past period, including both of its ends.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct BackfillInput {
    from: Time,
    to: Time,
    /// The zone of times without an offset. The default is that of the schedule's cron expression.
    zone: Option<String>,
    /// True to publish even occurrences so old that the topic cannot tell whether they have run.
    allow_repeats: Option<bool>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Backfilled {
    accepted: u32,
    duplicates: u32,
}

/// An occurrence that was published on request.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Triggered {
    /// False if the schedule already has an occurrence of this instant.
    accepted: bool,
    due: Option<DateTime>,
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<ScheduleList>, Problem> {
    let mut window = query.window::<String>()?;
    let call = window.schedules_of(cx.topic());
    let all = cx.call(call).await?;
    let rows = all.into_iter().map(|row| Schedule {
        overlap: Some(Overlap::of(row.job.as_ref())),
        options: ShownOptions::of(row.job.as_ref()),
        meta: row.meta.map(|meta| meta.into_iter().collect()),
        ..Schedule::of(row.schedule)
    });
    let page = window.cut(rows.map(|schedule| (schedule.name.clone(), schedule)), |_| 0);
    Ok(Json(ScheduleList { schedules: page.rows, next_page: next_page(page.next) }))
}

async fn get(cx: Context, query: GetQuery, _: Nothing) -> Result<Json<Schedule>, Problem> {
    let (schedule, template) = cx.call(GetSchedule { topic: cx.topic(), name: cx.path("name") }).await?;
    let Shown { encoding, payload, payload_base64 } =
        Shown::of(&template, query.encoding.unwrap_or_default());
    let ttl = if let Some(Expires::After(ms)) = template.expires { Some(format_span_ms(ms)) } else { None };
    Ok(Json(Schedule {
        overlap: Some(Overlap::of(template.job())),
        options: ShownOptions::of(template.job()),
        encoding: Some(encoding),
        payload,
        payload_base64,
        key: Some(template.ordering_key).filter(|key| !key.is_empty()),
        meta: Some(template.meta.into_iter().collect()),
        ttl,
        ..Schedule::of(schedule)
    }))
}

async fn runs(cx: Context, _: Nothing, _: Nothing) -> Result<Json<RunList>, Problem> {
    let runs = cx.call(ListRuns { topic: cx.topic(), name: cx.path("name") }).await?;
    let shown = |api::Run { message_id, at_ms, fate }| Run {
        id: message_id,
        at: DateTime(at_ms),
        status: State(fate.report.statuses.event),
    };
    Ok(Json(RunList { runs: runs.into_iter().map(shown).collect() }))
}

async fn update(cx: Context, _: Nothing, mut input: ScheduleInput) -> Result<Json<Schedule>, Problem> {
    let mut change = input.recurrence().changes(&mut Calendar::new(cx.now()))?;
    change.topic = cx.topic();
    change.name = cx.path("name");
    change.ttl_ms = long("ttl", input.ttl)?.map(span_ms);
    input.take_fields().add_to(&mut change)?;
    let job_fields = input.take_job();
    if job_fields.is_empty() && input.overlap.is_none() {
        return Ok(Json(Schedule::of(cx.call(change).await?)));
    }
    // The broker replaces all options, so those that the request leaves out must be read first.
    let mut before = stored_options(&cx).await?;
    let mut races = 0;
    loop {
        let mut job = before.clone();
        job_fields.clone().add_to(&mut job);
        if let Some(overlap) = input.overlap {
            overlap.add_to(&mut job, &change.name);
        }
        change.job = Some(Box::new(job));
        change.job_before = Some(Box::new(before.clone()));
        let refused = match cx.call(change.clone()).await {
            Ok(schedule) => return Ok(Json(Schedule::of(schedule))),
            Err(refused) => refused,
        };
        let current = stored_options(&cx).await?;
        races += 1;
        if current == before || races == RACES_MAX {
            return Err(refused.into());
        }
        before = current;
    }
}

async fn stored_options(cx: &Context) -> Result<api::JobOptions, Problem> {
    let (_, template) = cx.call(GetSchedule { topic: cx.topic(), name: cx.path("name") }).await?;
    Ok(template.job().cloned().unwrap_or_default())
}

async fn set(cx: Context, _: Nothing, mut input: ScheduleInput) -> Result<Json<Schedule>, Problem> {
    let rule = input.recurrence().resolve(None, &mut Calendar::new(cx.now()))?;
    let Repetition { cron, zone, every_ms, options } =
        rule.ok_or_else(|| Problem::invalid("cron", "give `cron` or `every`"))?;
    let name = cx.path("name");
    let mut event =
        EventData { expires: occurrence_expires(input.ttl)?, ..input.take_content(name.clone())? };
    if let Some(overlap) = input.overlap {
        event.edit_job(|job| overlap.add_to(job, &name));
    }
    Ok(Json(Schedule::of(
        cx.call(SetSchedule { topic: cx.topic(), name, cron, zone, every_ms, event, options }).await?,
    )))
}

async fn delete(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(DeleteSchedule { topic: cx.topic(), name: cx.path("name") }).await?)
}

async fn pause<const PAUSES: bool>(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Schedule>, Problem> {
    Ok(Json(Schedule::of(
        cx.call(PauseSchedule { topic: cx.topic(), name: cx.path("name"), pauses: PAUSES }).await?,
    )))
}

async fn trigger(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Triggered>, Problem> {
    let receipt = cx.call(TriggerSchedule { topic: cx.topic(), name: cx.path("name") }).await?;
    let Stored { is_new, value } = Receipt::of(cx.topic(), cx.path("name"), receipt)?.stored();
    Ok(Json(Triggered { accepted: is_new, due: value.due }))
}

async fn backfill(cx: Context, _: Nothing, input: BackfillInput) -> Result<Json<Backfilled>, Problem> {
    let zone = input.zone.as_deref();
    let mut rule_zone = None;
    if zone.is_none() && (input.from.is_civil() || input.to.is_civil()) {
        let (schedule, _) = cx.call(GetSchedule { topic: cx.topic(), name: cx.path("name") }).await?;
        rule_zone = Schedule::of(schedule).zone;
    }
    let mut calendar = Calendar::new(cx.now());
    let from_ms = calendar.ms_in_schedule("from", &input.from, zone, rule_zone.as_deref())?;
    let to_ms = calendar.ms_in_schedule("to", &input.to, zone, rule_zone.as_deref())?;
    let call = Backfill {
        topic: cx.topic(),
        name: cx.path("name"),
        from_ms,
        to_ms,
        is_job: cx.prefers_async(),
        allows_repeats: input.allow_repeats == Some(true),
    };
    let done = if call.is_job { follow_backfill(&cx, call).await? } else { cx.call(call).await? };
    Ok(Json(Backfilled { accepted: done.published, duplicates: done.duplicates }))
}

/// Shows each report of a backfill as the job's progress, and returns the last.
async fn follow_backfill(cx: &Context, call: Backfill) -> Result<api::Backfilled, Problem> {
    let mut items = cx.stream(call);
    let mut latest = None;
    while let Some(item) = items.next().await {
        let Item::Backfilling { done, total } = item? else { return Err(Problem::unexpected()) };
        cx.release_items();
        cx.progress().set(
            serde_json::json!({ "accepted": done.published, "duplicates": done.duplicates, "total": total }),
        );
        latest = Some(done);
    }
    latest.ok_or_else(Problem::unexpected)
}

impl Schedule {
    fn of(api::Schedule { topic, name, rule, options, is_paused, next_ms }: api::Schedule) -> Self {
        let (cron, zone, every) = match rule {
            Rule::Cron { expression, zone } => (Some(expression), Some(zone), None),
            Rule::Every { ms } => (None, None, Some(format_span_ms(ms))),
        };
        Self {
            topic,
            name,
            cron,
            zone,
            every,
            start: options.start_ms.map(DateTime),
            end: options.end_ms.map(DateTime),
            count: options.count,
            jitter: (options.jitter_ms > 0).then(|| format_span_ms(options.jitter_ms)),
            catch_up: CatchUp::of(options.catch_up),
            grace: options.grace_ms.map(format_span_ms),
            paused: is_paused,
            next: next_ms.into_iter().map(DateTime).collect(),
            encoding: None,
            payload: None,
            payload_base64: None,
            key: None,
            meta: None,
            ttl: None,
            overlap: None,
            options: ShownOptions::default(),
        }
    }
}

/// The other changes of its options that one change outlasts.
const RACES_MAX: u32 = 8;
