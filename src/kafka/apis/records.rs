//! Fetch, ListOffsets and DeleteRecords.

use std::time::Duration;

use chronon_broker::api::{Fetch, FetchFrom, ListOffset, SoughtOffset, TruncateLog};
use chronon_broker::records::{cover_hole, mark_hole};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::topic_ids::{current_ids, recent_names};
use crate::errors::{Code, Family, code, each};
use crate::ids;
use crate::session::Session;

pub(super) async fn fetch(session: &Session, version: i16, request: FetchRequest) -> FetchResponse {
    // No answer opens a fetch session, so no request can continue one.
    if request.session_id != 0 && request.session_epoch > 0 {
        return FetchResponse::default().with_error_code(Code::FetchSessionIdNotFound.code());
    }
    let names = fetched_topics(session, version, &request).await;
    let unsigned = |number: i32| number.max(0).cast_unsigned();
    let known =
        request.topics.iter().zip(&names).filter_map(|(topic, name)| Some((topic, name.as_ref().ok()?)));
    let partitions = known.flat_map(|(topic, name)| {
        topic.partitions.iter().map(move |from| FetchFrom {
            partition: ids::partition(name, from.partition),
            offset: from.fetch_offset,
            bytes_max: unsigned(from.partition_max_bytes),
        })
    });
    // As in Kafka, an error is answered at once.
    let wait_ms = if names.iter().all(Result::is_ok) { unsigned(request.max_wait_ms) } else { 0 };
    let call = Fetch {
        partitions: partitions.collect(),
        bytes_min: unsigned(request.min_bytes),
        wait: Duration::from_millis(wait_ms.into()),
        bytes_max: unsigned(request.max_bytes),
    };
    let mut results = match call.partitions.len() {
        0 => Vec::new().into_iter(),
        count => {
            let reply = session.call(call).await.map_err(|refused| Family::Read.failure(refused));
            each(Family::Read, count, reply).into_iter()
        }
    };
    // The broker reads by name, so it may have read the successor of a deleted topic.
    let asked = request.topics.iter().zip(&names).filter(|(_, name)| name.is_ok());
    let asked_ids = asked.flat_map(|(topic, _)| topic.partitions.iter().map(|_| topic.topic_id));
    let is_confirmed = asked_ids.zip(results.as_slice()).all(|(id, result)| {
        result
            .as_ref()
            .is_ok_and(|fetched| ids::topic_by_number(session.node.cluster, fetched.topic_number) == id)
    });
    let ids = if version >= FETCH_BY_ID_VERSION && !is_confirmed {
        let names = names.iter().flatten().map(ToString::to_string).collect();
        Some(current_ids(session, names).await.map_err(|refused| Family::Read.failure(refused).code))
    } else {
        None
    };
    let hides_markers = version >= MARKERS_VERSION && request.isolation_level == READ_COMMITTED;
    let topics = request.topics.into_iter().zip(names).map(|(topic, name)| {
        let identity = match &ids {
            Some(Ok(ids)) if !ids.contains(&topic.topic_id) => Err(Code::UnknownTopicId),
            Some(Err(code)) => Err(*code),
            Some(Ok(_)) | None => Ok(()),
        };
        let partitions = topic.partitions.iter().map(|from| {
            let result = match &name {
                Ok(_) => identity.and(
                    results.next().expect("each partition has a result").map_err(|failure| failure.code),
                ),
                Err(code) => Err(*code),
            };
            let data = PartitionData::default().with_partition_index(from.partition);
            match result {
                Ok(fetched) => data
                    .with_log_start_offset(fetched.start.cast_signed())
                    .with_high_watermark(fetched.end.cast_signed())
                    .with_last_stable_offset(fetched.stable_end.cast_signed())
                    .with_records(Some(if hides_markers {
                        mark_hole(fetched.batches.0)
                    } else {
                        cover_hole(fetched.batches.0, from.fetch_offset)
                    })),
                Err(code) => data.with_error_code(code.code()).with_high_watermark(-1),
            }
        });
        let response = FetchableTopicResponse::default().with_partitions(partitions.collect());
        response.with_topic(topic.topic).with_topic_id(topic.topic_id)
    });
    FetchResponse::default().with_responses(topics.collect())
}

/// Returns the name of each topic of a request.
async fn fetched_topics(
    session: &Session,
    version: i16,
    request: &FetchRequest,
) -> Vec<Result<StrBytes, Code>> {
    if version < FETCH_BY_ID_VERSION {
        return request.topics.iter().map(|topic| Ok(topic.topic.0.clone())).collect();
    }
    let wanted: Vec<_> = request.topics.iter().map(|topic| topic.topic_id).collect();
    match recent_names(session, &wanted).await {
        Ok(names) => {
            names.into_iter().map(|name| name.map(StrBytes::from).ok_or(Code::UnknownTopicId)).collect()
        }
        Err(refused) => vec![Err(Family::Read.failure(refused).code); wanted.len()],
    }
}

pub(super) async fn list_offsets(session: &Session, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut response = ListOffsetsResponse::default();
    for topic in request.topics {
        let calls = topic
            .partitions
            .iter()
            .map(|wanted| list_offset(session, &topic.name, wanted, request.isolation_level));
        let partitions = stream::iter(calls).buffered(CALLS_MAX).collect().await;
        response
            .topics
            .push(ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    response
}

pub(super) async fn delete(session: &Session, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let mut response = DeleteRecordsResponse::default();
    for topic in request.topics {
        let calls = topic.partitions.iter().map(async |wanted| {
            let partition = ids::partition(&topic.name, wanted.partition_index);
            let below = (wanted.offset != -1).then_some(wanted.offset.cast_unsigned());
            let start = Family::Admin.flatten(session.call(TruncateLog { partition, below }).await);
            DeleteRecordsPartitionResult::default()
                .with_partition_index(wanted.partition_index)
                .with_error_code(code(&start))
                .with_low_watermark(start.map_or(-1, u64::cast_signed))
        });
        let partitions = stream::iter(calls).buffered(CALLS_MAX).collect().await;
        response
            .topics
            .push(DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions));
    }
    response
}

async fn list_offset(
    session: &Session,
    topic: &str,
    wanted: &ListOffsetsPartition,
    isolation_level: i8,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index);
    let sought = match wanted.timestamp {
        -1 if isolation_level == READ_COMMITTED => SoughtOffset::StableEnd,
        -1 => SoughtOffset::End,
        -2 => SoughtOffset::Start,
        -3 => SoughtOffset::Newest,
        at @ 0.. => SoughtOffset::Since(at),
        _ => return response.with_error_code(Code::UnsupportedVersion.code()),
    };
    match session.call(ListOffset { partition: ids::partition(topic, wanted.partition_index), sought }).await
    {
        Ok(Some((offset, timestamp))) => response.with_offset(offset.cast_signed()).with_timestamp(timestamp),
        Ok(None) => response,
        Err(refused) => response.with_error_code(Family::Read.failure(refused).code.code()),
    }
}

/// The concurrent calls of one request.
pub(super) const CALLS_MAX: usize = 32;
/// From this version on, a Fetch names its topics by their ids.
const FETCH_BY_ID_VERSION: i16 = 13;
/// kafka-go's reader sends earlier versions of Fetch, and would deliver a control record.
const MARKERS_VERSION: i16 = 11;
const READ_COMMITTED: i8 = 1;
