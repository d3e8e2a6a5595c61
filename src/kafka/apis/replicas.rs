//! ElectLeaders, AlterPartitionReassignments and AlterReplicaLogDirs.
//!
//! Partitions share consensus groups, so none can move alone. A request succeeds only if it asks for what Metadata and
//! DescribeLogDirs already show. It changes nothing, and so needs only the rights of Metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use chronon_broker::api::{DescribeLogs, LogDirectory, LogRoutes};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, BrokerId, ElectLeadersRequest, ElectLeadersResponse,
};

use super::log_dirs::DIRECTORY;
use crate::errors::{Close, Code, Failure, Family, code, message};
use crate::ids;
use crate::session::Session;

/// Metadata lists a leader as the first replica, so it is always the preferred one. As in Kafka, a request for all
/// partitions leaves out those that need no election.
pub(super) async fn elect(
    session: &Session,
    request: ElectLeadersRequest,
) -> Result<ElectLeadersResponse, Close> {
    let topics = request.topic_partitions.unwrap_or_default();
    let layout = Layout::read(session, topics.iter().map(|topic| topic.topic.to_string()).collect()).await?;
    let mut response = ElectLeadersResponse::default();
    for topic in topics {
        let partitions = topic.partitions.iter().map(|index| {
            let result = layout.replicas(&topic.topic, *index);
            let error = result.map_or_else(|failure| failure.code, |_| Code::ElectionNotNeeded);
            PartitionResult::default()
                .with_partition_id(*index)
                .with_error_code(error.code())
                .with_error_message(None)
        });
        let answer = ReplicaElectionResult::default().with_partition_result(partitions.collect());
        response.replica_election_results.push(answer.with_topic(topic.topic));
    }
    Ok(response)
}

pub(super) async fn reassign(
    session: &Session,
    request: AlterPartitionReassignmentsRequest,
) -> Result<AlterPartitionReassignmentsResponse, Close> {
    let layout =
        Layout::read(session, request.topics.iter().map(|topic| topic.name.to_string()).collect()).await?;
    let mut response = AlterPartitionReassignmentsResponse::default().with_error_message(None);
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let replicas = layout.replicas(&topic.name, partition.partition_index);
            let result = replicas.and_then(|replicas| match &partition.replicas {
                Some(wanted) if *wanted == replicas => Ok(()),
                Some(_) => Err(Failure::new(
                    Code::InvalidReplicaAssignment,
                    "the cluster places replicas by itself, and accepts only the present ones in their order",
                )),
                None => {
                    Err(Failure::new(Code::NoReassignmentInProgress, "there is no reassignment to cancel"))
                }
            });
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&result))
                .with_error_message(message(&result))
        });
        let answer = ReassignableTopicResponse::default().with_partitions(partitions.collect());
        response.responses.push(answer.with_name(topic.name));
    }
    Ok(response)
}

pub(super) async fn move_to_directories(
    session: &Session,
    request: &AlterReplicaLogDirsRequest,
) -> Result<AlterReplicaLogDirsResponse, Close> {
    let topics = request.dirs.iter().flat_map(|directory| &directory.topics);
    let layout = Layout::read(session, topics.map(|topic| topic.name.to_string()).collect()).await?;
    let local = ids::node(session.node.host.config().node);
    let mut response = AlterReplicaLogDirsResponse::default();
    for directory in &request.dirs {
        for topic in &directory.topics {
            let partitions = topic.partitions.iter().map(|index| {
                let error = match layout.replicas(&topic.name, *index) {
                    _ if directory.path.as_str() != DIRECTORY => Code::LogDirNotFound.code(),
                    Ok(replicas) if !replicas.contains(&local) => Code::ReplicaNotAvailable.code(),
                    result => code(&result),
                };
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(error)
            });
            let answer = AlterReplicaLogDirTopicResult::default().with_partitions(partitions.collect());
            response.results.push(answer.with_topic_name(topic.name.clone()));
        }
    }
    Ok(response)
}

/// The places of the topics that one request names.
struct Layout {
    directory: LogDirectory,
    topics: BTreeMap<String, Result<LogRoutes, Failure>>,
}

impl Layout {
    async fn read(session: &Session, names: BTreeSet<String>) -> Result<Self, Close> {
        let listener = session.node.listener.clone();
        let call = DescribeLogs { listener, topics: Some(Vec::from_iter(names)), creates: false };
        let mut directory = session.call(call).await?;
        let topics = take(&mut directory.topics).into_iter();
        let topics = topics.map(|(name, routes)| (name, Family::Admin.flatten(Ok(routes)))).collect();
        Ok(Self { directory, topics })
    }

    /// Returns the replicas of a partition, in the order of Metadata.
    fn replicas(&self, topic: &str, index: i32) -> Result<Vec<BrokerId>, Failure> {
        let unknown = || Failure::new(Code::UnknownTopicOrPartition, "there is no such partition");
        let routes = self.topics.get(topic).ok_or_else(unknown)?.as_ref().map_err(Failure::clone)?;
        let position = usize::try_from(index).ok().ok_or_else(unknown)?;
        let online = routes.partitions.get(position).ok_or_else(unknown)?;
        let offline = self.directory.offline(&routes.topic, position);
        Ok(online.iter().chain(offline).copied().map(ids::node).collect())
    }
}
