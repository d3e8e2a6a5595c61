//! ShareGroupHeartbeat. Each member gets all partitions of its topics, so a share group needs no coordination.

use chronon_broker::api::{DescribeLogs, LogError, Refused};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::errors::{Code, Failure, Family, code, message};
use crate::ids;
use crate::session::Session;

pub(super) async fn heartbeat(
    session: &Session,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let response = ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id.clone()))
        .with_heartbeat_interval_ms(INTERVAL_MS);
    if request.member_epoch < 0 {
        session.subscription.take();
        return response.with_member_epoch(request.member_epoch);
    }
    let assignment = assign(session, request).await;
    response
        .with_error_code(code(&assignment))
        .with_error_message(message(&assignment))
        .with_member_epoch(1)
        .with_assignment(assignment.ok())
}

async fn assign(session: &Session, request: &ShareGroupHeartbeatRequest) -> Result<Assignment, Failure> {
    let subscribed = request.subscribed_topic_names.as_deref();
    let topics = subscribed.unwrap_or_default();
    let mut names = topics.iter().map(|name| &name.0).chain([&request.member_id, &request.group_id.0]);
    if topics.len() > TOPICS_MAX || !names.all(|name| (1..=NAME_BYTES_MAX).contains(&name.len())) {
        let why = format!(
            "a member has at most {TOPICS_MAX} topics, and each name and id 1 to {NAME_BYTES_MAX} bytes"
        );
        return Err(Failure::new(Code::InvalidRequest, why));
    }
    if subscribed.is_some() {
        session.subscription.replace(Some((
            request.member_id.to_string(),
            topics.iter().map(|name| name.to_string()).collect(),
        )));
    }
    let subscription =
        session.subscription.borrow().clone().filter(|(member, _)| *member == *request.member_id);
    // The member then joins again, with its topics.
    let (_, topics) = subscription
        .ok_or_else(|| Failure::new(Code::UnknownMemberId, "the member has joined on another connection"))?;
    let call = DescribeLogs { topics: Some(topics), creates: false, listener: session.node.listener.clone() };
    let mut assignment = Assignment::default();
    for (_, routes) in session.call(call).await.map_err(|refused| Family::Group.failure(refused))?.topics {
        let topic = match routes {
            Ok(routes) => routes.topic,
            Err(LogError::Refused(Refused::NotFound(_))) => continue,
            Err(error) => return Err(Family::Read.failure(error)),
        };
        let partitions =
            TopicPartitions::default().with_partitions((0..topic.topic.partitions.cast_signed()).collect());
        assignment.topic_partitions.push(partitions.with_topic_id(ids::topic(session.node.cluster, &topic)));
    }
    Ok(assignment)
}

/// A member learns of a new topic or partition within this time.
const INTERVAL_MS: i32 = 3000;
const TOPICS_MAX: usize = 64;
pub(super) const NAME_BYTES_MAX: usize = 255;
