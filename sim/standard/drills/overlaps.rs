//! The answers to several posts overlap, and each asks for another rest (`RetryAfterRests`).

use std::time::Duration;

use chronon_broker::api::SetEndpoint;
use chronon_broker::io::{Input, PostOutcome};
use chronon_core::types::Nanos;

use super::cluster::TICK_NS;
use super::site::{Site, event};
use crate::time::SECOND;

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[1, 3])?;
    let partitions = site.cluster.draw.between(1, 2) as u32;
    site.create_topic(TOPIC, partitions)?;
    site.call(&endpoint())?;
    site.held_posts = Some(Vec::new());
    for index in 0..3 * CONCURRENCY {
        site.publish(TOPIC, event(&format!("event {index}"), 0))?;
    }
    for _ in 0..ROUNDS {
        site.run_until("an endpoint to use all its slots", |site| held_count(site) == CONCURRENCY)?;
        let rest_ends_ns = answer_all(site);
        site.run_for(rest_ends_ns - site.cluster.true_time_ns() - 2 * TICK_NS);
        if held_count(site) > 0 {
            return Err("no post before the longest `Retry-After` has passed, but there is one".to_owned());
        }
        site.run_for(SECOND);
        if held_count(site) == 0 {
            return Err(
                "a post within a second after the longest `Retry-After`, but there is none".to_owned()
            );
        }
    }
    Ok(())
}

/// Answers the held posts in any order, within the rest that the first answer begins. Returns the end of the last rest.
fn answer_all(site: &mut Site) -> u64 {
    let mut posts = site.held_posts.replace(Vec::new()).expect("the receiver holds its answers");
    let mut rest_ends_ns = 0;
    while !posts.is_empty() {
        let draw = &mut site.cluster.draw;
        let (node, id) = posts.swap_remove(draw.below(posts.len() as u64) as usize);
        let seconds = draw.between(u64::from(rest_ends_ns == 0), 4);
        let outcome = if seconds == 0 && draw.coin() {
            PostOutcome::Accepted { status: 200 }
        } else {
            let status = *draw.pick(&[429, 503]);
            let retry_after = Duration::from_secs(seconds);
            PostOutcome::Failed { status: Some(status), why: format!("status {status}"), retry_after }
        };
        let pause_ns = draw.below(20) * TICK_NS;
        rest_ends_ns = rest_ends_ns.max(site.cluster.true_time_ns() + seconds * SECOND);
        site.cluster.world.tell_broker(node, Input::Posted { id, outcome });
        site.run_for(pause_ns);
    }
    rest_ends_ns
}

fn held_count(site: &Site) -> usize {
    site.held_posts.as_ref().map_or(0, Vec::len)
}

fn endpoint() -> SetEndpoint {
    SetEndpoint {
        topic: TOPIC.to_owned(),
        name: "shop".to_owned(),
        target: "https://shop.invalid/hook".to_owned(),
        concurrency: Some(CONCURRENCY as u32),
        timeout: Some(Nanos::from_secs(30)),
        is_ordered: Some(false),
        attempts_max: Some(0),
        backoff: None,
        backoff_max: None,
        secrets: Vec::new(),
        rate_per_s: None,
        // An open breaker would hide a rest that ends early.
        breaker_failures: Some(0),
        headers: None,
    }
}

const TOPIC: &str = "orders";
const CONCURRENCY: usize = 4;
const ROUNDS: usize = 2;
