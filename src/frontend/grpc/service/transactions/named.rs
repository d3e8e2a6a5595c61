//! ChronosDB's `TransactionService`, and the publishes and acknowledgements that name a transaction.
//!
//! A refusal in a response comes from a partition, which then prevents the commit. An invalid request
//! reaches no partition, so it fails as a whole, with a gRPC status.

use chronon_db::events::{EventData, Settled};
use tonic::{Request, Response, Status};

use crate::grpc::service::{Api, status};
use crate::shared::convert;
use crate::shared::timestamps::now_ms;
use crate::shared::transactions::metadata::{checked_id, timeout};
use crate::shared::transactions::parts::{acknowledgement, decode_all};
use chronon_broker::api::{
    Acknowledgement, BeginTransaction, EndTransaction, Fault, Refused, Stage, Transact, TransactionEnd,
};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::transaction_service_server::TransactionService;

#[tonic::async_trait]
impl TransactionService for Api {
    async fn begin_transaction(
        &self,
        request: Request<pb::BeginTransactionRequest>,
    ) -> Result<Response<pb::BeginTransactionResponse>, Status> {
        let begun = async {
            let timeout = timeout(request.metadata())?;
            self.call(BeginTransaction { id: checked_id(request.into_inner().transaction_id)?, timeout })
                .await
        };
        let (success, error) = outcome(begun.await)?;
        let created_ts = if success { now_ms() } else { 0 };
        Ok(Response::new(pb::BeginTransactionResponse { success, error, created_ts }))
    }

    async fn prepare_transaction(
        &self,
        request: Request<pb::PrepareTransactionRequest>,
    ) -> Result<Response<pb::PrepareTransactionResponse>, Status> {
        let (success, error) =
            outcome(self.end(request.into_inner().transaction_id, TransactionEnd::Prepare).await)?;
        Ok(Response::new(pb::PrepareTransactionResponse { success, error, vote: success }))
    }

    async fn commit_transaction(
        &self,
        request: Request<pb::CommitTransactionRequest>,
    ) -> Result<Response<pb::CommitTransactionResponse>, Status> {
        let (success, error) =
            outcome(self.end(request.into_inner().transaction_id, TransactionEnd::Commit).await)?;
        Ok(Response::new(pb::CommitTransactionResponse { success, error }))
    }

    async fn abort_transaction(
        &self,
        request: Request<pb::AbortTransactionRequest>,
    ) -> Result<Response<pb::AbortTransactionResponse>, Status> {
        let (success, error) =
            outcome(self.end(request.into_inner().transaction_id, TransactionEnd::Abort).await)?;
        Ok(Response::new(pb::AbortTransactionResponse { success, error }))
    }
}

impl Api {
    /// Adds events to a transaction, and returns one response for each.
    pub(in crate::grpc::service) async fn stage_events(
        &self,
        id: String,
        events: Vec<Result<(String, EventData), Refused>>,
    ) -> Result<Vec<pb::PublishResponse>, Status> {
        let events = decode_all("events", events, |event| event).map_err(|error| status(&error))?;
        let staged = self.ask(Stage { id, work: Transact { acks: Vec::new(), events } }).await?;
        Ok(staged.events.into_iter().map(convert::response).collect())
    }

    /// Sends acknowledgements to a transaction at once, and returns a future of their responses.
    pub(in crate::grpc::service) fn stage_acks(
        &self,
        id: String,
        requests: Vec<pb::AckRequest>,
    ) -> impl Future<Output = Result<Vec<pb::AckResponse>, Status>> + use<> {
        let acks: Result<Vec<_>, _> = requests.iter().map(positive).collect();
        let pending = acks.map(|acks| self.begin(Stage { id, work: Transact { acks, events: Vec::new() } }));
        async move {
            let staged = async { pending?.reply().await }.await.map_err(|error| status(&error))?;
            Ok(requests.into_iter().zip(staged.acks).map(ack_response).collect())
        }
    }

    async fn end(&self, id: String, end: TransactionEnd) -> Result<(), Refused> {
        self.call(EndTransaction { id: checked_id(id)?, end }).await
    }
}

fn positive(ack: &pb::AckRequest) -> Result<Acknowledgement, Refused> {
    if ack.result.is_some() || !ack.stack.is_empty() {
        let why =
            "an acknowledgement in a transaction has no result and no stack; publish the result as an event";
        return Err(Refused::invalid(why.to_owned()));
    }
    match (ack.disposition(), ack.success) {
        (pb::Disposition::Ack, _) | (pb::Disposition::Unspecified, true) => acknowledgement(&ack.delivery_id),
        _ => Err(Refused::invalid(
            "a transaction only acknowledges; fail, renew or release a delivery on another stream".to_owned(),
        )),
    }
}

fn ack_response((request, settled): (pb::AckRequest, Settled)) -> pb::AckResponse {
    let (success, error) = match settled {
        Settled::Done => (true, String::new()),
        Settled::Stale { why } => (false, why),
    };
    pb::AckResponse { success, error, delivery_id: request.delivery_id, ..pb::AckResponse::default() }
}

/// Returns `success` and `error` of a response. An unknown outcome is a status, and never `success` false.
fn outcome(result: Result<(), Refused>) -> Result<(bool, String), Status> {
    match result {
        Ok(()) => Ok((true, String::new())),
        Err(Refused::Invalid(Fault { why, .. }) | Refused::NotFound(why)) => Ok((false, why)),
        Err(other) => Err(status(&other)),
    }
}
