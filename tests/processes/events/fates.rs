//! The status reported for an event matches what happened to it, also when several events share an
//! id.

use chronon::client::proto::cronos_db as pb;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::ext;
use chronon::client::proto::ext::dead_letter_service_client::DeadLetterServiceClient;
use chronon::client::proto::ext::lifecycle_service_client::LifecycleServiceClient;
use chronon::client::proto::ext::schedule_service_client::ScheduleServiceClient;
use serde_json::Value;

use crate::common::node::Node;
use crate::common::wait::wait_until;

fn status_of(node: &Node, id: &str) -> String {
    node.json(&format!("event show t {id}"))["status"].as_str().unwrap().to_owned()
}

fn scheduled(node: &Node) -> usize {
    node.json("schedule list t").as_array().unwrap().len()
}

/// Claims one delivery of group `g`, and returns its id.
fn claim(node: &Node) -> String {
    let claimed = node.json("effect claim t g --worker w --within 20s");
    claimed.get(0).unwrap_or(&claimed)["delivery"].as_str().unwrap().to_owned()
}

fn back_up_and_restore(node: &Node) {
    node.text("cluster backup backup");
    node.text("topic delete t --confirm t");
    node.text("cluster restore backup");
}

async fn publish(
    node: &Node,
    id: &str,
    bytes: usize,
    delay_ms: i64,
    allow_duplicate: bool,
) -> pb::PublishResponse {
    let topic = "t".to_owned();
    let message_id = id.to_owned();
    let payload = vec![b'x'; bytes].into();
    let event =
        Some(pb::Event { topic, message_id, payload, delay_ms: Some(delay_ms), ..Default::default() });
    let mut client = EventServiceClient::connect(node.server()).await.unwrap();
    client.publish(pb::PublishRequest { event, allow_duplicate }).await.unwrap().into_inner()
}

#[test]
fn only_an_acknowledged_event_is_processed_even_after_eviction_and_restore() {
    let node = Node::start("fates-true");
    node.text("topic alter t --dead 1");
    node.text("consumers create t g --filter region=eu");
    node.text("publish t x --id filtered --meta region=us");
    for id in ["processed", "dropped", "discarded"] {
        node.text(&format!("publish t x --id {id} --meta region=eu"));
    }
    node.text(&format!("effect complete {}", claim(&node)));
    node.text(&format!("effect fail {} broken --give-up", claim(&node)));
    assert!(node.text("event show t dropped").contains("(dead)"));
    let delivery = claim(&node);
    assert_eq!(node.json("event list t --state open --group g")[0]["id"], "discarded");
    node.text(&format!("effect fail {delivery} broken --give-up"));
    node.text(&format!("dlq discard t g {}", node.json("dlq list t g")[0]["letter"].as_str().unwrap()));

    let statuses = ["filtered", "processed", "dropped", "discarded"];
    let check = |when: &str| {
        for status in statuses {
            assert_eq!(status_of(&node, status), status, "{when}");
            let text = node.text(&format!("event show t {status}"));
            assert_eq!(text.starts_with("PROCESSED"), status == "processed", "{when}: {text}");
            assert!(text.to_lowercase().contains(status), "{when}: {text}");
        }
    };
    for when in ["retained", "restored"] {
        check(when);
        for status in statuses {
            let listed = node.json(&format!("event list t --state {status}"));
            assert_eq!(listed.as_array().unwrap().iter().map(|row| &row["id"]).collect::<Vec<_>>(), [status]);
        }
        back_up_and_restore(&node);
    }
    node.text("topic alter t --retained 0");
    wait_until("the events are evicted", || {
        node.json("event show t dropped")["deliveries"] == serde_json::json!([])
    });
    check("evicted");
    back_up_and_restore(&node);
    check("evicted and restored");
}

#[test]
fn an_event_from_before_its_only_group_is_skipped() {
    let node = Node::start("fates-skipped");
    node.text("publish t x --id early");
    node.text("endpoint set t copy topic:other --latest");
    assert_eq!(status_of(&node, "early"), "skipped");
}

#[test]
fn a_cancelled_id_says_so_and_can_be_replaced() {
    let node = Node::formatted("fates-replace").start_with_topic(0);
    node.text("publish t old --id a --in 1h");
    assert_eq!(node.json("publish t newer --id a --in 2h --key other --replace")["replaced"], 1);
    assert_eq!((scheduled(&node), node.json("schedule show t a")["payload"].clone()), (1, "newer".into()));
    node.text("schedule cancel t a");
    assert!(node.text("publish t again --id a --key other").contains("it was cancelled"));
    assert_eq!(node.json("publish t again --id a --key other --replace")["status"], "accepted");
    assert_eq!(node.json_lines("subscribe t --group g --count 1")[0]["payload"], "again");
    assert_eq!(node.json("publish t late --id a --key other --replace")["status"], "duplicate");
}

#[tokio::test]
async fn every_event_of_an_id_is_shown_moved_restored_and_cancelled() {
    let node = Node::formatted("fates-shared-id").start_with_topic(3);
    publish(&node, "same", 1, 7_200_000, false).await;
    assert!(publish(&node, "same", 1, 3_600_000, true).await.success);
    for key in ["a", "b", "c", "d", "e", "f"] {
        node.text(&format!("publish t x --id same --key {key} --in 1h"));
    }
    let count = scheduled(&node);
    assert!(count > 2, "no key chose another partition");
    back_up_and_restore(&node);
    assert_eq!(node.json("event show t same")["others"].as_array().unwrap().len(), count - 1);
    node.text("schedule reschedule t same --at 2099-01-01T00:00:00Z");
    assert_eq!(node.text("schedule list t").matches("2099-01-01").count(), count);
    assert!(node.text("schedule cancel t same").contains(&format!("{count} events")));
    assert_eq!((scheduled(&node), status_of(&node, "same").as_str()), (0, "cancelled"));
    assert_eq!(publish(&node, "same", 1, 0, false).await.error, "duplicate message_id: it was cancelled");
    assert!(publish(&node, "same", 1, 3_600_000, true).await.success);
    assert_eq!(status_of(&node, "same"), "scheduled");
}

#[test]
fn a_missing_partition_key_is_named() {
    let node = Node::formatted("fates-partition-key").start_with_topic(3);
    node.text("publish t x --id k --meta partition_key=u --in 1h");
    assert!(node.failure("event show t k").contains("--partition-key u"));
    assert!(node.failure("publish t x --id k --in 1h --replace").contains("partition key \"u\""));
    node.text("publish t x --id k --in 1h");
    assert!(node.failure("schedule cancel t k").contains("--partition-key u"));
    assert_eq!(scheduled(&node), 2);
    node.text("schedule cancel t k --partition-key u");
    node.text("schedule cancel t k");
    assert_eq!(scheduled(&node), 0);
}

#[test]
fn a_schedule_loses_no_occurrence_to_the_limits_of_its_topic() {
    let node = Node::start("fates-plan");
    node.text("topic alter t --pending 2 --payload-bytes 4");
    assert!(node.failure("publish t large --id s --every 1h").contains("payload"));
    node.text("publish t x --id s --every 100ms");
    let delivered = node.text("-o json subscribe t --group g --count 8");
    let due = |line| serde_json::from_str::<Value>(line).unwrap()["due"].as_i64();
    let dues: Vec<i64> = delivered.lines().filter_map(due).collect();
    assert_eq!(dues, (0..8).map(|step| dues[0] + step * 100).collect::<Vec<_>>());
}

#[test]
fn a_flag_that_would_be_lost_or_misread_is_reported() {
    let node = Node::start("fates-flags");
    let warning = |line| String::from_utf8(node.run(line).stderr).unwrap();
    assert!(node.failure("consumers create t g --filter a=1 --filter a=2").contains("several values"));
    assert!(node.failure("publish t x --meta a=1 --meta a=2").contains("several values"));
    assert!(node.failure("topic create t --partitions 1 --pending 5").contains("other settings (--pending)"));
    assert!(warning("replay t --from 1798300800").contains("looks like a Unix time"));
    assert!(node.json("publish t x --in 0s")["due"].as_i64().unwrap() > 1_700_000_000_000);
    node.text("endpoint set t e topic:u --post-timeout 3s");
    assert_eq!(node.json("endpoint set t e topic:u")["timeout_ms"], 3000);
}

#[test]
fn turning_access_control_on_names_the_identities_from_before() {
    let node = Node::start("fates-earlier");
    node.text("token create stranger --publish t");
    assert!(node.warning("auth enable").contains("stranger"));
}

#[test]
fn a_time_to_live_moves_with_its_event_after_a_restore_too() {
    let node = Node::start("fates-ttl");
    node.text("publish t x --id a --in 1h --ttl 200ms");
    node.text("publish t x --id past --at 2020-01-01T00:00:00Z --ttl 1h");
    back_up_and_restore(&node);
    assert_eq!(status_of(&node, "past"), "ready");
    node.text("schedule reschedule t a --in 2h");
    node.text("schedule run-now t a");
    wait_until("it expires 200 ms after its new due time", || status_of(&node, "a") == "expired");
}

#[tokio::test]
async fn pages_of_large_events_fit_a_default_client_and_miss_nothing() {
    let node = Node::formatted("fates-pages").start_with_topic(3);
    node.text("consumers create t g");
    for number in 0..4 {
        assert!(publish(&node, &format!("later-{number}"), 1_500_000, 3_600_000, false).await.success);
        assert!(publish(&node, &format!("dead-{number}"), 1_500_000, 0, false).await.success);
        node.text(&format!("effect fail {} broken --give-up", claim(&node)));
    }
    let channel = tonic::transport::Endpoint::new(node.server()).unwrap().connect().await.unwrap();
    let topic = || "t".to_owned();
    let group = || "g".to_owned();
    let scheduled = async |page| {
        let request = ext::ListScheduledRequest { topic: topic(), limit: 0, page };
        let answer =
            ScheduleServiceClient::new(channel.clone()).list_scheduled(request).await.unwrap().into_inner();
        (answer.events.len(), answer.next_page)
    };
    let dead = async |page| {
        let request = ext::ListDeadRequest {
            topic: topic(),
            consumer_group: group(),
            limit: 0,
            page,
            ..Default::default()
        };
        let answer = DeadLetterServiceClient::new(channel.clone()).list(request).await.unwrap().into_inner();
        (answer.letters.len(), answer.next_page)
    };
    let by_state = async |page| {
        let request = ext::ListByStateRequest {
            topic: topic(),
            state: "dead".to_owned(),
            consumer_group: group(),
            limit: 0,
            page,
        };
        let answer =
            LifecycleServiceClient::new(channel.clone()).list_by_state(request).await.unwrap().into_inner();
        (answer.events.len(), answer.next_page)
    };
    assert_eq!([rows(scheduled).await, rows(dead).await, rows(by_state).await], [4, 4, 4]);
}

/// Counts the rows of all pages.
async fn rows(ask: impl AsyncFn(String) -> (usize, String)) -> usize {
    let (mut count, mut page) = ask(String::new()).await;
    while !page.is_empty() {
        let (more, next) = ask(page).await;
        (count, page) = (count + more, next);
    }
    count
}
