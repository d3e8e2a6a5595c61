//! The promises that hold for a whole topic, however many partitions it has.

use chronon_broker::api::internal::{
    Coverage, CreateGroup, GroupRequest, IfKnown, Refused, ReplaceEvent, ScheduleWebhook, SendWebhook,
    SetEndpoint, SetFilteredEndpoint, WebhookTiming,
};
use chronon_core::events::internal::EventData;
use chronon_core::events::{Due, Published};
use chronon_core::types::Nanos;

use super::site::{GROUP, Site, event, group_options};
use crate::time::SECOND;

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

    let replaces = IfKnown::Replace { rearms: false };
    let calls = [
        ("old", 20_000, IfKnown::Duplicate),
        ("again", 0, IfKnown::Duplicate),
        ("new", 0, replaces),
        ("late", 0, replaces),
    ];
    for (host, delay_ms, if_known) in calls {
        let webhook = ScheduleWebhook {
            url: format!("http://{host}.invalid:8/"),
            id: "reminder".to_owned(),
            timing: WebhookTiming::Once(Due::In(delay_ms)),
            if_known,
            is_allowed: true,
            ..ScheduleWebhook::default()
        };
        site.call(&SendWebhook { webhook, ..SendWebhook::default() })?;
    }
    site.run_for(21 * SECOND);
    expect_posts(site, &["http://new.invalid:8/"])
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

fn in_flow(id: &str, flow: &str) -> EventData {
    let mut event = event(id, 0);
    event.edit_job(|job| flow.clone_into(&mut job.flow));
    event
}

fn endpoint(topic: &str, name: &str, target: &str) -> SetEndpoint {
    SetEndpoint {
        topic: topic.to_owned(),
        name: name.to_owned(),
        target: target.to_owned(),
        ..SetEndpoint::default()
    }
}

const TOPIC: &str = "jobs";
const PARTITIONS: u32 = 3;
