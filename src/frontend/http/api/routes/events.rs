//! Shows, finds, lists, moves and cancels events, and waits for their outcomes.

use std::collections::BTreeMap;

use chronon_db::events::{EventName, EventStatus};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::{Encoding, Meta, Raw, text_or_number};
use crate::http::api::model::event::{Event, ListedEvent, State};
use crate::http::api::model::fate::EventFate;
use crate::http::api::model::job_options::ShownOptions;
use crate::http::api::model::numbers::Count;
use crate::http::api::model::outcome::Outcome;
use crate::http::api::model::paging::{PageQuery, limit, next_page};
use crate::http::api::model::times::{Calendar, DateTime, Span, Time, Timing, wait};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    AwaitOutcome, CancelEvents, CancelMatching, CancelProgress, CancelUnfinished, Cancelled, EventFilter,
    FindEvents, InspectEvent, Item, ListDue, ListEvents, ListScheduled, Page, RescheduleEvents, SearchEvents,
    StoredEvent,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/topics/{topic}/events",
            "listEvents",
            "List the events of a topic in one state",
            list,
        ),
        Route::new("GET /v1/topics/{topic}/events/{id}", "getEvent", "Show an event with its history", get),
        Route::new(
            "PATCH /v1/topics/{topic}/events/{id}",
            "moveEvent",
            "Give a scheduled event a new due time",
            reschedule,
        ),
        Route::new(
            "DELETE /v1/topics/{topic}/events/{id}",
            "cancelEvent",
            "Cancel an event that has not finished",
            cancel,
        ),
        Route::new(
            "POST /v1/topics/{topic}/cancel",
            "cancelEvents",
            "Cancel the unfinished events that match a filter",
            cancel_matching,
        )
        .job(),
        Route::new(
            "GET /v1/topics/{topic}/events/{id}/outcome",
            "getOutcome",
            "Wait for an event to finish, and show its results and attempts",
            outcome,
        ),
        Route::new("GET /v1/events", "findEvents", "Find an id in all topics that the caller may read", find),
        Route::new(
            "GET /v1/due",
            "listDue",
            "List the next events of all topics that the caller may read",
            due,
        ),
    ]
}

/// The scope of an id.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct IdQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct GetQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ListQuery {
    /// The default is `scheduled`, which lists by due time. `cancelled` cannot be listed.
    state: Option<State>,
    /// The consumer group whose state counts. `buffered`, `open`, `resting` and `dead` need one.
    group: Option<String>,
    /// The ordering key or the partition key of the events.
    key: Option<String>,
    flow: Option<String>,
    /// A pair that their meta has, as `NAME=VALUE`. It may be repeated.
    meta: Option<Vec<String>>,
    /// The earliest due time.
    due_from: Option<Time>,
    due_before: Option<Time>,
    zone: Option<String>,
    /// The most rows. The default is 100.
    #[cfg_attr(test, schema(minimum = 1, maximum = 1000))]
    limit: Option<u32>,
    /// The `next_page` of the previous response.
    page: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct FindQuery {
    id: String,
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    /// The `next_page` of the previous response.
    page: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct OutcomeQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    /// The time to wait for the event to finish, up to 1m. The default is `0s`.
    wait: Option<Span>,
    /// The consumer group whose end and result count. The default is all.
    group: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct CancelQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    only: Option<CancelOnly>,
}

/// `scheduled` refuses to cancel an event that has fallen due. The default is `unfinished`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum CancelOnly {
    Scheduled,
    Unfinished,
}

/// The unfinished events that match every given criterion. Without one, `all` must be true. The criteria may have
/// 64 pairs of meta and 4,096 bytes.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct CancelInput {
    /// The ordering key or the partition key.
    #[serde(default, deserialize_with = "text_or_number")]
    key: Option<String>,
    #[serde(default, deserialize_with = "text_or_number")]
    flow: Option<String>,
    /// Pairs that the meta of the event has.
    #[cfg_attr(test, schema(value_type = Option<BTreeMap<String, String>>))]
    meta: Option<Meta>,
    /// The earliest due time.
    due_from: Option<Time>,
    due_before: Option<Time>,
    zone: Option<String>,
    all: Option<bool>,
    /// True to count the events without cancelling them.
    dry_run: Option<bool>,
}

/// The counts of a cancel by filter. The last three divide `cancelled` by the state that the events had.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct CancelCounts {
    /// The unfinished events that it has looked at.
    scanned: Count,
    matched: Count,
    cancelled: Count,
    scheduled: Count,
    waiting: Count,
    running: Count,
}

/// The state in which an event was cancelled: `scheduled`, `waiting` for an attempt, or `running` in a consumer,
/// which learns of it at its next renewal. If the id had several events, it is that of the most advanced.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum CancelledState {
    Scheduled,
    Waiting,
    Running,
}

/// The fields of a request that select events.
struct Criteria {
    key: Option<String>,
    flow: Option<String>,
    meta: Vec<(String, String)>,
    due_from: Option<Time>,
    due_before: Option<Time>,
    zone: Option<String>,
}

/// An event's history, and its content while it is scheduled or retained, and for a while after a cancel.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct EventDetail {
    #[serde(flatten)]
    fate: EventFate,
    ttl: Option<String>,
    key: Option<String>,
    meta: Option<BTreeMap<String, String>>,
    encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    payload: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    #[serde(flatten)]
    #[cfg_attr(test, schema(inline))]
    options: ShownOptions,
    /// Up to 15 further events of this id, such as those that it has replaced.
    others: Vec<EventFate>,
}

/// A page may be short, or even empty, before the last one, whose `next_page` is null.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct EventPage {
    events: Vec<ListedEvent>,
    next_page: Option<String>,
}

/// The foremost event of the id in each topic that has one. Without `partition_key`, also the scheduled events
/// that have the id under one.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct FoundEvents {
    events: Vec<EventFate>,
    next_page: Option<String>,
}

/// The new due time: either `in` or `at`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct MoveInput {
    #[serde(rename = "in")]
    after: Option<Span>,
    at: Option<Time>,
    zone: Option<String>,
}

/// An event after a change.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ChangedEvent {
    topic: String,
    id: String,
    /// The new due time, or null for a cancelled event.
    due: Option<DateTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    was: Option<CancelledState>,
}

async fn get(cx: Context, query: GetQuery, _: Nothing) -> Result<Json<EventDetail>, Problem> {
    let event = IdQuery { partition_key: query.partition_key }.name(&cx);
    let id = cx.path("id");
    let found = cx.call(InspectEvent { topic: cx.topic(), event }).await?;
    let mut fates =
        found.fates.iter().zip(found.trails).map(|(fate, trail)| EventFate::of(&id, fate).with_trail(trail));
    let fate = fates.next().ok_or_else(Problem::unexpected)?;
    let others = fates.collect();
    let mut detail = EventDetail {
        fate,
        ttl: None,
        key: None,
        meta: None,
        encoding: None,
        payload: None,
        payload_base64: None,
        options: ShownOptions::default(),
        others,
    };
    if let Some(stored) = found.event {
        let Event { ttl, key, meta, encoding, payload, payload_base64, options, .. } =
            Event::of(stored, query.encoding.unwrap_or_default());
        detail = EventDetail {
            ttl,
            key,
            meta: Some(meta),
            encoding: Some(encoding),
            payload,
            payload_base64,
            options,
            ..detail
        };
    }
    Ok(Json(detail))
}

async fn outcome(cx: Context, query: OutcomeQuery, _: Nothing) -> Result<Json<Outcome>, Problem> {
    let call = AwaitOutcome {
        topic: cx.topic(),
        event: IdQuery { partition_key: query.partition_key }.name(&cx),
        group: query.group.unwrap_or_default(),
        wait: wait(query.wait)?,
    };
    let outcome = cx.long_poll(call).await?;
    Ok(Json(Outcome::of(cx.path("id"), *outcome, query.encoding.unwrap_or_default())))
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<EventPage>, Problem> {
    use EventStatus::{Buffered, Cancelled, Dead, Open, Resting, Scheduled};
    let topic = cx.topic();
    let limit = limit(query.limit)?;
    let page = query.page.unwrap_or_default();
    let status = query.state.map_or(Scheduled, |state| state.0);
    let group = query.group.unwrap_or_default();
    let criteria = Criteria {
        key: query.key,
        flow: query.flow,
        meta: query.meta.iter().flatten().map(|pair| read_pair(pair)).collect::<Result<_, _>>()?,
        due_from: query.due_from,
        due_before: query.due_before,
        zone: query.zone,
    };
    let filter = criteria.into_filter(&cx)?;
    let has_filter = filter != EventFilter::default();
    match (status, group.is_empty()) {
        (Scheduled, true) if !has_filter => {
            return Ok(scheduled(cx.call(ListScheduled { topic, limit, page }).await?, query.encoding));
        }
        (Scheduled, false) => {
            return Err(Problem::invalid("group", "a scheduled event is in no group yet; give a `state`"));
        }
        (Cancelled, _) => return Err(Problem::invalid("state", "cancelled events cannot be listed")),
        (Buffered | Open | Resting | Dead, true) => {
            return Err(Problem::invalid(
                "group",
                format_args!("it is required for the state {}", status.word()),
            ));
        }
        _ => {}
    }
    let listing = ListEvents { topic, status, group: group.clone(), limit, page };
    let page =
        if has_filter { cx.call(SearchEvents { listing, filter }).await? } else { cx.call(listing).await? };
    let encoding = query.encoding.unwrap_or_default();
    let rows = page
        .rows
        .into_iter()
        .map(|row| ListedEvent::of(row.event, row.seq, encoding).with_delivery(&group, row.delivery));
    Ok(Json(EventPage { events: rows.collect(), next_page: next_page(page.next) }))
}

async fn due(cx: Context, query: PageQuery, _: Nothing) -> Result<Json<EventPage>, Problem> {
    Ok(scheduled(
        cx.call(ListDue { limit: limit(query.limit)?, page: query.page.unwrap_or_default() }).await?,
        query.encoding,
    ))
}

async fn find(cx: Context, query: FindQuery, _: Nothing) -> Result<Json<FoundEvents>, Problem> {
    let event =
        EventName { partition_key: query.partition_key.unwrap_or_default(), message_id: query.id.clone() };
    let page = cx.call(FindEvents { event, page: query.page.unwrap_or_default() }).await?;
    let events = page
        .rows
        .into_iter()
        .map(|row| EventFate::of(&query.id, &row.fate).under_key(row.partition_key))
        .collect();
    Ok(Json(FoundEvents { events, next_page: next_page(page.next) }))
}

async fn reschedule(cx: Context, query: IdQuery, input: MoveInput) -> Result<Json<ChangedEvent>, Problem> {
    if input.after.is_none() && input.at.is_none() {
        return Err(Problem::invalid("at", r#"give `in` or `at`; {"in": "0s"} makes the event due now"#));
    }
    let timing =
        Timing { after: input.after, at: input.at.as_ref(), zone: input.zone.as_deref(), is_named: true };
    let call = RescheduleEvents {
        topic: cx.topic(),
        event: query.name(&cx),
        due: Calendar::new(cx.now()).due(timing)?,
    };
    let moved = cx.call(call).await?;
    Ok(Json(ChangedEvent {
        topic: cx.topic(),
        id: cx.path("id"),
        due: Some(DateTime(moved.due_ms)),
        was: None,
    }))
}

async fn cancel(cx: Context, query: CancelQuery, _: Nothing) -> Result<Json<ChangedEvent>, Problem> {
    let event = IdQuery { partition_key: query.partition_key }.name(&cx);
    let was = match query.only.unwrap_or(CancelOnly::Unfinished) {
        CancelOnly::Scheduled => {
            cx.call(CancelEvents { topic: cx.topic(), event }).await?;
            CancelledState::Scheduled
        }
        CancelOnly::Unfinished => match cx.call(CancelUnfinished { topic: cx.topic(), event }).await? {
            Cancelled { running: 1.., .. } => CancelledState::Running,
            Cancelled { waiting: 1.., .. } => CancelledState::Waiting,
            Cancelled { .. } => CancelledState::Scheduled,
        },
    };
    Ok(Json(ChangedEvent { topic: cx.topic(), id: cx.path("id"), due: None, was: Some(was) }))
}

async fn cancel_matching(cx: Context, _: Nothing, input: CancelInput) -> Result<Json<CancelCounts>, Problem> {
    let CancelInput { key, flow, meta, due_from, due_before, zone, all, dry_run } = input;
    let meta = meta.into_iter().flatten().collect();
    let filter = Criteria { key, flow, meta, due_from, due_before, zone }.into_filter(&cx)?;
    let all = all == Some(true);
    if all != (filter == EventFilter::default()) {
        let why =
            "either select events by `key`, `flow`, `meta`, `due_from` or `due_before`, or set `all` to true";
        return Err(Problem::invalid("all", why));
    }
    let mut items =
        cx.stream(CancelMatching { topic: cx.topic(), filter, all, dry_run: dry_run == Some(true) });
    let mut counts = CancelCounts::default();
    while let Some(item) = items.next().await {
        let Item::Cancelling(progress) = item? else { return Err(Problem::unexpected()) };
        cx.release_items();
        counts = CancelCounts::of(progress);
        cx.progress().set(serde_json::json!(counts));
    }
    Ok(Json(counts))
}

impl CancelCounts {
    fn of(CancelProgress { scanned, matched, cancelled }: CancelProgress) -> Self {
        Self {
            scanned: Count(scanned),
            matched: Count(matched),
            cancelled: Count(cancelled.count()),
            scheduled: Count(cancelled.scheduled),
            waiting: Count(cancelled.waiting),
            running: Count(cancelled.running),
        }
    }
}

impl Criteria {
    fn into_filter(self, cx: &Context) -> Result<EventFilter, Problem> {
        // The broker reads an empty text as no condition, so an unset variable would widen a cancel.
        for (field, text) in [("key", &self.key), ("flow", &self.flow)] {
            if text.as_deref() == Some("") {
                return Err(Problem::invalid(field, "it is empty; give one, or leave it out"));
            }
        }
        let mut calendar = Calendar::new(cx.now());
        let zone = self.zone.as_deref();
        Ok(EventFilter {
            key: self.key.unwrap_or_default(),
            flow: self.flow.unwrap_or_default(),
            meta: self.meta,
            due_from_ms: calendar.ms("due_from", self.due_from.as_ref(), zone)?,
            due_before_ms: calendar.ms("due_before", self.due_before.as_ref(), zone)?,
        })
    }
}

impl IdQuery {
    pub(super) fn name(self, cx: &Context) -> EventName {
        EventName { partition_key: self.partition_key.unwrap_or_default(), message_id: cx.path("id") }
    }
}

fn read_pair(pair: &str) -> Result<(String, String), Problem> {
    let invalid = || Problem::invalid("meta", format_args!("{pair:?} is not a pair; write NAME=VALUE"));
    let (name, value) = pair.split_once('=').ok_or_else(invalid)?;
    Ok((name.to_owned(), value.to_owned()))
}

fn scheduled(page: Page<StoredEvent>, encoding: Option<Encoding>) -> Json<EventPage> {
    let events =
        page.rows.into_iter().map(|event| ListedEvent::of(event, None, encoding.unwrap_or_default()));
    Json(EventPage { events: events.collect(), next_page: next_page(page.next) })
}
