//! Reads the cluster's time, resolves a written time, and moves the clock of a development node forward.

use chronon_text::{TimeZone, format_span};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::times::{Calendar, DateTime, Span, Time};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{AdvanceClock, ClusterTime, GetClock};

pub(super) fn routes() -> Vec<Route> {
    let summary =
        "Move the time of a --dev node forward; the answer comes after all that falls due has happened";
    vec![
        Route::new("GET /v1/clock", "getClock", "Read the cluster's time, and resolve a written time", get),
        Route::new("POST /v1/dev/clock", "advanceClock", summary, advance).job(),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ClockQuery {
    /// A time to resolve, as a form does before it acts on it.
    at: Option<Time>,
    /// The zone of `at`, unless that has a zone or an offset of its own.
    zone: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct AdvanceInput {
    advance: Span,
    /// The real time that a consumer gets to settle or take its next delivery: 100 ms to 10 minutes. The default is 2 s.
    patience: Option<Span>,
}

/// The cluster's time, as this node knows it.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Clock {
    time: DateTime,
    /// The sum of all advances, as a span.
    ahead: String,
    /// True on a node that was started with `--dev`.
    dev: bool,
    /// The instant that the parameter `at` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<DateTime>,
}

async fn get(cx: Context, query: ClockQuery, _: Nothing) -> Result<Json<Clock>, Problem> {
    let has_own_zone = query.at.as_ref().is_some_and(|at| !at.0.is_civil());
    let zone = if has_own_zone { None } else { query.zone.as_deref() };
    let at = Calendar::new(cx.now()).ms("at", query.at.as_ref(), zone)?.map(DateTime);
    Ok(Json(Clock { at, ..Clock::of(cx.call(GetClock).await?) }))
}

async fn advance(cx: Context, _: Nothing, input: AdvanceInput) -> Result<Json<Clock>, Problem> {
    let length = |field, span: Span| {
        span.0.length_from(cx.now(), &TimeZone::UTC).map_err(|why| Problem::invalid(field, why))
    };
    let by = length("advance", input.advance)?;
    let patience = input.patience.map(|span| length("patience", span)).transpose()?;
    Ok(Json(Clock::of(cx.call(AdvanceClock { by, patience }).await?)))
}

impl Clock {
    fn of(ClusterTime { now_ms, ahead, can_advance }: ClusterTime) -> Self {
        Self { time: DateTime(now_ms), ahead: format_span(ahead), dev: can_advance, at: None }
    }
}
