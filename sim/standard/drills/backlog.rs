//! An operator throttles a backlog of jobs, rewinds its consumer group, cancels the jobs of one key, and
//! restores failed ones.

use std::time::Duration;

use chronon_broker::api::{
    AlterTopic, CancelMatching, Claim, Coverage, CreateGroup, DeleteTopic, Delivered, DescribeTopics,
    EventFilter, GroupLimits, Publish, Rate, Restore, RestoreProgress, ScheduleOptions, SeekGroup,
    SetGroupLimits, SetSchedule, Settle, WhenFull,
};
use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::Nanos;
use chronon_db::events::{Disposition, EventData, Settlement, Start};

use super::cluster::{RECOVERY_NS, TICK_NS};
use super::jitter::schedule;
use super::site::{GROUP, Site, event, group_options};
use crate::time::SECOND;

/// Checks that a release returns a consumer group's allowance, and that a seek gives it no new one (`GroupLimitsHold`).
pub(super) fn rewind(seed: u64) -> Result<(), String> {
    let mut site = site_with_backlog(seed, 1)?;
    let limits = GroupLimits {
        rate: Some(Rate { count: 1, period: Nanos::from_secs(3600) }),
        ..GroupLimits::default()
    };
    site.call(&SetGroupLimits { topic: TOPIC.to_owned(), group: GROUP.to_owned(), limits })?;
    let released = claim(&mut site)?;
    settle(&mut site, &released, &Disposition::Release)?;
    let before = claim(&mut site)?.len();
    if before != released.len() {
        return Err(format!(
            "{} released deliveries to come again at once, but {before} did",
            released.len()
        ));
    }
    site.call(&SeekGroup {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        to: Start::Earliest,
        partition_id: None,
        coverage: Coverage::Whole,
    })?;
    let after = claim(&mut site)?.len();
    if before + after > 1 {
        return Err(format!("one delivery an hour, but {before} came before a seek and {after} after it"));
    }
    Ok(())
}

/// Checks that a filter cancels exactly its scheduled, waiting and running jobs, and a dry run none (`CancelWins`).
pub(super) fn cancel(seed: u64) -> Result<(), String> {
    let mut site = site_with_backlog(seed, 2)?;
    claim(&mut site)?;
    let [doomed, spared] = KEYS;
    // The second dry run shows what the first has left.
    expect_unfinished(&mut site, doomed, JOBS_PER_KEY)?;
    expect_unfinished(&mut site, doomed, JOBS_PER_KEY)?;
    site.call(&CancelMatching { dry_run: false, ..dry_run(doomed) })?;
    expect_unfinished(&mut site, doomed, 0)?;
    expect_unfinished(&mut site, spared, JOBS_PER_KEY)?;
    cancel_under_load(&mut site, spared)
}

/// Publishes jobs of a key while it is being cancelled. Those that follow the first report of progress must stay.
fn cancel_under_load(site: &mut Site, key: &str) -> Result<(), String> {
    let cancel = site.open(CancelMatching { dry_run: false, ..dry_run(key) });
    let mut publishes = Vec::new();
    for _ in 0..RECOVERY_NS / TICK_NS {
        if site.streams[&cancel].ending.is_some() {
            break;
        }
        if !site.streams[&cancel].items.is_empty() {
            let job = event(&format!("late {}", publishes.len()), *site.cluster.draw.pick(&[0, 3_600_000]));
            let event = EventData { ordering_key: key.to_owned(), ..job };
            publishes.push(site.open(Publish { topic: TOPIC.to_owned(), event, when_full: WhenFull::Wait }));
        }
        site.run_for(TICK_NS);
    }
    site.run_until("a cancel and the publishes beside it to succeed", |site| {
        let mut calls = publishes.iter().chain([&cancel]);
        calls.all(|call| site.has_succeeded(*call))
    })?;
    expect_unfinished(site, key, publishes.len() as u64)
}

/// Checks that a restore keeps dead letters, and their notices that wait for a deleted failure topic (`NoticeOnce`).
pub(super) fn restore_notices(seed: u64) -> Result<(), String> {
    let mut site = site_with_backlog(seed, 2)?;
    site.publish(TOPIC, event("due at once", 0))?;
    site.create_topic(FAILURE_TOPIC, 1)?;
    let mut limits = GroupLimits::default();
    FAILURE_TOPIC.clone_into(&mut limits.failure_topic);
    site.call(&SetGroupLimits { topic: TOPIC.to_owned(), group: GROUP.to_owned(), limits })?;
    site.call(&DeleteTopic { topic: FAILURE_TOPIC.to_owned() })?;
    let failed = claim(&mut site)?;
    settle(&mut site, &failed, &Disposition::Term { why: "it cannot work".to_owned() })?;
    // The restore must also admit a backlog that exceeds the topic's limit of ids.
    site.call(&AlterTopic { topic: TOPIC.to_owned(), dedup_ids_max: Some(1), ..AlterTopic::default() })?;
    let records = site.back_up()?;

    let mut restored = Site::start(seed, &[1, 3])?;
    let progress =
        restored.call(&Restore { progress: RestoreProgress::default(), records, is_last: false })?;
    let declaration = SetSchedule { topic: TOPIC.to_owned(), ..schedule(ScheduleOptions::default()) };
    if restored.decided(&declaration)?.is_ok() {
        return Err("a topic to take no schedule during its restore".to_owned());
    }
    restored.call(&Restore { progress, records: Vec::new(), is_last: true })?;
    let topics = restored.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let views = topics[0].partitions.iter().flat_map(|state| &state.view);
    let dead_count: u64 = views.flat_map(|view| &view.groups).map(|group| group.dead).sum();
    if dead_count != failed.len() as u64 {
        return Err(format!("{} dead letters after a restore, but got {dead_count}", failed.len()));
    }
    restored.create_topic(FAILURE_TOPIC, 1)?;
    restored.consume(FAILURE_TOPIC);
    let goal = format!("{} notices after a restore", failed.len());
    restored.run_until(&goal, |site| site.deliveries.len() >= failed.len())?;
    restored.run_for(SECOND);
    let notices =
        SortedSet::from_iter(restored.deliveries.iter().map(|(_, notice)| notice.delivery.grant.seq));
    if failed.is_empty() || notices.len() != failed.len() {
        return Err(format!("{goal}, and at least one, but got {}", notices.len()));
    }
    Ok(())
}

fn site_with_backlog(seed: u64, partitions: u32) -> Result<Site, String> {
    let mut site = Site::start(seed, &[3])?;
    site.create_topic(TOPIC, partitions)?;
    site.call(&CreateGroup { topic: TOPIC.to_owned(), group: GROUP.to_owned(), options: group_options() })?;
    for index in 0..JOBS_PER_KEY {
        for key in KEYS {
            let delay_ms = *site.cluster.draw.pick(&[0, 0, 3_600_000]);
            let job = event(&format!("{key} {index}"), delay_ms);
            site.publish(TOPIC, EventData { ordering_key: key.to_owned(), ..job })?;
        }
    }
    Ok(site)
}

/// Returns the deliveries, which stay open.
pub(super) fn claim(site: &mut Site) -> Result<Vec<Delivered>, String> {
    let claim = Claim {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        options: group_options(),
        worker: "worker".to_owned(),
        count: 3,
        wait: Duration::from_millis(500),
    };
    Ok(site.call(&claim)?.deliveries)
}

pub(super) fn settle(
    site: &mut Site,
    deliveries: &[Delivered],
    disposition: &Disposition,
) -> Result<(), String> {
    for Delivered { membership, delivery, .. } in deliveries {
        let settlement = Settlement {
            seq: delivery.grant.seq,
            attempt: delivery.attempt,
            granted: delivery.grant.op,
            disposition: disposition.clone(),
        };
        site.call(&Settle {
            membership: (**membership).clone(),
            settlements: vec![settlement],
            reports: Vec::new(),
        })?;
    }
    Ok(())
}

fn expect_unfinished(site: &mut Site, key: &str, expected: u64) -> Result<(), String> {
    let progress = site.call(&dry_run(key))?;
    if progress.matched != expected {
        return Err(format!("{expected} unfinished jobs of key {key}, but a dry run gives {progress:?}"));
    }
    Ok(())
}

fn dry_run(key: &str) -> CancelMatching {
    let filter = EventFilter { key: key.to_owned(), ..EventFilter::default() };
    CancelMatching { topic: TOPIC.to_owned(), filter, all: false, dry_run: true }
}

pub(super) const TOPIC: &str = "jobs";
const FAILURE_TOPIC: &str = "failures";
const KEYS: [&str; 2] = ["acme", "globex"];
const JOBS_PER_KEY: u64 = 4;
