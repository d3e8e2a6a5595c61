//! `MultiTopicService`: subscribes to and claims from several topics at once.

use tonic::{Request, Response, Status};

use super::{Answers, Api, events, pull};
use crate::shared::convert;
use chronon_broker::api::{Claim, ClaimTopics, Subscribe, SubscribeTopics};
use chronon_wire::proto::cronos_db as pb;
use chronon_wire::proto::ext::multi_topic_service_server::MultiTopicService;
use chronon_wire::proto::ext::{ClaimResponse, ClaimTopicsRequest, SubscribeTopicsRequest};

#[tonic::async_trait]
impl MultiTopicService for Api {
    type SubscribeStream = Answers<pb::Delivery>;

    async fn subscribe(
        &self,
        request: Request<SubscribeTopicsRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let items = self.open(subscribe_call(request.into_inner())?).await?;
        Ok(Response::new(events::deliveries(items)))
    }

    async fn claim(&self, request: Request<ClaimTopicsRequest>) -> Result<Response<ClaimResponse>, Status> {
        let ClaimTopicsRequest { topics, claim } = request.into_inner();
        let Claim { topic, group, options, worker, count, wait } =
            pull::claim_call(claim.unwrap_or_default());
        if !topic.is_empty() {
            return Err(Status::invalid_argument("claim must have no topic; list the topics in topics"));
        }
        let claimed = self.ask(ClaimTopics { topics, group, options, worker, count, wait }).await?;
        Ok(Response::new(ClaimResponse {
            deliveries: claimed.by_priority().into_iter().map(convert::delivery).collect(),
        }))
    }
}

pub(super) fn subscribe_call(
    SubscribeTopicsRequest { topics, subscription }: SubscribeTopicsRequest,
) -> Result<SubscribeTopics, Status> {
    let Subscribe { topic, group, partition_id, options, subscription_id, credits, deliveries_max, worker } =
        events::subscribe_call(subscription.unwrap_or_default())?;
    if !topic.is_empty() || partition_id > 0 {
        return Err(Status::invalid_argument(
            "subscription must have no topic and no partition_id; list the topics in topics",
        ));
    }
    Ok(SubscribeTopics { topics, group, options, subscription_id, credits, deliveries_max, worker })
}
