//! Edits under schemas 1 and 2 whose calls break off, on three nodes (`CronOnce`).

use std::ops::Range;

use chronon_broker::api::{
    BackupRecord, CatchUp, CreateTopic, Delivered, INTENT_TOPIC_PREFIX, ListTopics, PauseSchedule,
    ScheduleOptions, SetSchedule,
};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::{NameHash, TopicConfig};
use chronon_core::kernel::Schema;
use chronon_core::types::Nanos;

use super::full_topic::{id_limit, make_room};
use super::jitter::{NAME, TOPIC, instant_of, names_schedule, occurrence_name};
use super::older_schema::{every, is_edit, is_edit_or_plan, is_plan};
use super::site::{Site, creation, event, has_text};
use crate::time::{MILLISECOND, SECOND};

pub(super) fn run(seed: u64) -> Result<(), String> {
    let schema = Schema(1 + (seed / 20 % 2) as u32);
    let mut site = Site::start_under(schema, seed, &[3])?;
    let forgets_ids = site.cluster.draw.below(5) == 0;
    let mut config = TopicConfig::default();
    if forgets_ids {
        config = TopicConfig { dedup_window: Nanos::from_secs(1), kept_max: 0, ..config };
    }
    site.call(&CreateTopic { config, ..creation(TOPIC, 1) })?;
    site.consume(TOPIC);
    let mut pause_ms = 0..0;
    if schema == Schema::FIRST && !forgets_ids {
        pause_ms = commit_behind_a_retry(&mut site)?;
    }
    site.call(&every(PERIOD_MS, ScheduleOptions::default()))?;
    site.run_until("a first occurrence", |site| !site.deliveries.is_empty())?;
    if !forgets_ids {
        back_up_before_a_repair(&mut site)?;
    }
    let fills_topic = !forgets_ids && site.cluster.draw.below(4) == 0;
    // The other policies leave out what a full topic delays beyond their grace period.
    let policies: &[CatchUp] = if fills_topic { &[CatchUp::All] } else { &CatchUp::ALL };
    for index in 0..EDITS {
        let declaration = drawn(&mut site, schema, policies, index);
        break_edit(&mut site, declaration);
    }
    if fills_topic {
        edit_beside_a_full_topic(&mut site)?;
    }
    check_each_once(&mut site, pause_ms)?;
    check_intents_end(&mut site)
}

/// Lets the command of a creation or of a new rule commit after its retry. Returns a period in which the schedule was
/// paused in between, which may be empty. Each instant after that must occur.
fn commit_behind_a_retry(site: &mut Site) -> Result<Range<i64>, String> {
    if site.cluster.draw.below(2) == 0 {
        site.call(&every(24 * 3_600_000, ScheduleOptions::default()))?;
    }
    let declaration = every(PERIOD_MS, ScheduleOptions::default());
    site.delay_commands(is_edit, LATE_NS);
    site.break_off(declaration.clone(), is_edit);
    site.run_until("the command of an edit", Site::has_broken_off)?;
    let late_ns = site.cluster.true_time_ns() + LATE_NS;
    site.delay_commands(is_edit, 0);
    site.call(&declaration)?;
    let mut pause_ms = 0..0;
    if site.cluster.draw.below(2) == 0 {
        set_paused(site, true)?;
        let start_ms = site.wall_ms();
        site.run_for(5 * PERIOD_MS * MILLISECOND);
        pause_ms = start_ms..site.wall_ms();
        set_paused(site, false)?;
    }
    site.delay_commands(is_plan, DELAY_NS);
    site.run_for(late_ns.saturating_sub(site.cluster.true_time_ns()) + DELAY_NS);
    site.delay_commands(is_plan, 0);
    Ok(pause_ms)
}

/// The topic refuses what the edit has dropped for longer than the edit may take.
fn edit_beside_a_full_topic(site: &mut Site) -> Result<(), String> {
    let options = ScheduleOptions::default();
    site.delay_commands(is_edit, LATE_NS);
    site.break_off(SetSchedule { event: event("last version", 0), ..every(PERIOD_MS, options) }, is_edit);
    site.run_until("the command of an edit", Site::has_broken_off)?;
    site.delay_commands(is_edit, 0);
    site.call(&id_limit(1))?;
    site.run_for(INTENT_SECONDS_MAX * SECOND);
    // A pause would skip the rest of the backlog.
    make_room(site)
}

/// A restore starts a schedule at its position in the backup, so the backup must have each earlier instant.
fn back_up_before_a_repair(site: &mut Site) -> Result<(), String> {
    let start_ms = site.wall_ms();
    let declaration = every(PERIOD_MS, ScheduleOptions::default());
    site.delay_commands(names_schedule, DELAY_NS);
    site.break_off(SetSchedule { event: event("saved version", 0), ..declaration }, is_edit);
    site.run_until("the command of an edit", Site::has_broken_off)?;
    site.run_for(DELAY_NS + 100 * MILLISECOND);
    let records = site.back_up()?;
    site.delay_commands(names_schedule, 0);

    let mut names = SortedSet::new();
    let mut position_ms = None;
    for record in &records {
        match record {
            BackupRecord::Event(saved) => _ = names.insert(NameHash::of(&saved.event.name)),
            BackupRecord::Ids { ids, .. } => names.extend(ids.iter().map(|(past, _)| past.name)),
            BackupRecord::SchedulePosition { after_ms, .. } => position_ms = Some(*after_ms),
            _ => {}
        }
    }
    let position_ms = position_ms.ok_or("the position of a schedule in a backup")?;
    let first_ms = start_ms - start_ms % PERIOD_MS as i64;
    let mut instants = (first_ms..=position_ms).step_by(PERIOD_MS as usize);
    match instants.find(|at| !names.contains(&NameHash::of(&occurrence_name(*at)))) {
        Some(at) => Err(format!("the occurrence at {at} in a backup up to {position_ms}")),
        None => Ok(()),
    }
}

/// Plans are slow, so the commit of an edit often finds an instant that has none.
fn break_edit(site: &mut Site, declaration: SetSchedule) {
    site.delay_commands(is_edit_or_plan, DELAY_NS);
    run_for_up_to(site, 2 * SECOND);
    match site.cluster.draw.below(6) {
        0 => site.break_off(declaration, names_schedule),
        1 => site.break_off(declaration, |body| has_text(body, INTENT_TOPIC_PREFIX)),
        // The client gives up, which cancels the call.
        2 => _ = site.try_call(declaration, DELAY_NS / 2),
        3 => {
            site.open(declaration);
            run_for_up_to(site, DELAY_NS);
            let node = site.cluster.any_node();
            site.restart(node);
        }
        _ => site.break_off(declaration, is_edit),
    }
    site.run_for(2 * DELAY_NS);
    site.delay_commands(is_edit_or_plan, 0);
    run_for_up_to(site, SECOND);
}

/// A restart repeats deliveries and a repair comes late, so offsets count and the order does not.
fn check_each_once(site: &mut Site, pause_ms: Range<i64>) -> Result<(), String> {
    let end_ms = site.wall_ms();
    site.run_for(2 * SECOND);
    set_paused(site, true)?;
    site.run_until("each instant to occur after edits that broke off", |site| {
        let instants = site.deliveries.iter().filter_map(|(_, event)| instant_of(event));
        let instants = SortedSet::from_iter(instants.filter(|at| *at >= pause_ms.end));
        let is_complete =
            |first: &i64| (*first..end_ms).step_by(PERIOD_MS as usize).all(|at| instants.contains(&at));
        instants.first().is_some_and(is_complete)
    })?;
    let mut instants = site.deliveries.iter().filter_map(|(_, event)| instant_of(event));
    if let Some(at) = instants.find(|at| pause_ms.contains(at)) {
        return Err(format!("no occurrence in the pause {pause_ms:?}, but got one at {at}"));
    }
    let mut offsets = SortedMap::new();
    for (_, Delivered { event, delivery, .. }) in &site.deliveries {
        let id = &event.name.message_id;
        if offsets.insert(id, delivery.offset).is_some_and(|other| other != delivery.offset) {
            return Err(format!("{id} to occur once after edits that broke off"));
        }
    }
    Ok(())
}

fn check_intents_end(site: &mut Site) -> Result<(), String> {
    let listed = site.call(&ListTopics)?;
    if listed.len() != 1 {
        return Err(format!("a listing with only the user's topic, but got {listed:?}"));
    }
    for _ in 0..INTENT_SECONDS_MAX {
        if site.stored_topics() == [TOPIC] {
            return Ok(());
        }
        site.run_for(SECOND);
    }
    Err(format!("the topics of intents to be deleted, but got {:?}", site.stored_topics()))
}

/// Draws another payload, and under schema 2 other options.
fn drawn(site: &mut Site, schema: Schema, policies: &[CatchUp], index: usize) -> SetSchedule {
    let mut options = ScheduleOptions::default();
    if schema != Schema::FIRST {
        options.catch_up = *site.cluster.draw.pick(policies);
        options.jitter_ms = *site.cluster.draw.pick(&[0, 0, PERIOD_MS / 2]);
    }
    SetSchedule { event: event(&format!("version {index}"), 0), ..every(PERIOD_MS, options) }
}

fn set_paused(site: &mut Site, pauses: bool) -> Result<(), String> {
    site.call(&PauseSchedule { topic: TOPIC.to_owned(), name: NAME.to_owned(), pauses }).map(drop)
}

fn run_for_up_to(site: &mut Site, span_ns: u64) {
    let drawn_ns = site.cluster.draw.below(span_ns);
    site.run_for(drawn_ns);
}

/// The shortest interval.
const PERIOD_MS: u64 = 100;
/// It is longer than half a plan, and shorter than one attempt of a command.
const DELAY_NS: u64 = 1400 * MILLISECOND;
/// A client has made several other calls by then.
const LATE_NS: u64 = 6 * SECOND;
const EDITS: usize = 5;
/// An intent whose edit never commits stays for a minute.
const INTENT_SECONDS_MAX: u64 = 80;
