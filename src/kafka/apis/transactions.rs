//! InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit and EndTxn.

use chronon_broker::api::{
    AddToTransaction, CommitOffsets, EndKafkaTransaction, InitProducer, Refused, StageOffsets, Verdict,
};
use chronon_core::coordinator::{CoordinatorError, ProducerEpoch, TopicPartition};
use kafka_protocol::ResponseError as Code;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};

use super::commits::{commit_code, committed};
use super::membership::{member, span};
use crate::errors::{Close, Family, code};
use crate::ids;
use crate::session::Session;

type Reply<T> = Result<Verdict<T>, Refused>;

pub(super) async fn init(
    session: &Session,
    version: i16,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let call = InitProducer {
        transactional_id: request.transactional_id.as_ref().map(|id| id.to_string()),
        timeout: span(request.transaction_timeout_ms),
        current: (request.producer_id.0 >= 0).then_some((request.producer_id.0, request.producer_epoch)),
    };
    let response = InitProducerIdResponse::default().with_producer_epoch(-1);
    match session.call(call).await {
        Ok(Ok((id, epoch))) => response.with_producer_id(id.into()).with_producer_epoch(epoch),
        Err(Refused::Denied(_)) if request.transactional_id.is_none() => {
            response.with_error_code(Code::ClusterAuthorizationFailed.code())
        }
        failure => response.with_error_code(code_of(failure, version >= 4)),
    }
}

pub(super) async fn add_partitions(
    session: &Session,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let topics = request.v3_and_below_topics;
    let partitions =
        topics.iter().flat_map(|of| of.partitions.iter().map(|index| ids::partition(&of.name, *index)));
    let producer = (request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
    let code =
        match add(session, &request.v3_and_below_transactional_id, producer, partitions.collect()).await {
            Err(Refused::Denied(_)) => Code::TopicAuthorizationFailed.code(),
            reply => code_of(reply, version >= 2),
        };
    let result = |index| {
        AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(index)
            .with_partition_error_code(code)
    };
    let topics = topics.into_iter().map(|topic| {
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name)
            .with_results_by_partition(topic.partitions.into_iter().map(result).collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}

pub(super) async fn add_offsets(
    session: &Session,
    version: i16,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let producer = (request.producer_id.0, request.producer_epoch);
    let reply = add(session, &request.transactional_id, producer, Vec::new()).await;
    AddOffsetsToTxnResponse::default().with_error_code(code_of(reply, version >= 2))
}

pub(super) async fn stage_offsets(
    session: &Session,
    request: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, Close> {
    let offsets = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|of| {
            let offset =
                committed(of.committed_offset, of.committed_leader_epoch, of.committed_metadata.as_deref());
            (ids::partition(&topic.name, of.partition_index), offset)
        })
    });
    let call = StageOffsets {
        transactional_id: request.transactional_id.to_string(),
        producer: (request.producer_id.0, request.producer_epoch),
        link: session.link(&request.transactional_id),
        commit: CommitOffsets {
            group: request.group_id.to_string(),
            member: member(&request.member_id, request.group_instance_id.as_deref(), request.generation_id),
            offsets: offsets.collect(),
        },
    };
    let code = commit_code(&Family::Group.flatten(unless_stale(session.call(call).await)?));
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|of| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(of.partition_index)
                .with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    Ok(TxnOffsetCommitResponse::default().with_topics(topics.collect()))
}

pub(super) async fn end(
    session: &Session,
    version: i16,
    request: EndTxnRequest,
) -> Result<EndTxnResponse, Close> {
    let call = EndKafkaTransaction {
        transactional_id: request.transactional_id.to_string(),
        producer: (request.producer_id.0, request.producer_epoch),
        link: session.link(&request.transactional_id),
        commits: request.committed,
    };
    Ok(EndTxnResponse::default()
        .with_error_code(code_of(unless_stale(session.call(call).await)?, version >= 2)))
}

async fn add(
    session: &Session,
    id: &str,
    producer: ProducerEpoch,
    partitions: Vec<TopicPartition>,
) -> Reply<()> {
    let added =
        session.call(AddToTransaction { transactional_id: id.to_owned(), producer, partitions }).await?;
    Ok(added.map(|transaction| session.note_added(id, transaction)))
}

/// A request that may be a delayed one gets no answer. A live client repeats it on a new connection.
fn unless_stale(reply: Reply<()>) -> Result<Reply<()>, Close> {
    if reply == Ok(Err(CoordinatorError::StaleLink)) { Err(Close::StaleLink) } else { Ok(reply) }
}

/// Only the later versions of each API know PRODUCER_FENCED.
fn code_of<T>(reply: Reply<T>, knows_fenced: bool) -> i16 {
    match reply {
        Ok(Err(CoordinatorError::Fenced)) if knows_fenced => Code::ProducerFenced.code(),
        other => code(&Family::Transaction.flatten(other)),
    }
}
