//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use std::collections::BTreeSet;

use chronon_broker::api::{ConfigureKafka, ConfigureLog, LogSetting, LogSettings, SettingType};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_response,
    incremental_alter_configs_response,
};

use super::broker_configs;
use super::cluster::routes;
use crate::errors::{Code, Failure, Family, code, message};
use crate::session::Session;
use crate::wire::{CLUSTER_SOURCE, DEFAULT_SOURCE, TOPIC_SOURCE, text};

pub(super) async fn describe(session: &Session, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
    let mut response = DescribeConfigsResponse::default();
    let mut seen = BTreeSet::new();
    for resource in
        request.resources.iter().filter(|of| seen.insert((of.resource_type, of.resource_name.as_str())))
    {
        let found = match resource.resource_type {
            TOPIC => of_topic(session, &resource.resource_name).await,
            BROKER => broker_configs::describe(session, &resource.resource_name).await,
            _ => Err(no_settings()),
        };
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = found
            .iter()
            .flatten()
            .filter(|of| keys.is_empty() || keys.iter().any(|key| key.as_str() == of.key));
        let configs = wanted.map(|setting| described(request, resource.resource_type, setting));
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
        let result = configure(session, resource.resource_type, call).await;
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
    let topic = resource.resource_name.to_string();
    let mut settings = Vec::new();
    let mut seen = BTreeSet::new();
    for config in &resource.configs {
        let key = config.name.as_str();
        settings.push(match (config.config_operation, config.value.as_deref()) {
            _ if !seen.insert(key) => {
                return Err(Failure::new(Code::InvalidRequest, format!("{key} is given twice")));
            }
            (SET, Some(value)) => setting(key, Some(value)),
            (DELETE, _) => setting(key, None),
            (operation @ (APPEND | SUBTRACT), Some(value))
                if key == LIST_KEY && resource.resource_type == TOPIC =>
            {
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
    configure(
        session,
        resource.resource_type,
        ConfigureLog { topic, settings, replaces: false, validates_only },
    )
    .await
}

/// Changes the settings of a topic or of the cluster.
async fn configure(session: &Session, resource_type: i8, call: ConfigureLog) -> Result<(), Failure> {
    match resource_type {
        TOPIC => Family::Admin.flatten(session.call(call).await),
        BROKER => {
            let ConfigureLog { topic: name, settings, replaces, validates_only } = call;
            broker_configs::configure(session, &name, ConfigureKafka { settings, replaces, validates_only })
                .await
        }
        _ => Err(no_settings()),
    }
}

fn no_settings() -> Failure {
    Failure::new(Code::InvalidRequest, "only topics and brokers have settings")
}

async fn of_topic(session: &Session, topic: &str) -> Result<Vec<LogSetting>, Failure> {
    Ok(LogSettings::of(&routes(session, topic).await?.topic).described())
}

fn described(
    request: &DescribeConfigsRequest,
    resource_type: i8,
    of: &LogSetting,
) -> DescribeConfigsResourceResult {
    let is_of_broker = resource_type == BROKER;
    let source = if is_of_broker && !of.is_default { CLUSTER_SOURCE } else { source(of) };
    let itself = || {
        DescribeConfigsSynonym::default()
            .with_name(text(&of.key))
            .with_value(Some(text(&of.value)))
            .with_source(source)
    };
    let needs_note = request.include_documentation && !of.has_effect;
    DescribeConfigsResourceResult::default()
        .with_name(text(&of.key))
        .with_value(Some(text(&of.value)))
        .with_config_type(type_of(&of.key))
        .with_config_source(source)
        .with_read_only(is_of_broker && !broker_configs::can_change(&of.key))
        .with_synonyms(Vec::from_iter(request.include_synonyms.then(itself)))
        .with_documentation(needs_note.then(|| "Chronon stores this setting, but it has no effect.".into()))
}

/// Returns Kafka's number for the type of a key's value.
fn type_of(key: &str) -> i8 {
    match SettingType::of(broker_configs::topic_key(key).unwrap_or(key)) {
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
