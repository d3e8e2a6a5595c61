//! Plans that meet the limits of their topic, under schemas 3 and 4. They delay occurrences, and lose none (`CronOnce`).

use chronon_broker::api::{AlterTopic, CreateTopic, ScheduleOptions, SetSchedule};
use chronon_core::kernel::Schema;
use chronon_core::types::Nanos;
use chronon_db::events::{EventsCommand, TopicConfig};
use chronon_db::model::Retention;

use super::cluster::TICK_NS;
use super::jitter::{TOPIC, instant_of, schedule};
use super::site::{Site, creation, event};
use crate::time::SECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let schema = Schema(3 + (seed / 20 % 2) as u32);
    let mut site = Site::start_under(schema, seed, &[3])?;
    let config = TopicConfig {
        dedup_window: Nanos::from_secs(WINDOW_SECONDS),
        retention: Retention::Queue(0),
        ..TopicConfig::default()
    };
    site.call(&CreateTopic { config, ..creation(TOPIC, 1) })?;
    site.consume(TOPIC);
    let start_ms = start_above_the_limit(&mut site)?;
    for _ in 0..RACES {
        fill_before_a_commit(&mut site)?;
    }
    let instants = Vec::from_iter(site.deliveries.iter().filter_map(|(_, event)| instant_of(event)));
    let is_uneven = instants.windows(2).any(|pair| pair[1] - pair[0] != PERIOD_MS as i64);
    if is_uneven || instants[0] > start_ms + PERIOD_MS as i64 {
        return Err(format!(
            "each instant since {start_ms} to occur once in a full topic, but got {instants:?}"
        ));
    }
    Ok(())
}

/// The topic has more ids than its new limit, and may forget them all. Returns a time at which the schedule exists.
fn start_above_the_limit(site: &mut Site) -> Result<i64, String> {
    for index in 0..OLD_IDS {
        site.publish(TOPIC, event(&format!("old-{index}"), 0))?;
    }
    site.run_for((WINDOW_SECONDS + 1) * SECOND);
    site.deliveries.clear();
    let strict = Some(site.cluster.draw.coin());
    site.call(&AlterTopic { strict, ..id_limit(1) })?;
    site.call(&SetSchedule { every_ms: PERIOD_MS, ..schedule(ScheduleOptions::default()) })?;
    let start_ms = site.wall_ms();
    site.run_until("an occurrence in a topic whose ids are all old", |site| !site.deliveries.is_empty())?;
    make_room(site)?;
    Ok(start_ms)
}

/// The topic fills after the planner has read its room. The plan reaches the primary while that change may be in flight.
fn fill_before_a_commit(site: &mut Site) -> Result<(), String> {
    site.delay_commands(|body| is_plan(body) || is_change(body), HELD_NS);
    site.run_until("a plan", |site| site.has_delayed(is_plan))?;
    let limits = match site.cluster.draw.coin() {
        true => id_limit(1),
        false => AlterTopic { pending_max: Some(1), ..id_limit(TopicConfig::default().dedup_ids_max) },
    };
    let call = site.open(limits);
    site.run_until("the change of a topic", |site| {
        site.has_delayed(is_change) || site.streams[&call].ending.is_some()
    })?;
    site.delay_commands(is_plan, 0);
    site.hasten_delayed(is_change);
    let lead_ticks = site.cluster.draw.between(1, 3);
    site.run_for(lead_ticks * TICK_NS);
    site.hasten_delayed(is_plan);
    site.run_until("a topic to change", |site| site.streams[&call].ending.is_some())?;
    site.run_for(SECOND);
    make_room(site)
}

/// Restores the default limits, and waits for the schedule to catch up.
fn make_room(site: &mut Site) -> Result<(), String> {
    let TopicConfig { dedup_ids_max, pending_max, .. } = TopicConfig::default();
    site.call(&AlterTopic { pending_max: Some(pending_max), ..id_limit(dedup_ids_max) })?;
    let now_ms = site.wall_ms();
    site.run_until("a schedule to catch up once its topic has room", |site| {
        site.deliveries.iter().any(|(_, event)| instant_of(event) >= Some(now_ms))
    })
}

fn id_limit(ids_max: u64) -> AlterTopic {
    AlterTopic {
        topic: TOPIC.to_owned(),
        strict: Some(true),
        dedup_ids_max: Some(ids_max),
        ..AlterTopic::default()
    }
}

fn is_plan(body: &[u8]) -> bool {
    matches!(EventsCommand::decode(body), Ok(EventsCommand::Occur { .. }))
}

/// Returns true for a command that lowers a limit of the partition.
fn is_change(body: &[u8]) -> bool {
    let Ok(EventsCommand::Open { config, .. }) = EventsCommand::decode(body) else { return false };
    config.dedup_ids_max == 1 || config.pending_max == 1
}

const PERIOD_MS: u64 = 100;
/// It is longer than the publishes of the old ids take.
const WINDOW_SECONDS: u64 = 4;
const OLD_IDS: usize = 24;
/// The drill lets a command go on long before that.
const HELD_NS: u64 = 60 * SECOND;
const RACES: usize = 3;
