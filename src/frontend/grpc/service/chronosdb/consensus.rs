//! ChronosDB's `RaftService`. A VSR group reports its view as the Raft term.

use chronon_core::node::Role;
use chronon_core::types::GroupId;
use tokio_stream::StreamExt as _;
use tonic::{Code, Request, Response, Status};

use crate::grpc::service::admin::cluster::Steps;
use crate::grpc::service::{Api, status};
use crate::shared::convert::signed;
use chronon_broker::api::{Refused, SelectPartition};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::cronos_db::raft_service_server::RaftService;
use chronon_wire::proto::ext::cluster_service_server::ClusterService as _;
use chronon_wire::proto::ext::{AddNodeRequest, RemoveNodeRequest};
use chronon_wire::status::GroupReport;

#[tonic::async_trait]
impl RaftService for Api {
    async fn join(
        &self,
        request: Request<pb::RaftJoinRequest>,
    ) -> Result<Response<pb::RaftJoinResponse>, Status> {
        let pb::RaftJoinRequest { node_id, address } = request.into_inner();
        let added = async {
            let wanted =
                AddNodeRequest { node: node_number(&node_id)?, address, ..AddNodeRequest::default() };
            self.add_node(Request::new(wanted)).await
        };
        let refusal = refusal_of(added.await).await?;
        let first = self.0.config.groups_of("events").first().copied();
        let term = first.and_then(|group| self.group_report(group)).map_or(0, |report| signed(report.view));
        let success = refusal.is_none();
        let error = refusal.unwrap_or_default();
        Ok(Response::new(pb::RaftJoinResponse { success, error, term }))
    }

    async fn leave(
        &self,
        request: Request<pb::RaftLeaveRequest>,
    ) -> Result<Response<pb::RaftLeaveResponse>, Status> {
        let removed = async {
            let node = node_number(&request.into_inner().node_id)?;
            self.remove_node(Request::new(RemoveNodeRequest { node, ..RemoveNodeRequest::default() })).await
        };
        let refusal = refusal_of(removed.await).await?;
        let success = refusal.is_none();
        let error = refusal.unwrap_or_default();
        Ok(Response::new(pb::RaftLeaveResponse { success, error }))
    }

    async fn status(
        &self,
        request: Request<pb::RaftStatusRequest>,
    ) -> Result<Response<pb::RaftStatusResponse>, Status> {
        let asked = async {
            let group = match request.into_inner().partition_id {
                Some(partition_id) => Some(self.call(SelectPartition { partition_id }).await?.group),
                None => self.0.config.groups_of("events").first().copied(),
            };
            let unknown = || {
                if self.0.status.get().is_running() {
                    return Refused::NotFound(
                        "this node holds no replica of the partition; ask one that GetPartition lists"
                            .to_owned(),
                    );
                }
                Refused::Unavailable(
                    "the node has not recovered yet: it is still loading its data after a start; retry \
                 shortly"
                        .to_owned(),
                )
            };
            let report = group.and_then(|group| self.group_report(group)).ok_or_else(unknown)?;
            Ok(raft_status(self.0.config.node.get(), &report))
        };
        asked.await.map(Response::new).map_err(|error: Refused| status(&error))
    }
}

impl Api {
    /// Returns the latest report of the local replica of `group`; `None` until the node has
    /// recovered.
    pub(in crate::grpc::service) fn group_report(&self, group: GroupId) -> Option<GroupReport> {
        self.0.status.get().groups.into_iter().find(|report| report.group == group.get())
    }
}

fn node_number(node_id: &str) -> Result<u64, Status> {
    let why = || format!("node_id is {node_id:?}: a node id must be a whole number from 1");
    node_id.parse().map_err(|_| Status::invalid_argument(why()))
}

/// Waits for the last step. Returns a request error as text for the response, and a cluster error
/// as a gRPC status.
async fn refusal_of(steps: Result<Response<Steps>, Status>) -> Result<Option<String>, Status> {
    let failure = match steps {
        Ok(steps) => steps.into_inner().filter_map(Result::err).next().await,
        Err(failure) => Some(failure),
    };
    let Some(failure) = failure else { return Ok(None) };
    match failure.code() {
        Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition => {
            Ok(Some(failure.message().to_owned()))
        }
        _ => Err(failure),
    }
}

fn raft_status(local: u64, report: &GroupReport) -> pb::RaftStatusResponse {
    let others = report.members.iter().filter(|member| member.node != local);
    pb::RaftStatusResponse {
        node_id: local.to_string(),
        is_leader: report.is(Role::Primary),
        term: signed(report.view),
        peers: others.map(|member| member.node.to_string()).collect(),
        commit_index: signed(report.commit.unwrap_or_default()),
        last_applied: signed(report.applied),
        leader_id: report.primary.map(|node| node.to_string()).unwrap_or_default(),
        group: report.group,
    }
}
