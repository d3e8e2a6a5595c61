//! Reads the cluster's time, and moves it forward on a development node.

use chronon_text::{TimeZone, format_span};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::api::context::Context;
use crate::http::api::model::times::{DateTime, Span};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::internal::{AdvanceClock, ClusterTime, GetClock};

pub(super) fn routes() -> Vec<Route> {
    let summary =
        "Move the time of a --dev node forward; the answer comes after all that falls due has happened";
    vec![
        Route::new("GET /v1/clock", "getClock", "Read the cluster's time", get),
        Route::new("POST /v1/dev/clock", "advanceClock", summary, advance).job(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct AdvanceInput {
    advance: Span,
    /// The real time that a consumer gets to settle or take its next delivery: 100 ms to 10 minutes. The default is 2 s.
    patience: Option<Span>,
}

/// The cluster's time, as this node knows it.
#[derive(Serialize, ToSchema)]
struct Clock {
    time: DateTime,
    /// The sum of all advances, as a span.
    ahead: String,
    /// True on a node that was started with `--dev`.
    dev: bool,
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Clock>, Problem> {
    Ok(clock(cx.call(GetClock).await?))
}

async fn advance(cx: Context, _: Nothing, input: AdvanceInput) -> Result<Json<Clock>, Problem> {
    let length = |field, span: Span| {
        span.0.length_from(cx.now(), &TimeZone::UTC).map_err(|why| Problem::invalid(field, why))
    };
    let by = length("advance", input.advance)?;
    let patience = input.patience.map(|span| length("patience", span)).transpose()?;
    Ok(clock(cx.call(AdvanceClock { by, patience }).await?))
}

fn clock(ClusterTime { now_ms, ahead, can_advance }: ClusterTime) -> Json<Clock> {
    Json(Clock { time: DateTime(now_ms), ahead: format_span(ahead), dev: can_advance })
}
