//! `EffectService`: manages webhook endpoints, and serves pull workers (see `pull.rs`).

use chronon_db::catalog::Endpoint;
use tonic::{Request, Response, Status};

use super::{Api, given, pull, respond, status};
use crate::grpc::pages::Pager;
use crate::shared::convert;
use crate::shared::settings::{read_endpoint, write_endpoint};
use chronon_broker::api::{EndpointState, ListEndpoints, RemoveEndpoint, Resolution, SetEndpoint};
use chronon_wire::proto::ext::effect_service_server::EffectService;
use chronon_wire::proto::ext::endpoint_breaker::State;
use chronon_wire::proto::ext::{
    ClaimRequest, ClaimResponse, CompleteRequest, EndpointBreaker, FailRequest, ListByStateResponse,
    ListEffectsRequest, ListEndpointsRequest, ListEndpointsResponse, RemoveEndpointRequest,
    RemoveEndpointResponse, RenewRequest, ReviveRequest, ReviveResponse, SetEndpointRequest, SettleResponse,
};
use chronon_wire::proto::{cronos_db as pb, ext};
use chronon_wire::status::{BreakerReport, EndpointReport};

impl Api {
    /// Describes an endpoint. One that this node's allow-list excludes is still accepted, because
    /// nodes are configured one at a time and a backup must restore completely.
    pub(super) fn endpoint_message(&self, topic: String, endpoint: &Endpoint) -> ext::Endpoint {
        let forbidden =
            endpoint.topic().or(endpoint.origin()).is_none() && !self.0.poster.allows(&endpoint.target);
        ext::Endpoint { forbidden, ..write_endpoint(SetEndpoint::to(topic, endpoint)) }
    }

    pub(super) fn state_message(
        &self,
        EndpointState { topic, endpoint, breaker: worst }: &EndpointState,
    ) -> ext::Endpoint {
        ext::Endpoint {
            breaker: Some(worst.as_ref().map(|(node, report)| breaker(*node, report)).unwrap_or_default()),
            ..self.endpoint_message(topic.clone(), endpoint)
        }
    }
}

#[tonic::async_trait]
impl EffectService for Api {
    async fn set_endpoint(
        &self,
        request: Request<SetEndpointRequest>,
    ) -> Result<Response<ext::Endpoint>, Status> {
        let call = read_endpoint(request.into_inner()).map_err(|error| status(&error))?;
        let topic = call.topic.clone();
        Ok(Response::new(self.endpoint_message(topic, &self.ask(call).await?)))
    }

    async fn remove_endpoint(
        &self,
        request: Request<RemoveEndpointRequest>,
    ) -> Result<Response<RemoveEndpointResponse>, Status> {
        let RemoveEndpointRequest { topic, name } = request.into_inner();
        respond(self.call(RemoveEndpoint { topic, name }).await.map(|()| RemoveEndpointResponse {}))
    }

    async fn list_endpoints(
        &self,
        request: Request<ListEndpointsRequest>,
    ) -> Result<Response<ListEndpointsResponse>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let states = self.ask(ListEndpoints { topic: given(wanted.topic) }).await?;
        let page = pager.cut(states.iter().map(|state| {
            let key = (state.topic.clone(), state.endpoint.name.clone());
            (key, self.state_message(state))
        }));
        Ok(Response::new(ListEndpointsResponse { endpoints: page.rows, next_page: page.next }))
    }

    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<ClaimResponse>, Status> {
        let claimed = self.ask(pull::claim_call(request.into_inner())).await?;
        let deliveries = claimed.by_priority().into_iter().map(convert::delivery).collect();
        Ok(Response::new(ClaimResponse { deliveries }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<SettleResponse>, Status> {
        let RenewRequest { delivery_id } = request.into_inner();
        let ack = pb::AckRequest { delivery_id, ..pb::AckRequest::default() };
        self.settle_for_worker(pb::Disposition::InProgress, ack).await
    }

    async fn complete(&self, request: Request<CompleteRequest>) -> Result<Response<SettleResponse>, Status> {
        let CompleteRequest { delivery_id, result } = request.into_inner();
        let ack = pb::AckRequest { delivery_id, result, ..pb::AckRequest::default() };
        self.settle_for_worker(pb::Disposition::Ack, ack).await
    }

    async fn fail(&self, request: Request<FailRequest>) -> Result<Response<SettleResponse>, Status> {
        let FailRequest { delivery_id, error, give_up, retry_delay_ms, stack } = request.into_inner();
        if give_up && retry_delay_ms > 0 {
            let both = "retry_delay_ms cannot be combined with give_up, which ends all retries";
            return Err(Status::invalid_argument(both));
        }
        let disposition = if give_up { pb::Disposition::Term } else { pb::Disposition::Nack };
        let retry_delay_ms = retry_delay_ms.into();
        let ack = pb::AckRequest { delivery_id, error, retry_delay_ms, stack, ..pb::AckRequest::default() };
        self.settle_for_worker(disposition, ack).await
    }

    async fn list(
        &self,
        request: Request<ListEffectsRequest>,
    ) -> Result<Response<ListByStateResponse>, Status> {
        let listed = self.list_unended(request.into_inner()).await;
        listed.map(Response::new).map_err(|error| status(&error))
    }

    async fn retry(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        respond(self.resolve_dead(request.into_inner(), Resolution::Redrive).await)
    }

    async fn abandon(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        respond(self.resolve_dead(request.into_inner(), Resolution::Discard).await)
    }
}

fn breaker(node: u64, said: &EndpointReport) -> EndpointBreaker {
    let (state, open_ms) = match said.breaker {
        BreakerReport::Closed => (State::Closed, 0),
        BreakerReport::HalfOpen => (State::HalfOpen, 0),
        BreakerReport::Open { ms } => (State::Open, ms),
    };
    EndpointBreaker { state: state.into(), node, failures: said.failures, open_ms }
}
