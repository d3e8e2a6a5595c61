//! CreateTopics, DeleteTopics and CreatePartitions.

use std::collections::BTreeMap;

use chronon_broker::api::{CreateLog, DeleteTopic, GrowLog};
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use uuid::Uuid;

use super::cluster::routes;
use super::configs::{setting, source};
use super::topic_ids::names_by_id;
use crate::errors::{Close, Code, Failure, Family, code, message};
use crate::ids;
use crate::session::Session;
use crate::wire::text;

pub(super) async fn create(session: &Session, request: &CreateTopicsRequest) -> CreateTopicsResponse {
    let mut response = CreateTopicsResponse::default();
    for (topic, checked) in distinct(&request.topics, |topic| topic.name.as_str()) {
        let result = match checked {
            Ok(()) => create_one(session, topic, request.validate_only).await,
            Err(failure) => Err(failure),
        };
        let code = code(&result);
        let message = message(&result);
        response.topics.push(
            result
                .unwrap_or_default()
                .with_name(topic.name.clone())
                .with_error_code(code)
                .with_error_message(message),
        );
    }
    response
}

pub(super) async fn delete(
    session: &Session,
    request: DeleteTopicsRequest,
) -> Result<DeleteTopicsResponse, Close> {
    let has_ids = request.topics.iter().any(|topic| topic.name.is_none());
    let by_id = if has_ids { names_by_id(session).await? } else { BTreeMap::new() };
    let named = request.topic_names.into_iter().map(|name| (Some(name), Uuid::nil()));
    let others = request
        .topics
        .into_iter()
        .map(|of| (of.name.or_else(|| by_id.get(&of.topic_id).map(text)), of.topic_id));
    let mut response = DeleteTopicsResponse::default();
    for (name, id) in named.chain(others) {
        let result = match &name {
            Some(name) => session
                .call(DeleteTopic { topic: name.to_string() })
                .await
                .map_err(|refused| Family::Admin.failure(refused)),
            None => Err(Failure::new(Code::UnknownTopicId, "no topic has this id")),
        };
        let topic = DeletableTopicResult::default().with_name(name).with_topic_id(id);
        response.responses.push(topic.with_error_code(code(&result)).with_error_message(message(&result)));
    }
    Ok(response)
}

pub(super) async fn grow(session: &Session, request: &CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut response = CreatePartitionsResponse::default();
    for (topic, checked) in distinct(&request.topics, |topic| topic.name.as_str()) {
        let call = GrowLog {
            topic: topic.name.to_string(),
            partitions: topic.count.max(0).cast_unsigned(),
            validates_only: request.validate_only,
        };
        let result = match checked.and(refuse_assignments(topic.assignments.as_deref().unwrap_or_default())) {
            Ok(()) => Family::Admin.flatten(session.call(call).await),
            failure => failure,
        };
        let topic = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        response.results.push(topic.with_error_code(code(&result)).with_error_message(message(&result)));
    }
    response
}

async fn create_one(
    session: &Session,
    topic: &CreatableTopic,
    validates_only: bool,
) -> Result<CreatableTopicResult, Failure> {
    refuse_assignments(&topic.assignments)?;
    if !matches!(topic.replication_factor, -1 | 1..) {
        return Err(Failure::new(
            Code::InvalidReplicationFactor,
            "the replication factor must be positive, or -1",
        ));
    }
    let call = CreateLog {
        topic: topic.name.to_string(),
        partitions: (topic.num_partitions != -1).then_some(topic.num_partitions.max(0).cast_unsigned()),
        settings: topic.configs.iter().map(|of| setting(&of.name, of.value.as_deref())).collect(),
        validates_only,
    };
    let created = Family::Admin.flatten(session.call(call).await)?;
    let configs = created.settings.into_iter().map(|of| {
        CreatableTopicConfigs::default()
            .with_config_source(source(&of))
            .with_name(of.key.into())
            .with_value(Some(of.value.into()))
    });
    let mut result = CreatableTopicResult::default()
        .with_num_partitions(created.partitions.cast_signed())
        .with_configs(Some(configs.collect()));
    // The topic exists even if this look-up fails. Both fields then say "unknown".
    if !validates_only && let Ok(routes) = routes(session, &topic.name).await {
        result.topic_id = ids::topic(session.node.cluster, &routes.topic);
        result.replication_factor = i16::try_from(routes.partitions[0].len()).unwrap_or(i16::MAX);
    }
    Ok(result)
}

/// Returns each topic once, with a failure if the request repeats it or has too many.
fn distinct<T>(topics: &[T], name: fn(&T) -> &str) -> Vec<(&T, Result<(), Failure>)> {
    let mut counts = BTreeMap::<&str, usize>::new();
    topics.iter().for_each(|topic| *counts.entry(name(topic)).or_default() += 1);
    let check = |count| match (count, topics.len()) {
        (1, ..=TOPICS_MAX) => Ok(()),
        (1, _) => {
            Err(Failure::new(Code::PolicyViolation, format!("a request has at most {TOPICS_MAX} topics")))
        }
        _ => Err(Failure::new(Code::InvalidRequest, "the request names the topic more than once")),
    };
    topics.iter().filter_map(|topic| Some((topic, check(counts.remove(name(topic))?)))).collect()
}

fn refuse_assignments<T>(assignments: &[T]) -> Result<(), Failure> {
    let why = "the cluster places replicas by itself; give only a number of partitions";
    if assignments.is_empty() { Ok(()) } else { Err(Failure::new(Code::InvalidReplicaAssignment, why)) }
}

/// The answer lists all settings of each topic, so it is far larger than the request.
const TOPICS_MAX: usize = 2000;
