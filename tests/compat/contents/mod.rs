//! Checks the state that tools/make_fixtures.py writes, value by value.
//!
//! `check_*` functions change nothing. `use_*` functions consume the state, and so reveal data that
//! no query shows: secrets, attempt counts, ordering keys and pending side effects.
//!
//! The fixtures were written in January 2025. Their leases and backoffs have expired, and their
//! other deadlines are in the next century, so no assertion depends on today's date.

pub mod access;
mod since_0_2;
mod since_0_3;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc;
use std::thread;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::Timestamp;
use ring::hmac;
use serde_json::{Value, json};

use crate::common::wait::{WAIT_MAX, wait_until};
use crate::programs::{Client, Release, assert_has, text};

/// Name prefixes of the two copies of the state: one in snapshots, one in the journal after them.
pub const PARTS: [&str; 2] = ["snapshot", "journal"];

/// The kind of fixture. A backup keeps neither attempts of open deliveries nor counters.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Source {
    Directory,
    /// Format 1 also lacks access control and the state of jobs.
    Backup1,
    Backup2,
}

pub fn check_applications(client: &Client) {
    for (account, balance) in [(1, 70), (2, 35), (3, 70), (4, 35)] {
        assert_eq!(client.ask(&format!("bank balance {account}"))["balance"], balance);
    }
    assert_has(&client.ask("bank audit"), &json!({ "accounts": 4, "total": 210 }));
    let dead = PARTS.map(|part| json!({ "target": format!("worker:{part}-dead"), "attempts": 1 }));
    assert_has(&client.ask("effect list")["dead"], &json!(dead));
    for part in PARTS {
        assert_eq!(client.ask(&format!("kv get {part}-greeting"))["value"], "grüß dich");
        let show = |fate| client.ask(&format!("post show {}", letter(client, part, fate)));
        let answer = format!("letter {part}-delivered");
        assert_has(&show("delivered"), &json!({ "state": "delivered", "answer": answer }));
        assert_has(&show("dead"), &json!({ "state": "given_up", "attempts": 1 }));
        assert_has(&show("waiting"), &json!({ "state": "under_way" }));
    }
    // The first register commands are in the first chunk of their group's archive.
    let is_greeting =
        |op| client.ask(&format!("log entry --consensus-group=1 --op={op}")).to_string().contains("hello");
    assert!((1..=4).any(is_greeting), "the archive lost the first write");
}

pub fn use_applications(client: &Client) {
    client.ask("bank transfer 1 4 70");
    assert_eq!(client.ask("bank balance 4")["balance"], 105);
    for part in PARTS {
        client.ask(&format!("effect redrive {}", letter(client, part, "dead")));
        for fate in ["waiting", "dead"] {
            client.ask(&format!("effect work {part}-{fate} --count=1 --exec=cat"));
            let shown = client.ask(&format!("post show {}", letter(client, part, fate)));
            assert_has(&shown, &json!({ "state": "delivered", "answer": format!("letter {part}-{fate}") }));
        }
    }
}

/// Returns the sorted names of the topics that every fixture of a release has.
pub fn topics(release: Release) -> Vec<String> {
    let mut kinds = vec!["copies", "hooks", "jobs", "keyed", "orders", "reports", "source"];
    let mut topics = Vec::new();
    if release >= Release::V0_2 {
        kinds.extend(since_0_2::TOPIC_KINDS);
        topics.push(since_0_2::WEBHOOK_TOPIC.to_owned());
    }
    if release >= Release::V0_3 {
        kinds.extend(since_0_3::TOPIC_KINDS);
        topics.extend(PARTS.map(since_0_3::tenant_topic));
    }
    topics.extend(kinds.iter().flat_map(|kind| PARTS.map(|part| format!("{part}-{kind}"))));
    topics.sort();
    topics
}

pub fn check_topics(client: &Client, release: Release, source: Source) {
    assert_eq!(client.ask("topic list"), json!(topics(release)));
    for part in PARTS {
        check_events(client, &format!("{part}-orders"));
        check_dead_letters(client, &format!("{part}-jobs"), source);
        check_groups(client, &format!("{part}-keyed"));
        check_schedules(client, &format!("{part}-reports"));
        check_endpoints(client, part);
        if release >= Release::V0_2 {
            since_0_2::check_topics(client, part, source);
        }
        if release >= Release::V0_3 {
            since_0_3::check_topics(client, part, source);
        }
    }
}

pub fn use_topics(client: &Client, release: Release, part: &str, source: Source) {
    use_events(client, &format!("{part}-orders"));
    use_deliveries(client, &format!("{part}-jobs"), source);
    use_groups(client, &format!("{part}-keyed"));
    use_schedules(client, &format!("{part}-reports"));
    use_endpoints(client, part);
    if release >= Release::V0_2 {
        since_0_2::use_topics(client, part);
    }
    if release >= Release::V0_3 {
        since_0_3::use_topics(client, part, source);
    }
}

fn check_events(client: &Client, topic: &str) {
    let limits = json!({
        "payload_bytes": 65_536, "dedup_ids": 5000, "dedup_window_ms": CENTURY_MS, "strict": true,
        "pending": 4000, "kept": 3000, "dead": 2000, "retain_age_ms": CENTURY_MS, "retain_bytes": 9_000_000,
        "paused": false, "partitions": [{}, {}, {}], "groups": [{ "group": "billing" }],
    });
    assert_has(&client.ask(&format!("topic describe {topic}")), &limits);
    let state = |id| client.ask(&format!("event show {topic} {id}"))["state"].clone();
    wait_until("the overdue timer fires", || state("overdue") == "READY");
    for (id, expected) in [
        ("processed", "PROCESSED"),
        ("expired", "EXPIRED"),
        ("ready", "READY"),
        ("binary", "READY"),
        ("scheduled", "SCHEDULED"),
        ("cancelled", "CANCELLED"),
    ] {
        assert_eq!(state(id), expected, "{topic} {id}");
    }
    let scheduled = json!([
        { "id": "scheduled", "due": ms("2125-01-01T00:00:00Z") },
        { "id": "rescheduled", "due": ms("2126-01-01T00:00:00Z") },
    ]);
    assert_has(&client.ask(&format!("schedule list {topic}")), &scheduled);
    let contents = json!({ "payload": "payload of scheduled", "meta": { "a": "b" } });
    assert_has(&client.ask(&format!("schedule show {topic} scheduled")), &contents);
}

fn use_events(client: &Client, topic: &str) {
    for id in ["processed", "expired", "binary", "scheduled"] {
        assert_eq!(client.ask(&format!("publish {topic} again --id={id}"))["status"], "duplicate", "{id}");
    }
    client.ask(&format!("schedule run-now {topic} rescheduled"));
    let binary: Vec<u8> = (0..=255).cycle().take(256 * 40).collect();
    let expected = json!([
        { "id": "binary", "payload_base64": BASE64_STANDARD.encode(binary) },
        { "id": "overdue", "payload": "payload of overdue" },
        { "id": "ready", "payload": "payload of ready", "meta": { "region": "eu" } },
        { "id": "rescheduled", "payload": "payload of rescheduled" },
    ]);
    let claimed = claim(client, &format!("{topic} billing"), 4);
    assert_has(&json!(claimed), &expected);
    complete(client, &claimed);
    assert_eq!(client.ask(&format!("consumers describe {topic} billing"))["lag"], 0);
}

fn check_dead_letters(client: &Client, topic: &str, source: Source) {
    let group = client.ask(&format!("consumers describe {topic} workers"));
    let expected = json!({
        "max_deliver": 5, "ack_timeout_ms": 3_600_000, "backoff_ms": 2, "backoff_max_ms": 7,
        "lag": 2, "partitions": [{ "dead": 1 }],
    });
    assert_has(&group, &expected);
    if source == Source::Directory {
        assert_eq!(group["partitions"][0]["dead_dropped"], 1);
    }
    let dead = json!([{ "id": "dead", "payload": "payload of dead", "attempts": 1, "why": "dead failed" }]);
    assert_has(&client.ask(&format!("dlq list {topic} workers")), &dead);
    let kept = ["dropped", "discarded", "dead", "resting", "open"];
    assert_eq!(replay(client, topic), kept.map(|id| format!("payload of {id}")));
}

/// Checks that the open delivery and the one in backoff are redelivered, and that the dropped and
/// the discarded dead letter are not.
fn use_deliveries(client: &Client, topic: &str, source: Source) {
    let group = format!("{topic} workers");
    let attempt = if source == Source::Directory { 2 } else { 1 };
    let expected = json!([{ "id": "open", "attempt": attempt }, { "id": "resting", "attempt": attempt }]);
    assert_has(&json!(claim(client, &group, 2)), &expected);
    assert_eq!(client.ask(&format!("dlq redrive {group}"))["redriven"], 1);
    assert_eq!(ids(&claim(client, &group, 1)), ["dead"]);
}

fn check_groups(client: &Client, topic: &str) {
    let describe = |group| client.ask(&format!("consumers describe {topic} {group}"));
    assert_has(&describe("ordered"), &json!({ "mode": "ordered", "paused": false, "lag": 3 }));
    assert_has(&describe("filtered"), &json!({ "mode": "shared", "filter": { "region": "eu" } }));
    assert_has(&describe("paused"), &json!({ "paused": true, "lag": 3 }));
    assert_has(&describe("sought"), &json!({ "lag": 1 }));
}

fn use_groups(client: &Client, topic: &str) {
    let take = |group, count| claim(client, &format!("{topic} {group}"), count);
    let first_of_each_key = take("ordered", 2);
    assert_eq!(ids(&first_of_each_key), ["a1", "b1"]);
    complete(client, &first_of_each_key);
    assert_eq!(ids(&take("ordered", 1)), ["a2"]);
    assert_eq!(ids(&take("filtered", 1)), ["a2"]);
    assert_eq!(ids(&take("sought", 1)), ["b1"]);
    client.ask(&format!("consumers resume {topic} paused"));
    assert_eq!(ids(&take("paused", 3)), ["a1", "a2", "b1"]);
}

fn check_schedules(client: &Client, topic: &str) {
    let mut schedules = Value::Null;
    wait_until("the running schedules have a next time", || {
        schedules = client.ask(&format!("schedule recurring {topic}"));
        schedules[0]["next"][0].is_i64() && schedules[1]["next"][0].is_i64()
    });
    let expected = json!([
        { "name": "decade", "every_ms": CENTURY_MS / 10, "paused": false },
        { "name": "leap-day", "cron": "0 12 29 2 *", "zone": "Asia/Tokyo", "paused": false },
        { "name": "paused", "every_ms": 3_600_000, "paused": true, "next": [] },
    ]);
    assert_has(&schedules, &expected);
    let next = |index: usize| schedules[index]["next"][0].as_i64().unwrap();
    assert_eq!(next(0) % (CENTURY_MS / 10), 0);
    let leap_day = Timestamp::from_millisecond(next(1)).unwrap().to_string();
    assert!(leap_day.ends_with("-02-29T03:00:00Z"), "{leap_day}");
}

fn use_schedules(client: &Client, topic: &str) {
    client.ask(&format!("schedule resume {topic} paused"));
    client.ask(&format!("schedule trigger {topic} paused"));
    wait_until("an occurrence is ready", || replay(client, topic).contains(&"payload of paused".to_owned()));
}

fn check_endpoints(client: &Client, part: &str) {
    let billing = json!([{
        "name": "billing", "target": "https://hooks.invalid/in", "concurrency": 3, "timeout_ms": 45_000,
        "attempts_max": 7, "backoff_ms": 250, "rate_per_s": 50, "breaker_failures": 4, "ordered": true,
    }]);
    assert_has(&client.ask(&format!("endpoint list {part}-hooks")), &billing);
    assert_eq!(client.ask(&format!("topic describe {part}-hooks"))["paused"], true);
    let copy = json!([{ "name": "copy", "target": format!("topic:{part}-copies") }]);
    assert_has(&client.ask(&format!("endpoint list {part}-source")), &copy);
    assert_eq!(replay(client, &format!("{part}-copies")), ["payload of forwarded"]);
}

fn use_endpoints(client: &Client, part: &str) {
    client.ask(&format!("publish {part}-source later"));
    let copies = format!("{part}-copies");
    wait_until("the event is forwarded", || replay(client, &copies) == ["payload of forwarded", "later"]);

    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    client.ask(&format!("endpoint set {part}-hooks billing http://{}/in", receiver.local_addr().unwrap()));
    client.ask(&format!("topic resume {part}-hooks"));
    let (head, body) = next_post(&receiver);
    assert_eq!(body, "payload of unposted");
    check_signature(&head, &body);
}

fn check_signature(head: &str, body: &str) {
    let signed = format!("{}.{}.{body}", header(head, "webhook-id"), header(head, "webhook-timestamp"));
    let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64_STANDARD.decode(SECRET).unwrap());
    let signature = BASE64_STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
    assert_eq!(header(head, "webhook-signature"), format!("v1,{signature}"));
}

/// Runs [`receive`] with a time limit.
fn next_post(listener: &TcpListener) -> (String, String) {
    let listener = listener.try_clone().unwrap();
    let (sender, posts) = mpsc::channel();
    thread::spawn(move || sender.send(receive(&listener)));
    posts.recv_timeout(WAIT_MAX).expect("the waiting event is posted")
}

/// Answers one HTTP request, and returns its head and body.
fn receive(listener: &TcpListener) -> (String, String) {
    let mut stream = BufReader::new(listener.accept().unwrap().0);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).unwrap(), 0, "the request ends in its head: {head}");
    }
    let mut body = vec![0; header(&head, "content-length").parse().unwrap()];
    stream.read_exact(&mut body).unwrap();
    stream.get_mut().write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").unwrap();
    (head, String::from_utf8(body).unwrap())
}

fn header<'a>(head: &'a str, name: &str) -> &'a str {
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).unwrap_or_else(|| panic!("no {name} in {head}")).1
}

/// Claims from `"TOPIC GROUP"` until at least `count` deliveries have arrived. Sorts them by id.
pub fn claim(client: &Client, group: &str, count: usize) -> Vec<Value> {
    let mut claimed = Vec::new();
    wait_until(&format!("{group} gets {count} deliveries"), || {
        claimed.extend(client.rows(&format!("effect claim {group} --count=100 --within=1s")));
        claimed.len() >= count
    });
    claimed.sort_by_key(|delivery| delivery["id"].to_string());
    claimed
}

fn complete(client: &Client, claimed: &[Value]) {
    for delivery in claimed {
        client.ask(&format!("effect complete {}", text(&delivery["delivery"])));
    }
}

fn ids(rows: &[Value]) -> Vec<&str> {
    rows.iter().map(|row| text(&row["id"])).collect()
}

/// Returns the payloads that a topic retains.
fn replay(client: &Client, topic: &str) -> Vec<String> {
    let lines = client.lines(&format!("replay {topic}"));
    lines.iter().filter_map(|line| line["payload"].as_str().map(str::to_owned)).collect()
}

/// Looks up the id of a letter of the post demo. The fixture stores it in a register.
fn letter(client: &Client, part: &str, fate: &str) -> String {
    text(&client.ask(&format!("kv get {part}-{fate}"))["value"]).to_owned()
}

fn ms(time: &str) -> i64 {
    time.parse::<Timestamp>().unwrap().as_millisecond()
}

const CENTURY_MS: i64 = 36_500 * 86_400_000;
/// The endpoints' secret, without its `whsec_`.
const SECRET: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
