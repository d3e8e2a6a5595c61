//! ChronosDB's `ConsumerGroupService`: creates, describes and rebalances consumer groups.

use std::collections::{BTreeMap, HashMap};

use chronon_db::events::GroupView;
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{Api, given, status};
use crate::grpc::pages::Pager;
use crate::shared::convert::signed;
use crate::shared::settings::{group_mode, read_group};
use chronon_broker::api::{DescribeTopics, Fault, PartitionState, Refused};
use chronon_wire::limits::ANSWER_BYTES_MAX;
use chronon_wire::proto::cronos_db::consumer_group_service_server::ConsumerGroupService;
use chronon_wire::proto::cronos_db::{
    ConsumerGroupMetadata, CreateConsumerGroupRequest, CreateConsumerGroupResponse, GetConsumerGroupRequest,
    ListConsumerGroupsRequest, ListConsumerGroupsResponse, RebalanceConsumerGroupRequest,
    RebalanceConsumerGroupResponse,
};

#[tonic::async_trait]
impl ConsumerGroupService for Api {
    async fn create_consumer_group(
        &self,
        request: Request<CreateConsumerGroupRequest>,
    ) -> Result<Response<CreateConsumerGroupResponse>, Status> {
        match self.call(read_group(request.into_inner())).await {
            Ok(()) => Ok(Response::new(CreateConsumerGroupResponse { success: true, error: String::new() })),
            Err(Refused::Invalid(Fault { why: error, .. }) | Refused::NotFound(error)) => {
                Ok(Response::new(CreateConsumerGroupResponse { success: false, error }))
            }
            Err(other) => Err(status(&other)),
        }
    }

    async fn get_consumer_group(
        &self,
        request: Request<GetConsumerGroupRequest>,
    ) -> Result<Response<ConsumerGroupMetadata>, Status> {
        let GetConsumerGroupRequest { group_id, topic } = request.into_inner();
        let found = self.group_of(&group_id, &topic).await;
        found.map(Response::new).map_err(|error| status(&error))
    }

    async fn list_consumer_groups(
        &self,
        request: Request<ListConsumerGroupsRequest>,
    ) -> Result<Response<ListConsumerGroupsResponse>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let groups = self.groups_of(&wanted.topic).await.map_err(|error| status(&error))?;
        let page =
            pager.cut(groups.into_iter().map(|group| ((group.topic.clone(), group.group_id.clone()), group)));
        Ok(Response::new(ListConsumerGroupsResponse { groups: page.rows, next_page: page.next }))
    }

    async fn rebalance_consumer_group(
        &self,
        request: Request<RebalanceConsumerGroupRequest>,
    ) -> Result<Response<RebalanceConsumerGroupResponse>, Status> {
        let RebalanceConsumerGroupRequest { group_id, member_ids, topic } = request.into_inner();
        let answer = match self.group_of(&group_id, &topic).await {
            Ok(_) if member_ids.is_empty() => RebalanceConsumerGroupResponse {
                error: "member_ids is required".to_owned(),
                ..RebalanceConsumerGroupResponse::default()
            },
            Ok(group) => RebalanceConsumerGroupResponse {
                success: true,
                error: String::new(),
                partition_assignments: assignments(&group.partitions, member_ids),
            },
            Err(Refused::NotFound(error)) => {
                RebalanceConsumerGroupResponse { error, ..RebalanceConsumerGroupResponse::default() }
            }
            Err(other) => return Err(status(&other)),
        };
        if answer.encoded_len() > ANSWER_BYTES_MAX {
            let why = format!("the answer would exceed {ANSWER_BYTES_MAX} bytes; send fewer or shorter ids");
            return Err(Status::invalid_argument(why));
        }
        Ok(Response::new(answer))
    }
}

impl Api {
    /// Finds a consumer group in `topic` or, if that is empty, in the first topic that has one of
    /// this name. It needs every partition: one that is down would get no member, or hide the group.
    async fn group_of(&self, group_id: &str, topic: &str) -> Result<ConsumerGroupMetadata, Refused> {
        let groups = self.groups_of(topic).await?;
        Self::require_whole()?;
        let group = groups.into_iter().find(|group| group.group_id == group_id);
        group.ok_or_else(|| Refused::NotFound(format!("no such consumer group: {group_id}")))
    }

    /// Lists the consumer groups of `topic`, or of all topics if that is empty, summed over their
    /// partitions.
    async fn groups_of(&self, topic: &str) -> Result<Vec<ConsumerGroupMetadata>, Refused> {
        let topics = self.call(DescribeTopics { topic: given(topic.to_owned()) }).await?;
        let mut groups: BTreeMap<(&str, &str), ConsumerGroupMetadata> = BTreeMap::new();
        for PartitionState { partition, view } in topics.iter().flat_map(|topic| &topic.partitions) {
            let topic = &partition.topic.name;
            for group in view.iter().flat_map(|view| &view.groups) {
                add(groups.entry((topic, &group.name)).or_default(), topic, partition.shown_id, group);
            }
        }
        Ok(groups.into_values().collect())
    }
}

/// Assigns one partition to each member, round-robin. If there are fewer members than partitions,
/// each gets all of them. The result does not depend on the order of `members`.
fn assignments(partitions: &[i32], mut members: Vec<String>) -> HashMap<String, i32> {
    members.sort();
    members.dedup();
    let is_spread = members.len() >= partitions.len();
    let places = partitions.iter().copied().cycle();
    let places = places.map(|partition| if is_spread { partition } else { ALL_PARTITIONS });
    members.into_iter().zip(places).collect()
}

fn add(all: &mut ConsumerGroupMetadata, topic: &str, partition: i32, group: &GroupView) {
    all.group_id.clone_from(&group.name);
    all.topic = topic.to_owned();
    all.partitions.push(partition);
    all.committed_offsets.insert(partition, signed(group.floor));
    all.lag += signed(group.lag);
    all.open += signed(group.open);
    all.resting += signed(group.resting);
    all.dead += signed(group.dead);
    all.expired += signed(group.expired);
    all.members = all.members.max(i32::try_from(group.members).unwrap_or(i32::MAX));
    all.mode = group_mode(group.options.mode).into();
}

/// The partition id that subscribes to all partitions.
const ALL_PARTITIONS: i32 = -1;

#[cfg(test)]
mod tests {
    use super::{ALL_PARTITIONS, assignments};

    #[test]
    fn every_partition_has_a_member_however_many_there_are() {
        let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<String>>();
        let few = assignments(&[1000, 1001], named(&["a"]));
        assert_eq!(few["a"], ALL_PARTITIONS);
        let many = assignments(&[1000, 1001], named(&["c", "a", "b", "a"]));
        assert_eq!((many.len(), many["a"], many["b"], many["c"]), (3, 1000, 1001, 1000));
    }
}
