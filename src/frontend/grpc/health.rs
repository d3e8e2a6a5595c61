//! The standard gRPC health service (`grpc.health.v1`). It reports SERVING while the node is ready
//! and the gateway accepts calls.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use chronon_broker::drain::ServingState;
use chronon_server::broker::BrokerHandle;
use chronon_server::status_cell::StatusCell;

/// Reads the node's status at each call, so that it never lags behind `/readyz`.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    services: BTreeSet<String>,
    status: StatusCell,
    broker: BrokerHandle,
}

impl Health {
    /// Answers for the whole server, whose name is empty, and for each of `services`.
    pub(crate) fn server(
        mut services: BTreeSet<String>,
        status: StatusCell,
        broker: BrokerHandle,
    ) -> HealthServer<Self> {
        services.insert(String::new());
        HealthServer::new(Self { services, status, broker })
    }

    fn of(&self, service: &str) -> ServingStatus {
        if !self.services.contains(service) {
            ServingStatus::ServiceUnknown
        } else if *self.broker.state() == ServingState::Open && self.status.is_ready() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        }
    }

    /// Waits for a status other than `last`. Returns `None` if the gateway shuts down first.
    async fn change(&self, service: &str, last: Option<ServingStatus>) -> Option<ServingStatus> {
        let mut has_ended = false;
        loop {
            let status = self.of(service);
            if Some(status) != last {
                return Some(status);
            }
            if has_ended {
                return None;
            }
            has_ended =
                timeout(POLL_INTERVAL, self.broker.until(|state| *state == ServingState::ShuttingDown))
                    .await
                    .is_ok();
        }
    }
}

#[tonic::async_trait]
impl health_server::Health for Health {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.of(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("service not registered")),
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let start = (self.clone(), request.into_inner().service, None);
        let changes = stream::unfold(start, |(health, service, last)| async move {
            let status = health.change(&service, last).await?;
            Some((Ok(HealthCheckResponse { status: status.into() }), (health, service, Some(status))))
        });
        // The protocol tells clients to watch again after any status but UNIMPLEMENTED.
        let end = stream::once(async { Err(Status::unavailable("this node is shutting down")) });
        Ok(Response::new(changes.chain(end).boxed()))
    }
}

/// The time within which a watcher learns that readiness has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
