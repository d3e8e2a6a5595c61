//! Scheduled webhooks and custom headers.

use std::net::TcpListener;

use super::receiver::Receiver;
use crate::common::node::Node;

const HEADER: &str = "--header|Authorization: Bearer s3cret-value";

#[test]
fn a_webhook_needs_no_setup_and_its_attempts_are_shown() {
    let node = Node::dev("dev-webhook");
    let receiver = Receiver::start();
    // It accepts connections and never answers.
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    for _ in 0..10 {
        node.text(&format!("webhook http://{}/", hanging.local_addr().unwrap()));
    }
    let call = format!(
        "webhook|{}/503,201|hello|--id|one|--in|1h|{HEADER}|--header|Content-Type:text/plain",
        receiver.url
    );
    let topic = node.json(&call)["topic"].as_str().unwrap().to_owned();
    assert_eq!(node.json(&call)["status"], "duplicate");
    node.text(&format!("schedule run-now {topic} one"));
    for _ in 0..2 {
        let post = receiver.next();
        assert_eq!((&*post.body, &*post.headers["content-type"]), ("hello", "text/plain"));
        assert_eq!(post.headers["authorization"], "Bearer s3cret-value");
    }
    node.text(&format!("event watch {topic} one"));
    let shown = node.text(&format!("event show {topic} one"));
    assert!(
        shown.contains("failed: 503 Service Unavailable: you sent (hidden)")
            && shown.contains("succeeded: 201"),
        "{shown}"
    );

    // A development node allows 127.0.0.1, but no other loopback address.
    let forbidden = TcpListener::bind("127.0.0.2:0").unwrap();
    assert!(
        node.error(&format!("webhook http://{}/", forbidden.local_addr().unwrap())).contains("`webhooks`")
    );
    assert!(node.error(&format!("webhook {}/a/../b", receiver.url)).contains("`.` or `..`"));
    assert!(node.error(&format!("webhook {} --header Host:a", receiver.url)).contains("set by Chronon"));
    assert!(!node.text("topic list").contains("127.0.0.2"));
}

#[test]
fn a_publisher_cannot_choose_where_an_event_is_posted() {
    let node = Node::dev("dev-forged");
    let receiver = Receiver::start();
    let other = Receiver::start();
    let topic =
        node.json(&format!("webhook {}/own --in 1d", receiver.url))["topic"].as_str().unwrap().to_owned();
    node.text(&format!("endpoint set t hook {}/fixed", receiver.url));
    for topic in ["t", &topic] {
        node.text(&format!("publish {topic} x --id forged --meta url={}/forged", other.url));
    }
    node.text("dev advance 1h");
    assert_eq!(Vec::from_iter(receiver.arrived().into_iter().map(|post| post.path)), ["/fixed"]);
    assert!(other.arrived().is_empty());
    assert_eq!(node.json(&format!("event show {topic} forged"))["status"], "dead");
    assert!(node.error(&format!("endpoint set t any origin:{}", other.url)).contains("only the topic"));
}

#[test]
fn only_the_receiver_and_a_backup_see_the_values_of_headers() {
    let node = Node::dev("dev-headers");
    let receiver = Receiver::start();
    let url = &receiver.url;
    node.text(&format!("endpoint|set|t|hook|{url}/t|{HEADER}"));
    node.text(&format!("endpoint set t hook {url}/moved --concurrency 2"));
    let renamed = url.replace("127.0.0.1", "localhost");
    assert!(node.error(&format!("endpoint set t hook {renamed}/")).contains("another host"));
    let topic =
        node.json(&format!("webhook|{url}/410|--id|gone|{HEADER}"))["topic"].as_str().unwrap().to_owned();
    node.text(&format!("webhook|{url}/later|--id|later|--in|1h|{HEADER}"));
    let start = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(2);
    node.text(&format!("webhook|{url}/daily|--id|daily|--every|24h|--start|{start}|--count|1|{HEADER}"));
    node.text("dev advance 1ms");
    assert_eq!(node.json("endpoint list t")[0]["headers"], serde_json::json!(["Authorization"]));

    let mut shown = node.log();
    for words in [
        "schedule list TOPIC",
        "schedule show TOPIC later",
        "dlq list TOPIC endpoint:origin",
        "event show TOPIC gone",
        "event list TOPIC --state scheduled",
        "replay TOPIC --count 1",
        "effect claim TOPIC crew",
        "subscribe TOPIC --group g --count 1",
        "endpoint list",
    ] {
        shown += &node.text(&format!("{} --json", words.replace("TOPIC", &topic)));
    }
    for group in 3..=5 {
        let entries = (1..).map(|op| node.run(&format!("log entry --consensus-group {group} --op {op}")));
        shown.extend(
            entries
                .take_while(|output| output.status.success())
                .map(|output| String::from_utf8(output.stdout).unwrap()),
        );
    }
    let hex = |text: &str| text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    let masked = "*".repeat("Authorization".len());
    assert!(shown.contains(&masked) || shown.contains(&hex(&masked)), "the log has the events");
    assert!(!shown.contains("s3cret") && !shown.contains(&hex("s3cret")), "{shown}");

    node.text("cluster backup backup");
    for topic in ["t", &topic] {
        node.text(&format!("topic delete {topic} --confirm {topic}"));
    }
    node.text("cluster restore backup");
    receiver.arrived();
    node.text("publish t x");
    node.text("dev advance 2d");
    let posts = receiver.arrived();
    assert_eq!(Vec::from_iter(posts.iter().map(|post| &*post.path)), ["/moved", "/later", "/daily"]);
    assert!(posts.iter().all(|post| post.headers["authorization"] == "Bearer s3cret-value"));

    node.text(&format!("endpoint set t hook {url}/t --no-headers"));
    assert_eq!(node.json("endpoint list t")[0]["headers"], serde_json::json!([]));
}
