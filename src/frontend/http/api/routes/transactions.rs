//! Acknowledges deliveries and publishes events atomically.

use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::content::Ids;
use crate::http::api::model::event::Receipt;
use crate::http::api::model::inputs::{TransactionEventInput, as_step, timed};
use crate::http::api::model::times::Calendar;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use crate::shared::transactions::parts;
use chronon_broker::api::Transact;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Acknowledge deliveries and publish events, all or none";
    vec![Route::new("POST /v1/transactions", "transact", summary, transact).with_payloads()]
}

/// The work of a transaction, 4.5 MiB at most. If a retry gets `lease_lost`, the earlier request may have
/// committed.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TransactionInput {
    /// The ids of open deliveries.
    #[cfg_attr(test, schema(max_items = 4096))]
    acks: Option<Vec<String>>,
    #[cfg_attr(test, schema(max_items = 4096))]
    events: Option<Vec<TransactionEventInput>>,
}

/// A committed transaction.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TransactionReceipt {
    /// One for each event, in order.
    results: Vec<Receipt>,
}

async fn transact(
    cx: Context,
    _: Nothing,
    input: TransactionInput,
) -> Result<Json<TransactionReceipt>, Problem> {
    let started = Instant::now();
    let mut work = input.decode(Ids::of_list(cx.idempotency_key()), &mut Calendar::new(cx.now()))?;
    cx.trace().add_to_transaction(&mut work);
    let names: Vec<_> =
        work.events.iter().map(|(topic, event)| (topic.clone(), event.name.message_id.clone())).collect();
    let staged = cx.call(work).await?;
    parts::count(&cx.gateway().metrics, &staged, started);
    if let Some((index, why)) = parts::first_stale(&staged) {
        return Err(Problem::new(Code::LeaseLost, why).within("acks", index));
    }
    let receipts = names.into_iter().zip(staged.events).enumerate().map(|(index, ((topic, id), receipt))| {
        Receipt::of(topic, id, receipt).map_err(|problem| problem.within("events", index))
    });
    match receipts.collect::<Result<_, _>>() {
        Ok(results) => Ok(Json(TransactionReceipt { results })),
        Err(problem) if staged.acks.is_empty() => Err(problem),
        // The abort has ended the deliveries.
        Err(problem) => Err(problem.without_retry()),
    }
}

impl TransactionInput {
    fn decode(self, mut ids: Ids, calendar: &mut Calendar) -> Result<Transact, Problem> {
        let mut work = Transact::default();
        for (index, id) in self.acks.iter().flatten().enumerate() {
            work.acks
                .push(parts::acknowledgement(id).map_err(|why| Problem::from(why).within("acks", index))?);
        }
        for (index, mut input) in self.events.into_iter().flatten().enumerate() {
            let event = ids
                .or_new(input.id.take())
                .and_then(|id| input.take_content(id))
                .and_then(|event| timed(event, input.timing(), input.ttl, calendar))
                .and_then(|event| as_step(event, input.step));
            work.events.push((input.topic, event.map_err(|problem| problem.within("events", index))?));
        }
        Ok(work)
    }
}
