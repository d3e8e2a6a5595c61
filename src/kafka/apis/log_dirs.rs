//! DescribeLogDirs, from which tools learn the sizes of partitions.

use std::collections::{BTreeMap, BTreeSet};

use chronon_broker::api::{DescribeLogs, DescribeTopics};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::errors::Close;
use crate::session::Session;
use crate::wire::text;

/// Lists the partitions of which Metadata calls this node a replica, with the bytes that retention counts.
pub(super) async fn describe(
    session: &Session,
    request: &DescribeLogDirsRequest,
) -> Result<DescribeLogDirsResponse, Close> {
    let mut wanted = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        wanted.extend(topic.partitions.iter().map(|index| (topic.topic.as_str(), *index)));
    }
    let local = session.node.host.config().node;
    let directory = session
        .call(DescribeLogs { listener: session.node.listener.clone(), topics: None, creates: false })
        .await?;
    let routes = BTreeMap::from_iter(directory.topics);
    let mut result = DescribeLogDirsResult::default().with_log_dir(text(DIRECTORY));
    for topic in session.call(DescribeTopics { topic: None }).await? {
        let name = topic.topic.name.as_str();
        let Some(Ok(routes)) = routes.get(name) else { continue };
        let mut partitions = Vec::new();
        for ((index, state), holders) in (0..).zip(&topic.partitions).zip(&routes.partitions) {
            if holders.contains(&local) && (request.topics.is_none() || wanted.contains(&(name, index))) {
                let bytes = state.view.as_ref().map_or(0, |view| view.kept_bytes);
                let partition = DescribeLogDirsPartition::default().with_partition_index(index);
                partitions.push(partition.with_partition_size(bytes.cast_signed()));
            }
        }
        if !partitions.is_empty() {
            result
                .topics
                .push(DescribeLogDirsTopic::default().with_name(text(name)).with_partitions(partitions));
        }
    }
    Ok(DescribeLogDirsResponse::default().with_results(vec![result]))
}

/// Any identity may ask, so the answer does not show the node's real path.
pub(super) const DIRECTORY: &str = "/chronon";
