//! Acknowledges, renews, fails and releases deliveries. Any node takes any delivery.

use std::collections::BTreeMap;

use chronon_core::events::{Disposition, Settled, Settlement, WHY_BYTES_MAX};
use chronon_core::types::Nanos;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::http::api::context::Context;
use crate::http::api::model::numbers::Count;
use crate::http::api::model::times::{Span, is_zero, short, span_ms};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::delivery_ids::read_delivery_id;
use chronon_broker::api::internal::{Membership, Refused, Settle, WORKER_LEASE_MAX};
use chronon_wire::limits::shorten;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("POST /v1/deliveries/{delivery_id}/ack", "ack", "Report that an event is processed", ack),
        Route::new(
            "POST /v1/deliveries/{delivery_id}/renew",
            "renew",
            "Start the lease of a delivery again",
            renew,
        ),
        Route::new(
            "POST /v1/deliveries/{delivery_id}/fail",
            "fail",
            "Report that an attempt has failed",
            fail,
        ),
        Route::new(
            "POST /v1/deliveries/{delivery_id}/release",
            "release",
            "Give a delivery back unused",
            release,
        ),
        Route::new("POST /v1/settlements", "settle", "Settle several deliveries", settle_batch),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FailInput {
    /// The cause, for the event's history. It is cut to 512 bytes.
    reason: Option<String>,
    /// The time until the next attempt. The default is the group's backoff.
    retry_in: Option<Span>,
    /// True to make the event a dead letter now.
    give_up: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SettlementsInput {
    #[schema(max_items = 1000)]
    settlements: Vec<SettlementInput>,
}

/// One settlement. Only `fail` takes the further fields, which are those of its own route.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SettlementInput {
    delivery_id: String,
    action: SettlementAction,
    reason: Option<String>,
    retry_in: Option<Span>,
    give_up: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum SettlementAction {
    Ack,
    Renew,
    Fail,
    Release,
}

#[derive(Serialize, ToSchema)]
struct SettlementResults {
    /// One for each settlement, in order.
    results: Vec<SettlementResult>,
}

#[derive(Serialize, ToSchema)]
struct SettlementResult {
    ok: bool,
    /// After a renewal, the group's current lease. If it is shorter than the delivery's, renew within it.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_ms: Option<Count>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Problem>,
}

async fn ack(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    settle_one(&cx, Disposition::Ack).await
}

async fn renew(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    settle_one(&cx, Disposition::InProgress).await
}

async fn release(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    settle_one(&cx, Disposition::Release).await
}

async fn fail(cx: Context, _: Nothing, input: FailInput) -> Result<(), Problem> {
    settle_one(&cx, input.disposition()?).await
}

async fn settle_batch(
    cx: Context,
    _: Nothing,
    input: SettlementsInput,
) -> Result<Json<SettlementResults>, Problem> {
    if input.settlements.len() > SETTLEMENTS_MAX {
        return Err(Problem::new(
            Code::TooLarge,
            format!("a request may have {SETTLEMENTS_MAX} settlements"),
        ));
    }
    let results = settle(&cx, input.settlements.into_iter().map(SettlementInput::decode).collect()).await?;
    let result = |result: Result<Option<Count>, Problem>| match result {
        Ok(lease_ms) => SettlementResult { ok: true, lease_ms, problem: None },
        Err(problem) => SettlementResult { ok: false, lease_ms: None, problem: Some(problem) },
    };
    Ok(Json(SettlementResults { results: results.into_iter().map(result).collect() }))
}

async fn settle_one(cx: &Context, disposition: Disposition) -> Result<(), Problem> {
    settle(cx, vec![decode(&cx.path("delivery_id"), disposition)]).await?.remove(0).map(drop)
}

/// Makes one call for each member. Only a refusal by access control fails the whole request.
/// The result of a renewal has its lease in milliseconds.
async fn settle(
    cx: &Context,
    wanted: Vec<Result<(Membership, Settlement), Problem>>,
) -> Result<Vec<Result<Option<Count>, Problem>>, Problem> {
    let (mut results, mut members) = (Vec::new(), BTreeMap::<_, (Vec<_>, Vec<_>)>::new());
    for (index, one) in wanted.into_iter().enumerate() {
        results.push(one.map(|(membership, settlement)| {
            let (places, settlements) = members.entry(membership).or_default();
            places.push((index, settlement.disposition.clone()));
            settlements.push(settlement);
            None
        }));
    }
    let begin = |(membership, (places, settlements))| (places, cx.begin(Settle { membership, settlements }));
    for (places, pending) in members.into_iter().map(begin).collect::<Vec<(Vec<(usize, Disposition)>, _)>>() {
        match pending.reply().await {
            Ok(done) => {
                for ((index, disposition), settled) in places.into_iter().zip(done.results) {
                    let label = metric_label(&disposition);
                    cx.gateway().metrics.settled(if settled == Settled::Done { label } else { "stale" }, 1);
                    if let Settled::Stale { why } = settled {
                        results[index] = Err(Problem::new(Code::LeaseLost, why));
                    } else if disposition == Disposition::InProgress {
                        results[index] =
                            Ok(done.ack_timeout.map(|lease| Count(span_ms(lease.min(WORKER_LEASE_MAX)))));
                    }
                }
            }
            Err(error @ (Refused::Unauthenticated(_) | Refused::Denied(_))) => return Err(error.into()),
            Err(error) => {
                places.into_iter().for_each(|(index, _)| results[index] = Err(error.clone().into()))
            }
        }
    }
    Ok(results)
}

impl FailInput {
    fn disposition(self) -> Result<Disposition, Problem> {
        let mut why = self.reason.unwrap_or_default();
        shorten(&mut why, WHY_BYTES_MAX);
        let rest = if is_zero(self.retry_in) {
            Some(Nanos::from_nanos(0))
        } else {
            short("retry_in", self.retry_in)?
        };
        match (self.give_up == Some(true), rest) {
            (true, Some(_)) => Err(Problem::invalid("retry_in", "it cannot be combined with `give_up`")),
            (true, None) => Ok(Disposition::Term { why }),
            (false, rest) => Ok(Disposition::Nack { rest, why }),
        }
    }
}

impl SettlementInput {
    fn decode(self) -> Result<(Membership, Settlement), Problem> {
        let Self { delivery_id, action, reason, retry_in, give_up } = self;
        let disposition = match action {
            SettlementAction::Fail => FailInput { reason, retry_in, give_up }.disposition()?,
            _ if reason.is_some() || retry_in.is_some() || give_up.is_some() => {
                return Err(Problem::invalid(
                    "action",
                    "only `fail` takes `reason`, `retry_in` and `give_up`",
                ));
            }
            SettlementAction::Ack => Disposition::Ack,
            SettlementAction::Renew => Disposition::InProgress,
            SettlementAction::Release => Disposition::Release,
        };
        decode(&delivery_id, disposition)
    }
}

fn decode(id: &str, disposition: Disposition) -> Result<(Membership, Settlement), Problem> {
    let malformed = || Problem::invalid("delivery_id", "it is malformed; pass that of a delivery unchanged");
    let read = Some(id).filter(|id| id.len() <= DELIVERY_ID_BYTES_MAX).and_then(read_delivery_id);
    let (membership, grant, attempt) = read.ok_or_else(malformed)?;
    Ok((membership, Settlement { seq: grant.seq, attempt, granted: grant.op, disposition }))
}

fn metric_label(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "ack",
        Disposition::Nack { .. } => "nack",
        Disposition::Term { .. } => "term",
        Disposition::InProgress => "in_progress",
        Disposition::Release => "release",
    }
}

const SETTLEMENTS_MAX: usize = 1000;
const DELIVERY_ID_BYTES_MAX: usize = 1024;
