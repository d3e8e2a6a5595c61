//! Advancing the clock, and the options of schedules over long periods.

use std::time::{SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use super::receiver::{Post, Receiver};
use crate::common::launch::ANY_PORTS;
use crate::common::node::Node;

const DAY_MS: i64 = 86_400_000;

fn due(post: &Post) -> i64 {
    post.headers["chronon-due"].parse().unwrap()
}

/// Advances the clock to noon, so that no daily instant is near.
fn at_noon(node: &Node) -> i64 {
    let now = node.json("dev clock")["now"].as_i64().unwrap();
    let to_noon = DAY_MS - (now + DAY_MS / 2) % DAY_MS;
    node.json(&format!("dev advance {to_noon}ms"))["now"].as_i64().unwrap()
}

#[test]
fn a_month_of_schedules_and_events_arrives_in_order_before_the_advance_returns() {
    let mut node = Node::dev("dev-month");
    let receiver = Receiver::start();
    let start = at_noon(&node);
    let url = &receiver.url;
    node.text(&format!("endpoint set reports hook {url}/reports"));
    node.text("publish|reports|run|--id|daily|--cron|0 9 * * *");
    for day in [3, 17, 29, 31] {
        node.text(&format!("webhook {url}/once --in {day}d"));
    }
    let advanced = node.json("dev advance 30d");
    let posts = receiver.arrived();
    assert_eq!(posts.iter().filter(|post| post.path == "/reports").count(), 30);
    assert_eq!(posts.len(), 33);
    assert!(posts.is_sorted_by_key(due) && posts.iter().all(|post| post.headers["chronon-attempt"] == "1"));
    let signed: u64 = posts[32].headers["webhook-timestamp"].parse().unwrap();
    assert!(signed.abs_diff(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()) < 300);

    let now = advanced["now"].as_i64().unwrap();
    assert!((0..120_000).contains(&(now - start - 30 * DAY_MS)));
    for (timing, delay) in [("", 0), (" --in 1h", DAY_MS / 24), (" --in 2d", 2 * DAY_MS)] {
        let due = node.json(&format!("publish other x{timing}"))["due"].as_i64().unwrap();
        assert!((0..120_000).contains(&(due - now - delay)), "{timing}");
    }

    node.end(&[Signal::KILL]);
    let node = Node::dev_in(&node.folder, &[]);
    assert_eq!(node.json("dev clock")["ahead_ms"], advanced["ahead_ms"]);
    node.text("dev advance 25h");
    let paths: Vec<String> = receiver.arrived().into_iter().map(|post| post.path).collect();
    assert_eq!(paths, ["/reports", "/once"]);
}

#[test]
fn retries_leases_and_lifetimes_follow_the_advanced_clock() {
    let node = Node::dev("dev-timeouts");
    let receiver = Receiver::start();
    let topic =
        node.json(&format!("webhook {}/500 --id failing --max-attempts 20", receiver.url))["topic"].clone();
    node.text("publish jobs x --id held");
    node.text("effect claim jobs crew --within 30s --lease 10m");
    node.text("publish jobs x --id brief --in 1h --ttl 1h");
    node.text("dev advance 1d");

    let delivery = &node.json(&format!("event show {} failing", topic.as_str().unwrap()))["deliveries"][0];
    let history = delivery["history"].as_array().unwrap();
    assert_eq!((&delivery["status"], receiver.arrived().len(), history.len()), (&"dead".into(), 20, 10));
    assert_eq!((&history[9]["attempt"], &history[9]["http_status"]), (&20.into(), &500.into()));
    let backoff = history[9]["ended"].as_i64().unwrap() - history[8]["ended"].as_i64().unwrap();
    assert!((3_600_000..3_660_000).contains(&backoff), "{backoff}");
    assert_eq!(node.json("event show jobs brief")["status"], "expired");
    assert_eq!(node.json("effect claim jobs crew")[0]["attempt"], 2);
}

#[test]
fn a_schedule_keeps_to_its_start_count_and_jitter_also_in_a_restored_cluster() {
    let node = Node::dev("dev-options");
    let receiver = Receiver::start();
    let start = at_noon(&node) / DAY_MS * DAY_MS + 3 * DAY_MS;
    let from = jiff::Timestamp::from_millisecond(start).unwrap();
    let declare = format!(
        "webhook {}/in --id s --every 24h --start {from} --count 20 --jitter 1h --catch-up skip",
        receiver.url
    );
    let declared = node.json(&declare);
    let topic = declared["topic"].as_str().unwrap();
    node.text("dev advance 12d");
    let mut posts = receiver.arrived();
    assert_eq!((posts.len(), due(&posts[0])), (10, declared["next"][0].as_i64().unwrap()));

    node.text(&declare);
    node.text("cluster backup backup");
    node.text(&format!("topic delete {topic} --confirm {topic}"));
    node.text("cluster restore backup");
    node.text("dev advance 40d");
    posts.extend(receiver.arrived());
    let delays: Vec<i64> = (0..).zip(&posts).map(|(day, post)| due(post) - start - day * DAY_MS).collect();
    assert!(delays.len() == 20 && delays.iter().all(|delay| (0..=DAY_MS / 24).contains(delay)), "{delays:?}");
    assert!(delays.iter().any(|delay| *delay != delays[0]));
    let listed = &node.json(&format!("schedule recurring {topic}"))[0];
    assert_eq!((&listed["options"], listed["next"].as_array().unwrap().len()), (&declared["options"], 0));

    assert!(node.error("publish t x --id s --every 1h --jitter 1h").contains("must be less than"));
    assert!(node.error("publish t x --id s --every 1h --end 2020-01-01Z").contains("never fires"));
    assert!(node.error("publish t x --count 2").contains("need --cron or --every"));
}

#[test]
fn an_advanced_directory_runs_only_with_dev() {
    let mut node = Node::dev("dev-advanced");
    node.text("dev advance 1d");
    node.end(&[Signal::KILL]);
    let ports = ANY_PORTS.join(" ");
    let error = node.error(&format!("serve --chronosdb --data-dir dev {ports}"));
    assert!(error.contains("only `serve --dev` can run it"), "{error}");
}

#[test]
fn any_other_node_refuses_to_advance() {
    let node = Node::start("dev-refused");
    let output = node.command("dev advance 1d").output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("serve --dev"));
    let clock = node.json("dev clock");
    assert_eq!((&clock["ahead_ms"], &clock["can_advance"]), (&0.into(), &false.into()));
}
