//! `ClusterService`: cluster status, leadership transfer, membership changes, backup and restore.

use std::time::Duration;

use chronon_core::types::{GroupId, NodeId};
use chronon_server::net::peer_resolver::Place;
use futures_util::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use crate::grpc::service::{Answers, Api, results, status, wrong_item};
use chronon_broker::api::{ChangeNodes, ClusterStatus, Fault, Item, NodeChange, Refused, TransferLeader};
use chronon_wire::proto::ext::cluster_service_server::ClusterService;
use chronon_wire::proto::ext::{
    AddNodeRequest, BackupRecord, BackupRequest, ClusterStatusRequest, ClusterStatusResponse, ConsensusGroup,
    ConsensusMember, MembershipStep, RemoveNodeRequest, RestoreResponse, TransferLeaderRequest,
    TransferLeaderResponse,
};
use chronon_wire::status::GroupReport;

#[tonic::async_trait]
impl ClusterService for Api {
    type AddNodeStream = Steps;
    type RemoveNodeStream = Steps;
    type BackupStream = Answers<BackupRecord>;

    async fn status(
        &self,
        _request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        let state = self.ask(ClusterStatus).await?;
        Ok(Response::new(ClusterStatusResponse {
            groups: state.groups.iter().map(|(report, kind)| consensus_group(report, kind)).collect(),
            silent_nodes: state.silent.iter().map(|node| node.get()).collect(),
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let TransferLeaderRequest { group, node } = request.into_inner();
        let answer =
            match self.call(TransferLeader { group: GroupId::new(group), to: NodeId::new(node) }).await {
                Ok(()) => TransferLeaderResponse { success: true, error: String::new() },
                Err(Refused::Invalid(Fault { why: error, .. }) | Refused::NotFound(error)) => {
                    TransferLeaderResponse { success: false, error }
                }
                Err(other) => return Err(status(&other)),
            };
        Ok(Response::new(answer))
    }

    async fn add_node(
        &self,
        request: Request<AddNodeRequest>,
    ) -> Result<Response<Self::AddNodeStream>, Status> {
        let AddNodeRequest { node, address, learner, replaces, patience_ms } = request.into_inner();
        let node = node_id("node", node)?;
        let parsed: Result<Place, _> = address.parse();
        parsed.map_err(|_| {
            Status::invalid_argument(format!(
                "address is {address:?}: it must be IP:PORT or HOST:PORT, as in 10.0.0.4:9200"
            ))
        })?;
        let request = match replaces {
            0 => NodeChange::Join { node, address, votes: !learner },
            _ if learner => {
                return Err(Status::invalid_argument(
                    "a learner cannot replace a voter; set either learner or replaces",
                ));
            }
            voter if voter == node.get() => {
                return Err(Status::invalid_argument(
                    "a node cannot replace itself; give the new node a different id",
                ));
            }
            voter => NodeChange::Replace { node: node_id("replaces", voter)?, by: node, address },
        };
        Ok(Response::new(self.steps(request, patience_ms)))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> Result<Response<Self::RemoveNodeStream>, Status> {
        let RemoveNodeRequest { node, patience_ms } = request.into_inner();
        let request = NodeChange::Leave { node: node_id("node", node)? };
        Ok(Response::new(self.steps(request, patience_ms)))
    }

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        self.back_up(request.into_inner()).await
    }

    async fn restore(
        &self,
        request: Request<Streaming<BackupRecord>>,
    ) -> Result<Response<RestoreResponse>, Status> {
        self.restore_all(request.into_inner()).await
    }
}

pub(in crate::grpc::service) type Steps = Answers<MembershipStep>;

impl Api {
    fn steps(&self, request: NodeChange, patience_ms: u32) -> Steps {
        let timeout = match patience_ms {
            0 => CHANGE_TIMEOUT,
            ms => Duration::from_millis(u64::from(ms)),
        };
        let steps = results(self.stream(ChangeNodes { change: request, timeout })).map(|item| match item {
            Ok(Item::MembershipStep(step)) => Ok(MembershipStep {
                group: step.group.get(),
                change: step.change.to_string(),
                done: step.waits_for.is_none(),
                waits_for: step.waits_for.unwrap_or_default(),
            }),
            Ok(_) => Err(wrong_item()),
            Err(Refused::Invalid(fault)) => Err(Status::failed_precondition(fault.why)),
            Err(other) => Err(status(&other)),
        });
        steps.boxed()
    }
}

fn node_id(what: &str, node: u64) -> Result<NodeId, Status> {
    let refused =
        || Status::invalid_argument(format!("{what} is {node}: a node id must be a whole number from 1"));
    (node > 0).then(|| NodeId::new(node)).ok_or_else(refused)
}

fn consensus_group(known: &GroupReport, kind: &str) -> ConsensusGroup {
    let members = known.members.iter().map(|member| ConsensusMember {
        node: member.node,
        votes: member.votes,
        acknowledged: member.acknowledged,
    });
    ConsensusGroup {
        group: known.group,
        kind: kind.to_owned(),
        leader: known.primary.unwrap_or_default(),
        view: known.view,
        commit_index: known.commit.unwrap_or_default(),
        members: members.collect(),
    }
}

/// The default timeout of one membership change, which includes the time for a new node to catch
/// up.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);
