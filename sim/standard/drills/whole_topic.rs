//! The promises that hold for a whole topic, however many partitions it has.

use chronon_broker::api::{
    CancelEvents, Coverage, CreateGroup, Delivered, GroupLimits, GroupRequest, IfKnown, ListScheduled,
    Refused, ReplaceEvent, ScheduleWebhook, SendWebhook, SetEndpoint, SetFilteredEndpoint, SetGroupLimits,
    SplitTopic, WEBHOOK_ENDPOINT, WebhookTiming,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Disposition, Due, EventData, Published, Rate};

use super::backlog::{TOPIC, claim, settle};
use super::site::{GROUP, Site, event, group_options};
use crate::time::SECOND;

/// Checks that the partitions together never exceed a limit, that one busy flow gets all of it, and that none starves
/// (`GroupLimitsHold`).
pub(super) fn keep_limits(seed: u64) -> Result<(), String> {
    let site = &mut site_with_group(seed)?;
    let concurrency = *site.cluster.draw.pick(&[1, 2, 6]);
    let limits = GroupLimits { concurrency: Some(concurrency), ..GroupLimits::default() };
    set_limits(site, limits)?;
    let concurrency = concurrency as usize;
    for index in 0..concurrency + 1 {
        site.publish(TOPIC, in_flow(&format!("busy {index}"), "busy"))?;
    }
    let mut open = Vec::new();
    fill(site, &mut open, concurrency)?;

    if site.cluster.draw.coin() {
        site.call(&SplitTopic {
            topic: TOPIC.to_owned(),
            partition_ids: Vec::new(),
            moves_keys: true,
            from: Some(PARTITIONS),
        })?;
    }
    for index in 0..OTHERS {
        site.publish(TOPIC, event(&format!("other {index}"), 0))?;
    }
    for unfinished in (1..=concurrency + 1 + OTHERS).rev() {
        fill(site, &mut open, concurrency.min(unfinished))?;
        settle(site, &[open.remove(0)], &Disposition::Ack)?;
    }

    let limits = GroupLimits {
        rate: Some(Rate { count: 1, period: Nanos::from_secs(3600) }),
        ..GroupLimits::default()
    };
    set_limits(site, limits)?;
    for index in 0..OTHERS {
        site.publish(TOPIC, event(&format!("paced {index}"), 0))?;
    }
    fill(site, &mut open, 1)?;
    site.run_for(4 * SECOND);
    fill(site, &mut open, 1)
}

/// Claims until `limit` deliveries are open, and once more.
fn fill(site: &mut Site, open: &mut Vec<Delivered>, limit: usize) -> Result<(), String> {
    for _ in 0..CLAIMS_MAX {
        let was_full = open.len() == limit;
        for delivered in claim(site)? {
            // The retry of a claim may bring the same event again.
            open.retain(|earlier| earlier.event.name != delivered.event.name);
            open.push(delivered);
        }
        if open.len() > limit {
            break;
        }
        if was_full {
            return Ok(());
        }
    }
    Err(format!(
        "a limit to allow exactly {limit} deliveries over all partitions, but {} are open",
        open.len()
    ))
}

/// Checks that an id names one event, whatever its flow, its replacement's key, or its webhook's host (`DedupHolds`).
pub(super) fn keep_ids(seed: u64) -> Result<(), String> {
    let site = &mut site_with_group(seed)?;
    site.publish(TOPIC, event("charge", 0))?;
    for name in ["a", "b", "c", "d", "e", "f"] {
        let repeated = site.publish(TOPIC, in_flow("charge", name))?;
        let event = EventData { ordering_key: name.to_owned(), ..event("charge", 0) };
        let replacement =
            ReplaceEvent { topic: TOPIC.to_owned(), event, rearms: false, coverage: Coverage::Whole };
        for published in [repeated, site.call(&replacement)?.receipt.published] {
            if !matches!(published, Published::Duplicate { .. }) {
                return Err(format!(
                    "an id that has fired to be a duplicate under {name:?}, but got {published:?}"
                ));
            }
        }
    }

    replace_under_other_keys(site)?;

    let replaces = IfKnown::Replace { rearms: false };
    let first = site.call(&webhook("old", 3_600_000, IfKnown::Duplicate))?.scheduled;
    site.call(&webhook("again", 0, IfKnown::Duplicate))?;
    if !matches!(site.decided(&webhook("early", 0, replaces))?, Err(Refused::Invalid(_))) {
        return Err("a webhook to keep its host while it is scheduled".to_owned());
    }
    if site.decided(&endpoint(&first.topic, WEBHOOK_ENDPOINT, "http://fixed.invalid:8/"))?.is_ok() {
        return Err("the endpoint of a host's webhooks to refuse a fixed URL".to_owned());
    }
    // A retry finds the event cancelled, so only the posts tell whether the call has worked.
    let _unknown = site.decided(&CancelEvents { topic: first.topic, event: event(&first.id, 0).name })?;
    site.call(&webhook("new", 0, replaces))?;
    site.call(&webhook("late", 0, replaces))?;
    expect_posts(site, &["http://new.invalid:8/"])
}

/// Checks that an id has one scheduled event after each replacement, and that one without a key is never refused.
fn replace_under_other_keys(site: &mut Site) -> Result<(), String> {
    let keyed = |key: &str| EventData { ordering_key: key.to_owned(), ..event("review", 3_600_000) };
    site.publish(TOPIC, keyed("a"))?;
    for key in ["b", "c", "d", "a", ""] {
        let topic = TOPIC.to_owned();
        let call = ReplaceEvent {
            topic: topic.clone(),
            event: keyed(key),
            rearms: false,
            coverage: Coverage::Whole,
        };
        let result = site.decided(&call)?;
        let count = site.call(&ListScheduled { topic, limit: 0, page: String::new() })?.rows.len();
        if count != 1 || result.is_err() && matches!(key, "a" | "") {
            return Err(format!(
                "one scheduled event after key {key:?}, but there are {count} after {result:?}"
            ));
        }
    }
    Ok(())
}

fn webhook(host: &str, delay_ms: u64, if_known: IfKnown) -> SendWebhook {
    let webhook = ScheduleWebhook {
        url: format!("http://{host}.invalid:8/"),
        id: "reminder".to_owned(),
        timing: WebhookTiming::Once(Due::In(delay_ms)),
        if_known,
        is_allowed: true,
        ..ScheduleWebhook::default()
    };
    SendWebhook { webhook, ..SendWebhook::default() }
}

/// Checks that a first endpoint gets the events that wait, and that no forward leads back to its source (`ReplyTrue`).
pub(super) fn add_endpoints(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[1, 3])?;
    for (topic, starts_at_latest) in [("a", false), ("b", true)] {
        site.create_topic(topic, PARTITIONS)?;
        site.publish(topic, event("waiting", 0))?;
        let endpoint = endpoint(topic, "hook", &format!("http://{topic}.invalid:8/"));
        site.call(&SetFilteredEndpoint { endpoint, filter: Vec::new(), starts_at_latest })?;
    }
    site.call(&endpoint("a", "second", "http://second.invalid:8/"))?;
    let filter = vec![("colour".to_owned(), "red".to_owned())];
    let picky = endpoint("filtered", "hook", "http://filtered.invalid:8/");
    site.create_topic(&picky.topic, 1)?;
    site.publish(&picky.topic, event("colourless", 0))?;
    site.call(&SetFilteredEndpoint { endpoint: picky, filter, starts_at_latest: false })?;
    expect_posts(site, &["http://a.invalid:8/"])?;

    site.create_topic("c", 1)?;
    let forwards = [
        ("a", "a", "", false),
        ("a", "b", "", true),
        ("b", "c", "red", true),
        ("c", "a", "", false),
        ("c", "a", "red", false),
        ("c", "a", "blue", true),
    ];
    for (source, target, colour, is_allowed) in forwards {
        let filter =
            if colour.is_empty() { Vec::new() } else { vec![("colour".to_owned(), colour.to_owned())] };
        let endpoint = endpoint(source, "copy", &format!("topic:{target}"));
        match site.decided(&SetFilteredEndpoint { endpoint, filter, starts_at_latest: false })? {
            Ok(_) if is_allowed => {}
            Err(Refused::Invalid(_)) if !is_allowed => {}
            other => {
                return Err(format!("only cycles to be refused, but {source} to {target} gives {other:?}"));
            }
        }
    }
    Ok(())
}

fn expect_posts(site: &mut Site, expected: &[&str]) -> Result<(), String> {
    site.run_until(&format!("the posts {expected:?}"), |site| site.posts.len() >= expected.len())?;
    site.run_for(2 * SECOND);
    let posted = Vec::from_iter(site.posts.values().map(|post| post.target.as_str()));
    if posted == expected { Ok(()) } else { Err(format!("the posts {expected:?}, but got {posted:?}")) }
}

fn site_with_group(seed: u64) -> Result<Site, String> {
    let mut site = Site::start(seed, &[3])?;
    site.create_topic(TOPIC, PARTITIONS)?;
    site.call(&CreateGroup {
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
        options: GroupRequest { ack_timeout: Some(Nanos::from_secs(600)), ..group_options() },
    })?;
    Ok(site)
}

fn set_limits(site: &mut Site, limits: GroupLimits) -> Result<(), String> {
    site.call(&SetGroupLimits { topic: TOPIC.to_owned(), group: GROUP.to_owned(), limits })
}

fn in_flow(id: &str, flow: &str) -> EventData {
    let mut event = event(id, 0);
    event.edit_job(|job| flow.clone_into(&mut job.flow));
    event
}

pub(super) fn endpoint(topic: &str, name: &str, target: &str) -> SetEndpoint {
    SetEndpoint {
        topic: topic.to_owned(),
        name: name.to_owned(),
        target: target.to_owned(),
        ..SetEndpoint::default()
    }
}

const PARTITIONS: u32 = 3;
/// The events that are spread over the partitions.
const OTHERS: usize = 6;
/// Each claim waits for half a second.
const CLAIMS_MAX: usize = 20;
