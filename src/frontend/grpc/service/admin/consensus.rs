//! `ConsensusService`: the protocol, term, leader and replication lag of the consensus groups.

use tonic::{Request, Response, Status};

use crate::grpc::service::Api;
use chronon_broker::api::{ClusterState, ClusterStatus, SelectPartition};
use chronon_wire::proto::ext::consensus_service_server::ConsensusService;
use chronon_wire::proto::ext::{
    DescribeConsensusRequest, DescribeConsensusResponse, GroupConsensus, MemberLag,
};

#[tonic::async_trait]
impl ConsensusService for Api {
    async fn describe(
        &self,
        request: Request<DescribeConsensusRequest>,
    ) -> Result<Response<DescribeConsensusResponse>, Status> {
        let (local, consensus) = self.0.status.get_with_consensus();
        if local.groups.is_empty() && !local.is_running() {
            return Err(Status::unavailable("the node has not recovered yet; retry shortly"));
        }
        let wanted = match request.into_inner().partition_id {
            Some(partition_id) => Some(self.ask(SelectPartition { partition_id }).await?.group.get()),
            None => None,
        };
        let ClusterState { mut groups, protocols, .. } = self.ask(ClusterStatus).await?;
        groups.retain(|(report, _)| wanted.is_none_or(|group| group == report.group));
        let groups = groups.into_iter().map(|(report, kind)| {
            let members = report.members.iter().map(|member| MemberLag {
                node: member.node,
                votes: member.votes,
                lag: report.lag(member.node),
                high_watermark: member.acknowledged,
            });
            GroupConsensus {
                group: report.group,
                kind,
                protocol: protocols
                    .get(&report.group)
                    .unwrap_or(&consensus.protocol(report.group))
                    .to_string(),
                term: report.view,
                leader: report.primary.unwrap_or_default(),
                members: members.collect(),
            }
        });
        Ok(Response::new(DescribeConsensusResponse { groups: groups.collect() }))
    }
}
