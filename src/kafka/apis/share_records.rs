//! ShareFetch and ShareAcknowledge, as the claims and settlements of a native consumer group.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use chronon_broker::api::{ClaimRecords, ClaimedRecords, SharePartition};
use chronon_broker::kafka::{Acknowledged, ShareSession};
use chronon_db::events::{CLAIM_MAX, Settled};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::share_acknowledge_response::{self, ShareAcknowledgeTopicResponse};
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{
    GroupId, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::sleep;
use uuid::Uuid;

use super::records::CALLS_MAX;
use super::share_members::NAME_BYTES_MAX;
use super::topic_ids::recent_names;
use crate::errors::{Code, Failure, Family, code, message};
use crate::ids;
use crate::session::Session;

/// The partitions in the answer to a fetch, by topic and index.
#[derive(Default)]
struct Parts(BTreeMap<Uuid, BTreeMap<i32, PartitionData>>);

pub(super) async fn fetch(session: &Session, request: &ShareFetchRequest) -> ShareFetchResponse {
    serve_fetch(session, request)
        .await
        .unwrap_or_else(|code| ShareFetchResponse::default().with_error_code(code.code()))
}

pub(super) async fn acknowledge(
    session: &Session,
    request: &ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let mut response = ShareAcknowledgeResponse::default();
    let entered = match request.share_session_epoch {
        ShareSession::OPENING => Err(Code::InvalidShareSessionEpoch),
        epoch => enter(session, request.group_id.as_ref(), request.member_id.as_ref(), epoch),
    };
    if let Err(code) = entered {
        return response.with_error_code(code.code());
    }
    for topic in &request.topics {
        let calls = topic.partitions.iter().map(async |part| {
            let batches = part
                .acknowledgement_batches
                .iter()
                .map(|batch| (batch.first_offset..=batch.last_offset, &batch.acknowledge_types[..]));
            let result = settle(session, topic.topic_id, part.partition_index, batches.collect()).await;
            let mut data = share_acknowledge_response::PartitionData::default()
                .with_partition_index(part.partition_index);
            data.current_leader = data.current_leader.with_leader_id(-1).with_leader_epoch(-1);
            data.with_error_code(code(&result)).with_error_message(message(&result))
        });
        let partitions = stream::iter(calls).buffered(CALLS_MAX).collect().await;
        response.responses.push(
            ShareAcknowledgeTopicResponse::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(partitions),
        );
    }
    if request.share_session_epoch == ShareSession::CLOSING {
        close(session).await;
    }
    response
}

async fn serve_fetch(session: &Session, request: &ShareFetchRequest) -> Result<ShareFetchResponse, Code> {
    let epoch = request.share_session_epoch;
    if epoch == ShareSession::OPENING {
        close(session).await;
    }
    let (group, worker) = enter(session, request.group_id.as_ref(), request.member_id.as_ref(), epoch)?;
    let added = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|part| partition_of(session, topic.topic_id, part.partition_index))
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|index| partition_of(session, topic.topic_id, *index))
    });
    let partitions = session.share.borrow_mut().choose(&Vec::from_iter(added), &Vec::from_iter(forgotten))?;
    let mut parts = settle_with_fetch(session, request).await;
    let mut response = ShareFetchResponse::default();
    if epoch == ShareSession::CLOSING {
        close(session).await;
    } else if request.max_records > 0 && request.max_bytes > 0 && !partitions.is_empty() {
        let count = request.max_records.cast_unsigned().min(CLAIM_MAX);
        let wait = Duration::from_millis(request.max_wait_ms.clamp(0, WAIT_MS_MAX).cast_unsigned().into());
        let call = ClaimRecords { topics: Vec::new(), partitions, group, worker, count, wait };
        let records = claim_where_allowed(session, call, &mut parts).await;
        let timeout_ms = records
            .claimed
            .deliveries
            .iter()
            .map(|delivered| delivered.ack_timeout.as_nanos() / 1_000_000)
            .min();
        response.acquisition_lock_timeout_ms = timeout_ms.unwrap_or_default().try_into().unwrap_or(i32::MAX);
        session.share.borrow_mut().acquire(&records.claimed.deliveries);
        parts.add_records(session, &records);
    }
    let topics = parts.0.into_iter().map(|(id, parts)| {
        ShareFetchableTopicResponse::default()
            .with_topic_id(id)
            .with_partitions(parts.into_values().collect())
    });
    Ok(response.with_responses(topics.collect()))
}

/// Returns the group and the member.
fn enter(
    session: &Session,
    group: Option<&GroupId>,
    member: Option<&StrBytes>,
    epoch: i32,
) -> Result<(String, String), Code> {
    let is_valid = |name: &StrBytes| (1..=NAME_BYTES_MAX).contains(&name.len());
    let (group, member) = group
        .zip(member)
        .filter(|(group, member)| is_valid(group) && is_valid(member))
        .ok_or(Code::InvalidRequest)?;
    session.share.borrow_mut().enter(group, member, epoch)?;
    Ok((group.to_string(), member.to_string()))
}

/// The broker denies a whole claim for one topic. As in Kafka, only the partitions of that topic get the error.
async fn claim_where_allowed(session: &Session, mut call: ClaimRecords, parts: &mut Parts) -> ClaimedRecords {
    let mut result = claim(session, call.clone()).await;
    if result.as_ref().is_err_and(|failure| failure.code == Code::TopicAuthorizationFailed) {
        let partitions = std::mem::take(&mut call.partitions);
        for of_topic in partitions.chunk_by(|one, next| one.0 == next.0) {
            // No partition has this position, so the call only checks the right.
            let probe = vec![(of_topic[0].0, u32::MAX)];
            let verdict =
                claim(session, ClaimRecords { partitions: probe, wait: Duration::ZERO, ..call.clone() })
                    .await;
            if verdict.is_err() {
                parts.note_failure(session, of_topic, &verdict);
            } else {
                call.partitions.extend(of_topic);
            }
        }
        result = claim(session, call.clone()).await;
    }
    parts.note_failure(session, &call.partitions, &result);
    result.unwrap_or_default()
}

/// Adds the names of the call's topics, and makes it.
async fn claim(session: &Session, mut call: ClaimRecords) -> Result<ClaimedRecords, Failure> {
    let mut topic_ids = Vec::from_iter(
        call.partitions.iter().map(|(number, _)| ids::topic_by_number(session.node.cluster, *number)),
    );
    topic_ids.dedup();
    call.topics.extend(
        recent_names(session, &topic_ids)
            .await
            .map_err(|refused| Family::Read.failure(refused))?
            .into_iter()
            .flatten(),
    );
    // A deleted topic and its successor have one name.
    call.topics.sort();
    call.topics.dedup();
    if call.topics.is_empty() {
        return Err(Failure::new(Code::UnknownTopicId, "the topic does not exist"));
    }
    session.call(call).await.map_err(|refused| Family::Read.failure(refused))
}

async fn settle_with_fetch(session: &Session, request: &ShareFetchRequest) -> Parts {
    let mut parts = Parts::default();
    for topic in &request.topics {
        let calls = topic.partitions.iter().map(async |part| {
            let batches = part
                .acknowledgement_batches
                .iter()
                .map(|batch| (batch.first_offset..=batch.last_offset, &batch.acknowledge_types[..]));
            (
                part.partition_index,
                settle(session, topic.topic_id, part.partition_index, batches.collect()).await,
            )
        });
        for (index, result) in stream::iter(calls).buffered(CALLS_MAX).collect::<Vec<_>>().await {
            let part = parts.of(topic.topic_id, index);
            part.acknowledge_error_code = code(&result);
            part.acknowledge_error_message = message(&result);
        }
    }
    parts
}

async fn settle(
    session: &Session,
    topic: Uuid,
    index: i32,
    batches: Vec<Acknowledged<'_>>,
) -> Result<(), Failure> {
    let partition = partition_of(session, topic, index)
        .ok_or_else(|| Failure::new(Code::UnknownTopicId, "the topic does not exist"))?;
    let call = session.share.borrow_mut().acknowledge(partition, &batches);
    let call = call.map_err(|code| {
        Failure::new(code, "acknowledge only records that this connection has fetched, each once")
    })?;
    let Some(call) = call else { return Ok(()) };
    let results = session.call(call).await.map_err(|refused| Family::Read.failure(refused))?.results;
    results.into_iter().try_for_each(|result| match result {
        Settled::Done => Ok(()),
        Settled::Stale { why } => Err(Failure::new(Code::InvalidRecordState, why)),
    })
}

/// Keeps the records of the connection's member for as long as the connection lasts.
pub(crate) async fn renew_leases(session: &Session) -> Infallible {
    loop {
        sleep(ShareSession::RENEW_EVERY).await;
        let renewals = session.share.borrow().renewals();
        for renewal in renewals {
            if let Err(error) = session.call(renewal).await {
                tracing::debug!(%error, "cannot renew the lease of a share member; the next renewal follows in a minute");
            }
        }
    }
}

async fn close(session: &Session) {
    let releases = session.share.borrow_mut().close();
    for release in releases {
        if let Err(error) = session.call(release).await {
            tracing::debug!(%error, "cannot release the records of a share session, so they time out");
        }
    }
}

fn partition_of(session: &Session, topic: Uuid, index: i32) -> Option<SharePartition> {
    Some((ids::topic_number(session.node.cluster, topic)?, index.cast_unsigned()))
}

impl Parts {
    fn of(&mut self, topic: Uuid, index: i32) -> &mut PartitionData {
        self.0.entry(topic).or_default().entry(index).or_insert_with(|| {
            let mut part = PartitionData::default().with_partition_index(index);
            part.current_leader = part.current_leader.with_leader_id(-1).with_leader_epoch(-1);
            part
        })
    }

    fn note_failure(
        &mut self,
        session: &Session,
        partitions: &[SharePartition],
        result: &Result<ClaimedRecords, Failure>,
    ) {
        for &(number, position) in partitions.iter().filter(|_| result.is_err()) {
            let part = self.of(ids::topic_by_number(session.node.cluster, number), position.cast_signed());
            part.error_code = code(result);
            part.error_message = message(result);
        }
    }

    fn add_records(&mut self, session: &Session, records: &ClaimedRecords) {
        let mut batches = records.batches.iter().map(|batch| batch.as_slice());
        for deliveries in
            records.claimed.deliveries.chunk_by(|one, next| one.partition.id == next.partition.id)
        {
            let partition = &deliveries[0].partition;
            let part = self
                .of(ids::topic(session.node.cluster, &partition.topic), partition.position().cast_signed());
            part.records = Some(Vec::from_iter(batches.by_ref().take(deliveries.len())).concat().into());
            part.acquired_records.extend(deliveries.iter().map(|delivered| {
                let offset = delivered.delivery.grant.seq.cast_signed();
                let count = delivered.delivery.attempt.try_into().unwrap_or(i16::MAX);
                AcquiredRecords::default()
                    .with_first_offset(offset)
                    .with_last_offset(offset)
                    .with_delivery_count(count)
            }));
        }
    }
}

const WAIT_MS_MAX: i32 = 60_000;
