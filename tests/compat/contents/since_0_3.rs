//! Checks the kinds of state that 0.3.0 added to topics: jobs, their limits and notices, tenants and filters.

use serde_json::json;

use super::since_0_2::listen_for_webhooks;
use super::{Source, check_signature, claim, complete, ids, ms, next_post, replay};
use crate::common::wait::wait_until;
use crate::programs::{Client, assert_has};

pub const TOPIC_KINDS: [&str; 2] = ["notices", "tasks"];

pub fn tenant_topic(part: &str) -> String {
    format!("webhook.tenant.{part}")
}

pub fn check_topics(client: &Client, part: &str, source: Source) {
    let topic = format!("{part}-tasks");
    let show = |id| client.ask(&format!("event show {topic} {id}"));
    for (id, status) in [("done", "processed"), ("failed", "dead"), ("stopped", "cancelled")] {
        assert_eq!(show(id)["status"], status, "{topic} {id}");
    }
    let notices = replay(client, &format!("{part}-notices"));
    let notice = json!({ "type": "dead_letter", "topic": topic, "id": "failed", "reason": "broken" });
    assert_eq!(notices.len(), 1, "{notices:?}");
    assert_has(&serde_json::from_str(&notices[0]).unwrap(), &notice);
    let webhook = json!({ "due": ms("2125-01-01T00:00:00Z"), "payload": "payload of tenant" });
    assert_has(&client.ask(&format!("schedule show {} put", tenant_topic(part))), &webhook);
    if source == Source::Backup1 {
        return;
    }
    let limits = json!({
        "concurrency": 4, "rate": "1000/1s", "flow_concurrency": 1, "flow_rate": "500/1s", "timeout_ms": 7_200_000,
        "backoff_jitter": 10, "max_lost_leases": 3, "failure_topic": format!("{part}-notices"),
    });
    assert_has(&client.ask(&format!("consumers limits {topic} workers")), &limits);
    let schedule = json!([{ "name": "alone", "job": { "overlap": "skip" } }]);
    assert_has(&client.ask(&format!("schedule recurring {topic}")), &schedule);
    if source == Source::Directory {
        assert_eq!(show("done")["results"], json!([{ "group": "workers", "result": "42" }]));
        let attempt = json!({ "outcome": "failed", "reason": "broken", "stack": "line 7", "worker": "ada" });
        assert_has(&show("failed")["deliveries"], &json!([{ "history": [attempt] }]));
    }
}

pub fn use_topics(client: &Client, part: &str, source: Source) {
    let group = format!("{part}-tasks workers");
    if source == Source::Backup1 {
        assert_eq!(ids(&claim(client, &group, 3)), ["behind", "idle", "urgent"]);
        return;
    }
    let options = json!({
        "priority": 1, "flow": "acme", "max_attempts": 2, "backoff_ms": 3000, "max_backoff_ms": 9000,
        "backoff_jitter": 20, "timeout_ms": 10_800_000,
    });
    let first_of_each_flow = claim(client, &group, 2);
    let stated = json!([{ "id": "idle", "job": { "priority": 5, "flow": "zeta" } }, { "id": "urgent", "job": options }]);
    assert_has(&json!(first_of_each_flow), &stated);
    complete(client, &first_of_each_flow);
    assert_eq!(ids(&claim(client, &group, 1)), ["behind"]);
    use_filter(client, part);
    use_tenant(client, part);
}

fn use_filter(client: &Client, part: &str) {
    for region in ["us", "eu"] {
        client.ask(&format!("publish {part}-notices {region} --meta=region={region}"));
    }
    let copies = || replay(client, &format!("{part}-copies"));
    wait_until("the selected event is forwarded", || copies().contains(&"eu".to_owned()));
    assert_eq!(copies(), ["payload of forwarded", "later", "eu"]);
}

fn use_tenant(client: &Client, part: &str) {
    let receiver = listen_for_webhooks();
    client.ask(&format!("schedule run-now {} put", tenant_topic(part)));
    let (head, body) = next_post(&receiver);
    assert!(head.starts_with(&format!("PUT /{part}/tenant ")), "{head}");
    assert_eq!(body, "payload of tenant");
    check_signature(&head, &body);
}
