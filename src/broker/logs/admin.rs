//! Creates, configures, grows and truncates logs.

use chronon_core::node::Freshness;
use chronon_db::catalog::{LayoutCommand, PARTITIONS_MAX};
use chronon_db::coordinator::KafkaSettings;
use chronon_db::events::{ProducerView, command, query};

use crate::access::{Viewer, check_growth, reserve_growth};
use crate::api::{
    ConfigureLog, CreateLog, CreatedLog, DescribeProducers, GrowLog, LogError, LogSettings, Refused,
    SplitTopic, TruncateLog,
};
use crate::operations::split::split_as;
use crate::operations::topics::prepare_partitions;
use crate::shared::Footprint;
use crate::task::{Catch, Context, Next, Step};
use crate::units::usize_of;
use crate::{coordination, topics};

pub(crate) fn create(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &CreateLog,
) -> Step<Result<CreatedLog, LogError>> {
    let name = &call.topic;
    if !is_kafka_name(name) {
        return Ok(Err(LogError::BadName));
    }
    if topics::find(cx, name)?.is_some() {
        return Ok(Err(LogError::Exists));
    }
    let defaults = coordination::settings::get(cx)?;
    let settings = with_defaults(&call.settings, &defaults);
    let wanted = match LogSettings::new_log(&cx.config().policy.config).changed(&settings, false) {
        Ok(wanted) => wanted,
        Err(why) => return Ok(Err(LogError::BadSetting(why))),
    };
    let partitions = match check_count(cx, name, call.partitions.or(defaults.log_partitions))? {
        Ok(count) => count,
        Err(error) => return Ok(Err(error)),
    };
    let admit = if call.validates_only { check_growth } else { reserve_growth };
    admit(cx, viewer, name, Footprint::new(partitions, false))?;
    let created = CreatedLog { partitions, settings: wanted.described() };
    let create = LayoutCommand::CreateWithSettings {
        name: name.clone(),
        partitions,
        config: wanted.config,
        settings: wanted.stored,
    };
    if !call.validates_only
        && let Err(error) = topics::change_layout(cx, name, &create).catch()?
    {
        let has_lost_race = matches!(error, Refused::Invalid(_)) && topics::find(cx, name)?.is_some();
        return if has_lost_race { Ok(Err(LogError::Exists)) } else { Err(error.into()) };
    }
    Ok(Ok(created))
}

pub(crate) fn configure(cx: &mut Context<'_>, call: &ConfigureLog) -> Step<Result<(), LogError>> {
    let known = topics::existing(cx, &call.topic)?;
    let LogSettings { config, stored: settings } =
        match LogSettings::of(&known).changed(&call.settings, call.replaces) {
            Ok(wanted) => wanted,
            Err(why) => return Ok(Err(LogError::BadSetting(why))),
        };
    if !call.validates_only {
        let command = LayoutCommand::Configure {
            name: call.topic.clone(),
            number: known.topic.number,
            config,
            settings,
        };
        let changed = topics::change_layout(cx, &call.topic, &command)?;
        topics::open_all(cx, &cx.placement().planned_partitions(&changed))?;
    }
    Ok(Ok(()))
}

pub(crate) fn grow(cx: &mut Context<'_>, viewer: &Viewer, call: &GrowLog) -> Step<Result<(), LogError>> {
    let known = topics::existing(cx, &call.topic)?;
    if call.partitions <= known.topic.partitions {
        return Ok(Err(LogError::BadPartitions(format!(
            "the topic already has {} partitions",
            known.topic.partitions
        ))));
    }
    let checked = check_count(cx, &call.topic, Some(call.partitions))?;
    if checked.is_ok() {
        // The first of several splits must not begin if the last would be refused.
        let size = Footprint::new(call.partitions, known.layout.dedicated.is_some());
        check_growth(cx, viewer, &call.topic, size)?;
    }
    if checked.is_ok() && !call.validates_only {
        cx.repeat(known, |cx, known| {
            let from = known.topic.partitions;
            let mut parents: Vec<u32> = (0..from).collect();
            parents.sort_by_cached_key(|position| known.layout.depth(*position));
            let partition_ids =
                parents.into_iter().take(usize_of(call.partitions - from)).map(u32::cast_signed).collect();
            *known = split_as(
                cx,
                viewer,
                &SplitTopic { topic: call.topic.clone(), partition_ids, moves_keys: false, from: Some(from) },
            )?
            .topic;
            Ok(Next::again_if(known.topic.partitions < call.partitions))
        })?;
    }
    Ok(checked.map(drop))
}

pub(crate) fn truncate(cx: &mut Context<'_>, call: &TruncateLog) -> Step<Result<u64, LogError>> {
    let partition = topics::at_position(cx, &call.partition)?;
    let command = || command::Truncate { log: topics::log_id(&partition), below: call.below };
    match topics::log_command(cx, std::slice::from_ref(&partition), command)? {
        Some(start) => Ok(Ok(start)),
        None => {
            let page = topics::read_log(cx, partition.group, topics::log_read(&partition, 0, 0))?;
            Ok(Err(LogError::OutOfRange { start: page.start, end: page.end }))
        }
    }
}

pub(crate) fn describe_producers(cx: &mut Context<'_>, call: &DescribeProducers) -> Step<Vec<ProducerView>> {
    // The cache may name an earlier topic, which has no producers left.
    topics::existing(cx, &call.partition.0)?;
    let partition = topics::at_position(cx, &call.partition)?;
    let query = query::Producers(topics::log_id(&partition));
    Ok(topics::ask_group(cx, partition.group, Freshness::Linearizable, query)?.to_vec())
}

/// Adds the cluster's retention for new logs, where the settings give none.
fn with_defaults(
    given: &[(String, Option<String>)],
    defaults: &KafkaSettings,
) -> Vec<(String, Option<String>)> {
    let mut settings = given.to_vec();
    for (key, default) in
        [("retention.ms", defaults.log_retention_ms), ("retention.bytes", defaults.log_retention_bytes)]
    {
        let is_given = given.iter().any(|(name, value)| name == key && value.is_some());
        settings.extend(default.filter(|_| !is_given).map(|value| (key.to_owned(), Some(value.to_string()))));
    }
    settings
}

/// Returns true if Kafka's clients accept this name for a topic.
pub(super) fn is_kafka_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=249).contains(&name.len()) && name.bytes().all(is_allowed) && ![".", ".."].contains(&name)
}

/// Checks that the cluster can hold a topic's partitions. Returns their number.
fn check_count(cx: &mut Context<'_>, name: &str, count: Option<u32>) -> Step<Result<u32, LogError>> {
    if count == Some(0) {
        return Ok(Err(LogError::BadPartitions(format!("a topic has 1 to {PARTITIONS_MAX} partitions"))));
    }
    let count = count.unwrap_or(0);
    match prepare_partitions(cx, name, count).and_then(|()| topics::check_new(cx, name, count)).catch()? {
        Err(Refused::Invalid(fault)) => Ok(Err(LogError::BadPartitions(fault.why))),
        other => Ok(Ok(other?)),
    }
}
