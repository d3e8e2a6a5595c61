//! `KafkaGroupService`: shows and deletes the consumer groups of Kafka clients.

use chronon_db::coordinator::CoordinatorError;
use tonic::{Request, Response, Status};

use crate::grpc::pages::Pager;
use crate::grpc::service::{Api, respond};
use crate::shared::kafka_groups::{detail, outline, unknown};
use chronon_broker::api::{DeleteKafkaGroup, DescribeKafkaGroup, ListKafkaGroups};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::kafka_group_service_server::KafkaGroupService;

#[tonic::async_trait]
impl KafkaGroupService for Api {
    async fn list(
        &self,
        request: Request<ext::ListKafkaGroupsRequest>,
    ) -> Result<Response<ext::KafkaGroups>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let groups = self.ask(ListKafkaGroups).await?;
        let page = pager.cut(groups.into_iter().map(|group| (group.name.clone(), outline(group))));
        Ok(Response::new(ext::KafkaGroups { groups: page.rows, next_page: page.next }))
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

fn name_of(request: Request<ext::KafkaGroupRequest>) -> Result<String, Status> {
    let name = Some(request.into_inner().group).filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
    name.ok_or_else(|| Status::invalid_argument(format!("group must have 1 to {NAME_BYTES_MAX} bytes")))
}

const NAME_BYTES_MAX: usize = 255;
