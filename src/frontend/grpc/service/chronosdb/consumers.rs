//! `GroupService`, which administers a consumer group across all partitions of its topic.

use std::collections::BTreeMap;

use chronon_db::events::{GroupChange, GroupOptions, GroupView, Start};
use tonic::{Request, Response, Status};

use crate::grpc::pages::Pager;
use crate::grpc::service::{Api, given, respond, status};
use crate::shared::convert::{at_ms, signed, span, span_ms};
use crate::shared::settings::{group_mode, read_group};
use crate::shared::timestamps::{check_millis, now_ms};
use chronon_broker::api::{
    AlterGroup, DeleteGroup, DescribeTopics, PartitionState, PauseGroup, Refused, SeekGroup, Sought,
    TopicState,
};
use chronon_wire::proto::cronos_db::CreateConsumerGroupRequest;
use chronon_wire::proto::ext::group_service_server::GroupService;
use chronon_wire::proto::ext::seek_group_request::To;
use chronon_wire::proto::ext::{
    AlterGroupRequest, DeleteGroupRequest, DeleteGroupResponse, DescribeGroupRequest, GroupInfo,
    GroupPartition, GroupRequest, ListGroupsRequest, ListGroupsResponse, SeekGroupRequest, SeekGroupResponse,
    SoughtPartition,
};

#[tonic::async_trait]
impl GroupService for Api {
    async fn create_group(
        &self,
        request: Request<CreateConsumerGroupRequest>,
    ) -> Result<Response<GroupInfo>, Status> {
        let call = read_group(request.into_inner());
        self.ask(call.clone()).await?;
        self.describe_one(call.topic, &call.group).await
    }

    async fn describe_group(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<GroupInfo>, Status> {
        let DescribeGroupRequest { topic, consumer_group } = request.into_inner();
        self.describe_one(topic, &consumer_group).await
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let topics = self.ask(DescribeTopics { topic: given(wanted.topic) }).await?;
        let groups = topics.iter().flat_map(|topic| infos(topic).into_values());
        let page =
            pager.cut(groups.map(|group| ((group.topic.clone(), group.consumer_group.clone()), group)));
        Ok(Response::new(ListGroupsResponse { groups: page.rows, next_page: page.next }))
    }

    async fn pause_group(&self, request: Request<GroupRequest>) -> Result<Response<GroupInfo>, Status> {
        self.pause(request.into_inner(), true).await
    }

    async fn resume_group(&self, request: Request<GroupRequest>) -> Result<Response<GroupInfo>, Status> {
        self.pause(request.into_inner(), false).await
    }

    async fn seek_group(
        &self,
        request: Request<SeekGroupRequest>,
    ) -> Result<Response<SeekGroupResponse>, Status> {
        let SeekGroupRequest { topic, consumer_group: group, to, partition_id } = request.into_inner();
        let to = place(to).map_err(|error| status(&error))?;
        let sought =
            self.ask(SeekGroup { topic, group, to, partition_id, coverage: Self::coverage() }).await?;
        let message = |Sought { partition_id, seq, closed }| SoughtPartition {
            partition_id,
            ready_seq: signed(seq),
            closed: signed(closed),
        };
        Ok(Response::new(SeekGroupResponse { partitions: sought.into_iter().map(message).collect() }))
    }

    async fn alter_group(&self, request: Request<AlterGroupRequest>) -> Result<Response<GroupInfo>, Status> {
        let AlterGroupRequest {
            topic,
            consumer_group: group,
            max_deliver,
            ack_timeout_ms,
            backoff_ms,
            backoff_max_ms,
        } = request.into_inner();
        let ms = |ms: Option<u32>| ms.map(|ms| span(u64::from(ms)));
        let change = GroupChange {
            ack_timeout: ms(ack_timeout_ms),
            attempts_max: max_deliver,
            rest: ms(backoff_ms),
            rest_max: ms(backoff_max_ms),
        };
        self.ask(AlterGroup { topic: topic.clone(), group: group.clone(), change }).await?;
        self.describe_one(topic, &group).await
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> Result<Response<DeleteGroupResponse>, Status> {
        let DeleteGroupRequest { topic, consumer_group: group, force } = request.into_inner();
        let deleted = self.ask(DeleteGroup { topic, group, force }).await?;
        Ok(Response::new(DeleteGroupResponse { closed: signed(deleted.closed), dead: signed(deleted.dead) }))
    }
}

impl Api {
    async fn describe_one(&self, topic: String, group: &str) -> Result<Response<GroupInfo>, Status> {
        let topics = self.ask(DescribeTopics { topic: Some(topic.clone()) }).await?;
        respond(match topics.iter().find_map(|state| infos(state).remove(group)) {
            Some(info) => Ok(info),
            None => Self::require_whole().and_then(|()| Err(unknown(&topic, group))),
        })
    }

    async fn pause(&self, of: GroupRequest, pauses: bool) -> Result<Response<GroupInfo>, Status> {
        let GroupRequest { topic, consumer_group: group } = of;
        self.ask(PauseGroup { topic: topic.clone(), group: group.clone(), pauses }).await?;
        self.describe_one(topic, &group).await
    }
}

/// Returns the consumer groups of a topic, by name.
fn infos(TopicState { topic, partitions }: &TopicState) -> BTreeMap<&str, GroupInfo> {
    let mut infos: BTreeMap<&str, GroupInfo> = BTreeMap::new();
    for PartitionState { partition, view } in partitions {
        for group in view.iter().flat_map(|view| &view.groups) {
            let info = infos.entry(&group.name).or_insert_with(|| group_info(&topic.name, group));
            info.paused |= group.is_paused;
            info.partitions.push(group_partition(partition.shown_id, group));
        }
    }
    infos
}

fn place(to: Option<To>) -> Result<Start, Refused> {
    match to {
        Some(To::Beginning(true)) => Ok(Start::Earliest),
        Some(To::End(true)) => Ok(Start::Latest),
        Some(To::ReadyTs(ms)) if ms >= 0 => {
            check_millis("ready_ts", ms, now_ms())?;
            Ok(Start::Since(at_ms(ms)))
        }
        Some(To::ReadySeq(seq)) if seq >= 0 => Ok(Start::At(u64::try_from(seq).unwrap_or_default())),
        _ => Err(Refused::invalid(
            "a seek needs a target: beginning, end, or a ready_ts or ready_seq that is not negative"
                .to_owned(),
        )),
    }
}

fn unknown(topic: &str, group: &str) -> Refused {
    Refused::NotFound(format!("topic {topic} has no consumer group {group}"))
}

fn group_info(topic: &str, group: &GroupView) -> GroupInfo {
    let GroupOptions { mode, ack_timeout, attempts_max, rest, rest_max, filter, .. } = group.options.clone();
    GroupInfo {
        topic: topic.to_owned(),
        consumer_group: group.name.clone(),
        mode: group_mode(mode).into(),
        max_deliver: attempts_max,
        ack_timeout_ms: span_ms(ack_timeout),
        backoff_ms: span_ms(rest),
        backoff_max_ms: span_ms(rest_max),
        partitions: Vec::new(),
        paused: false,
        filter: filter.into_iter().collect(),
    }
}

fn group_partition(partition_id: i32, group: &GroupView) -> GroupPartition {
    GroupPartition {
        partition_id,
        committed_offset: signed(group.floor),
        lag: signed(group.lag),
        open: signed(group.open),
        resting: signed(group.resting),
        dead: signed(group.dead),
        dead_dropped: signed(group.dead_dropped),
        expired: signed(group.expired),
        members: i32::try_from(group.members).unwrap_or(i32::MAX),
    }
}
