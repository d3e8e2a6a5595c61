//! Tenants on one node: their listings, their streams, and the audit trail of their calls.

use std::time::Duration;

use chronon::client::events::{Events, NewEvent, Subscribe};
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::cronos_db::partition_service_client::PartitionServiceClient;
use chronon::client::proto::ext::event_stream_client::EventStreamClient;
use chronon::client::proto::ext::lifecycle_service_client::LifecycleServiceClient;
use chronon::client::proto::{cronos_db as pb, ext};
use serde_json::json;
use tokio::time::timeout;
use tonic::Code;

use super::node::{PATIENCE, Secured, assert_refused, last_line};
use crate::common::folder::log_of;
use crate::common::node::http_get_with;
use crate::common::wait::block_on;
use crate::support::assert_logged;

#[test]
fn listings_show_only_the_callers_topics_groups_and_endpoints() {
    let node = Secured::start("auth-listings", 1);
    node.create_topics(&["shop.orders", "shop.copies", "hr"]);
    for words in [
        "consumers create shop.orders billing",
        "consumers create shop.orders audit",
        "consumers create hr all",
    ] {
        node.admin(words);
    }
    let (owner, _) = node.token("owner --manage shop.*");
    assert_refused(node.run(&owner, "endpoint set shop.orders leak topic:hr"), "`publish` on topic hr");
    node.json(&owner, "endpoint set shop.orders copy topic:shop.copies");
    node.admin("endpoint set hr copy topic:shop.copies");
    assert_eq!(node.json(&owner, "endpoint list").as_array().unwrap().len(), 1);

    let (consumer, _) = node.token("consumer --consume shop.orders");
    assert_refused(node.run(&consumer, "effect claim shop.orders endpoint:copy"), "lacks the right `manage`");

    let (billing, _) = node.token("billing --consume shop.orders --groups bill*");
    assert_eq!(node.json(&billing, "topic list"), json!(["shop.orders"]));
    assert_eq!(node.json(&billing, "endpoint list"), json!([]));
    let groups = node.json(&billing, "consumers list");
    assert_eq!(groups.as_array().unwrap().iter().map(|row| &row["group"]).collect::<Vec<_>>(), ["billing"]);
    block_on(async {
        let mut client = PartitionServiceClient::new(node.client(&billing).await.channel().await.unwrap());
        let listed = client
            .list_partitions(pb::ListPartitionsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .partitions;
        assert!(
            !listed.is_empty() && listed.iter().all(|partition| partition.topic == "shop.orders"),
            "{listed:?}"
        );

        // Scheduled events belong to no group, so naming a permitted one must not show them.
        let mut request = ext::ListByStateRequest { topic: "shop.orders".into(), ..Default::default() };
        (request.state, request.consumer_group) = ("SCHEDULED".into(), "billing".into());
        let reader = node.client(&node.token("reader --read shop.orders --groups bill*").0).await;
        let refused =
            LifecycleServiceClient::new(reader.channel().await.unwrap()).list_by_state(request).await;
        assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);

        // One forbidden event refuses the whole batch.
        let batch = ["shop.orders", "hr"].map(|topic| NewEvent::new(topic, "x"));
        let refused = node.client(&owner).await.publish_batch(batch).await.unwrap_err();
        assert!(refused.to_string().contains("`publish` on topic hr"), "{refused}");
    });
    assert_eq!(node.admin("topic lag shop.orders billing")["lag"], 0);
}

#[test]
fn enabling_revocation_expiry_and_a_lost_right_end_open_streams() {
    let mut node = Secured::unsecured("auth-streams", 1);
    node.create_topics(&["t"]);
    node.admin("publish t x");
    let (kept, _) = node.token("kept --consume t");
    block_on(async {
        // Returns a subscription that has delivered and acknowledged an event.
        let subscribed = async |client: Events, group: &str| {
            let mut deliveries = client.subscribe(Subscribe::new("t", group)).unwrap();
            timeout(PATIENCE, deliveries.next()).await.unwrap().unwrap().unwrap().ack().await.unwrap();
            deliveries
        };
        let anonymous = subscribed(node.client("").await, "anonymous").await;
        let mut prepared = subscribed(node.client(&kept).await, "kept").await;
        node.enable();

        let (token, id) = node.token("revoked --consume t --publish t");
        let client = node.client(&token).await;
        let revoked = subscribed(client.clone(), "revoked").await;
        let channel = client.channel().await.unwrap();
        let idle = EventStreamClient::new(channel.clone())
            .publish_stream(tokio_stream::pending::<ext::StreamedEvent>())
            .await;
        let idle_acks = EventServiceClient::new(channel).ack(tokio_stream::pending::<pb::AckRequest>()).await;
        let reduced = subscribed(node.client(&node.token("reduced --consume t").0).await, "reduced").await;
        let expired =
            subscribed(node.client(&node.token("expired --consume t --expires 3s").0).await, "expired").await;
        node.admin(&format!("token revoke {id}"));
        node.admin("identity set reduced --read t");

        let ends =
            [(anonymous, "needs a token"), (revoked, "revoked"), (reduced, "lacks"), (expired, "expired")];
        for (mut deliveries, text) in ends {
            let error = timeout(ENDS_WITHIN, deliveries.next()).await.expect(text).unwrap().unwrap_err();
            assert!(error.to_string().contains(text), "{error}");
        }
        let ended = timeout(ENDS_WITHIN, idle.unwrap().get_mut().message()).await.unwrap();
        assert_eq!(ended.unwrap_err().code(), Code::Unauthenticated);
        let ended = timeout(ENDS_WITHIN, idle_acks.unwrap().get_mut().message()).await.unwrap();
        assert_eq!(ended.unwrap_err().code(), Code::Unauthenticated);

        // A client that had its token before access control was enabled notices nothing.
        node.admin("publish t y");
        timeout(PATIENCE, prepared.next()).await.unwrap().unwrap().unwrap().ack().await.unwrap();
    });
}

#[test]
fn the_audit_trail_is_escaped_limited_and_free_of_secrets() {
    let node = Secured::start("auth-audit", 1);
    let (token, id) = node.token("shop --manage shop*");
    node.json(&token, "topic create shop");
    assert_refused(node.run(&token, "topic pause shop2"), "no such topic");
    assert_refused(node.run(&token, "topic create x\nforged\u{1b}[2J"), "lacks the right `manage`");
    assert_refused(node.run(&node.admin, &format!("token revoke {token}")), "16 hexadecimal digits");
    block_on(async {
        let client = node.client("chronon_wrong").await;
        for _ in 0..REFUSALS {
            client.publish(NewEvent::new("shop", "x")).await.unwrap_err();
        }
    });
    std::thread::sleep(Duration::from_millis(200));
    assert_refused(node.run("", "topic list"), "needs a token");
    assert_logged(&node.cluster, 0, "needs a token");
    let monitor = format!("Authorization: Bearer {}\r\n", node.token("scraper --monitor").0);
    let metrics = http_get_with(node.cluster.http_address(0), "/metrics", &monitor);
    let refused = format!("chronon_access_refused_total{{reason=\"unauthenticated\"}} {}", REFUSALS + 1);
    assert!(metrics.lines().any(|line| line == refused), "{metrics}");

    let log = log_of(&node.cluster, 0);
    let count =
        |parts: &[&str]| log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count();
    assert_eq!(count(&["accepted", "CreateToken", &id, "identity=\"admin\""]), 1, "{log}");
    assert_eq!(count(&["accepted", "CreateTopic", "topic shop", "identity=\"shop\"", &id]), 1, "{log}");
    assert_eq!(count(&["failed", "PauseTopic", "no such topic"]), 1, "{log}");
    assert_eq!(count(&["refused", "CreateTopic", "forged"]), 1, "{log}");
    assert!(!log.contains("\nforged") && !log.contains('\u{1b}'), "{log}");
    assert!(
        count(&["refused", "unknown or revoked"]) < REFUSALS as usize && count(&["dropped_before"]) > 0,
        "{log}"
    );

    let help = String::from_utf8(node.run(&token, "publish --help").stdout).unwrap();
    assert!(help.contains("CHRONON_TOKEN"), "{help}");
    let listing = last_line(node.run(&node.admin, "token list --json"));
    for text in [log, help, listing] {
        assert!(
            !text.contains(&token) && !text.contains(&node.admin) && !text.contains("chronon_wrong"),
            "{text}"
        );
    }
}

/// The rest of the expiring token's life, and a few seconds.
const ENDS_WITHIN: Duration = Duration::from_secs(8);
const REFUSALS: u64 = 100;
