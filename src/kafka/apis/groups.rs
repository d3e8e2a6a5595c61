//! DescribeGroups, ListGroups and DeleteGroups.

use std::collections::BTreeSet;

use chronon_broker::api::{DeleteKafkaGroup, DescribeKafkaGroup, ListKafkaGroups};
use chronon_db::coordinator::KafkaGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    ListGroupsRequest, ListGroupsResponse,
};

use super::cluster::is_coordinator;
use crate::errors::{Code, Failure, Family, code};
use crate::session::Session;
use crate::wire::text;

pub(super) async fn describe(session: &Session, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let mut response = DescribeGroupsResponse::default();
    let mut seen = BTreeSet::new();
    for id in request.groups.iter().filter(|id| seen.insert(id.as_str())) {
        let group = match find(session, id).await {
            Ok(Some(group)) => described(group),
            Ok(None) => DescribedGroup::default().with_group_state("Dead".into()),
            Err(failure) => DescribedGroup::default().with_error_code(failure.code.code()),
        };
        response.groups.push(group.with_group_id(id.clone()));
    }
    response
}

pub(super) async fn list(session: &Session, request: &ListGroupsRequest) -> ListGroupsResponse {
    let listing = async {
        if is_coordinator(session).await? { session.call(ListKafkaGroups).await } else { Ok(Vec::new()) }
    };
    let Ok(mut groups) = listing.await else {
        return ListGroupsResponse::default().with_error_code(Code::CoordinatorNotAvailable.code());
    };
    let states: BTreeSet<_> = request.states_filter.iter().map(|state| state.to_ascii_lowercase()).collect();
    groups.retain(|group| states.is_empty() || states.contains(&group.state.word().to_ascii_lowercase()));
    let groups = groups.into_iter().map(|group| {
        ListedGroup::default()
            .with_group_id(text(group.name))
            .with_protocol_type(group.protocol_type.into())
            .with_group_state(group.state.word().into())
    });
    ListGroupsResponse::default().with_groups(groups.collect())
}

pub(super) async fn delete(session: &Session, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut response = DeleteGroupsResponse::default();
    for id in request.groups_names {
        let result = Family::Group.flatten(session.call(DeleteKafkaGroup { group: id.to_string() }).await);
        response
            .results
            .push(DeletableGroupResult::default().with_group_id(id).with_error_code(code(&result)));
    }
    response
}

pub(super) async fn find(session: &Session, group: &str) -> Result<Option<KafkaGroup>, Failure> {
    let reply = session.call(DescribeKafkaGroup { group: group.to_owned(), with_bounds: false }).await;
    Ok(reply.map_err(|refused| Family::Group.failure(refused))?.map(|state| state.group))
}

fn described(group: KafkaGroup) -> DescribedGroup {
    let members = group.members.into_iter().map(|member| {
        DescribedGroupMember::default()
            .with_member_id(member.id.into())
            .with_group_instance_id(member.instance.map(text))
            .with_client_id(member.client_id.into())
            .with_client_host(member.client_host.into())
            .with_member_metadata(member.metadata.0)
            .with_member_assignment(member.assignment.0)
    });
    DescribedGroup::default()
        .with_group_state(group.state.word().into())
        .with_protocol_type(group.protocol_type.into())
        .with_protocol_data(group.protocol.into())
        .with_members(members.collect())
}
