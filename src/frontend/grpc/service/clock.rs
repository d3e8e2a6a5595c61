//! `ClockService`: reads the cluster's time, and advances that of a development node.

use std::time::Duration;

use tonic::{Request, Response, Status};

use super::{Api, respond};
use chronon_broker::api::{AdvanceClock, ClusterTime, GetClock};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::clock_service_server::ClockService;

#[tonic::async_trait]
impl ClockService for Api {
    async fn get(&self, _: Request<ext::GetClockRequest>) -> Result<Response<ext::ClusterTime>, Status> {
        respond(self.call(GetClock).await.map(to_message))
    }

    async fn advance(
        &self,
        request: Request<ext::AdvanceClockRequest>,
    ) -> Result<Response<ext::ClusterTime>, Status> {
        let ext::AdvanceClockRequest { by_ms, patience_ms } = request.into_inner();
        let call = AdvanceClock {
            by: Duration::from_millis(by_ms),
            patience: patience_ms.map(Duration::from_millis),
        };
        respond(self.call(call).await.map(to_message))
    }
}

fn to_message(ClusterTime { now_ms, ahead, can_advance }: ClusterTime) -> ext::ClusterTime {
    ext::ClusterTime {
        now_ts: now_ms,
        ahead_ms: u64::try_from(ahead.as_millis()).unwrap_or(u64::MAX),
        can_advance,
    }
}
