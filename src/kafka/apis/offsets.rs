//! OffsetFetch and OffsetDelete.

use std::collections::{BTreeMap, BTreeSet};

use chronon_broker::api::DeleteOffsets;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse,
};

use super::groups;
use crate::errors::{Code, Family, code};
use crate::ids;
use crate::session::Session;
use crate::wire::text;

/// Topics with the indexes of some partitions.
type Selection<'a> = Vec<(&'a str, &'a [i32])>;

pub(super) async fn fetch(
    session: &Session,
    version: i16,
    request: &OffsetFetchRequest,
) -> OffsetFetchResponse {
    if version < 8 {
        let selection = request.topics.as_ref().map(|topics| {
            topics.iter().map(|topic| (topic.name.as_str(), &topic.partition_indexes[..])).collect()
        });
        return fetch_group(session, &request.group_id, selection, request.require_stable).await;
    }
    let mut response = OffsetFetchResponse::default();
    let mut seen = BTreeSet::new();
    for group in request.groups.iter().filter(|group| seen.insert(group.group_id.as_str())) {
        let selection = group.topics.as_ref().map(|topics| {
            topics.iter().map(|topic| (topic.name.as_str(), &topic.partition_indexes[..])).collect()
        });
        let offsets = fetch_group(session, &group.group_id, selection, request.require_stable).await;
        response.groups.push(one_of_several(offsets).with_group_id(group.group_id.clone()));
    }
    response
}

pub(super) async fn delete(session: &Session, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| ids::partition(&topic.name, partition.partition_index))
    });
    let call = DeleteOffsets { group: request.group_id.to_string(), partitions: partitions.collect() };
    let mut verdicts = match Family::Group.flatten(session.call(call).await) {
        Ok(verdicts) => verdicts.into_iter(),
        Err(failure) => return OffsetDeleteResponse::default().with_error_code(failure.code.code()),
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut verdicts).map(|(partition, verdict)| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&Family::Group.flatten(Ok(verdict))))
        });
        OffsetDeleteResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

/// Reads the selected offsets of a group, or with `None`, all.
async fn fetch_group(
    session: &Session,
    name: &str,
    selection: Option<Selection<'_>>,
    requires_stable: bool,
) -> OffsetFetchResponse {
    let found = groups::find(session, name).await;
    let error_code = code(&found);
    let group = found.ok().flatten().unwrap_or_default();
    let mut wanted = BTreeMap::<&str, BTreeSet<i32>>::new();
    for (topic, indexes) in selection.iter().flatten() {
        wanted.entry(topic).or_default().extend(*indexes);
    }
    let unstable = group.unstable.iter().filter(|_| requires_stable);
    for (topic, position) in group.offsets.keys().chain(unstable).filter(|_| selection.is_none()) {
        wanted.entry(topic).or_default().insert(position.cast_signed());
    }
    let describe = |topic: &str, index: i32| {
        let partition = ids::partition(topic, index);
        let response =
            OffsetFetchResponsePartition::default().with_partition_index(index).with_committed_offset(-1);
        match group.offsets.get(&partition) {
            _ if requires_stable && group.unstable.contains(&partition) => {
                response.with_error_code(Code::UnstableOffsetCommit.code())
            }
            Some(of) => response
                .with_committed_offset(of.offset)
                .with_committed_leader_epoch(of.leader_epoch)
                .with_metadata(Some(text(&of.metadata))),
            // Version 1 has no error for the whole group.
            None => response.with_error_code(error_code),
        }
    };
    let topics = wanted.into_iter().map(|(topic, indexes)| {
        let partitions = indexes.into_iter().map(|index| describe(topic, index));
        OffsetFetchResponseTopic::default().with_name(text(topic)).with_partitions(partitions.collect())
    });
    OffsetFetchResponse::default().with_error_code(error_code).with_topics(topics.collect())
}

/// Converts a group's offsets to the types of version 8.
fn one_of_several(offsets: OffsetFetchResponse) -> OffsetFetchResponseGroup {
    let topics = offsets.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_metadata(partition.metadata)
                .with_error_code(partition.error_code)
        });
        OffsetFetchResponseTopics::default().with_name(topic.name).with_partitions(partitions.collect())
    });
    OffsetFetchResponseGroup::default().with_error_code(offsets.error_code).with_topics(topics.collect())
}
