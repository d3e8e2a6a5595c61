//! Edits of a schedule during an upgrade, while its group is under schema 2 (`CronOnce`).

use chronon_broker::api::{CatchUp, CreateTopic, RescheduleEvents, Retry, ScheduleOptions, SetSchedule};
use chronon_core::events::{Command, Due, EventsCommand, ExtendedCommand, TopicConfig};
use chronon_core::kernel::Schema;
use chronon_core::model::Feature;
use chronon_core::types::Nanos;

use super::jitter::{
    TOPIC, await_instant, check_once, instant_of, names_schedule, occurrence_name, pause_and_resume, schedule,
};
use super::site::{Site, creation, event};
use crate::time::{MILLISECOND, SECOND};

pub(super) fn run(seed: u64) -> Result<(), String> {
    let with_window =
        |seconds| TopicConfig { dedup_window: Nanos::from_secs(seconds), ..TopicConfig::default() };
    match seed % 3 {
        0 => {
            edit_with_short_window(&mut start(seed, 3, with_window(1))?)?;
            edit_a_young_count(&mut start(seed, 1, with_window(1))?)?;
            edit_at_an_instant_without_ids(&mut start(seed, 1, with_window(1))?)?;
            commit_behind_a_forgotten_id(&mut start(seed, 1, TopicConfig { kept_max: 0, ..with_window(1) })?)
        }
        1 => {
            edit_with_long_window(&mut start(seed, 1, TopicConfig::default())?)?;
            break_off_beside_a_held_occurrence(&mut start(seed, 3, TopicConfig::default())?)
        }
        _ => {
            add_jitter_after_the_window(&mut start(
                seed,
                1,
                TopicConfig { kept_max: 0, ..with_window(80) },
            )?)?;
            commit_behind_an_instant(&mut start(seed, 1, TopicConfig::default())?)
        }
    }
}

fn start(seed: u64, nodes: u64, config: TopicConfig) -> Result<Site, String> {
    let mut site = Site::start_under(Schema::introducing(Feature::Fates), seed, &[nodes])?;
    site.call(&CreateTopic { config, ..creation(TOPIC, 1) })?;
    site.consume(TOPIC);
    Ok(site)
}

/// No id lasts as long as the jitter. An edit may break off or be refused, but it repeats nothing.
fn edit_with_short_window(site: &mut Site) -> Result<(), String> {
    let declaration = drawn(site, SHORT_PERIOD_MS);
    site.call(&declaration)?;
    for _ in 0..EDITS {
        await_instant(site, SHORT_PERIOD_MS);
        let declaration = drawn(site, SHORT_PERIOD_MS);
        if site.cluster.draw.coin() {
            site.break_off(declaration, names_schedule);
        } else if let Err(refusal) = site.try_call(declaration, SECOND).0
            && refusal.retry() == Retry::Never
        {
            return Err(format!("an edit to succeed or to ask for a retry, but got: {refusal}"));
        }
        if site.cluster.draw.coin() {
            site.run_for(SECOND / 2);
            pause_and_resume(site)?;
        }
    }
    await_instant(site, SHORT_PERIOD_MS);
    check_once(site, "edits under schema 2")
}

/// The planner goes back to the start of a young count after each edit.
fn edit_a_young_count(site: &mut Site) -> Result<(), String> {
    let mut declaration =
        every(LONG_PERIOD_MS, ScheduleOptions { count: Some(100), ..ScheduleOptions::default() });
    site.call(&declaration)?;
    (0..3).for_each(|_| await_instant(site, LONG_PERIOD_MS));
    declaration.event = event("corrected", 0);
    site.attempt(declaration);
    site.run_for(3 * SECOND);
    check_once(site, "an edit of a count under schema 2")
}

/// No id would show that the edit has dropped an instant, so it must not commit behind one.
fn edit_at_an_instant_without_ids(site: &mut Site) -> Result<(), String> {
    let declaration =
        every(LONG_PERIOD_MS, ScheduleOptions { catch_up: CatchUp::Skip, ..ScheduleOptions::default() });
    site.call(&declaration)?;
    await_instant(site, LONG_PERIOD_MS);
    let start_ns = site.cluster.true_time_ns();
    site.run_for(LONG_PERIOD_MS * MILLISECOND - DELAY_NS / 2);
    site.delay_commands(is_edit_or_plan, DELAY_NS);
    site.open(SetSchedule { event: event("corrected", 0), ..declaration });
    site.run_for(2 * LONG_PERIOD_MS * MILLISECOND);
    check_each_once(site, start_ns)
}

/// With the default window, each edit succeeds at once, and no instant is left out.
fn edit_with_long_window(site: &mut Site) -> Result<(), String> {
    await_instant(site, LONG_PERIOD_MS);
    let start_ns = site.cluster.true_time_ns();
    // The first edit meets an occurrence that is planned and held back.
    let options = ScheduleOptions { jitter_ms: LONG_PERIOD_MS - 1, ..ScheduleOptions::default() };
    site.call(&every(LONG_PERIOD_MS, options))?;
    for _ in 0..EDITS {
        await_instant(site, LONG_PERIOD_MS);
        // Some edits begin a moment before an instant, and are slow to commit.
        if site.cluster.draw.coin() {
            site.run_for((LONG_PERIOD_MS - 200) * MILLISECOND);
            site.delay_commands(is_edit_or_plan, 300 * MILLISECOND);
        }
        let declaration = drawn(site, LONG_PERIOD_MS);
        edit_at_once(site, declaration)?;
        site.delay_commands(is_edit_or_plan, 0);
    }
    await_instant(site, LONG_PERIOD_MS);
    check_each_once(site, start_ns)
}

/// The new rule lacks the instant, so no broker makes up for it after the edit.
fn break_off_beside_a_held_occurrence(site: &mut Site) -> Result<(), String> {
    let options = ScheduleOptions { jitter_ms: SHORT_PERIOD_MS - 1, ..ScheduleOptions::default() };
    site.call(&every(SHORT_PERIOD_MS, options))?;
    await_instant(site, SHORT_PERIOD_MS);
    let held_ms = site.wall_ms() - site.wall_ms() % SHORT_PERIOD_MS as i64;
    site.break_off(every(SHORT_PERIOD_MS + 1, ScheduleOptions::default()), is_edit);
    await_instant(site, SHORT_PERIOD_MS);
    if !instants(site).contains(&held_ms) {
        return Err("a held occurrence to fire when an edit under schema 2 breaks off".to_owned());
    }
    check_once(site, "an edit that broke off under schema 2")
}

/// Each edit reads the schedule before an instant, and commits after it. The occurrence has then fired, is held
/// back, or has no plan yet. A last edit has to wait for an occurrence that a user has postponed.
fn commit_behind_an_instant(site: &mut Site) -> Result<(), String> {
    await_instant(site, LONG_PERIOD_MS);
    let start_ns = site.cluster.true_time_ns();
    let jittered = ScheduleOptions { jitter_ms: 5000, ..ScheduleOptions::default() };
    let catch_up = *site.cluster.draw.pick(&[CatchUp::Latest, CatchUp::Skip]);
    let unplanned = ScheduleOptions { catch_up, ..ScheduleOptions::default() };
    site.call(&every(LONG_PERIOD_MS, jittered))?;
    await_instant(site, LONG_PERIOD_MS);
    let plain = ScheduleOptions::default();
    for options in [unplanned, plain, jittered, plain] {
        site.run_for(LONG_PERIOD_MS * MILLISECOND - DELAY_NS / 2);
        site.delay_commands(is_edit_or_plan, DELAY_NS);
        edit_at_once(site, every(LONG_PERIOD_MS, options))?;
        site.delay_commands(is_edit_or_plan, 0);
        await_instant(site, LONG_PERIOD_MS);
    }

    let next_ms = instants(site).last().ok_or("an occurrence under schema 2")? + LONG_PERIOD_MS as i64;
    let postponed = occurrence_name(next_ms);
    site.call(&RescheduleEvents { topic: TOPIC.to_owned(), event: postponed, due: Due::At(next_ms + 5000) })?;
    await_instant(site, LONG_PERIOD_MS);
    let declaration = every(LONG_PERIOD_MS, ScheduleOptions::default());
    site.call(&SetSchedule { event: event("corrected", 0), ..declaration })?;
    await_instant(site, LONG_PERIOD_MS);
    check_each_once(site, start_ns)
}

/// The command of an edit outlasts its call. An occurrence fires meanwhile, and the topic forgets its id.
fn commit_behind_a_forgotten_id(site: &mut Site) -> Result<(), String> {
    let declaration = every(LONG_PERIOD_MS, ScheduleOptions::default());
    site.call(&declaration)?;
    await_instant(site, LONG_PERIOD_MS);
    site.delay_commands(is_edit, LONG_PERIOD_MS * MILLISECOND + SECOND);
    site.open(SetSchedule { event: event("corrected", 0), ..declaration });
    await_instant(site, LONG_PERIOD_MS);
    site.run_for(200 * MILLISECOND);
    for index in 0..4 {
        site.publish(TOPIC, event(&format!("other-{index}"), 3_600_000))?;
    }
    site.run_for(4 * SECOND);
    check_once(site, "an edit under schema 2 that commits late")
}

/// Returns true for the command that replaces a schedule under schema 1 or 2.
pub(super) fn is_edit(body: &[u8]) -> bool {
    matches!(
        Command::decode(body),
        Ok(Command::Base(EventsCommand::Recur { .. }) | Command::Extended(ExtendedCommand::Recur { .. }))
    )
}

pub(super) fn is_edit_or_plan(body: &[u8]) -> bool {
    is_edit(body) || is_plan(body)
}

pub(super) fn is_plan(body: &[u8]) -> bool {
    matches!(Command::decode(body), Ok(Command::Base(EventsCommand::Occur { .. })))
}

/// Fails if an instant since `start_ns` has not occurred once. The jitter may still hold back the last one.
fn check_each_once(site: &Site, start_ns: u64) -> Result<(), String> {
    check_once(site, "edits under schema 2")?;
    let instant_count = (site.cluster.true_time_ns() - start_ns) / (LONG_PERIOD_MS * MILLISECOND);
    let instants = instants(site);
    let has_gap = instants.windows(2).any(|pair| pair[0].abs_diff(pair[1]) != LONG_PERIOD_MS);
    if has_gap || (instants.len() as u64) + 1 < instant_count {
        return Err(format!(
            "each of {instant_count} instants to occur under schema 2, but got {instants:?}"
        ));
    }
    Ok(())
}

/// Returns the instants of the delivered occurrences.
fn instants(site: &Site) -> Vec<i64> {
    site.deliveries.iter().filter_map(|(_, delivered)| instant_of(delivered)).collect()
}

/// The last occurrence was planned more than a window ago, so the topic forgets its id at the next publish.
fn add_jitter_after_the_window(site: &mut Site) -> Result<(), String> {
    site.call(&every(LONG_PERIOD_MS, ScheduleOptions::default()))?;
    site.run_for(80 * SECOND);
    await_instant(site, LONG_PERIOD_MS);
    site.run_for(200 * MILLISECOND);
    for index in 0..4 {
        site.publish(TOPIC, event(&format!("other-{index}"), 3_600_000))?;
    }
    let options = ScheduleOptions { jitter_ms: LONG_PERIOD_MS - 1, ..ScheduleOptions::default() };
    edit_at_once(site, every(LONG_PERIOD_MS, options))?;
    await_instant(site, LONG_PERIOD_MS);
    check_once(site, "a new jitter under schema 2")
}

fn edit_at_once(site: &mut Site, declaration: SetSchedule) -> Result<(), String> {
    let (result, _) = site.try_call(declaration, 6 * SECOND);
    result.map(drop).map_err(|refusal| format!("an edit under schema 2 to succeed, but got: {refusal}"))
}

/// Draws a schedule with a long jitter, or with none.
fn drawn(site: &mut Site, period_ms: u64) -> SetSchedule {
    let draw = &mut site.cluster.draw;
    let jitter_ms = if draw.below(3) == 0 { 0 } else { draw.between(period_ms / 2, period_ms - 1) };
    let catch_up = *draw.pick(&CatchUp::ALL);
    every(period_ms, ScheduleOptions { jitter_ms, catch_up, ..ScheduleOptions::default() })
}

pub(super) fn every(every_ms: u64, options: ScheduleOptions) -> SetSchedule {
    SetSchedule { every_ms, ..schedule(options) }
}

const SHORT_PERIOD_MS: u64 = 3000;
/// It is longer than an edit may take.
const LONG_PERIOD_MS: u64 = 15_000;
/// It is shorter than one attempt of a command.
const DELAY_NS: u64 = 1400 * MILLISECOND;
const EDITS: usize = 5;
