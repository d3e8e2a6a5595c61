//! `EffectService`: manages webhook endpoints, and serves pull workers (see `pull.rs`).

use chronon_core::catalog::{CatalogCommand, Endpoint, TOPIC_SCHEME};
use chronon_core::events::{EventsCommand, GroupChange, GroupOptions};
use chronon_core::types::Nanos;
use tonic::{Request, Response, Status};

use super::{Api, convert, status};
use chronon_gateway::signature;
use chronon_gateway::topics::{Partition, Refused};
use chronon_server::allowed::Allowed;
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::effect_service_server::EffectService;
use chronon_wire::proto::ext::endpoint_breaker::State;
use chronon_wire::proto::ext::{
    ClaimRequest, ClaimResponse, CompleteRequest, EndpointBreaker, FailRequest, ListByStateResponse,
    ListEffectsRequest, ListEndpointsRequest, ListEndpointsResponse, RemoveEndpointRequest,
    RemoveEndpointResponse, RenewRequest, ReviveRequest, ReviveResponse, SetEndpointRequest, SettleResponse,
};
use chronon_wire::status::{BreakerReport, EndpointReport};

impl Api {
    /// Returns an endpoint's current definition from the catalog.
    async fn endpoint(&self, topic: &str, name: &str) -> Result<Option<Endpoint>, Refused> {
        let topics = self.0.topics.list().await?;
        let known = topics.iter().find(|known| known.name == topic);
        let mut endpoints = known.into_iter().flat_map(|known| &known.topic.endpoints);
        Ok(endpoints.find(|endpoint| endpoint.name == name).cloned())
    }

    /// Returns true if this node's allow-list excludes the target. Such an endpoint is still
    /// accepted, because nodes are configured one at a time and a backup must restore completely.
    fn forbids(&self, Endpoint { target, .. }: &Endpoint) -> bool {
        !target.starts_with(TOPIC_SCHEME) && !self.0.poster.allows(target)
    }

    /// Applies an endpoint's settings to its consumer group, which may be left over from an earlier
    /// endpoint of the same name.
    async fn alter_group_of(&self, endpoint: &Endpoint, partition: &Partition) -> Result<(), Refused> {
        let GroupOptions { ack_timeout, attempts_max, rest, rest_max, .. } = endpoint.group_options();
        let change = GroupChange {
            ack_timeout: Some(ack_timeout),
            attempts_max: Some(attempts_max),
            rest: Some(rest),
            rest_max: Some(rest_max),
        };
        let (topic, group) = (partition.topic.name.clone(), endpoint.group());
        match self.0.topics.command(partition, &EventsCommand::AlterGroup { topic, group, change }).await {
            Ok(_) | Err(Refused::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

#[tonic::async_trait]
impl EffectService for Api {
    async fn set_endpoint(
        &self,
        request: Request<SetEndpointRequest>,
    ) -> Result<Response<ext::Endpoint>, Status> {
        let SetEndpointRequest { endpoint, secrets } = request.into_inner();
        let set = async {
            let wanted = endpoint.ok_or_else(|| Refused::Invalid("endpoint is required".to_owned()))?;
            let topic = self.0.topics.get(&wanted.topic).await?.name.clone();
            let before = self.endpoint(&topic, &wanted.name).await?;
            let endpoint = read(wanted, secrets, before)?;
            let command = CatalogCommand::SetEndpoint { topic: topic.clone(), endpoint: endpoint.clone() };
            let known = self.0.topics.change(&topic, &command).await?;
            // Create the group now, so that events that become ready before posting starts are not
            // missed.
            for partition in self.0.topics.partitions(&known) {
                self.alter_group_of(&endpoint, &partition).await?;
                let (group, options) = (endpoint.group(), endpoint.group_options());
                let make = EventsCommand::MakeGroup { topic: topic.clone(), group, options };
                self.0.topics.command(&partition, &make).await?;
            }
            Ok(ext::Endpoint { forbidden: self.forbids(&endpoint), ..to_message(&topic, &endpoint) })
        };
        set.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn remove_endpoint(
        &self,
        request: Request<RemoveEndpointRequest>,
    ) -> Result<Response<RemoveEndpointResponse>, Status> {
        let RemoveEndpointRequest { topic, name } = request.into_inner();
        let command = CatalogCommand::RemoveEndpoint { topic: topic.clone(), endpoint: name };
        let removed = self.0.topics.change(&topic, &command).await;
        removed.map(|_| Response::new(RemoveEndpointResponse {})).map_err(|error| status(&error))
    }

    async fn list_endpoints(
        &self,
        request: Request<ListEndpointsRequest>,
    ) -> Result<Response<ListEndpointsResponse>, Status> {
        let topic = request.into_inner().topic;
        let topics = self.0.topics.list().await.map_err(|error| status(&error))?;
        let topics = topics.iter().filter(|known| topic.is_empty() || known.name == topic);
        let statuses = self.0.topics.cluster.statuses().await;
        let said = || {
            statuses.values().flatten().flat_map(|report| report.endpoints.iter().map(|of| (report.node, of)))
        };
        let endpoints = topics.flat_map(|known| {
            known.topic.endpoints.iter().map(|endpoint| {
                let of_it = said().filter(|(_, of)| of.topic == known.name && of.endpoint == endpoint.name);
                let worst = of_it.max_by_key(|(_, of)| (of.breaker, of.failures));
                let breaker = worst.map(|(node, of)| breaker(node, of)).unwrap_or_default();
                ext::Endpoint {
                    breaker: Some(breaker),
                    forbidden: self.forbids(endpoint),
                    ..to_message(&known.name, endpoint)
                }
            })
        });
        Ok(Response::new(ListEndpointsResponse { endpoints: endpoints.collect() }))
    }

    async fn claim(&self, request: Request<ClaimRequest>) -> Result<Response<ClaimResponse>, Status> {
        let claimed = self.claim_for(request.into_inner()).await.map_err(|error| status(&error))?;
        let deliveries = claimed.into_iter().map(convert::delivery).collect();
        Ok(Response::new(ClaimResponse { deliveries }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<SettleResponse>, Status> {
        let RenewRequest { delivery_id } = request.into_inner();
        Ok(self.settle_for_worker(delivery_id, pb::Disposition::InProgress, String::new(), 0).await)
    }

    async fn complete(&self, request: Request<CompleteRequest>) -> Result<Response<SettleResponse>, Status> {
        let CompleteRequest { delivery_id } = request.into_inner();
        Ok(self.settle_for_worker(delivery_id, pb::Disposition::Ack, String::new(), 0).await)
    }

    async fn fail(&self, request: Request<FailRequest>) -> Result<Response<SettleResponse>, Status> {
        let FailRequest { delivery_id, error, give_up, retry_delay_ms } = request.into_inner();
        if give_up && retry_delay_ms > 0 {
            let both = "retry_delay_ms cannot be combined with give_up, which ends all retries";
            return Err(Status::invalid_argument(both));
        }
        let disposition = if give_up { pb::Disposition::Term } else { pb::Disposition::Nack };
        Ok(self.settle_for_worker(delivery_id, disposition, error, retry_delay_ms).await)
    }

    async fn list(
        &self,
        request: Request<ListEffectsRequest>,
    ) -> Result<Response<ListByStateResponse>, Status> {
        let listed = self.list_unended(request.into_inner()).await;
        listed.map(Response::new).map_err(|error| status(&error))
    }

    async fn retry(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        let redrive = |topic, group, letters| EventsCommand::Redrive { topic, group, letters };
        self.revive(request.into_inner(), redrive).await
    }

    async fn abandon(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        let request = request.into_inner();
        if request.letters.is_empty() {
            return Err(Status::invalid_argument("letters is required: list the dead letters to abandon"));
        }
        let discard = |topic, group, letters| EventsCommand::Discard { topic, group, letters };
        self.revive(request, discard).await
    }
}

/// Validates an endpoint. Unset fields keep their values from `before`, or get the defaults.
fn read(wanted: ext::Endpoint, secrets: Vec<String>, before: Option<Endpoint>) -> Result<Endpoint, Refused> {
    if !Allowed::is_target(&wanted.target) && !wanted.target.starts_with(TOPIC_SCHEME) {
        return Err(Refused::Invalid(format!(
            "target {:?} is neither topic:NAME nor an http or https URL with a path, as in https://hooks.example.com/in",
            wanted.target
        )));
    }
    if !secrets.iter().all(|secret| signature::is_secret(secret)) {
        // Do not quote the secret: the error may be logged.
        return Err(Refused::Invalid(
            "invalid secret: it must be `whsec_` followed by the base64 of 24 to 64 bytes".to_owned(),
        ));
    }
    let before = before.unwrap_or_else(default_endpoint);
    let or = |value: u32, before: u32| if value == 0 { before } else { value };
    let ms =
        |value: u32, before: Nanos| if value == 0 { before } else { Nanos::from_millis(u64::from(value)) };
    Ok(Endpoint {
        name: wanted.name,
        target: wanted.target,
        concurrency: or(wanted.concurrency, before.concurrency),
        timeout: ms(wanted.timeout_ms, before.timeout),
        is_ordered: wanted.ordered.unwrap_or(before.is_ordered),
        attempts_max: or(wanted.attempts_max, before.attempts_max),
        rest: ms(wanted.backoff_ms, before.rest),
        rest_max: ms(wanted.backoff_max_ms, before.rest_max),
        secrets: if secrets.is_empty() { before.secrets } else { secrets },
        rate: wanted.rate_per_s.unwrap_or(before.rate),
        failures_max: wanted.breaker_failures.unwrap_or(before.failures_max),
    })
}

/// Returns an endpoint with the default settings.
fn default_endpoint() -> Endpoint {
    Endpoint {
        name: String::new(),
        target: String::new(),
        concurrency: 8,
        timeout: Nanos::from_secs(10),
        is_ordered: false,
        attempts_max: 20,
        rest: Nanos::from_secs(1),
        rest_max: Nanos::from_secs(600),
        secrets: Vec::new(),
        rate: 0,
        failures_max: 5,
    }
}

pub(super) fn to_message(topic: &str, endpoint: &Endpoint) -> ext::Endpoint {
    let ms = |span: Nanos| u32::try_from(span.as_nanos() / 1_000_000).unwrap_or(u32::MAX);
    ext::Endpoint {
        topic: topic.to_owned(),
        name: endpoint.name.clone(),
        target: endpoint.target.clone(),
        concurrency: endpoint.concurrency,
        timeout_ms: ms(endpoint.timeout),
        ordered: Some(endpoint.is_ordered),
        attempts_max: endpoint.attempts_max,
        backoff_ms: ms(endpoint.rest),
        backoff_max_ms: ms(endpoint.rest_max),
        rate_per_s: Some(endpoint.rate),
        breaker_failures: Some(endpoint.failures_max),
        breaker: None,
        forbidden: false,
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
