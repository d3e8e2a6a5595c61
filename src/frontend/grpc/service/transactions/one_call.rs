//! `TransactService`: acknowledges deliveries and publishes events in one call, and lists prepared
//! transactions.

use std::time::Instant;

use chronon_db::events::{Published, Refusal};
use tonic::{Request, Response, Status};

use crate::grpc::pages::Pager;
use crate::grpc::service::{Api, status};
use crate::shared::convert;
use crate::shared::timestamps::now_ms;
use crate::shared::trace_headers::TraceHeaders;
use crate::shared::transactions::parts::{self, decode_all};
use chronon_broker::api::{ListPrepared, Refused, Staged, Transact, error_text};
use chronon_wire::proto::ext::transact_service_server::TransactService;
use chronon_wire::proto::ext::{
    ListPreparedRequest, PreparedTransaction, PreparedTransactions, TransactRequest, TransactResponse,
};

#[tonic::async_trait]
impl TransactService for Api {
    async fn transact(
        &self,
        request: Request<TransactRequest>,
    ) -> Result<Response<TransactResponse>, Status> {
        let started = Instant::now();
        let trace = TraceHeaders::of(request.metadata().as_ref());
        let mut work = decode(request.into_inner()).map_err(|error| status(&error))?;
        trace.add_to_transaction(&mut work);
        let staged = self.ask(work).await?;
        parts::count(&self.0.metrics, &staged, started);
        check_committed(&staged)?;
        Ok(Response::new(TransactResponse {
            results: staged.events.into_iter().map(convert::response).collect(),
        }))
    }

    async fn list_prepared(
        &self,
        request: Request<ListPreparedRequest>,
    ) -> Result<Response<PreparedTransactions>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let transactions = self.ask(ListPrepared).await?;
        let page = pager.cut(transactions.into_iter().map(|prepared| {
            let owner = prepared.owner.unwrap_or_default();
            (prepared.number, PreparedTransaction { transaction_id: prepared.id, owner })
        }));
        Ok(Response::new(PreparedTransactions { transactions: page.rows, next_page: page.next }))
    }
}

fn decode(TransactRequest { acks, events }: TransactRequest) -> Result<Transact, Refused> {
    let now_ms = now_ms();
    Ok(Transact {
        acks: decode_all("acks", acks.iter().map(String::as_str), parts::acknowledgement)?,
        events: decode_all("events", events, |event| convert::published(Some(event), false, now_ms))?,
    })
}

fn check_committed(staged: &Staged) -> Result<(), Status> {
    if let Some((index, why)) = parts::first_stale(staged) {
        return Err(Status::failed_precondition(format!("acks[{index}]: {why}")));
    }
    for (index, receipt) in staged.events.iter().enumerate() {
        let Published::Refused(refusal) = &receipt.published else { continue };
        let why = format!("events[{index}]: {}", error_text::of_refusal(refusal));
        // The abort has ended the deliveries, so only a request without any can succeed later.
        let may_retry = staged.acks.is_empty() && *refusal == Refusal::IdInTransaction;
        return Err(if may_retry { Status::aborted(why) } else { Status::invalid_argument(why) });
    }
    Ok(())
}
