//! ApiVersions, Metadata, FindCoordinator and DescribeCluster.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Instant;

use chronon_broker::api::{DescribeLogs, LogDirectory, LogRoutes, Refused};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BrokerId, DescribeClusterRequest, DescribeClusterResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};

use super::topic_ids::names_by_id;
use crate::errors::{Close, Code, Failure, Family, code, message};
use crate::ids;
use crate::session::{Session, Silence};
use crate::wire::{APIS, Head, text};

pub(super) fn versions(session: &Session, head: &Head, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    let software = request.client_software_name.as_str();
    let version = request.client_software_version.as_str();
    tracing::debug!(peer = %session.peer, software, version, "a Kafka client has connected");
    session.silence.set(Silence::greeted(software, version));
    let apis = APIS.iter().map(|api| {
        ApiVersion::default()
            .with_api_key(api.key as i16)
            .with_min_version(*api.versions.start())
            .with_max_version(*api.versions.end())
    });
    let code = if head.is_supported() { 0 } else { Code::UnsupportedVersion.code() };
    ApiVersionsResponse::default().with_error_code(code).with_api_keys(apis.collect())
}

/// The response has no error of its own, so a failure closes the connection, and the client asks elsewhere.
pub(super) async fn metadata(
    session: &Session,
    version: i16,
    request: MetadataRequest,
) -> Result<MetadataResponse, Close> {
    let wanted = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let has_ids = wanted.iter().flatten().any(|topic| !topic.topic_id.is_nil());
    let by_id = if has_ids { names_by_id(session).await? } else { BTreeMap::new() };
    let mut names = Vec::new();
    let mut seen = BTreeSet::new();
    let mut unknown = Vec::new();
    for topic in wanted.iter().flatten() {
        let name = topic
            .name
            .as_ref()
            .map(|name| name.as_str())
            .filter(|name| !name.is_empty() || topic.topic_id.is_nil());
        match name.or_else(|| by_id.get(&topic.topic_id).map(String::as_str)) {
            Some(name) => names.extend(seen.insert(name).then(|| name.to_owned())),
            None => unknown.push(
                MetadataResponseTopic::default()
                    .with_name((version < 12).then(Default::default))
                    .with_topic_id(topic.topic_id)
                    .with_error_code(Code::UnknownTopicId.code()),
            ),
        }
    }
    let call = DescribeLogs {
        listener: session.node.listener.clone(),
        topics: wanted.is_some().then_some(names),
        creates: request.allow_auto_topic_creation,
    };
    let mut directory = session.call(call).await?;
    let brokers = take(&mut directory.nodes).into_iter().map(|(node, host, port)| {
        MetadataResponseBroker::default()
            .with_node_id(ids::node(node))
            .with_host(host.into())
            .with_port(port.into())
    });
    let topics = take(&mut directory.topics).into_iter().map(|(name, routes)| {
        let routes = Family::Metadata.flatten(Ok(routes));
        let topic = routes
            .as_ref()
            .map(|routes| topic_metadata(session, version, &directory, routes))
            .unwrap_or_default();
        topic.with_name(Some(text(name))).with_error_code(code(&routes))
    });
    Ok(MetadataResponse::default()
        .with_cluster_id(Some(ids::cluster(session.node.cluster)))
        .with_controller_id(ids::node(directory.coordinator))
        .with_brokers(brokers.collect())
        .with_topics(topics.chain(unknown).collect()))
}

pub(super) async fn find_coordinator(
    session: &Session,
    version: i16,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let found = match request.key_type {
        0 | 1 => nodes(session).await.map_err(|refused| Failure::new(Code::CoordinatorNotAvailable, refused)),
        _ => Err(Failure::new(Code::InvalidRequest, "only groups and transactions have coordinators")),
    };
    let address = found.iter().find_map(|all| all.nodes.iter().find(|(node, ..)| *node == all.coordinator));
    let (node, host, port) =
        address.map_or((BrokerId(-1), "", -1), |(node, host, port)| (ids::node(*node), host, (*port).into()));
    let response = FindCoordinatorResponse::default().with_error_message(message(&found));
    if version < 4 {
        return response
            .with_error_code(code(&found))
            .with_node_id(node)
            .with_host(text(host))
            .with_port(port);
    }
    let one = Coordinator::default().with_node_id(node).with_host(text(host)).with_port(port);
    let one = one.with_error_code(code(&found)).with_error_message(message(&found));
    response.with_coordinators(
        request.coordinator_keys.into_iter().map(|key| one.clone().with_key(key)).collect(),
    )
}

pub(super) async fn describe(
    session: &Session,
    request: &DescribeClusterRequest,
) -> Result<DescribeClusterResponse, Close> {
    let response = DescribeClusterResponse::default().with_cluster_id(ids::cluster(session.node.cluster));
    if request.endpoint_type != response.endpoint_type {
        let why = "this cluster has only broker endpoints";
        return Ok(response
            .with_error_code(Code::MismatchedEndpointType.code())
            .with_error_message(Some(why.into())));
    }
    let directory = nodes(session).await?;
    let brokers = directory.nodes.into_iter().map(|(node, host, port)| {
        DescribeClusterBroker::default()
            .with_broker_id(ids::node(node))
            .with_host(host.into())
            .with_port(port.into())
    });
    Ok(response.with_controller_id(ids::node(directory.coordinator)).with_brokers(brokers.collect()))
}

/// Looks up one topic, without creating it.
pub(super) async fn routes(session: &Session, topic: &str) -> Result<LogRoutes, Failure> {
    let reply = session
        .call(DescribeLogs {
            listener: session.node.listener.clone(),
            topics: Some(vec![topic.to_owned()]),
            creates: false,
        })
        .await;
    Family::Admin.flatten(reply.map(|mut directory| directory.topics.remove(0).1))
}

pub(crate) async fn nodes(session: &Session) -> Result<LogDirectory, Refused> {
    let call =
        DescribeLogs { listener: session.node.listener.clone(), topics: Some(Vec::new()), creates: false };
    let directory = session.call(call).await?;
    session.node.waits.borrow_mut().note_coordinator(directory.coordinator, Instant::now());
    Ok(directory)
}

/// Clients ask every node for a list and join the answers, so only the node that Metadata prefers lists anything.
pub(super) async fn is_coordinator(session: &Session) -> Result<bool, Refused> {
    Ok(nodes(session).await?.coordinator == session.node.host.config().node)
}

fn topic_metadata(
    session: &Session,
    version: i16,
    directory: &LogDirectory,
    routes: &LogRoutes,
) -> MetadataResponseTopic {
    let partitions = (0..).zip(&routes.partitions).enumerate().map(|(position, (index, holders))| {
        let online: Vec<_> = holders.iter().copied().map(ids::node).collect();
        // A client of version 0 expects to find each replica among the brokers.
        let offline = if version == 0 { &[] } else { directory.offline(&routes.topic, position) };
        let offline: Vec<_> = offline.iter().copied().map(ids::node).collect();
        MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(online[0])
            .with_replica_nodes([&online[..], &offline[..]].concat())
            .with_isr_nodes(online)
            .with_offline_replicas(offline)
    });
    MetadataResponseTopic::default()
        .with_topic_id(ids::topic(session.node.cluster, &routes.topic))
        .with_partitions(partitions.collect())
}
