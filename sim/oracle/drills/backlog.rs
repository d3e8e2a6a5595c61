//! An operator throttles a backlog of jobs, rewinds its consumer group, and cancels the jobs of one key.

use std::time::Duration;

use chronon_broker::api::internal::{
    CancelMatching, Claim, Coverage, CreateGroup, EventFilter, GroupLimits, Rate, SeekGroup, SetGroupLimits,
};
use chronon_core::events::Start;
use chronon_core::events::internal::EventData;
use chronon_core::types::Nanos;

use super::site::{GROUP, Site, event, group_options};

/// Checks that a seek gives a consumer group no new allowance (`GroupLimitsHold`).
pub(super) fn rewind(seed: u64) -> Result<(), String> {
    let mut site = site_with_backlog(seed, 1)?;
    let mut limits = GroupLimits::default();
    limits.rate = Some(Rate { count: 1, period: Nanos::from_secs(3600) });
    site.call(&SetGroupLimits { topic: TOPIC.to_owned(), group: GROUP.to_owned(), limits })?;
    let before = claim(&mut site)?;
    site.call(&SeekGroup {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        to: Start::Earliest,
        partition_id: None,
        coverage: Coverage::Whole,
    })?;
    let after = claim(&mut site)?;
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
    expect_unfinished(&mut site, spared, JOBS_PER_KEY)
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

/// Returns the number of deliveries, which stay open.
fn claim(site: &mut Site) -> Result<usize, String> {
    let claim = Claim {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        options: group_options(),
        worker: "worker".to_owned(),
        count: 3,
        wait: Duration::from_millis(500),
    };
    Ok(site.call(&claim)?.deliveries.len())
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

const TOPIC: &str = "jobs";
const KEYS: [&str; 2] = ["acme", "globex"];
const JOBS_PER_KEY: u64 = 4;
