//! `KafkaGroupService`: shows and deletes the consumer groups of Kafka clients.

use chronon_core::coordinator::{CoordinatorError, KafkaGroup, KafkaMember, TopicPartition};
use tonic::{Request, Response, Status};

use crate::grpc::service::{Api, respond};
use chronon_broker::api::{DeleteKafkaGroup, DescribeKafkaGroup, KafkaGroupState, ListKafkaGroups, Refused};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::kafka_group_service_server::KafkaGroupService;

#[tonic::async_trait]
impl KafkaGroupService for Api {
    async fn list(
        &self,
        _: Request<ext::ListKafkaGroupsRequest>,
    ) -> Result<Response<ext::KafkaGroups>, Status> {
        let groups = self.ask(ListKafkaGroups).await?;
        Ok(Response::new(ext::KafkaGroups { groups: groups.into_iter().map(outline).collect() }))
    }

    async fn describe(
        &self,
        request: Request<ext::KafkaGroupRequest>,
    ) -> Result<Response<ext::KafkaGroupDetail>, Status> {
        let group = name_of(request)?;
        let found = self.ask(DescribeKafkaGroup { group: group.clone(), with_bounds: true }).await?;
        respond(found.map(detail).ok_or_else(|| unknown(&group)))
    }

    async fn delete(
        &self,
        request: Request<ext::KafkaGroupRequest>,
    ) -> Result<Response<ext::DeleteKafkaGroupResponse>, Status> {
        let group = name_of(request)?;
        match self.ask(DeleteKafkaGroup { group: group.clone() }).await? {
            Ok(()) => Ok(Response::new(ext::DeleteKafkaGroupResponse {})),
            Err(CoordinatorError::UnknownGroup) => respond(Err(unknown(&group))),
            Err(error) => Err(Status::failed_precondition(error.to_string())),
        }
    }
}

pub(crate) fn outline(group: KafkaGroup) -> ext::KafkaGroup {
    ext::KafkaGroup {
        name: group.name,
        // The variants have Kafka's names.
        state: format!("{:?}", group.state),
        generation: group.generation,
        assignor: group.protocol,
        topics: group.topics.into_iter().collect(),
    }
}

pub(crate) fn detail(state: KafkaGroupState) -> ext::KafkaGroupDetail {
    let offset = |(at, &(start, end)): (&TopicPartition, &(u64, u64))| ext::KafkaOffset {
        topic: at.0.clone(),
        partition: at.1,
        committed: state.group.offsets.get(at).and_then(|committed| committed.offset.try_into().ok()),
        start,
        end,
        lag: state.lag(at),
    };
    let member = |member: &KafkaMember| ext::KafkaMember {
        id: member.id.clone(),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        host: member.client_host.clone(),
    };
    let offsets: Vec<_> = state.bounds.iter().map(offset).collect();
    ext::KafkaGroupDetail {
        lag: offsets.iter().filter_map(|offset| offset.lag).sum(),
        offsets,
        members: state.group.members.iter().map(member).collect(),
        group: Some(outline(state.group)),
    }
}

pub(crate) fn unknown(group: &str) -> Refused {
    Refused::NotFound(format!("no such Kafka group: {group}"))
}

fn name_of(request: Request<ext::KafkaGroupRequest>) -> Result<String, Status> {
    let name = Some(request.into_inner().group).filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
    name.ok_or_else(|| Status::invalid_argument(format!("group must have 1 to {NAME_BYTES_MAX} bytes")))
}

const NAME_BYTES_MAX: usize = 255;
