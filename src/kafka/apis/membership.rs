//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use std::collections::BTreeSet;

use chronon_broker::api::{JoinKafkaGroup, KafkaHeartbeat, LeaveKafkaGroup, SyncKafkaGroup};
use chronon_core::types::{Blob, Nanos};
use chronon_db::coordinator::{CoordinatorError, Join, MemberRef};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::errors::{Code, Family, code, each};
use crate::session::Session;
use crate::wire::{Head, subscription, text};

pub(super) async fn join(session: &Session, head: &Head, request: JoinGroupRequest) -> JoinGroupResponse {
    let Some(topics) = topics(&request) else {
        return JoinGroupResponse::default()
            .with_error_code(Code::InvalidRequest.code())
            .with_member_id(request.member_id);
    };
    let rebalance_ms =
        if head.version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    let join = Join {
        member: member(&request.member_id, request.group_instance_id.as_deref(), -1),
        learns_id: head.version >= 4,
        client_id: head.client_id.clone(),
        client_host: format!("/{}", session.peer.ip().to_canonical()),
        session_timeout: span(request.session_timeout_ms),
        rebalance_timeout: span(rebalance_ms),
        protocol_type: request.protocol_type.to_string(),
        topics,
        protocols: request.protocols.into_iter().map(|of| (of.name.to_string(), Blob(of.metadata))).collect(),
    };
    let reply = session.call(JoinKafkaGroup { group: request.group_id.to_string(), join }).await;
    let id = if let Ok(Err(CoordinatorError::MemberIdRequired(id))) = &reply {
        text(id)
    } else {
        request.member_id
    };
    let mut joined = match Family::Group.flatten(reply) {
        Ok(joined) => joined,
        Err(failure) => {
            return JoinGroupResponse::default().with_error_code(failure.code.code()).with_member_id(id);
        }
    };
    let skips = joined.is_assigned && joined.leader == joined.member.id;
    if skips && head.version < 9 {
        // These versions cannot skip the assignment. As in Kafka, the client is told that another leads.
        (joined.leader, joined.members) = (format!("{}-before", joined.leader), Vec::new());
    }
    let members = joined.members.into_iter().map(|member| {
        JoinGroupResponseMember::default()
            .with_member_id(member.id.into())
            .with_group_instance_id(member.instance.map(text))
            .with_metadata(member.metadata.0)
    });
    JoinGroupResponse::default()
        .with_generation_id(joined.member.generation)
        .with_member_id(joined.member.id.into())
        .with_protocol_type(Some(joined.protocol_type.into()))
        .with_protocol_name(Some(joined.protocol.into()))
        .with_leader(joined.leader.into())
        .with_skip_assignment(skips && head.version >= 9)
        .with_members(members.collect())
}

pub(super) async fn sync(session: &Session, request: SyncGroupRequest) -> SyncGroupResponse {
    let call = SyncKafkaGroup {
        group: request.group_id.to_string(),
        member: member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id),
        assignments: request
            .assignments
            .into_iter()
            .map(|of| (of.member_id.to_string(), Blob(of.assignment)))
            .collect(),
    };
    let differs = |given: &Option<StrBytes>, own: &str| given.as_deref().is_some_and(|given| given != own);
    let response = SyncGroupResponse::default();
    match Family::Group.flatten(session.call(call).await) {
        Ok(own)
            if differs(&request.protocol_type, &own.protocol_type)
                || differs(&request.protocol_name, &own.protocol) =>
        {
            response.with_error_code(Code::InconsistentGroupProtocol.code())
        }
        Ok(own) => response
            .with_protocol_type(Some(own.protocol_type.into()))
            .with_protocol_name(Some(own.protocol.into()))
            .with_assignment(own.assignment.0),
        Err(failure) => response.with_error_code(failure.code.code()),
    }
}

pub(super) async fn heartbeat(session: &Session, request: HeartbeatRequest) -> HeartbeatResponse {
    let member = member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id);
    let reply = session.call(KafkaHeartbeat { group: request.group_id.to_string(), member }).await;
    HeartbeatResponse::default().with_error_code(code(&Family::Group.flatten(reply)))
}

pub(super) async fn leave(session: &Session, version: i16, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let listed = request.members.iter().map(|of| member(&of.member_id, of.group_instance_id.as_deref(), -1));
    let members = if version < 3 { vec![member(&request.member_id, None, -1)] } else { listed.collect() };
    let reply = Family::Group
        .flatten(session.call(LeaveKafkaGroup { group: request.group_id.to_string(), members }).await);
    if version < 3 || reply.is_err() {
        return LeaveGroupResponse::default().with_error_code(code(&each(Family::Group, 1, reply)[0]));
    }
    let results = each(Family::Group, request.members.len(), reply);
    let members = request.members.into_iter().zip(results).map(|(of, result)| {
        MemberResponse::default()
            .with_member_id(of.member_id)
            .with_group_instance_id(of.group_instance_id)
            .with_error_code(code(&result))
    });
    LeaveGroupResponse::default().with_members(members.collect())
}

pub(super) fn member(id: &str, instance: Option<&str>, generation: i32) -> MemberRef {
    MemberRef {
        id: id.to_owned(),
        instance: instance.filter(|id| !id.is_empty()).map(str::to_owned),
        generation,
    }
}

/// Converts a timeout. A negative one is zero.
pub(super) fn span(ms: i32) -> Nanos {
    Nanos::from_millis(ms.max(0).cast_unsigned().into())
}

/// Returns the topics that a consumer subscribes to, unless they are too many.
fn topics(request: &JoinGroupRequest) -> Option<BTreeSet<String>> {
    let mut topics = BTreeSet::new();
    for protocol in request.protocols.iter().filter(|_| request.protocol_type.as_str() == "consumer") {
        // Metadata is opaque to Kafka too, so one that is no subscription names no topics.
        topics.extend(subscription(&protocol.metadata).unwrap_or_default());
        if topics.len() > TOPICS_MAX {
            return None;
        }
    }
    Some(topics.into_iter().map(str::to_owned).collect())
}

/// As many as a cluster can have.
const TOPICS_MAX: usize = 10_000;
