//! A schedule gets a jitter just after an occurrence whose id its topic has forgotten (`CronOnce`).

use chronon_broker::api::internal::{CatchUp, CreateTopic, PauseSchedule, ScheduleOptions, SetSchedule};
use chronon_core::events::TopicConfig;
use chronon_core::types::Nanos;

use super::site::{Site, creation, event};
use crate::time::SECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[1])?;
    let config = TopicConfig { dedup_window: Nanos::from_secs(1), ..TopicConfig::default() };
    site.call(&CreateTopic { config, ..creation(TOPIC, 1) })?;
    site.consume(TOPIC);
    site.call(&schedule(ScheduleOptions::default()))?;
    await_deliveries(site, 2)?;

    let catch_up = *site.cluster.draw.pick(&CatchUp::ALL);
    for _ in 0..2 {
        let jitter_ms = site.cluster.draw.between(PERIOD_MS / 2, PERIOD_MS - 1);
        site.call(&schedule(ScheduleOptions { jitter_ms, catch_up, ..ScheduleOptions::default() }))?;
    }
    if site.cluster.draw.coin() {
        for pauses in [true, false] {
            site.call(&PauseSchedule { topic: TOPIC.to_owned(), name: NAME.to_owned(), pauses })?;
        }
    }
    await_deliveries(site, 4)?;
    site.run_for(SECOND);

    let ids = Vec::from_iter(site.deliveries.iter().map(|(_, delivered)| &delivered.event.name.message_id));
    if ids.is_sorted_by(|one, next| one < next) {
        Ok(())
    } else {
        Err(format!("each instant to occur once after a change of the jitter, but got {ids:?}"))
    }
}

fn await_deliveries(site: &mut Site, count: usize) -> Result<(), String> {
    site.run_until(&format!("{count} occurrences"), |site| site.deliveries.len() >= count)
}

fn schedule(options: ScheduleOptions) -> SetSchedule {
    SetSchedule {
        topic: TOPIC.to_owned(),
        name: NAME.to_owned(),
        cron: String::new(),
        zone: String::new(),
        every_ms: PERIOD_MS,
        event: event("", 0),
        options,
    }
}

const TOPIC: &str = "reports";
const NAME: &str = "digest";
const PERIOD_MS: u64 = 3000;
