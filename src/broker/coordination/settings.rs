//! Reads and changes the cluster's settings for Kafka clients.

use chronon_core::node::Freshness;
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorCommand, CoordinatorError, CoordinatorQuery, KafkaSettings,
};

use super::client::{ask, execute};
use crate::api::{ConfigureKafka, LogError, Refused, kafka_setting_texts};
use crate::task::{Context, Step};

pub(crate) fn get(cx: &mut Context<'_>) -> Step<KafkaSettings> {
    match ask(cx, Freshness::Linearizable, &CoordinatorQuery::Settings)? {
        Ok(CoordinatorAnswer::Settings(settings)) => Ok(settings),
        other => Err(Refused::unexpected(&other).into()),
    }
}

pub(crate) fn configure(cx: &mut Context<'_>, call: &ConfigureKafka) -> Step<Result<(), LogError>> {
    let expected = get(cx)?;
    match call.applied_to(expected) {
        Ok(_) if call.validates_only => Ok(Ok(())),
        Ok(settings) => store(cx, expected, settings).map(Ok),
        Err(why) => Ok(Err(LogError::BadSetting(why))),
    }
}

/// Takes the settings of a backup, except those that this cluster has set itself.
pub(crate) fn restore(cx: &mut Context<'_>, saved: &KafkaSettings) -> Step<()> {
    let expected = get(cx)?;
    let own = kafka_setting_texts(&expected).into_iter().filter(|(_, value)| value.is_some());
    let settings = own.map(|(key, value)| (key.to_owned(), value)).collect();
    let kept = ConfigureKafka { settings, replaces: false, validates_only: false };
    store(cx, expected, kept.applied_to(*saved).map_err(Refused::invalid)?)
}

fn store(cx: &mut Context<'_>, expected: KafkaSettings, settings: KafkaSettings) -> Step<()> {
    if settings == expected {
        return Ok(());
    }
    match execute(cx, &CoordinatorCommand::Configure { expected, settings })? {
        Ok(_) => Ok(()),
        Err(CoordinatorError::Concurrent) => {
            Err(Refused::Unavailable("another call is changing the settings; try again".to_owned()).into())
        }
        Err(other) => Err(Refused::unexpected(&other).into()),
    }
}
