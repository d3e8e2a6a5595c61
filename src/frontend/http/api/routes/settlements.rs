//! Acknowledges, renews, fails and releases deliveries. Any node takes any delivery.

use std::collections::BTreeMap;

use chronon_core::types::{Blob, Nanos};
use chronon_db::events::{Disposition, Settled, Settlement, WHY_BYTES_MAX};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::{Raw, present};
use crate::http::api::model::numbers::Count;
use crate::http::api::model::outcome::read_result;
use crate::http::api::model::times::{Span, is_zero, short, span_ms};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::delivery_ids::read_delivery_id;
use chronon_broker::api::{AttemptReport, Membership, Refused, Settle, Settlements, WORKER_LEASE_MAX};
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
            "Give a delivery back without using an attempt",
            release,
        ),
        Route::new("POST /v1/settlements", "settle", "Settle several deliveries", settle_batch),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct AckInput {
    /// A string or any other JSON value, of at most 64 KiB. The event's outcome shows it.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    result: Option<Raw>,
    /// A binary result, instead of `result`.
    result_base64: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct FailInput {
    /// The cause, for the event's history. It is cut to 512 bytes.
    reason: Option<String>,
    /// The time until the next attempt. The default is the group's backoff.
    retry_in: Option<Span>,
    /// True to make the event a dead letter now.
    give_up: Option<bool>,
    /// The stack trace, for the event's outcome. It is cut to 8 KiB.
    stack: Option<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct ReleaseInput {
    /// The time for which the event is put off. By default, any member may get it at once.
    retry_in: Option<Span>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SettlementsInput {
    #[cfg_attr(test, schema(max_items = 1000))]
    settlements: Vec<SettlementInput>,
}

/// One settlement. `ack`, `fail` and `release` take the further fields of their own routes.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SettlementInput {
    delivery_id: String,
    action: SettlementAction,
    reason: Option<String>,
    retry_in: Option<Span>,
    give_up: Option<bool>,
    stack: Option<String>,
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    result: Option<Raw>,
    result_base64: Option<String>,
}

#[derive(Eq, PartialEq, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum SettlementAction {
    Ack,
    Renew,
    Fail,
    Release,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct SettlementResults {
    /// One for each settlement, in order.
    results: Vec<SettlementResult>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct SettlementResult {
    ok: bool,
    /// After a renewal, the group's current lease. If it is shorter than the delivery's, renew within it.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_ms: Option<Count>,
    /// True if it has taken effect without its result or stack trace, because the cluster's upgrade is not complete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    report_lost: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Problem>,
}

/// A decoded settlement.
struct Wanted {
    disposition: Disposition,
    result: Option<Blob>,
    stack: String,
}

/// A settlement that has taken effect.
#[derive(Default)]
struct Done {
    /// The lease after a renewal.
    lease_ms: Option<Count>,
}

/// The settlements of one member.
#[derive(Default)]
struct Batch {
    places: Vec<Place>,
    settlements: Vec<Settlement>,
    reports: Vec<AttemptReport>,
}

/// The facts of one settlement from which the handler builds its answer.
struct Place {
    /// Its index in the request.
    index: usize,
    seq: u64,
    disposition: Disposition,
}

async fn ack(cx: Context, _: Nothing, input: AckInput) -> Result<(), Problem> {
    settle_one(&cx, input.decode()?).await
}

async fn renew(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    settle_one(&cx, Wanted::plain(Disposition::InProgress)).await
}

async fn release(cx: Context, _: Nothing, input: ReleaseInput) -> Result<(), Problem> {
    settle_one(&cx, input.decode()?).await
}

async fn fail(cx: Context, _: Nothing, input: FailInput) -> Result<(), Problem> {
    settle_one(&cx, input.decode()?).await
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
    let result = |result: Result<Done, Problem>| match result {
        Ok(Done { lease_ms }) => SettlementResult { ok: true, lease_ms, report_lost: false, problem: None },
        Err(problem) => {
            SettlementResult { ok: false, lease_ms: None, report_lost: false, problem: Some(problem) }
        }
    };
    Ok(Json(SettlementResults { results: results.into_iter().map(result).collect() }))
}

async fn settle_one(cx: &Context, wanted: Wanted) -> Result<(), Problem> {
    settle(cx, vec![Ok((cx.path("delivery_id"), wanted))]).await?.remove(0).map(drop)
}

/// Settles deliveries by their ids, with one call for each member. Only a refusal by access control fails the whole
/// request.
async fn settle(
    cx: &Context,
    requests: Vec<Result<(String, Wanted), Problem>>,
) -> Result<Vec<Result<Done, Problem>>, Problem> {
    let mut results = Vec::new();
    let mut batches = BTreeMap::new();
    for (index, request) in requests.into_iter().enumerate() {
        let added = request.and_then(|(id, wanted)| add(&mut batches, index, &id, wanted));
        results.push(added.map(|()| Done::default()));
    }
    let begin = |(membership, Batch { places, settlements, reports })| {
        (places, cx.begin(Settle { membership, settlements, reports }))
    };
    for (places, pending) in Vec::from_iter(batches.into_iter().map(begin)) {
        match pending.reply().await {
            Ok(answer) => {
                for (place, settled) in places.iter().zip(&answer.results) {
                    let label = metric_label(&place.disposition);
                    cx.gateway().metrics.settled(if *settled == Settled::Done { label } else { "stale" }, 1);
                    results[place.index] = place.result(settled, &answer);
                }
            }
            Err(error @ (Refused::Unauthenticated(_) | Refused::Denied(_))) => return Err(error.into()),
            Err(error) => places.iter().for_each(|place| results[place.index] = Err(error.clone().into())),
        }
    }
    Ok(results)
}

/// Adds a settlement to the batch of its member.
fn add(
    batches: &mut BTreeMap<Membership, Batch>,
    index: usize,
    id: &str,
    wanted: Wanted,
) -> Result<(), Problem> {
    let malformed = || Problem::invalid("delivery_id", "it is malformed; pass that of a delivery unchanged");
    let read = Some(id).filter(|id| id.len() <= DELIVERY_ID_BYTES_MAX).and_then(read_delivery_id);
    let (membership, grant, attempt) = read.ok_or_else(malformed)?;
    let Wanted { disposition, result, stack } = wanted;
    let batch = batches.entry(membership).or_default();
    if result.is_some() || !stack.is_empty() {
        let index = u32::try_from(batch.settlements.len()).expect("a request has few settlements");
        batch.reports.push(AttemptReport { index, trace: stack, result });
    }
    batch.places.push(Place { index, seq: grant.seq, disposition: disposition.clone() });
    batch.settlements.push(Settlement { seq: grant.seq, attempt, granted: grant.op, disposition });
    Ok(())
}

impl Wanted {
    fn plain(disposition: Disposition) -> Self {
        Self { disposition, result: None, stack: String::new() }
    }
}

impl Place {
    fn result(&self, settled: &Settled, answer: &Settlements) -> Result<Done, Problem> {
        if let Settled::Stale { why } = settled {
            let is_cancelled = answer.cancelled.contains(&self.seq);
            return Err(if is_cancelled { Problem::cancelled() } else { Problem::new(Code::LeaseLost, why) });
        }
        let lease = answer.ack_timeout.filter(|_| self.disposition == Disposition::InProgress);
        Ok(Done { lease_ms: lease.map(|lease| Count(span_ms(lease.min(WORKER_LEASE_MAX)))) })
    }
}

impl AckInput {
    fn decode(self) -> Result<Wanted, Problem> {
        Ok(Wanted {
            result: read_result(self.result, self.result_base64)?,
            ..Wanted::plain(Disposition::Ack)
        })
    }
}

impl FailInput {
    fn decode(self) -> Result<Wanted, Problem> {
        let mut why = self.reason.unwrap_or_default();
        shorten(&mut why, WHY_BYTES_MAX);
        let rest = if is_zero(self.retry_in) {
            Some(Nanos::from_nanos(0))
        } else {
            short("retry_in", self.retry_in)?
        };
        let disposition = match (self.give_up == Some(true), rest) {
            (true, Some(_)) => {
                return Err(Problem::invalid("retry_in", "it cannot be combined with `give_up`"));
            }
            (true, None) => Disposition::Term { why },
            (false, rest) => Disposition::Nack { rest, why },
        };
        Ok(Wanted { disposition, result: None, stack: self.stack.unwrap_or_default() })
    }
}

impl ReleaseInput {
    fn decode(self) -> Result<Wanted, Problem> {
        let wait = if is_zero(self.retry_in) { None } else { short("retry_in", self.retry_in)? };
        Ok(Wanted::plain(wait.map_or(Disposition::Release, |wait| Disposition::Postpone { wait })))
    }
}

impl SettlementInput {
    fn decode(self) -> Result<(String, Wanted), Problem> {
        let Self { delivery_id, action, reason, retry_in, give_up, stack, result, result_base64 } = self;
        let has_failure = reason.is_some() || give_up.is_some() || stack.is_some();
        if has_failure && action != SettlementAction::Fail {
            let why = "only `fail` takes `reason`, `give_up` and `stack`";
            return Err(Problem::invalid("action", why));
        }
        if retry_in.is_some() && !matches!(action, SettlementAction::Fail | SettlementAction::Release) {
            return Err(Problem::invalid("action", "only `fail` and `release` take `retry_in`"));
        }
        if (result.is_some() || result_base64.is_some()) && action != SettlementAction::Ack {
            return Err(Problem::invalid("action", "only `ack` takes `result` and `result_base64`"));
        }
        let wanted = match action {
            SettlementAction::Ack => AckInput { result, result_base64 }.decode()?,
            SettlementAction::Fail => FailInput { reason, retry_in, give_up, stack }.decode()?,
            SettlementAction::Renew => Wanted::plain(Disposition::InProgress),
            SettlementAction::Release => ReleaseInput { retry_in }.decode()?,
        };
        Ok((delivery_id, wanted))
    }
}

fn metric_label(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "ack",
        Disposition::Nack { .. } => "nack",
        Disposition::Term { .. } => "term",
        Disposition::InProgress => "in_progress",
        Disposition::Release | Disposition::Postpone { .. } => "release",
    }
}

const SETTLEMENTS_MAX: usize = 1000;
const DELIVERY_ID_BYTES_MAX: usize = 1024;
