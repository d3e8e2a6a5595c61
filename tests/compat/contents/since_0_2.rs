//! Checks the kinds of state that 0.2.0 added to topics: fates, splits, options of schedules, scheduled
//! webhooks and logs. tools/stored_kafka.py checks the state that only a Kafka client sees.

use std::net::TcpListener;

use serde_json::json;

use super::{Source, claim, header, ids, ms, next_post, replay};
use crate::common::wait::wait_until;
use crate::programs::{Client, assert_has};

pub const TOPIC_KINDS: [&str; 5] = ["headers", "log", "split", "table", "trials"];
pub const WEBHOOK_TOPIC: &str = "webhook.http.127.0.0.1.11999";

pub fn check_topics(client: &Client, part: &str, source: Source) {
    if source == Source::Directory {
        check_fates(client, &format!("{part}-jobs"));
    }
    check_split(client, &format!("{part}-split"));
    check_bounded_schedule(client, part);
    let url = format!("http://{WEBHOOK_ORIGIN}/{part}/single");
    let single = json!({ "due": ms("2125-01-01T00:00:00Z"), "meta": { "url": url } });
    assert_has(&client.ask(&format!("schedule show {WEBHOOK_TOPIC} {part}-single")), &single);
    let endpoint = json!([{ "name": "shop", "headers": ["X-Key"], "paused": true }]);
    assert_has(&client.ask(&format!("endpoint list {part}-headers")), &endpoint);
    assert_eq!(replay(client, &format!("{part}-table")), ["only", "new"]);
}

pub fn use_topics(client: &Client, part: &str) {
    use_split(client, &format!("{part}-split"));
    use_webhooks(client, part);
}

fn check_fates(client: &Client, topic: &str) {
    for fate in ["dead", "discarded", "dropped"] {
        let history = json!([{ "attempt": 1, "outcome": "failed", "reason": format!("{fate} failed") }]);
        let expected = json!({ "status": fate, "deliveries": [{ "history": history }] });
        assert_has(&client.ask(&format!("event show {topic} {fate}")), &expected);
    }
}

fn check_split(client: &Client, topic: &str) {
    let layout = client.ask(&format!("topic layout {topic}"));
    let child_of = |position: usize| json!({ "parent": layout["partitions"][position]["partition"] });
    let partitions = json!([{ "parent": null }, { "parent": null }, child_of(0), child_of(1)]);
    assert_has(&layout, &json!({ "splitting": false, "partitions": partitions }));
}

/// The split has moved every key but `k1` from the first partition to the third.
fn use_split(client: &Client, topic: &str) {
    let layout = client.ask(&format!("topic layout {topic}"));
    let claimed = claim(client, &format!("{topic} readers"), 8);
    assert_eq!(ids(&claimed), ["e0", "e1", "e2", "e3", "e4", "e5", "e6", "e7"]);
    for (id, key, status, position) in [
        ("e0", "k0", "duplicate", 0),
        ("e4", "k0", "duplicate", 2),
        ("moved", "k0", "accepted", 2),
        ("stayed", "k1", "accepted", 1),
    ] {
        let receipt = json!({ "status": status, "partition": layout["partitions"][position]["partition"] });
        assert_has(&client.ask(&format!("publish {topic} again --id={id} --key={key}")), &receipt);
    }
}

fn check_bounded_schedule(client: &Client, part: &str) {
    // The jitter is a hash of the topic and the occurrence.
    let jitter_ms = if part == "snapshot" { [462_070, 526_379] } else { [231_450, 389_589] };
    let expected = json!([{
        "name": "nudge", "cron": "0 9 * * *",
        "next": [ms("2125-01-01T09:00:00Z") + jitter_ms[0], ms("2125-01-02T09:00:00Z") + jitter_ms[1]],
        "options": {
            "start": ms("2125-01-01T00:00:00Z"), "end": ms("2126-01-01T00:00:00Z"), "count": 2,
            "jitter_ms": 600_000, "catch_up": "latest", "grace_ms": 300_000,
        },
    }]);
    let schedules = || client.ask(&format!("schedule recurring {part}-trials"));
    wait_until("the bounded schedule has a next time", || schedules()[0]["next"][0].is_i64());
    assert_has(&schedules(), &expected);
}

/// The stored URLs fix the port, so concurrent tests take turns. Nothing is due before a test asks for it.
pub fn listen_for_webhooks() -> TcpListener {
    let mut receiver = None;
    wait_until(&format!("{WEBHOOK_ORIGIN} is free"), || {
        receiver = TcpListener::bind(WEBHOOK_ORIGIN).ok();
        receiver.is_some()
    });
    receiver.unwrap()
}

fn use_webhooks(client: &Client, part: &str) {
    let receiver = listen_for_webhooks();
    for (name, command) in [
        ("single", format!("schedule run-now {WEBHOOK_TOPIC} {part}-single")),
        ("daily", format!("schedule trigger {WEBHOOK_TOPIC} {part}-daily")),
        ("held", format!("endpoint resume {part}-headers shop")),
    ] {
        client.ask(&command);
        let (head, body) = next_post(&receiver);
        assert!(head.starts_with(&format!("POST /{part}/{name} ")), "{head}");
        assert_eq!(header(&head, "x-key"), format!("key of {name}"));
        assert_eq!(body, format!("payload of {name}"));
    }
}

const WEBHOOK_ORIGIN: &str = "127.0.0.1:11999";
