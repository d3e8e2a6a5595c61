//! InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit and EndTxn.

use chronon_broker::api::{
    AddToTransaction, CommitOffsets, EndKafkaTransaction, InitProducer, Refused, StageOffsets, Verdict,
};
use chronon_broker::kafka::TransactionApi;
use chronon_db::coordinator::{ProducerEpoch, TopicPartition};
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

use super::commits::committed;
use super::membership::{member, span};
use crate::errors::{Close, Code};
use crate::ids;
use crate::session::Session;

type Reply<T> = Result<Verdict<T>, Refused>;

pub(super) async fn init(
    session: &Session,
    version: i16,
    request: InitProducerIdRequest,
) -> Result<InitProducerIdResponse, Close> {
    if let Some(transactional_id) = &request.transactional_id {
        session.finish_offsets(transactional_id);
    }
    let call = InitProducer {
        transactional_id: request.transactional_id.as_ref().map(|id| id.to_string()),
        timeout: span(request.transaction_timeout_ms),
        current: (request.producer_id.0 >= 0).then_some((request.producer_id.0, request.producer_epoch)),
    };
    let response = InitProducerIdResponse::default().with_producer_epoch(-1);
    let api = TransactionApi::InitProducer { is_transactional: request.transactional_id.is_some() };
    Ok(match session.call(call).await {
        Ok(Ok((id, epoch))) => response.with_producer_id(id.into()).with_producer_epoch(epoch),
        failure => response.with_error_code(code_of(api, version, failure)?),
    })
}

pub(super) async fn add_partitions(
    session: &Session,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> Result<AddPartitionsToTxnResponse, Close> {
    let topics = request.v3_and_below_topics;
    let partitions =
        topics.iter().flat_map(|of| of.partitions.iter().map(|index| ids::partition(&of.name, *index)));
    let producer = (request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
    let reply = add(session, &request.v3_and_below_transactional_id, producer, partitions.collect()).await;
    let code = code_of(TransactionApi::AddPartitions, version, reply)?;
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
    Ok(AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect()))
}

pub(super) async fn add_offsets(
    session: &Session,
    version: i16,
    request: AddOffsetsToTxnRequest,
) -> Result<AddOffsetsToTxnResponse, Close> {
    let producer = (request.producer_id.0, request.producer_epoch);
    let reply = add(session, &request.transactional_id, producer, Vec::new()).await;
    if matches!(reply, Ok(Ok(()))) {
        session.await_offsets(&request.transactional_id);
    }
    Ok(AddOffsetsToTxnResponse::default().with_error_code(code_of(
        TransactionApi::AddOffsets,
        version,
        reply,
    )?))
}

pub(super) async fn stage_offsets(
    session: &Session,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, Close> {
    session.finish_offsets(&request.transactional_id);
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
        link: session.state.borrow().link(&request.transactional_id),
        commit: CommitOffsets {
            group: request.group_id.to_string(),
            member: member(
                &request.member_id,
                request.group_instance_id.as_deref(),
                request.generation_id_or_member_epoch,
            ),
            offsets: offsets.collect(),
        },
    };
    let code = code_of(TransactionApi::StageOffsets, version, session.call(call).await)?;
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
    session.finish_offsets(&request.transactional_id);
    let call = EndKafkaTransaction {
        transactional_id: request.transactional_id.to_string(),
        producer: (request.producer_id.0, request.producer_epoch),
        link: session.state.borrow().link(&request.transactional_id),
        commits: request.committed,
    };
    Ok(EndTxnResponse::default().with_error_code(code_of(
        TransactionApi::End,
        version,
        session.call(call).await,
    )?))
}

async fn add(
    session: &Session,
    id: &str,
    producer: ProducerEpoch,
    partitions: Vec<TopicPartition>,
) -> Reply<()> {
    let added =
        session.call(AddToTransaction { transactional_id: id.to_owned(), producer, partitions }).await?;
    Ok(added.map(|transaction| session.state.borrow_mut().note_added(id, transaction)))
}

fn code_of<T>(api: TransactionApi, version: i16, reply: Reply<T>) -> Result<i16, Close> {
    let error = match reply {
        Ok(Ok(_)) => return Ok(0),
        Ok(Err(error)) => error.into(),
        Err(refused) => refused.into(),
    };
    api.code(version, error).map(Code::code).ok_or(Close::StaleLink)
}
