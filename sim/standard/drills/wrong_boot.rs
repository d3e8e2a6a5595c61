//! The clocks of a cluster with brokers jump while it runs, and are wrong again at a boot (`JumpWaits`).

use chronon_broker::api::{CatchUp, DescribeTopics, Publish, ScheduleOptions, SetSchedule, WhenFull};
use chronon_core::collections::sorted::SortedSet;
use chronon_core::node::RepairRequest;
use chronon_db::events::EventData;

use super::clocks::SETTLING_NS;
use super::site::{Site, event};
use crate::time::SECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[1, 3])?;
    site.create_topic(TOPIC, 2)?;
    site.consume(TOPIC);
    let jump_ns = (*site.cluster.draw.pick(&[3600, 365 * 86_400]) * SECOND) as i64;

    site.publish(TOPIC, event("in half an hour", 1_800_000))?;
    set_clocks(site, jump_ns);
    expect_on_time(site, "during a held jump")?;
    if site.deliveries_of(TOPIC, "in half an hour").next().is_some() {
        return Err("a held jump to fire nothing, but an event has fired".to_owned());
    }
    set_clocks(site, 0);

    // The wrong boot passes over all of its occurrences, and so ends it.
    let start_ns = site.cluster.true_time_ns() + 7 * SETTLING_NS;
    let skipping = schedule(site, SCHEDULE, start_ns, CatchUp::Skip);
    site.call(&skipping)?;
    // This one fires early instead. Another key may then move it to a partition that lacks its ids.
    let [hasty, moved] = [(); 2].map(|()| schedule(site, HASTY, start_ns, CatchUp::All));
    site.call(&hasty)?;
    // So may this one, which has more occurrences than one plan.
    let dense = [(); 2].map(|()| dense_schedule(site, start_ns));
    site.call(&dense[0])?;
    // This one never ends, and has to go on while the partition that it has left is down.
    let steady = [(); 2].map(|()| steady_schedule(site));
    site.call(&steady[0])?;
    site.cluster.set_clock_error(jump_ns);
    site.cluster.nodes().into_iter().for_each(|node| site.restart(node));
    site.run_for(SETTLING_NS);
    site.publish(TOPIC, event("at the wrong time", 0))?;
    site.run_until("a schedule to catch up with the wrong time", |site| {
        event_count(site, HASTY) >= OCCURRENCES && event_count(site, DENSE) >= DENSE_OCCURRENCES
    })?;
    for edit in [&moved, &dense[1], &steady[1]] {
        site.call(edit)?;
    }
    set_clocks(site, 0);
    let publish =
        Publish { topic: TOPIC.to_owned(), event: event("early", 60_000), when_full: WhenFull::Wait };
    if site.try_call(publish, SECOND).0.is_ok() {
        return Err("no publish while the logs are far ahead of the clocks, but one has succeeded".to_owned());
    }
    for _ in 0..SETTLING_NS / SECOND {
        for node in site.cluster.nodes() {
            site.cluster.repair(node, &RepairRequest::AcceptClock)?;
        }
        site.run_for(SECOND);
    }
    expect_on_time(site, "after the time was set back")?;

    site.run_until("a schedule that the wrong time has ended to go on", |site| {
        site.deliveries_of(TOPIC, SCHEDULE).count() >= OCCURRENCES as usize
    })?;
    site.run_for(2 * SECOND);
    let times_ns = Vec::from_iter(site.deliveries_of(TOPIC, SCHEDULE).map(|(at_ns, _)| *at_ns));
    if times_ns.len() != OCCURRENCES as usize || times_ns[0] < start_ns {
        return Err(format!(
            "{OCCURRENCES} occurrences from {start_ns} ns on, but they came at {times_ns:?}"
        ));
    }
    for (name, expected) in [(HASTY, OCCURRENCES), (DENSE, DENSE_OCCURRENCES)] {
        let count = event_count(site, name);
        if count != expected {
            return Err(format!(
                "{expected} early occurrences of {name} not to fire again, but there are {count}"
            ));
        }
    }
    expect_steady_in_outage(site)
}

/// Cuts the replicas of the other partition off from each other. A lone node has no such outage.
fn expect_steady_in_outage(site: &mut Site) -> Result<(), String> {
    let (_, latest) = site.deliveries_of(TOPIC, STEADY).last().ok_or("an endless schedule to fire")?;
    let own_group = latest.partition.group;
    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let groups = topics[0].partitions.iter().map(|state| state.partition.group);
    for group in groups.filter(|group| *group != own_group) {
        let replicas = site.cluster.nodes().into_iter().map(|node| (node, group));
        site.cluster.world.manual().isolated.extend(replicas);
    }
    let wanted_count = event_count(site, STEADY) + OUTAGE_OCCURRENCES;
    site.run_until("a schedule to go on while another partition is down", |site| {
        event_count(site, STEADY) >= wanted_count
    })
}

fn event_count(site: &Site, name: &str) -> u32 {
    let places = site.deliveries_of(TOPIC, name).map(|(_, seen)| (seen.partition.id, seen.delivery.offset));
    SortedSet::from_iter(places).len() as u32
}

/// With a key, the schedule may run in another partition than that of its name.
fn schedule(site: &mut Site, name: &str, start_ns: u64, catch_up: CatchUp) -> SetSchedule {
    let ordering_key = (*site.cluster.draw.pick(&["", "a", "b", "c"])).to_owned();
    SetSchedule {
        topic: TOPIC.to_owned(),
        name: name.to_owned(),
        cron: String::new(),
        zone: String::new(),
        every_ms: 1000,
        event: EventData { ordering_key, ..event(name, 0) },
        options: ScheduleOptions {
            start_ms: Some((start_ns.div_ceil(SECOND) * 1000) as i64),
            count: Some(OCCURRENCES),
            catch_up,
            ..ScheduleOptions::default()
        },
    }
}

fn dense_schedule(site: &mut Site, start_ns: u64) -> SetSchedule {
    let start_ms = (start_ns.div_ceil(SECOND) * 1000) as i64;
    let end_ms = start_ms + i64::from(DENSE_OCCURRENCES - 1) * 100;
    let options =
        ScheduleOptions { start_ms: Some(start_ms), end_ms: Some(end_ms), ..ScheduleOptions::default() };
    SetSchedule { every_ms: 100, options, ..schedule(site, DENSE, start_ns, CatchUp::All) }
}

fn steady_schedule(site: &mut Site) -> SetSchedule {
    let options = ScheduleOptions { catch_up: CatchUp::Skip, ..ScheduleOptions::default() };
    SetSchedule { every_ms: 500, options, ..schedule(site, STEADY, 0, CatchUp::Skip) }
}

fn set_clocks(site: &mut Site, error_ns: i64) {
    site.cluster.set_clock_error(error_ns);
    site.run_for(SETTLING_NS);
}

fn expect_on_time(site: &mut Site, moment: &str) -> Result<(), String> {
    let due_ns = site.cluster.true_time_ns() + SECOND;
    site.publish(TOPIC, event(moment, 1000))?;
    site.run_until(&format!("an event to arrive {moment}"), |site| {
        site.deliveries_of(TOPIC, moment).count() > 0
    })?;
    match site.deliveries_of(TOPIC, moment).find(|(at_ns, _)| *at_ns < due_ns) {
        Some((at_ns, _)) => Err(format!("no early event {moment}, but one came {} ns early", due_ns - at_ns)),
        None => Ok(()),
    }
}

const TOPIC: &str = "reminders";
const SCHEDULE: &str = "limited";
const HASTY: &str = "hasty";
const DENSE: &str = "dense";
const STEADY: &str = "steady";
const OCCURRENCES: u32 = 3;
/// They end before the drill has seen those of [`SCHEDULE`].
const DENSE_OCCURRENCES: u32 = 36;
/// More than the planner has planned ahead.
const OUTAGE_OCCURRENCES: u32 = 28;
