//! Fetch, ListOffsets and DeleteRecords.

use std::time::Duration;

use chronon_broker::api::internal::{Fetch, FetchFrom, ListOffset, SoughtOffset, TruncateLog};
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

use crate::errors::{Code, Family, code, each};
use crate::ids;
use crate::session::Session;

pub(super) async fn fetch(session: &Session, request: FetchRequest) -> FetchResponse {
    // No answer opens a fetch session, so no request can continue one.
    if request.session_id != 0 && request.session_epoch > 0 {
        return FetchResponse::default().with_error_code(Code::FetchSessionIdNotFound.code());
    }
    let unsigned = |number: i32| number.max(0).cast_unsigned();
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|from| FetchFrom {
            partition: ids::partition(&topic.topic, from.partition),
            offset: from.fetch_offset,
            bytes_max: unsigned(from.partition_max_bytes),
        })
    });
    let call = Fetch {
        partitions: partitions.collect(),
        bytes_min: unsigned(request.min_bytes),
        wait: Duration::from_millis(unsigned(request.max_wait_ms).into()),
        bytes_max: unsigned(request.max_bytes),
    };
    let count = call.partitions.len();
    if count == 0 {
        return FetchResponse::default();
    }
    let reply = session.call(call).await.map_err(|refused| Family::Read.failure(refused));
    let mut results = each(Family::Read, count, reply).into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(from, result)| {
            let data =
                PartitionData::default().with_partition_index(from.partition).with_error_code(code(&result));
            let Ok(fetched) = result else { return data.with_high_watermark(-1) };
            data.with_log_start_offset(fetched.start.cast_signed())
                .with_high_watermark(fetched.end.cast_signed())
                .with_last_stable_offset(fetched.end.cast_signed())
                .with_records(Some(fetched.batches.0))
        });
        FetchableTopicResponse::default().with_partitions(partitions.collect()).with_topic(topic.topic)
    });
    FetchResponse::default().with_responses(topics.collect())
}

pub(super) async fn list_offsets(session: &Session, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut response = ListOffsetsResponse::default();
    for topic in request.topics {
        let calls = topic.partitions.iter().map(|wanted| list_offset(session, &topic.name, wanted));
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
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default().with_partition_index(wanted.partition_index);
    let sought = match wanted.timestamp {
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
const CALLS_MAX: usize = 32;
