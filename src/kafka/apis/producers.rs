//! ListTransactions, DescribeTransactions and DescribeProducers.

use std::collections::BTreeSet;

use chronon_broker::api::{DescribeProducers, ListKafkaTransactions};
use chronon_core::types::Timestamp;
use chronon_db::coordinator::{KafkaTransaction, Phase};
use chronon_frontend::shared::host::now_ms;
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse,
    describe_transactions_response, list_transactions_response,
};

use super::cluster::is_coordinator;
use super::records::CALLS_MAX;
use crate::errors::{Code, Family, code, message};
use crate::ids;
use crate::session::Session;
use crate::wire::text;

pub(super) async fn list_transactions(
    session: &Session,
    request: &ListTransactionsRequest,
) -> ListTransactionsResponse {
    let listing = async {
        let lists = is_coordinator(session).await?;
        if lists { session.call(ListKafkaTransactions { id: None }).await } else { Ok(Vec::new()) }
    };
    let Ok(mut transactions) = listing.await else {
        return ListTransactionsResponse::default().with_error_code(Code::CoordinatorNotAvailable.code());
    };
    let states: BTreeSet<_> = request.state_filters.iter().map(|state| state.as_str()).collect();
    let producers: BTreeSet<_> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let began_before_ms =
        (request.duration_filter >= 0).then(|| now_ms().saturating_sub(request.duration_filter));
    transactions.retain(|transaction| {
        let is_older = |limit_ms| transaction.began_at.is_some_and(|at| unix_ms(at) < limit_ms);
        (states.is_empty() || states.contains(state_of(transaction)))
            && (producers.is_empty() || producers.contains(&transaction.producer.0))
            && began_before_ms.is_none_or(is_older)
    });
    let listed = transactions.into_iter().map(|transaction| {
        list_transactions_response::TransactionState::default()
            .with_producer_id(transaction.producer.0.into())
            .with_transaction_state(state_of(&transaction).into())
            .with_transactional_id(text(transaction.id))
    });
    let unknown = states.into_iter().filter(|state| !STATES.contains(state));
    ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.map(text).collect())
        .with_transaction_states(listed.collect())
}

pub(super) async fn describe_transactions(
    session: &Session,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let calls = request.transactional_ids.into_iter().map(async |id| {
        let reply = session.call(ListKafkaTransactions { id: Some(id.to_string()) }).await;
        let state = describe_transactions_response::TransactionState::default().with_transactional_id(id);
        match reply.as_deref() {
            Ok([transaction, ..]) => state
                .with_transaction_state(state_of(transaction).into())
                .with_transaction_timeout_ms(
                    i32::try_from(transaction.timeout.as_nanos() / NANOS_PER_MS).unwrap_or(i32::MAX),
                )
                .with_transaction_start_time_ms(transaction.began_at.map_or(-1, unix_ms))
                .with_producer_id(transaction.producer.0.into())
                .with_producer_epoch(transaction.producer.1),
            Ok([]) => state.with_error_code(Code::TransactionalIdNotFound.code()),
            Err(_) => state.with_error_code(Code::CoordinatorNotAvailable.code()),
        }
    });
    let states = stream::iter(calls).buffered(CALLS_MAX).collect().await;
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

pub(super) async fn describe(
    session: &Session,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut response = DescribeProducersResponse::default();
    // A repeated partition would multiply the answer.
    let mut seen = BTreeSet::new();
    for topic in request.topics {
        let indexes =
            topic.partition_indexes.iter().filter(|index| seen.insert(ids::partition(&topic.name, **index)));
        let calls = indexes.map(|index| describe_partition(session, &topic.name, *index));
        let partitions = stream::iter(calls).buffered(CALLS_MAX).collect().await;
        response.topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    response
}

async fn describe_partition(session: &Session, topic: &str, index: i32) -> PartitionResponse {
    let reply = session.call(DescribeProducers { partition: ids::partition(topic, index) }).await;
    let found = reply.map_err(|refused| Family::Read.failure(refused));
    let producers = found.iter().flatten().map(|producer| {
        // The records of an open transaction have no offsets yet.
        ProducerState::default()
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch.into())
            .with_last_sequence(producer.last_sequence)
            .with_last_timestamp(unix_ms(producer.at))
            .with_coordinator_epoch(-1)
            .with_current_txn_start_offset(-1)
    });
    PartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(code(&found))
        .with_error_message(message(&found))
        .with_active_producers(producers.collect())
}

fn state_of(transaction: &KafkaTransaction) -> &'static str {
    match (transaction.phase, transaction.is_resolving) {
        (Phase::Unused, _) => "Empty",
        (Phase::Committed, true) => "PrepareCommit",
        (Phase::Committed, false) => "CompleteCommit",
        (Phase::Aborted | Phase::TimedOut, true) => "PrepareAbort",
        (Phase::Aborted | Phase::TimedOut, false) => "CompleteAbort",
        _ => "Ongoing",
    }
}

fn unix_ms(at: Timestamp) -> i64 {
    (at.as_nanos() / NANOS_PER_MS).cast_signed()
}

/// The states that Kafka has. The last two never occur here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];
const NANOS_PER_MS: u64 = 1_000_000;
