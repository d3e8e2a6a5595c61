//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use std::collections::BTreeSet;

use chronon_broker::api::internal::{ConfigureLog, LogSetting, LogSettings, SettingType};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_response,
    incremental_alter_configs_response,
};

use super::cluster::{nodes, routes};
use crate::errors::{Code, Failure, Family, code, message};
use crate::ids;
use crate::session::Session;
use crate::wire::{DEFAULT_SOURCE, FRAME_BYTES_MAX, TOPIC_SOURCE, text};

pub(super) async fn describe(session: &Session, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let (mut response, mut seen) = (DescribeConfigsResponse::default(), BTreeSet::new());
    for resource in
        request.resources.iter().filter(|of| seen.insert((of.resource_type, of.resource_name.as_str())))
    {
        let found = match resource.resource_type {
            TOPIC => of_topic(session, &resource.resource_name).await,
            BROKER => of_node(session, &resource.resource_name).await,
            _ => Err(Failure::new(Code::InvalidRequest, "only topics and brokers have settings")),
        };
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = found
            .iter()
            .flatten()
            .filter(|of| keys.is_empty() || keys.iter().any(|key| key.as_str() == of.key));
        let configs =
            wanted.map(|of| described(request, of).with_read_only(resource.resource_type == BROKER));
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_configs(configs.collect());
        response.results.push(result.with_error_code(code(&found)).with_error_message(message(&found)));
    }
    response
}

pub(super) async fn replace(session: &Session, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    for resource in request.resources {
        let call = ConfigureLog {
            topic: resource.resource_name.to_string(),
            settings: resource.configs.iter().map(|of| setting(&of.name, of.value.as_deref())).collect(),
            replaces: true,
            validates_only: request.validate_only,
        };
        let result = match require_topic(resource.resource_type) {
            Ok(()) => Family::Admin.flatten(session.call(call).await),
            failure => failure,
        };
        let one = alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        response.responses.push(one.with_error_code(code(&result)).with_error_message(message(&result)));
    }
    response
}

pub(super) async fn change(
    session: &Session,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mut response = IncrementalAlterConfigsResponse::default();
    for resource in request.resources {
        let result = change_one(session, &resource, request.validate_only).await;
        let one = incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        response.responses.push(one.with_error_code(code(&result)).with_error_message(message(&result)));
    }
    response
}

pub(super) fn setting(key: &str, value: Option<&str>) -> (String, Option<String>) {
    (key.to_owned(), value.map(str::to_owned))
}

pub(super) fn source(setting: &LogSetting) -> i8 {
    if setting.is_default { DEFAULT_SOURCE } else { TOPIC_SOURCE }
}

async fn change_one(
    session: &Session,
    resource: &AlterConfigsResource,
    validates_only: bool,
) -> Result<(), Failure> {
    require_topic(resource.resource_type)?;
    let (topic, mut settings, mut seen) = (resource.resource_name.to_string(), Vec::new(), BTreeSet::new());
    for config in &resource.configs {
        let key = config.name.as_str();
        settings.push(match (config.config_operation, config.value.as_deref()) {
            _ if !seen.insert(key) => {
                return Err(Failure::new(Code::InvalidRequest, format!("{key} is given twice")));
            }
            (SET, Some(value)) => setting(key, Some(value)),
            (DELETE, _) => setting(key, None),
            (operation @ (APPEND | SUBTRACT), Some(value)) if key == LIST_KEY => {
                let current = of_topic(session, &topic).await?;
                let given: Vec<_> = value.split(',').map(str::trim).collect();
                let words = current.iter().filter(|of| of.key == key).flat_map(|of| of.value.split(','));
                let mut words: Vec<_> = words.filter(|word| !given.contains(word)).collect();
                words.extend(given.into_iter().filter(|_| operation == APPEND));
                setting(key, Some(&words.join(",")))
            }
            (APPEND | SUBTRACT, Some(_)) => {
                return Err(Failure::new(Code::InvalidConfig, format!("{key} is not a list")));
            }
            _ => {
                return Err(Failure::new(
                    Code::InvalidRequest,
                    format!("{key} has an unknown operation, or no value"),
                ));
            }
        });
    }
    Family::Admin
        .flatten(session.call(ConfigureLog { topic, settings, replaces: false, validates_only }).await)
}

fn require_topic(resource_type: i8) -> Result<(), Failure> {
    let why = "only the settings of topics can be changed; `chronon serve` configures a node";
    if resource_type == TOPIC { Ok(()) } else { Err(Failure::new(Code::InvalidRequest, why)) }
}

async fn of_topic(session: &Session, topic: &str) -> Result<Vec<LogSetting>, Failure> {
    Ok(LogSettings::of(&routes(session, topic).await?.topic).described())
}

/// Lists the broker keys that tools read. An empty name means the cluster's overrides, and there are none.
async fn of_node(session: &Session, name: &str) -> Result<Vec<LogSetting>, Failure> {
    let config = session.node.host.config();
    let id = ids::node(config.node).0.to_string();
    if name.is_empty() {
        return Ok(Vec::new());
    } else if name != id {
        return Err(Failure::new(Code::InvalidRequest, format!("this is broker {id}, not {name}")));
    }
    let defaults = LogSettings::new_log(&config.policy.config).described().into_iter().filter_map(|of| {
        let (_, key) = BROKER_KEYS.iter().find(|(of_topic, _)| *of_topic == of.key)?;
        Some(LogSetting { key: (*key).to_owned(), ..of })
    });
    let directory = nodes(session).await.map_err(|refused| Family::Admin.failure(refused))?;
    let own = [
        ("num.partitions", directory.default_partitions.to_string()),
        ("default.replication.factor", directory.default_replicas.to_string()),
        ("broker.id", id.clone()),
        ("node.id", id),
        ("auto.create.topics.enable", config.policy.creates_topics.to_string()),
        ("delete.topic.enable", true.to_string()),
        ("socket.request.max.bytes", FRAME_BYTES_MAX.to_string()),
    ];
    let own =
        own.map(|(key, value)| LogSetting { key: key.to_owned(), value, is_default: true, has_effect: true });
    Ok(own.into_iter().chain(defaults).collect())
}

fn described(request: &DescribeConfigsRequest, of: &LogSetting) -> DescribeConfigsResourceResult {
    let itself = || {
        DescribeConfigsSynonym::default()
            .with_name(text(&of.key))
            .with_value(Some(text(&of.value)))
            .with_source(source(of))
    };
    let needs_note = request.include_documentation && !of.has_effect;
    DescribeConfigsResourceResult::default()
        .with_name(text(&of.key))
        .with_value(Some(text(&of.value)))
        .with_config_type(type_of(&of.key))
        .with_config_source(source(of))
        .with_synonyms(Vec::from_iter(request.include_synonyms.then(itself)))
        .with_documentation(needs_note.then(|| "Chronon stores this setting, but it has no effect.".into()))
}

/// Returns Kafka's number for the type of a key's value.
fn type_of(key: &str) -> i8 {
    let key =
        BROKER_KEYS.iter().find(|(_, of_broker)| *of_broker == key).map_or(key, |(of_topic, _)| of_topic);
    match SettingType::of(key) {
        Some(SettingType::Text) | None => 2,
        Some(SettingType::Integer) => 5,
        Some(SettingType::Decimal) => 6,
        Some(SettingType::List) => 7,
    }
}

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// The only setting that is a list.
const LIST_KEY: &str = "cleanup.policy";
/// Topic keys, each with the broker key of its default.
const BROKER_KEYS: [(&str, &str); 8] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("retention.ms", "log.retention.ms"),
    ("retention.bytes", "log.retention.bytes"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("max.message.bytes", "message.max.bytes"),
    ("message.timestamp.type", "log.message.timestamp.type"),
    ("compression.type", "compression.type"),
    ("min.insync.replicas", "min.insync.replicas"),
];
