//! Subscriptions and claims over several topics, debouncing, and empty payloads.

use std::time::Duration;

use chronon::client::events::{NewEvent, Subscribe};
use chronon::client::proto::ext;
use chronon::client::proto::ext::multi_topic_service_client::MultiTopicServiceClient;

use crate::common::node::Node;
use crate::common::wait::next;

#[test]
fn a_pattern_follows_new_topics_and_outlasts_deleted_ones() {
    let node = Node::dev("dev-pattern");
    node.with_events(&[], async |events| {
        events.publish(NewEvent::new("shopping", "never")).await.unwrap();
        let mut deliveries = events.subscribe(Subscribe::to_topics(["shop.*", "audit"], "g")).unwrap();
        for topic in ["audit", "shop.a", "shop.b", "shop.a"] {
            events.publish(NewEvent::new(topic, topic)).await.unwrap();
            let delivered = next(&mut deliveries).await;
            assert_eq!(delivered.message().event.as_ref().unwrap().topic, topic);
            delivered.ack().await.unwrap();
            if topic == "shop.b" {
                node.text("topic delete shop.a --confirm shop.a");
            }
        }
        let claim = ext::ClaimRequest {
            consumer_group: "crew".into(),
            worker: "w".into(),
            count: 9,
            ..Default::default()
        };
        let request = ext::ClaimTopicsRequest { topics: vec!["shop.*".into()], claim: Some(claim) };
        let claimed =
            MultiTopicServiceClient::new(events.channel().await.unwrap()).claim(request).await.unwrap();
        assert_eq!(claimed.into_inner().deliveries.len(), 2);
    });
    assert!(node.text("subscribe --prefix shopp --group g --count 1").contains(" shopping "));
}

#[test]
fn an_advance_waits_for_a_subscriber_and_leaves_one_behind_that_does_not_acknowledge() {
    let node = Node::dev("dev-subscriber");
    node.with_events(&[], async |events| {
        let mut deliveries = events.subscribe(Subscribe::to_topics(["a", "b"], "g")).unwrap();
        let mut stuck = events.subscribe(Subscribe::new("a", "stuck")).unwrap();
        for topic in ["a", "b"] {
            events.publish(NewEvent::new(topic, "first")).await.unwrap();
            next(&mut deliveries).await.ack().await.unwrap();
        }
        let _held = next(&mut stuck).await;
        for day in 1..=6 {
            node.text(&format!("publish {} x --id {day} --in {day}d --ttl 1m", ["a", "b"][day % 2]));
        }
        let consume = async {
            for day in 1..=6 {
                let delivered = next(&mut deliveries).await;
                let message = delivered.message().clone();
                assert_eq!((message.event.unwrap().message_id, message.attempt), (day.to_string(), 1));
                delivered.ack().await.unwrap();
            }
        };
        tokio::join!(events.advance_clock(Duration::from_secs(7 * 86_400)), consume).0.unwrap();
    });
}

#[test]
fn a_debounced_id_fires_once_for_each_burst_and_may_have_no_payload() {
    let node = Node::dev("dev-debounce");
    for burst in 0..2 {
        for call in 0..3 {
            assert_eq!(
                node.json("publish t  --id user-7 --in 1h --replace --rearm")["replaced"],
                call.min(1),
                "{burst}"
            );
        }
        node.text("dev advance 2h");
    }
    assert_eq!(node.json("publish t x --id user-7 --replace")["status"], "duplicate");
    node.text("publish t ");
    let claimed = node.json("effect claim t crew --count 9");
    assert_eq!(Vec::from_iter(claimed.as_array().unwrap().iter().map(|row| &row["payload"])), ["", "", ""]);
}
