//! Edits of a schedule whose jitter is longer than its topic remembers ids (`CronOnce`).

use chronon_broker::api::{CatchUp, CreateTopic, Delivered, PauseSchedule, ScheduleOptions, SetSchedule};
use chronon_core::types::Nanos;
use chronon_db::events::TopicConfig;

use super::site::{Site, creation, event, has_text};
use crate::time::{MILLISECOND, SECOND};

pub(super) fn run(seed: u64) -> Result<(), String> {
    add_jitter(&mut start(seed)?)?;
    break_off_edits(&mut start(seed)?)
}

fn start(seed: u64) -> Result<Site, String> {
    let mut site = Site::start(seed, &[3])?;
    let config = TopicConfig { dedup_window: Nanos::from_secs(1), ..TopicConfig::default() };
    site.call(&CreateTopic { config, ..creation(TOPIC, 1) })?;
    site.consume(TOPIC);
    Ok(site)
}

/// The schedule gets a jitter just after an occurrence.
fn add_jitter(site: &mut Site) -> Result<(), String> {
    site.call(&schedule(ScheduleOptions::default()))?;
    await_deliveries(site, 2)?;

    let catch_up = *site.cluster.draw.pick(&CatchUp::ALL);
    for _ in 0..2 {
        let declaration = with_new_jitter(site, catch_up);
        site.call(&declaration)?;
    }
    if site.cluster.draw.coin() {
        pause_and_resume(site)?;
    }
    await_deliveries(site, 4)?;
    site.run_for(SECOND);
    check_once(site, "a change of the jitter")
}

/// Each edit begins while the jitter holds an occurrence back, and ends after its first command about the schedule.
fn break_off_edits(site: &mut Site) -> Result<(), String> {
    let catch_up = *site.cluster.draw.pick(&[CatchUp::Latest, CatchUp::Skip]);
    let declaration = with_new_jitter(site, catch_up);
    site.call(&declaration)?;
    await_instant(site);
    let first_count = site.deliveries.len();
    let pauses = site.cluster.draw.coin();
    for _ in 0..EDITS {
        let declaration = with_new_jitter(site, catch_up);
        site.break_off(declaration, names_schedule);
        site.run_for(SECOND / 2);
        if pauses {
            pause_and_resume(site)?;
        }
        await_instant(site);
    }
    site.run_for(SECOND);
    check_once(site, "edits that broke off")?;
    // A pause may leave an occurrence out, and the first one may have fired before the count was taken.
    let count = site.deliveries.len() - first_count;
    if !pauses && count + 1 < EDITS {
        return Err(format!("an occurrence for each of {EDITS} edits that broke off, but got {count}"));
    }
    Ok(())
}

fn check_once(site: &Site, cause: &str) -> Result<(), String> {
    let ids = Vec::from_iter(site.deliveries.iter().map(|(_, delivered)| &delivered.event.name.message_id));
    if ids.is_sorted_by(|one, next| one < next) {
        Ok(())
    } else {
        Err(format!("each instant to occur once after {cause}, but got {ids:?}"))
    }
}

fn pause_and_resume(site: &mut Site) -> Result<(), String> {
    for pauses in [true, false] {
        site.call(&PauseSchedule { topic: TOPIC.to_owned(), name: NAME.to_owned(), pauses })?;
    }
    Ok(())
}

fn names_schedule(body: &[u8]) -> bool {
    has_text(body, NAME)
}

/// Returns the instant of an occurrence.
pub(super) fn instant_of(delivered: &Delivered) -> Option<i64> {
    let (_, label) = delivered.event.name.message_id.rsplit_once('@')?;
    label.parse().ok().map(jiff::Timestamp::as_millisecond)
}

/// Runs until just after the next instant of the schedule.
fn await_instant(site: &mut Site) {
    let period_ns = PERIOD_MS * MILLISECOND;
    let wall_ns = site.cluster.world.clocks(site.gateways[0]).wall.as_nanos();
    site.run_for(period_ns - wall_ns % period_ns + 50 * MILLISECOND);
}

fn await_deliveries(site: &mut Site, count: usize) -> Result<(), String> {
    site.run_until(&format!("{count} occurrences"), |site| site.deliveries.len() >= count)
}

fn with_new_jitter(site: &mut Site, catch_up: CatchUp) -> SetSchedule {
    let jitter_ms = site.cluster.draw.between(PERIOD_MS / 2, PERIOD_MS - 1);
    schedule(ScheduleOptions { jitter_ms, catch_up, ..ScheduleOptions::default() })
}

pub(super) fn schedule(options: ScheduleOptions) -> SetSchedule {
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

pub(super) const TOPIC: &str = "reports";
const NAME: &str = "digest";
const PERIOD_MS: u64 = 3000;
const EDITS: usize = 5;
