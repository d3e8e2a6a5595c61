//! Tests of how commands parse times, spans, zones and names, and how they escape users' text.

use std::io::Write as _;
use std::process::Stdio;

use crate::common::folder::Folder;
use crate::common::launch::nodes;
use crate::common::node::Node;

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[test]
fn every_command_that_takes_a_time_applies_offsets_and_zones() {
    let node = Node::start("typed-times");
    let due = "2099-06-01T09:00:00.123Z";
    assert_has(&node.text("publish|t|x|--id|a|--at|2099-06-01T18:00:00.123456+09:00"), due);
    assert_has(&node.text("publish|t|x|--at|2099-06-01 18:00:00.123|--zone|Asia/Tokyo"), due);
    assert_has(&node.text("schedule|reschedule|t|a|--at|2099-07-01|--zone|Asia/Tokyo"), "2099-06-30T15:00");

    // This civil time is an hour ago in Etc/GMT-12, and eleven hours ahead in UTC.
    let civil = jiff::tz::Offset::constant(11).to_datetime(jiff::Timestamp::now());
    let past = format!("{civil}|--zone|Etc/GMT-12");
    node.text("publish|t|x|--id|ready");
    let delivery = node.last_json("effect|claim|t|g|--within|PT50S")[0]["delivery"].clone();
    node.text(&format!("effect|fail|{}|--give-up", delivery.as_str().unwrap()));
    for (time, count) in [(past.clone(), 1), (format!("{civil}Z"), 0)] {
        assert_eq!(node.last_json(&format!("replay|t|--from|{time}"))["events"], count);
        assert_eq!(node.last_json(&format!("replay|t|--to|{time}"))["events"], 1 - count);
        assert_eq!(node.last_json(&format!("dlq|redrive|t|g|--dry-run|--from|{time}"))["matched"], count);
        assert_eq!(
            node.last_json(&format!("dlq|redrive|t|g|--dry-run|--before|{time}"))["matched"],
            1 - count
        );
    }
    let sought =
        |time: &str| node.last_json(&format!("consumers|seek|t|g|--to|{time}"))["partitions"][0].clone();
    assert_eq!(
        (&sought(&past)["ready_seq"], &sought(&format!("{civil}Z"))["ready_seq"]),
        (&0.into(), &1.into())
    );
    assert_eq!(node.last_json(&format!("log|entry|--consensus-group|0|--time|{past}"))["op"], 1);
    assert_eq!(node.last_json("replay|t|--to|1970-01-01Z")["events"], 0);
    assert_eq!(node.last_json("replay|t|--to|9999-12-31T23:59:59Z")["events"], 1);
    assert_has(&node.error("replay|t|--from|1969-12-31Z"), "before 1970");

    node.text("publish|t|x|--id|noon|--cron|0 12 * * *|--zone|Asia/Tokyo");
    let backfill = "schedule|backfill|t|noon|--from|2020-01-01 11:00|--to|2020-01-01 13:00";
    assert_eq!(node.last_json(backfill)["published"], 1);
    assert_eq!(node.last_json(&format!("{backfill}|--zone|UTC"))["duplicates"], 0);
    let start = "publish|t|x|--id|tokyo|--cron|CRON_TZ=Asia/Tokyo 0 12 * * *|--start|2099-01-01 11:00";
    assert_has(&node.text(start), "next at 2099-01-01T03:00");
    let weekly = node.text("publish|t|x|--id|weekly|--every|1w|--start|2099-01-05T09:00Z");
    assert_has(&weekly, "next at 2099-01-05T09:00:00.000Z, 2099-01-12T09:00");
}

#[test]
fn no_zone_or_span_changes_its_meaning_silently() {
    let node = Node::start("typed-spans");
    for (flags, cause) in [
        ("--in|5m|--zone|Nowhere/Land", "no such time zone"),
        ("--every|5m|--zone|Nowhere/Land", "no such time zone"),
        ("--every|1d|--zone|Europe/Berlin", "use --cron"),
        ("--every|1mo", "use --cron"),
        ("--every|0s", "--every 0s"),
        ("--zone|Europe/Berlin", "--at"),
        ("--at|2099-01-01T09:00+09:00|--zone|Europe/Berlin", "Europe/Berlin is at +01"),
        ("--at|2099-01-01 09:00", "has no time zone"),
        ("--at|2099-07-01 09:00|--zone|EST", "America/New_York"),
        ("--at|0001-01-01T00:00:00Z", "looks like an empty date"),
        ("--cron|*/90 * * * *", "--every 90m"),
        ("--ttl|0", "--ttl 0s is too short"),
        ("--in|5M", "5m for minutes or 5mo for months"),
        ("--ttl|500us", "--ttl 500us is too short"),
    ] {
        assert_has(&node.error(&format!("publish|t|x|--id|refused|{flags}")), cause);
    }
    assert_has(&node.warning("publish|t|x|--in|PT5M|--zone|Europe/Berlin"), "has no effect");
    assert_has(&node.warning("topic|alter|t|--retain-age|1y"), "taken as 365d 6h");
    assert_eq!(node.warning("publish|t|x|--in|1mo|--ttl|1y|--zone|Europe/Berlin"), "");
    assert_has(&node.text("consumers|create|t|g|--ack-timeout|PT90S"), "1m 30s");
    assert_has(&node.error("consumers|alter|t|g|--backoff|50d"), "49 days at most");
    assert_has(&node.text("effect|work|q|--exec|true|--count|0|--lease|30s|--timeout|10"), "0 done");
}

#[test]
fn users_text_neither_controls_the_terminal_nor_forges_a_row() {
    const TEXT: &str = "a\x1b[2J\u{9b}\x7f\u{202e}\r\nforged";
    const SHOWN: &str = r"a\u001b[2J\u009b\u007f\u202e\r";
    let node = Node::start("typed-text");
    let check = |words: &str, shown: String| {
        assert_has(&shown, SHOWN);
        assert!(
            !shown.contains(|c: char| c.is_control() && c != '\n' || c == '\u{202e}'),
            "{words}: {shown:?}"
        );
        assert!(!shown.contains("\nforged"), "{words}: {shown:?}");
    };
    let run = |words: &str| check(words, node.text(&words.replace('$', TEXT)));
    run("topic|create|$|--partitions|1");
    run("publish|$|x|--id|$|--in|1h|--meta|$=$");
    ["topic|list", "schedule|list|$", "schedule|show|$|$", "event|list|$|--state|scheduled"]
        .into_iter()
        .for_each(run);
    ["schedule|run-now|$|$", "consumers|create|$|$", "subscribe|$|--group|s|--count|1"]
        .into_iter()
        .for_each(run);
    let claimed = node.last_json(&"effect|claim|$|$|--within|50s".replace('$', TEXT));
    assert_eq!((&claimed[0]["id"], &claimed[0]["meta"][TEXT]), (&TEXT.into(), &TEXT.into()));
    node.text(&format!("effect|fail|{}|{TEXT}|--give-up", claimed[0]["delivery"].as_str().unwrap()));
    ["dlq|list|$|$", "effect|list|$|$", "event|show|$|$", "-o|json|dlq|list|$|$", "replay|$"]
        .into_iter()
        .for_each(run);
    ["consumers|list", "consumers|describe|$|$", "topic|describe|$", "consumers|seek|$|$|--to|end"]
        .into_iter()
        .for_each(run);
    ["endpoint|set|$|e|topic:t", "endpoint|list"].into_iter().for_each(run);
    for words in ["event|show|t|$", "topic|describe|$?", "dlq|list|t|$", "publish|t|x|--in|$"] {
        check(words, node.error(&words.replace('$', TEXT)));
    }

    node.text(&format!("publish|t|{TEXT}"));
    ["effect|claim|t|g|--within|50s", "replay|t", "subscribe|t|--group|s|--count|1"]
        .into_iter()
        .for_each(run);
}

#[test]
fn a_value_keeps_its_newlines_and_tabs() {
    let folder = Folder::new("typed-kv");
    let mut node = Node::format(&folder, nodes(&folder, 1));
    node.serve();
    assert_eq!(node.text("kv|get|a\nb"), "a\\nb is not set\n");
    node.text("kv|set|k|one\n\ttwo\x1b");
    assert_eq!(node.last_json("kv|get|k")["value"], "one\n\ttwo\x1b");
    assert_eq!(node.text("kv|get|k"), "one\n\ttwo\\u001b\n");
}

#[test]
fn an_endpoints_bare_name_and_a_bad_secret_get_a_hint() {
    let node = Node::start("typed-hints");
    node.text("topic|create|copies");
    let set = "endpoint|set|t|billing|topic:copies|--secret";
    assert_has(&node.error(&format!("{set}|hunter2")), "`chronon endpoint secret`");
    let secret = node.text("endpoint|secret");
    assert_ne!(secret, node.text("endpoint|secret"));
    node.text(&format!("{set}|{}", secret.trim()));
    for words in [
        "dlq|list|t|$",
        "dlq|redrive|t|$",
        "dlq|show|t|$|1000:0",
        "dlq|discard|t|$|1000:0",
        "effect|list|t|$",
        "consumers|describe|t|$",
        "consumers|pause|t|$",
        "consumers|seek|t|$|--to|end",
        "consumers|alter|t|$|--max-attempts|1",
        "consumers|delete|t|$",
        "topic|lag|t|$",
        "event|list|t|--state|dead|--group|$",
    ] {
        assert_has(&node.error(&words.replace('$', "billing")), "did you mean endpoint:billing?");
        assert!(!node.error(&words.replace('$', "other")).contains("did you mean"), "{words}");
    }
}

#[test]
fn a_command_waits_for_a_node_that_does_not_listen_yet() {
    let mut node = Node::formatted("typed-wait");
    let mut early = node.command("topic|create|t").stdout(Stdio::null()).spawn().unwrap();
    let error = node.error("topic|list|--timeout|500ms");
    assert_has(&error, "gave up after 500ms");
    assert_eq!(error.matches("tcp connect error").count(), 1, "{error}");
    node.serve();
    assert!(early.wait().unwrap().success());
}

#[test]
fn publish_stops_reading_a_payload_at_its_limit() {
    let node = Node::formatted("typed-stdin");
    let mut publish =
        node.command("publish|t|-").stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let written = publish.stdin.take().unwrap().write_all(&vec![0; 8 << 20]);
    assert_eq!(written.unwrap_err().kind(), std::io::ErrorKind::BrokenPipe);
    let error = String::from_utf8(publish.wait_with_output().unwrap().stderr).unwrap();
    assert_has(&error, "more than 4194304 bytes");
}

#[test]
fn a_command_that_gets_the_wrong_port_names_the_right_one() {
    let node = Node::start("typed-ports");
    let Node { requests, grpc, http, .. } = &node;
    assert_eq!(node.text(&format!("topic|list|--server|{grpc}|--timeout|60")), "t\n");
    for (words, hint) in [
        (format!("topic|list|--server|{requests}"), "is a requests port, but --server needs"),
        (format!("topic|list|--server|http://{http}"), "is an HTTP port, but --server needs"),
        (format!("log|entry|--consensus-group|0|--op|1|--nodes|{grpc}"), "is a gRPC port, but --nodes needs"),
        (format!("kv|get|k|--nodes|{http}"), "is an HTTP port, but --nodes needs"),
    ] {
        assert_has(&node.error(&format!("{words}|--timeout|500ms")), hint);
    }
    assert_has(&node.warning(&format!("effect|claim|t|g|--nodes|{requests}")), "needs --server");
    assert_eq!(node.text("effect|claim|t|g"), "", "an empty list prints nothing");
}

#[test]
fn the_timeout_of_a_post_is_never_the_timeout_of_the_command() {
    let node = Node::start("typed-post-timeout");
    node.text("topic|create|u");
    for (words, ms) in [
        ("endpoint|set|t|a|topic:u|--timeout|50s", 10_000),
        ("endpoint|set|t|c|topic:u|--post-timeout|3s", 3000),
    ] {
        assert_eq!(node.last_json(words)["timeout_ms"], ms, "{words}");
    }
    let unreachable = Node::formatted("typed-post-timeout-down");
    let mut set = unreachable.command("endpoint|set|t|a|topic:u|--post-timeout|20s");
    let error = set.env("CHRONON_TIMEOUT", "300ms").output().unwrap().stderr;
    assert_has(&String::from_utf8(error).unwrap(), "gave up after 300ms");
}
