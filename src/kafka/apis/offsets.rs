//! OffsetFetch.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

use super::groups;
use crate::errors::{Code, code};
use crate::ids;
use crate::session::Session;
use crate::wire::text;

pub(super) async fn fetch(session: &Session, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let found = groups::find(session, &request.group_id).await;
    let (error_code, group) = (code(&found), found.ok().flatten().unwrap_or_default());
    let mut wanted = BTreeMap::<&str, BTreeSet<i32>>::new();
    for topic in request.topics.iter().flatten() {
        wanted.entry(topic.name.as_str()).or_default().extend(&topic.partition_indexes);
    }
    let unstable = group.unstable.iter().filter(|_| request.require_stable);
    for (topic, position) in group.offsets.keys().chain(unstable).filter(|_| request.topics.is_none()) {
        wanted.entry(topic).or_default().insert(position.cast_signed());
    }
    let describe = |topic: &str, index: i32| {
        let partition = ids::partition(topic, index);
        let response =
            OffsetFetchResponsePartition::default().with_partition_index(index).with_committed_offset(-1);
        match group.offsets.get(&partition) {
            _ if request.require_stable && group.unstable.contains(&partition) => {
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
