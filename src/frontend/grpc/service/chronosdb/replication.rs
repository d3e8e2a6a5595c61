//! ChronosDB's `ReplicationService`. `Sync` streams a partition's retained events, and `Append` is
//! rejected.

use tonic::{Request, Response, Status};

use crate::grpc::service::{Answers, Api, answers};
use crate::shared::convert::{self, signed};
use chronon_broker::api::{Item, SyncPartition};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::replication_service_server::ReplicationService;

#[tonic::async_trait]
impl ReplicationService for Api {
    type SyncStream = Answers<pb::ReplicationSyncResponse>;

    async fn append(
        &self,
        _request: Request<pb::ReplicationAppendRequest>,
    ) -> Result<Response<pb::ReplicationAppendResponse>, Status> {
        let error = "Append is not supported: only a group's primary writes to its log; publish instead";
        Ok(Response::new(pb::ReplicationAppendResponse {
            error: error.to_owned(),
            ..pb::ReplicationAppendResponse::default()
        }))
    }

    async fn sync(
        &self,
        request: Request<pb::ReplicationSyncRequest>,
    ) -> Result<Response<Self::SyncStream>, Status> {
        let pb::ReplicationSyncRequest { partition_id, start_offset, max_bytes } = request.into_inner();
        let from_seq = u64::try_from(start_offset).unwrap_or_default();
        let bytes_max = usize::try_from(max_bytes).ok().filter(|max| *max > 0).unwrap_or(usize::MAX);
        Ok(Response::new(answers(
            self.open(SyncPartition { partition_id, from_seq, bytes_max }).await?,
            |item| {
                let Item::Synced { events, next_seq } = item else { return None };
                Some(pb::ReplicationSyncResponse {
                    success: true,
                    error: String::new(),
                    has_more: !events.is_empty(),
                    events: events.into_iter().map(convert::event).collect(),
                    next_offset: signed(next_seq),
                })
            },
        )))
    }
}
