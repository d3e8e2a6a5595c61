//! Shows, finds, lists, moves and cancels events.

use std::collections::BTreeMap;

use chronon_core::events::{EventName, EventStatus, EventsError};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::api::context::Context;
use crate::http::api::model::content::{Encoding, Raw};
use crate::http::api::model::event::{Event, ListedEvent, State};
use crate::http::api::model::fate::EventFate;
use crate::http::api::model::paging::{PageQuery, limit, next_page};
use crate::http::api::model::times::{Calendar, DateTime, Span, Time, Timing};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::internal::{
    CancelEvents, FindEvents, InspectEvent, ListDue, ListEvents, ListScheduled, Page, Refused,
    RescheduleEvents, StoredEvent,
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
            "Cancel a scheduled event",
            cancel,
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
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct IdQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GetQuery {
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    /// The default is `scheduled`, which lists by due time. `cancelled` cannot be listed.
    state: Option<State>,
    /// The consumer group whose state counts. `buffered`, `open`, `resting` and `dead` need one.
    group: Option<String>,
    /// The most rows. The default is 100.
    #[schema(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
    /// The `next_page` of the previous response.
    page: Option<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FindQuery {
    id: String,
    /// The meta `partition_key` with which the event was published, if any.
    partition_key: Option<String>,
    /// The `next_page` of the previous response.
    page: Option<String>,
}

/// An event's history, and its content while it is scheduled or retained.
#[derive(Serialize, ToSchema)]
struct EventDetail {
    #[serde(flatten)]
    fate: EventFate,
    ttl: Option<String>,
    key: Option<String>,
    meta: Option<BTreeMap<String, String>>,
    encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    payload: Option<Raw>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    /// Up to 15 further events of this id, such as those that it has replaced.
    others: Vec<EventFate>,
}

/// A page may be short, or even empty, before the last one, whose `next_page` is null.
#[derive(Serialize, ToSchema)]
struct EventPage {
    events: Vec<ListedEvent>,
    next_page: Option<String>,
}

/// The foremost event of the id in each topic that has one.
#[derive(Serialize, ToSchema)]
struct FoundEvents {
    events: Vec<EventFate>,
    next_page: Option<String>,
}

/// The new due time: either `in` or `at`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct MoveInput {
    #[serde(rename = "in")]
    after: Option<Span>,
    at: Option<Time>,
    zone: Option<String>,
}

/// An event after a change.
#[derive(Serialize, ToSchema)]
struct ChangedEvent {
    topic: String,
    id: String,
    /// The new due time, or null for a cancelled event.
    due: Option<DateTime>,
}

async fn get(cx: Context, query: GetQuery, _: Nothing) -> Result<Json<EventDetail>, Problem> {
    let (event, id) = (IdQuery { partition_key: query.partition_key }.name(&cx), cx.path("id"));
    let found = cx.call(InspectEvent { topic: cx.topic(), event }).await?;
    let mut fates = found.fates.iter().map(|fate| EventFate::of(&id, fate));
    let (fate, others) = (fates.next().ok_or_else(Problem::unexpected)?, fates.collect());
    let mut detail = EventDetail {
        fate,
        ttl: None,
        key: None,
        meta: None,
        encoding: None,
        payload: None,
        payload_base64: None,
        others,
    };
    if let Some(stored) = found.event {
        let Event { ttl, key, meta, encoding, payload, payload_base64, .. } =
            Event::of(stored, query.encoding.unwrap_or_default());
        detail = EventDetail {
            ttl,
            key,
            meta: Some(meta),
            encoding: Some(encoding),
            payload,
            payload_base64,
            ..detail
        };
    }
    Ok(Json(detail))
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<EventPage>, Problem> {
    use EventStatus::{Buffered, Cancelled, Dead, Open, Resting, Scheduled};
    let (topic, limit, page) = (cx.topic(), limit(query.limit)?, query.page.unwrap_or_default());
    let (status, group) = (query.state.map_or(Scheduled, |state| state.0), query.group.unwrap_or_default());
    match (status, group.is_empty()) {
        (Scheduled, true) => {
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
    let page = cx.call(ListEvents { topic, status, group: group.clone(), limit, page }).await?;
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
    let events = page.rows.iter().map(|fate| EventFate::of(&query.id, fate)).collect();
    Ok(Json(FoundEvents { events, next_page: next_page(page.next) }))
}

async fn reschedule(cx: Context, query: IdQuery, input: MoveInput) -> Result<Json<ChangedEvent>, Problem> {
    if input.after.is_none() && input.at.is_none() {
        return Err(Problem::invalid("at", r#"give `in` or `at`; {"in": "0s"} makes the event due now"#));
    }
    let timing = Timing { after: input.after, at: input.at.as_ref(), zone: input.zone.as_deref() };
    let call = RescheduleEvents {
        topic: cx.topic(),
        event: query.name(&cx),
        due: Calendar::new(cx.now()).due(timing)?,
    };
    let moved = cx.call(call).await.map_err(unchanged)?;
    Ok(Json(ChangedEvent { topic: cx.topic(), id: cx.path("id"), due: Some(DateTime(moved.due_ms)) }))
}

async fn cancel(cx: Context, query: IdQuery, _: Nothing) -> Result<Json<ChangedEvent>, Problem> {
    cx.call(CancelEvents { topic: cx.topic(), event: query.name(&cx) }).await.map_err(unchanged)?;
    Ok(Json(ChangedEvent { topic: cx.topic(), id: cx.path("id"), due: None }))
}

impl IdQuery {
    pub(super) fn name(self, cx: &Context) -> EventName {
        EventName { partition_key: self.partition_key.unwrap_or_default(), message_id: cx.path("id") }
    }
}

fn scheduled(page: Page<StoredEvent>, encoding: Option<Encoding>) -> Json<EventPage> {
    let events =
        page.rows.into_iter().map(|event| ListedEvent::of(event, None, encoding.unwrap_or_default()));
    Json(EventPage { events: events.collect(), next_page: next_page(page.next) })
}

/// Tells a change that has come too late from an invalid one. The broker has only a text for it.
fn unchanged(refused: Refused) -> Problem {
    match refused {
        Refused::Invalid(why) if why.starts_with(&EventsError::NotScheduled(String::new()).to_string()) => {
            Problem::new(Code::NotScheduled, why)
        }
        other => other.into(),
    }
}
