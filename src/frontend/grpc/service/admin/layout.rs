//! `LayoutService`: splits partitions, creates topics with groups of their own, and shows both.

use chronon_core::types::Protocol;
use tonic::{Request, Response, Status};

use crate::grpc::service::{Api, given, status, topics};
use crate::shared::transport::caller;
use chronon_broker::api::{
    CreateTopic, Dedicated, DescribeTopics, PartitionState, SplitTopic, TopicSplit, TopicState,
};
use chronon_server::broker::Caller;
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::layout_service_server::LayoutService;

#[tonic::async_trait]
impl LayoutService for Api {
    async fn describe(
        &self,
        request: Request<ext::DescribeTopicRequest>,
    ) -> Result<Response<ext::TopicLayout>, Status> {
        // The layout comes from the catalog, so it is whole even if the reply lacks some partitions' states.
        let caller = caller().map(Caller::asking_for_parts);
        let call = DescribeTopics { topic: Some(request.into_inner().topic) };
        let states = self.0.broker.begin(self.credential(), caller, call).reply().await;
        let state = states.map_err(|error| status(&error))?.swap_remove(0);
        let TopicState { topic, partitions } = &state;
        let route = |PartitionState { partition, .. }: &PartitionState| ext::PartitionRoute {
            partition_id: partition.shown_id,
            group: partition.group.get(),
            parent_id: partition.parent_id(),
        };
        Ok(Response::new(ext::TopicLayout {
            partitions: partitions.iter().map(route).collect(),
            dedicated: topic.layout.dedicated.map(|protocol| protocol.to_string()).unwrap_or_default(),
            splitting: !topic.layout.pending.is_empty(),
        }))
    }

    async fn split(
        &self,
        request: Request<ext::SplitTopicRequest>,
    ) -> Result<Response<ext::SplitTopicResponse>, Status> {
        let ext::SplitTopicRequest { topic, partition_ids, move_keys, from_partitions } =
            request.into_inner();
        let TopicSplit { topic, splits } = self
            .ask(SplitTopic { topic, partition_ids, moves_keys: move_keys, from: from_partitions })
            .await?;
        let splits =
            splits.into_iter().map(|(parent_id, child_id)| ext::PartitionSplit { parent_id, child_id });
        Ok(Response::new(ext::SplitTopicResponse {
            partitions: topic.topic.partitions,
            splits: splits.collect(),
        }))
    }

    async fn create_dedicated(
        &self,
        request: Request<ext::CreateDedicatedRequest>,
    ) -> Result<Response<ext::TopicInfo>, Status> {
        let ext::CreateDedicatedRequest { topic, consensus } = request.into_inner();
        let protocol = given(consensus).map(|text| text.parse::<Protocol>()).transpose();
        let protocol = protocol.map_err(|error| Status::invalid_argument(format!("consensus: {error}")))?;
        let dedicated = Some(Dedicated { protocol });
        let topic =
            self.ask(CreateTopic { dedicated, ..topics::read_creation(topic.unwrap_or_default())? }).await?;
        Ok(Response::new(topics::info(&topic, Vec::new())))
    }
}
