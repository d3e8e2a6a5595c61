//! The settings of the broker resource. Those that can be changed hold for the whole cluster.

use chronon_broker::api::{
    ConfigureKafka, GetKafkaSettings, LogSetting, LogSettings, Refused, kafka_setting_texts,
};
use chronon_core::types::Nanos;
use chronon_db::coordinator::KafkaSettings;

use super::cluster::nodes;
use crate::errors::{Code, Failure, Family};
use crate::ids;
use crate::session::Session;
use crate::wire::FRAME_BYTES_MAX;

/// Lists the keys that tools read. An empty name selects those that have been set for the cluster.
pub(super) async fn describe(session: &Session, name: &str) -> Result<Vec<LogSetting>, Failure> {
    require_local(session, name)?;
    let settings = session.call(GetKafkaSettings).await.map_err(|refused| Family::Admin.failure(refused))?;
    let mut described = defaults(session).await?;
    for (key, value) in kafka_setting_texts(&settings) {
        if let Some((setting, value)) = described.iter_mut().find(|setting| setting.key == key).zip(value) {
            setting.value = value;
            setting.is_default = false;
        }
    }
    described.retain(|setting| !name.is_empty() || !setting.is_default);
    Ok(described)
}

/// librdkafka cannot send the empty name, so a broker's id means the cluster too.
pub(super) async fn configure(session: &Session, name: &str, call: ConfigureKafka) -> Result<(), Failure> {
    require_local(session, name)?;
    match session.call(call).await {
        Err(Refused::Denied(why)) => Err(Failure::new(Code::ClusterAuthorizationFailed, why)),
        reply => Family::Admin.flatten(reply),
    }
}

pub(super) fn can_change(key: &str) -> bool {
    kafka_setting_texts(&KafkaSettings::default()).iter().any(|(known, _)| *known == key)
}

/// Returns the key of the topic setting whose default a broker key gives.
pub(super) fn topic_key(key: &str) -> Option<&'static str> {
    BROKER_KEYS.iter().find(|(_, of_broker)| *of_broker == key).map(|(of_topic, _)| *of_topic)
}

fn require_local(session: &Session, name: &str) -> Result<(), Failure> {
    let id = local_id(session);
    if name.is_empty() || name == id {
        return Ok(());
    }
    Err(Failure::new(Code::InvalidRequest, format!("this is broker {id}, not {name:.100}")))
}

fn local_id(session: &Session) -> String {
    ids::node(session.node.host.config().node).0.to_string()
}

async fn defaults(session: &Session) -> Result<Vec<LogSetting>, Failure> {
    let policy = &session.node.host.config().policy;
    let topic_defaults = LogSettings::new_log(&policy.config).described();
    let log_defaults = topic_defaults.into_iter().filter_map(|setting| {
        let (_, broker_key) = BROKER_KEYS.iter().find(|(topic_key, _)| *topic_key == setting.key)?;
        Some(LogSetting { key: (*broker_key).to_owned(), ..setting })
    });
    let directory = nodes(session).await.map_err(|refused| Family::Admin.failure(refused))?;
    let unset = KafkaSettings::default();
    let count = |span: Nanos, unit: Nanos| (span.as_nanos() / unit.as_nanos()).to_string();
    let own = [
        ("num.partitions", directory.default_partitions.to_string()),
        ("default.replication.factor", directory.default_replicas.to_string()),
        ("broker.id", local_id(session)),
        ("node.id", local_id(session)),
        ("auto.create.topics.enable", policy.creates_topics.to_string()),
        ("delete.topic.enable", true.to_string()),
        ("socket.request.max.bytes", FRAME_BYTES_MAX.to_string()),
        ("transaction.max.timeout.ms", count(unset.longest_transaction(), Nanos::from_millis(1))),
        ("offsets.retention.minutes", count(unset.offsets_lifetime(), Nanos::from_secs(60))),
    ];
    let own =
        own.map(|(key, value)| LogSetting { key: key.to_owned(), value, is_default: true, has_effect: true });
    Ok(own.into_iter().chain(log_defaults).collect())
}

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
