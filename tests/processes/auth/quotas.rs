//! Quotas limit one identity, say when to retry, and leave other identities alone.

use std::time::{Duration, Instant};

use chronon::client::events::{Events, NewEvent};
use chronon::client::proto::cronos_db as pb;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::node::{PATIENCE, Secured};
use crate::common::wait::block_on;

/// Publishes an event that is due in an hour, without a retry.
async fn publish(client: &Events, topic: &str, bytes: usize) -> Result<(), Status> {
    let topic = topic.to_owned();
    let payload = vec![0; bytes].into();
    let event = pb::Event {
        topic,
        message_id: "id".into(),
        payload,
        delay_ms: Some(3_600_000),
        ..Default::default()
    };
    let request = pb::PublishRequest { event: Some(event), allow_duplicate: true };
    let answer = EventServiceClient::new(client.channel().await.unwrap()).publish(request).await?;
    assert!(answer.get_ref().success, "{answer:?}");
    Ok(())
}

/// Checks that a refusal names its quota. Returns the time after which to retry.
#[track_caller]
fn retry_after(refusal: &Status, quota: &str) -> Duration {
    assert!(refusal.code() == Code::ResourceExhausted && refusal.message().contains(quota), "{refusal}");
    let ms = refusal.metadata().get("grpc-retry-pushback-ms").unwrap().to_str().unwrap();
    assert!(refusal.message().ends_with(&format!("retry in {ms} ms")), "{refusal}");
    Duration::from_millis(ms.parse().unwrap())
}

/// Publishes until the result is `wanted`, and returns it.
async fn until(client: &Events, topic: &str, wanted: fn(&Result<(), Status>) -> bool) -> Result<(), Status> {
    let start = Instant::now();
    loop {
        let result = publish(client, topic, 1).await;
        if wanted(&result) {
            return result;
        }
        assert!(start.elapsed() < PATIENCE, "{result:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[test]
fn each_quota_refuses_with_a_time_to_retry() {
    let node = Secured::start("auth-quotas", 1);
    node.create_topics(&["own", "t", "s"]);
    let token = |words| node.token(words).0;
    block_on(async {
        let free = node.client(&token("free --publish *")).await;
        let hoarder = token("hoarder --publish own --pending 2");
        let hoarder = node.client(&hoarder).await;
        for _ in 0..2 {
            publish(&hoarder, "own", 1).await.unwrap();
        }

        let client = node.client(&token("fast --publish t --requests 2")).await;
        let wait =
            retry_after(&until(&client, "t", Result::is_err).await.unwrap_err(), "2 requests a second");
        assert!(wait <= Duration::from_millis(501), "{wait:?}");
        publish(&free, "t", 1).await.unwrap();
        sleep(wait).await;
        publish(&client, "t", 1).await.unwrap();

        let client = node.client(&token("large --publish t --bytes 1000")).await;
        publish(&client, "t", 100_000).await.unwrap();
        let wait = retry_after(&publish(&client, "t", 1).await.unwrap_err(), "1000 bytes a second");
        assert!((70..100).contains(&wait.as_secs()), "{wait:?}");

        let lone = token("lone --publish t --connections 1");
        let first = node.client(&lone).await;
        let second = node.client(&lone).await;
        publish(&first, "t", 1).await.unwrap();
        retry_after(&publish(&second, "t", 1).await.unwrap_err(), "1 connections");
        publish(&first, "t", 1).await.unwrap();
        drop(first);
        until(&second, "t", Result::is_ok).await.unwrap();

        // The client resends a stream's refused events, and each is stored once.
        let client = node.client(&token("stream --publish s --requests 20")).await;
        let start = Instant::now();
        let publisher = client.publisher();
        let mut pending = Vec::new();
        for _ in 0..50 {
            pending.push(publisher.publish(NewEvent::new("s", "x")).await.unwrap());
        }
        for published in pending {
            assert!(!published.published().await.unwrap().is_duplicate);
        }
        assert!(start.elapsed() > Duration::from_secs(1), "{:?}", start.elapsed());

        retry_after(&until(&hoarder, "own", Result::is_err).await.unwrap_err(), "2 pending events");
        publish(&free, "own", 1).await.unwrap();
    });
}
