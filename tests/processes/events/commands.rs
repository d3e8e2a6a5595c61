//! The event commands of `chronon` against real clusters, including the loss of a node.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use chronon_lab::local_cluster::LocalCluster;
use serde_json::{Value, json};

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, nodes_of, started};
use crate::common::wait::WAIT_MAX;

/// Runs a command against one node. Returns one JSON value per output line, or the error text.
fn run(cluster: &LocalCluster, node: usize, words: &[&str]) -> Result<Vec<Value>, String> {
    // Nothing listens on the first address.
    let server = format!("http://127.0.0.1:1,http://{}", cluster.grpc_address(node));
    let output =
        Command::new(CHRONON).args(["-o", "json"]).args(words).args(["--server", &server]).output().unwrap();
    if output.status.success() {
        let lines = String::from_utf8_lossy(&output.stdout).into_owned();
        Ok(lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

fn now_ms() -> i64 {
    i64::try_from(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

#[test]
fn an_event_is_scheduled_at_one_node_and_consumed_at_another_after_a_third_was_killed() {
    let folder = Folder::new("events");
    let mut cluster = started(nodes(&folder, 3).for_events());

    let missing = run(&cluster, 0, &["publish", "orders", "one"]).unwrap_err();
    assert!(missing.contains("no such topic: orders; create it with `chronon topic create`"), "{missing}");
    run(&cluster, 0, &["topic", "create", "orders"]).unwrap();
    let asked = now_ms();
    let published = run(&cluster, 0, &["publish", "orders", "one", "--id", "a", "--in", "30m"]).unwrap();
    let accepted = published[0]["due"].as_i64().unwrap() - 1_800_000;
    assert!((asked - 1000..now_ms() + 1000).contains(&accepted), "{published:?}");
    let again = run(&cluster, 1, &["publish", "orders", "one", "--id", "a"]).unwrap();
    assert_eq!(again[0]["status"], "duplicate");
    run(&cluster, 1, &["publish", "orders", "two", "--id", "b", "--in", "1h"]).unwrap();
    assert_eq!(run(&cluster, 2, &["event", "show", "orders", "b"]).unwrap()[0]["state"], "SCHEDULED");
    let scheduled = run(&cluster, 2, &["schedule", "list", "orders"]).unwrap();
    assert_eq!((&scheduled[0][0]["id"], &scheduled[0][1]["id"]), (&"a".into(), &"b".into()));
    run(&cluster, 2, &["schedule", "cancel", "orders", "b"]).unwrap();

    let listed = run(&cluster, 2, &["event", "list", "orders", "--state", "scheduled"]).unwrap();
    assert_eq!(listed[0].as_array().unwrap().len(), 1, "{listed:?}");
    assert_eq!(listed[0][0]["id"], "a");
    let groupless = run(&cluster, 2, &["event", "list", "orders", "--state", "dead"]).unwrap_err();
    assert!(groupless.contains("--group"), "{groupless}");
    let altered = run(&cluster, 1, &["topic", "alter", "orders", "--dedup-window", "1h"]).unwrap();
    assert_eq!((&altered[0]["dedup_window_ms"], &altered[0]["revision"]), (&3_600_000.into(), &2.into()));
    let nothing = run(&cluster, 1, &["topic", "alter", "orders"]).unwrap_err();
    assert!(nothing.contains("--dedup-window"), "{nothing}");

    let sooner = run(&cluster, 0, &["schedule", "reschedule", "orders", "a", "--in", "2s"]).unwrap();
    let due = sooner[0]["due"].as_i64().unwrap();
    cluster.kill(0);
    let words = ["subscribe", "orders", "--group", "g", "--count", "1", "--timeout", "30s"];
    let delivered = run(&cluster, 1, &words).unwrap();
    assert_eq!((&delivered[0]["id"], &delivered[0]["payload"]), (&"a".into(), &"one".into()));
    assert!(now_ms() >= due, "it came {} ms early", due - now_ms());
    assert_eq!(run(&cluster, 2, &["event", "show", "orders", "a"]).unwrap()[0]["state"], "PROCESSED");
    assert_eq!(run(&cluster, 2, &["event", "show", "orders", "b"]).unwrap()[0]["state"], "CANCELLED");
    let watched = run(&cluster, 2, &["event", "watch", "orders", "a"]).unwrap();
    assert_eq!((&watched[0]["state"], &watched[1]["steps"]), (&"PROCESSED".into(), &1.into()));
    let lag = run(&cluster, 2, &["topic", "lag", "orders", "g"]).unwrap();
    assert_eq!((&lag[0]["lag"], lag[0]["partitions"].as_array().unwrap().len()), (&0.into(), 1));
    let late = run(&cluster, 2, &["schedule", "cancel", "orders", "a"]).unwrap_err();
    assert!(late.contains("not scheduled any more: it is ready"), "{late}");

    cluster.start(0).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    let topic = &run(&cluster, 0, &["topic", "describe", "orders"]).unwrap()[0];
    assert_eq!((&topic["groups"][0]["group"], &topic["groups"][0]["lag"]), (&"g".into(), &0.into()));
    let published = topic["partitions"].as_array().unwrap().iter();
    assert_eq!(published.map(|row| row["published"].as_i64().unwrap()).sum::<i64>(), 2);
}

#[test]
fn a_worker_settles_claims_at_other_nodes_after_its_node_was_killed() {
    let folder = Folder::new("effects");
    let mut cluster = started(nodes(&folder, 3).for_events());
    run(&cluster, 0, &["topic", "create", "jobs"]).unwrap();
    for id in ["a", "b", "c"] {
        run(&cluster, 0, &["publish", "jobs", "work", "--id", id]).unwrap();
    }

    let words = ["effect", "claim", "jobs", "w", "--worker", "anne", "--count", "3", "--within", "10s"];
    let mut held = Vec::new();
    while held.len() < 3 {
        held.extend(run(&cluster, 0, &words).unwrap()[0].as_array().unwrap().clone());
    }
    let deliveries: Vec<String> =
        held.iter().map(|held| held["delivery"].as_str().unwrap().to_owned()).collect();
    cluster.kill(0);

    run(&cluster, 1, &["effect", "renew", &deliveries[0]]).unwrap();
    run(&cluster, 1, &["effect", "complete", &deliveries[0]]).unwrap();
    let late = run(&cluster, 2, &["effect", "complete", &deliveries[0]]).unwrap_err();
    assert!(late.contains("is not being delivered"), "{late}");
    run(&cluster, 2, &["effect", "fail", &deliveries[1], "no paper", "--give-up"]).unwrap();
    run(&cluster, 2, &["effect", "fail", &deliveries[2], "later", "--retry-in", "1h"]).unwrap();
    let listed = run(&cluster, 1, &["effect", "list", "jobs", "w"]).unwrap();
    let listed = listed[0].as_array().unwrap();
    let states: Vec<&str> = listed.iter().map(|row| row["state"].as_str().unwrap()).collect();
    assert_eq!(states, ["FAILED_RETRYABLE", "FAILED_TERMINAL"], "{listed:?}");
    assert_eq!(listed[1]["why"], "no paper");
    let letter = listed[1]["letter"].as_str().unwrap();
    assert_eq!(run(&cluster, 1, &["dlq", "redrive", "jobs", "w", letter]).unwrap()[0]["redriven"], 1);
    let alive = run(&cluster, 1, &["dlq", "discard", "jobs", "w", letter]).unwrap_err();
    assert!(alive.contains("0 were dead letters"), "{alive}");

    let rated = ["endpoint", "set", "jobs", "e", "topic:copies", "--rate", "2000000"];
    let refused = run(&cluster, 1, &rated).unwrap_err();
    assert!(refused.contains("its rate must be 1 to 1000000 events a second"), "{refused}");
}

#[test]
fn a_backup_of_three_nodes_is_restored_to_one_and_delivers_nothing_twice() {
    let folder = Folder::new("backup");
    let cluster = |name: &str, nodes| {
        let path = folder.path().join(name);
        std::fs::create_dir(&path).unwrap();
        started(nodes_of(Path::new(CHRONON), &path, nodes).for_events())
    };
    let from = cluster("from", 3);
    let to = cluster("to", 1);
    run(&from, 0, &["topic", "create", "jobs"]).unwrap();
    run(&from, 0, &["topic", "alter", "jobs", "--dedup-window", "1h"]).unwrap();
    for id in ["done", "dead", "resting", "open"] {
        run(&from, 0, &["publish", "jobs", id, "--id", id]).unwrap();
    }
    run(&from, 0, &["publish", "jobs", "later", "--id", "later", "--in", "1h"]).unwrap();
    run(&from, 0, &["publish", "jobs", "no", "--id", "taken back", "--in", "1h"]).unwrap();
    run(&from, 0, &["schedule", "cancel", "jobs", "taken back"]).unwrap();
    // An occurrence that became due during the test would add an event.
    let in_half_an_hour = format!("{} * * * *", (jiff::Timestamp::now().as_second() / 60 + 30) % 60);
    let hourly = ["publish", "jobs", "tick", "--id", "hourly", "--cron", &in_half_an_hour, "--ttl", "5m"];
    run(&from, 0, &hourly).unwrap();
    // The endpoint receives only events published after this point.
    let endpoint = ["endpoint", "set", "jobs", "hook", "http://127.0.0.1:9/in", "--rate", "7", "--latest"];
    run(&from, 0, &endpoint).unwrap();
    let claim = ["effect", "claim", "jobs", "w", "--count", "4", "--within", "10s"];
    let mut held = Vec::new();
    while held.len() < 4 {
        held.extend(run(&from, 0, &claim).unwrap()[0].as_array().unwrap().clone());
    }
    let delivery = |id: &str| {
        let held = held.iter().find(|held| held["id"] == id).unwrap();
        held["delivery"].as_str().unwrap().to_owned()
    };
    run(&from, 1, &["effect", "complete", &delivery("done")]).unwrap();
    run(&from, 1, &["effect", "fail", &delivery("dead"), "no paper", "--give-up"]).unwrap();
    run(&from, 1, &["effect", "fail", &delivery("resting"), "later", "--retry-in", "1h"]).unwrap();

    let file = folder.path().join("backup");
    let path = file.to_str().unwrap();
    let reported = run(&from, 2, &["cluster", "backup", path]).unwrap();
    assert!(reported[0]["events"].as_u64().unwrap() >= 5, "{reported:?}");
    let whole = std::fs::read(&file).unwrap();
    let damaged = folder.path().join("damaged");
    let mut bytes = whole.clone();
    bytes[whole.len() / 2] ^= 1;
    std::fs::write(&damaged, &bytes).unwrap();
    let refused = run(&to, 0, &["cluster", "restore", damaged.to_str().unwrap()]).unwrap_err();
    assert!(refused.contains("the file is corrupt"), "{refused}");
    std::fs::write(&damaged, &whole[..whole.len() - 40]).unwrap();
    let refused = run(&to, 0, &["cluster", "restore", damaged.to_str().unwrap()]).unwrap_err();
    assert!(refused.contains("the file is truncated"), "{refused}");
    assert_eq!(run(&to, 0, &["topic", "list"]).unwrap()[0].as_array().unwrap().len(), 0);

    let restored = run(&to, 0, &["cluster", "restore", path, "--paused"]).unwrap();
    assert_eq!((&restored[0]["topics"], &restored[0]["events"]), (&1.into(), &5.into()), "{restored:?}");
    let again = run(&to, 0, &["cluster", "restore", path]).unwrap_err();
    assert!(again.contains("topic jobs already exists"), "{again}");
    let fate = |id: &str| run(&to, 0, &["event", "show", "jobs", id]).unwrap()[0]["state"].clone();
    assert_eq!((fate("done"), fate("later")), ("PROCESSED".into(), "SCHEDULED".into()));
    assert_eq!((&restored[0]["names"], fate("taken back")), (&1.into(), "CANCELLED".into()));
    for id in ["done", "taken back"] {
        let known = run(&to, 0, &["publish", "jobs", "again", "--id", id]).unwrap();
        assert_eq!(known[0]["status"], "duplicate", "{id}");
    }
    let recurring = run(&to, 0, &["schedule", "recurring", "jobs"]).unwrap();
    assert_eq!(recurring[0][0]["name"], "hourly", "{recurring:?}");
    let endpoints = run(&to, 0, &["endpoint", "list", "jobs"]).unwrap();
    assert_eq!((&endpoints[0][0]["name"], &endpoints[0][0]["rate_per_s"]), (&"hook".into(), &7.into()));
    let altered = run(&to, 0, &["topic", "alter", "jobs", "--dead", "9"]).unwrap();
    assert_eq!(altered[0]["dedup_window_ms"], 3_600_000);
    let dead = run(&to, 0, &["dlq", "list", "jobs", "w"]).unwrap();
    assert_eq!((&dead[0][0]["id"], &dead[0][0]["why"]), (&"dead".into(), &"no paper".into()), "{dead:?}");

    let quickly = ["effect", "claim", "jobs", "w", "--count", "4"];
    assert_eq!(run(&to, 0, &quickly).unwrap()[0].as_array().unwrap().len(), 0, "it pauses");
    run(&to, 0, &["topic", "resume", "jobs"]).unwrap();
    let held = run(&to, 0, &claim).unwrap()[0].as_array().unwrap().clone();
    let mut ids: Vec<&str> = held.iter().map(|held| held["id"].as_str().unwrap()).collect();
    // The two are in different partitions, so they have no order.
    ids.sort_unstable();
    assert_eq!(ids, ["open", "resting"], "{held:?}");
}

/// Starts a single node with a topic of two partitions.
fn single_node(folder: &Folder, topic: &str) -> LocalCluster {
    let cluster = started(nodes(folder, 1).for_events());
    run(&cluster, 0, &["topic", "create", topic, "--partitions", "2"]).unwrap();
    cluster
}

fn publish_all(cluster: &LocalCluster, topic: &str, ids: Range<usize>) {
    for id in ids {
        run(cluster, 0, &["publish", topic, "work", "--id", &format!("m{id}")]).unwrap();
    }
}

#[test]
fn an_endpoint_resumes_after_a_restart_and_unsent_events_use_no_attempt() {
    let folder = Folder::new("endpoint");
    let mut cluster = single_node(&folder, "jobs");
    run(&cluster, 0, &["topic", "create", "copies"]).unwrap();
    let once = ["endpoint", "set", "jobs", "copy", "topic:copies", "--concurrency", "3"];
    assert_eq!(run(&cluster, 0, &once).unwrap()[0]["concurrency"], 3);
    let faster =
        run(&cluster, 0, &["endpoint", "set", "jobs", "copy", "topic:copies", "--rate", "50"]).unwrap();
    assert_eq!(
        (&faster[0]["concurrency"], &faster[0]["rate_per_s"]),
        (&3.into(), &50.into()),
        "what is not said stays"
    );
    publish_all(&cluster, "jobs", 0..4);
    let words = ["subscribe", "copies", "--group", "g", "--count", "4", "--timeout", "30s"];
    run(&cluster, 0, &words).unwrap();

    cluster.kill(0);
    cluster.start(0).unwrap();
    cluster.wait_ready(WAIT_MAX).unwrap();
    publish_all(&cluster, "jobs", 4..20);
    // Use a new consumer group, because the earlier consumer may still be a member of the first.
    let words = ["subscribe", "copies", "--group", "h", "--count", "20", "--timeout", "30s"];
    let begun = Instant::now();
    assert_eq!(run(&cluster, 0, &words).unwrap().len(), 21);
    assert!(
        begun.elapsed() < Duration::from_secs(8),
        "they waited for the lease of who was killed: {:?}",
        begun.elapsed()
    );
}

#[test]
fn only_a_delivery_that_reached_the_consumer_uses_an_attempt() {
    let folder = Folder::new("unseen");
    let cluster = single_node(&folder, "jobs");
    publish_all(&cluster, "jobs", 0..12);
    let words =
        ["subscribe", "jobs", "--group", "g", "--max-attempts", "1", "--count", "2", "--timeout", "30s"];
    assert_eq!(run(&cluster, 0, &words).unwrap().len(), 3);
    assert_eq!(run(&cluster, 0, &["dlq", "list", "jobs", "g"]).unwrap()[0], json!([]));

    // Nothing is acknowledged, so each event is delivered twice and then dead-lettered.
    let short = ["consumers", "create", "jobs", "h", "--max-attempts", "2", "--ack-timeout", "2s"];
    run(&cluster, 0, &short).unwrap();
    let words = ["subscribe", "jobs", "--group", "h", "--ack", "manual", "--credits", "3", "--count", "24"];
    let shown = run(&cluster, 0, &words).unwrap();
    let mut attempts: BTreeMap<String, Vec<i64>> = BTreeMap::new();
    for delivery in shown.iter().filter(|row| row["id"].is_string()) {
        let id = delivery["id"].as_str().unwrap().to_owned();
        attempts.entry(id).or_default().push(delivery["attempt"].as_i64().unwrap());
    }
    assert!(attempts.len() == 12 && attempts.values().all(|attempts| *attempts == [1, 2]), "{attempts:?}");
}

#[test]
fn dead_letters_are_listed_discarded_and_redriven() {
    let folder = Folder::new("letters");
    let cluster = single_node(&folder, "jobs");
    publish_all(&cluster, "jobs", 0..7);
    let words = ["effect", "claim", "jobs", "w", "--worker", "anne", "--count", "7", "--within", "10s"];
    let mut held = Vec::new();
    while held.len() < 7 {
        held.extend(run(&cluster, 0, &words).unwrap()[0].as_array().unwrap().clone());
    }
    for held in &held {
        let delivery = held["delivery"].as_str().unwrap();
        run(&cluster, 0, &["effect", "fail", delivery, "no", "--give-up"]).unwrap();
    }
    assert_eq!(run(&cluster, 0, &["event", "show", "jobs", "m0"]).unwrap()[0]["state"], "FAILED_TERMINAL");
    let listed = |limit: &str| {
        let listed = run(&cluster, 0, &["dlq", "list", "jobs", "w", "--limit", limit]).unwrap();
        listed[0].as_array().unwrap().clone()
    };
    assert_eq!((listed("5").len(), listed("100").len()), (5, 7));
    assert_eq!(listed("1")[0]["payload"], "work");
    let letter = listed("1")[0]["letter"].as_str().unwrap().to_owned();
    let id = listed("1")[0]["id"].as_str().unwrap().to_owned();
    assert_eq!(run(&cluster, 0, &["dlq", "show", "jobs", "w", &letter]).unwrap(), listed("1"));
    run(&cluster, 0, &["dlq", "discard", "jobs", "w", &letter]).unwrap();
    let fate = run(&cluster, 0, &["event", "show", "jobs", &id]).unwrap();
    assert_eq!(fate[0]["deliveries"][0]["why"], "it was dead-lettered, and its dead letter was discarded");
    let redrive = |more: &[&str]| run(&cluster, 0, &[&["dlq", "redrive", "jobs", "w"], more].concat());
    assert!(redrive(&[&letter]).unwrap_err().contains("0 were dead letters"));
    let past = "2001-01-01T00:00:00Z";
    let future = "2201-01-01T00:00:00Z";
    for none in [["--reason", "yes"], ["--filter", "a=b"], ["--from", future], ["--before", past]] {
        assert_eq!(redrive(&none).unwrap()[0]["matched"], 0, "{none:?}");
    }
    let names: Vec<Value> = listed("100").iter().map(|row| row["letter"].clone()).collect();
    let tried = redrive(&["--dry-run", "--reason", "no", "--from", past, "--before", future]).unwrap();
    assert_eq!(tried[0], json!({ "matched": 6, "redriven": 0, "letters": names }));
    let began = Instant::now();
    assert_eq!(redrive(&["--rate", "10"]).unwrap()[0]["redriven"], 6);
    assert!(began.elapsed() >= Duration::from_millis(500));
}

#[test]
fn a_scheduled_event_is_shown_and_run_before_its_time() {
    let folder = Folder::new("run-now");
    let cluster = single_node(&folder, "jobs");
    let schedule = |what: &str| run(&cluster, 0, &["schedule", what, "jobs", "a"]);
    assert!(schedule("show").unwrap_err().contains("no such event"));
    run(&cluster, 0, &["publish", "jobs", "work", "--id", "a", "--in", "1h"]).unwrap();
    let moved = run(&cluster, 0, &["schedule", "reschedule", "jobs", "a", "--in", "2h"]).unwrap();
    let shown = schedule("show").unwrap();
    assert_eq!((&shown[0]["payload"], &shown[0]["due"]), (&"work".into(), &moved[0]["due"]));
    let due = schedule("run-now").unwrap()[0]["due"].as_i64().unwrap();
    assert!(due.abs_diff(now_ms()) < 60_000, "{due}");
    let delivered = run(&cluster, 0, &["subscribe", "jobs", "--group", "g", "--count", "1"]).unwrap();
    assert_eq!(delivered[0]["id"], "a");
    for what in ["show", "run-now"] {
        let late = schedule(what).unwrap_err();
        assert!(late.contains("not scheduled any more"), "{late}");
    }
}
