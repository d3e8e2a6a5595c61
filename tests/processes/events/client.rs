//! The events client library against real nodes, including failover when its node is killed.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use chronon::client::events::{Due, Events, EventsError, NewEvent, Subscribe};
use chronon::client::proto::cronos_db::AckRequest;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon_lab::local_cluster::LocalCluster;
use tokio_stream::wrappers::ReceiverStream;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::block_on;

pub(super) fn cluster(folder: &Folder, size: u16) -> LocalCluster {
    let cluster = started(nodes(folder, size).for_events());
    let server = format!("http://{}", cluster.grpc_address(0));
    let made = std::process::Command::new(CHRONON)
        .args(["topic", "create", "t", "--partitions", "3", "--server", &server])
        .output();
    assert!(made.unwrap().status.success());
    cluster
}

pub(super) async fn events(cluster: &LocalCluster) -> Events {
    let addresses = (0..cluster.size()).map(|node| format!("http://{}", cluster.grpc_address(node)));
    Events::connect(addresses, Duration::from_secs(30)).await.unwrap()
}

#[test]
fn a_publisher_and_a_subscription_fail_over_to_another_gateway() {
    let folder = Folder::new("client-events");
    let mut cluster = cluster(&folder, 3);
    block_on(async {
        let events = events(&cluster).await;
        let publisher = events.publisher();
        let mut sent = Vec::new();
        let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
        for number in 0..300 {
            // The publisher and the subscription are both connected to the first node.
            if number == 150 {
                cluster.kill(0);
            }
            let event = NewEvent::new("t", "x").named(format!("e{number}"));
            sent.push(publisher.publish(event).await.unwrap());
        }
        for pending in sent {
            pending.published().await.unwrap();
        }
        let mut acknowledged: BTreeMap<String, u32> = BTreeMap::new();
        while acknowledged.len() < 300 {
            let next = tokio::time::timeout(Duration::from_secs(60), deliveries.next()).await;
            let delivered = next.expect("a delivery in time").unwrap().unwrap();
            let id = delivered.event().unwrap().message_id.clone();
            match delivered.ack().await {
                // A delivery that was open when its gateway died may arrive twice. Only the first
                // ack counts.
                Ok(()) | Err(EventsError::Refused { .. }) => *acknowledged.entry(id).or_default() += 1,
                Err(error) => panic!("{id}: {error}"),
            }
        }
        let expected: Vec<String> = (0..300).map(|number| format!("e{number}")).collect();
        assert!(expected.iter().all(|id| acknowledged.contains_key(id)), "{acknowledged:?}");
    });
}

#[test]
fn an_ack_at_another_gateway_returns_a_credit() {
    let folder = Folder::new("acks-elsewhere");
    let cluster = cluster(&folder, 3);
    block_on(async {
        let [here, there] = [0, 1].map(|node| format!("http://{}", cluster.grpc_address(node)));
        let here = Events::connect([here], Duration::from_secs(30)).await.unwrap();
        let there = Events::connect([there], Duration::from_secs(30)).await.unwrap();
        let event = |number| NewEvent::new("t", "x").named(format!("e{number}"));
        assert!(here.publish_batch((0..40).map(event)).await.unwrap().iter().all(Result::is_ok));
        let (acks, questions) = tokio::sync::mpsc::channel(1);
        let mut client = EventServiceClient::new(there.channel().await.unwrap());
        let mut answers = client.ack(ReceiverStream::new(questions)).await.unwrap().into_inner();
        let wanted = Subscribe::new("t", "g").credits(6).ack_timeout(Duration::from_secs(60));
        let mut deliveries = here.subscribe(wanted).unwrap();
        for number in 0..40 {
            let next = tokio::time::timeout(Duration::from_secs(20), deliveries.next()).await;
            let delivered = next.unwrap_or_else(|_| panic!("{number} deliveries came")).unwrap().unwrap();
            let delivery_id = delivered.message().delivery_id.clone();
            acks.send(AckRequest { delivery_id, success: true, ..AckRequest::default() }).await.unwrap();
            assert!(answers.message().await.unwrap().unwrap().success);
        }
    });
}

#[test]
fn batched_acks_are_answered_individually_and_in_order() {
    let folder = Folder::new("acks-together");
    let cluster = cluster(&folder, 1);
    block_on(async {
        let address = format!("http://{}", cluster.grpc_address(0));
        let events = Events::connect([address], Duration::from_secs(30)).await.unwrap();
        let event = |number| NewEvent::new("t", "x").named(format!("e{number}"));
        assert!(events.publish_batch((0..300).map(event)).await.unwrap().iter().all(Result::is_ok));
        let mut deliveries = events.subscribe(Subscribe::new("t", "g").credits(1000)).unwrap();
        let mut expected = Vec::new();
        for number in 0..300 {
            let id = deliveries.next().await.unwrap().unwrap().message().delivery_id.clone();
            let invalid = [id.clone(), "nonsense".to_owned(), "999999.1.1.1.a.g".to_owned()];
            expected.push((id, true));
            expected.extend(invalid.into_iter().nth(number % 7).map(|id| (id, false)));
        }
        let ack = |(delivery_id, _)| AckRequest { delivery_id, success: true, ..AckRequest::default() };
        let mut client = EventServiceClient::new(events.channel().await.unwrap());
        let acks: Vec<_> = expected.iter().cloned().map(ack).collect();
        let mut answers = client.ack(tokio_stream::iter(acks)).await.unwrap().into_inner();
        let mut answered = Vec::new();
        while let Some(answer) = answers.message().await.unwrap() {
            assert_eq!(answer.error.is_empty(), answer.success, "{answer:?}");
            answered.push((answer.delivery_id, answer.success));
        }
        assert_eq!(answered, expected);
    });
}

#[test]
fn the_library_returns_typed_results_and_errors() {
    let folder = Folder::new("client-words");
    let cluster = cluster(&folder, 1);
    block_on(async {
        let events = events(&cluster).await;
        let batch = ["a", "b", "a", ""].map(|id| {
            let payload = if id.is_empty() { "" } else { "x" };
            NewEvent::new("t", payload).named(id).due(Due::In(Duration::from_secs(3600)))
        });
        let results = events.publish_batch(batch).await.unwrap();
        let accepted = |place: usize| results[place].as_ref().unwrap();
        assert!(!accepted(0).is_duplicate && !accepted(1).is_duplicate && accepted(2).is_duplicate);
        assert_eq!(accepted(0).offset, accepted(2).offset);
        assert!(matches!(&results[3], Err(EventsError::Refused { why }) if why == "payload is required"));
        let stranger = events.publisher().publish(NewEvent::new("none", "x")).await.unwrap();
        let refused = stranger.published().await.unwrap_err().to_string();
        assert!(refused.contains("no such topic: none"), "{refused}");

        assert_eq!(events.fate("t", "a").await.unwrap().unwrap().state, "SCHEDULED");
        assert!(events.fate("t", "never").await.unwrap().is_none());
        assert!(matches!(events.fate("none", "a").await, Err(EventsError::NotFound { .. })));
        events.cancel("t", "b").await.unwrap();
        assert!(matches!(events.cancel("t", "b").await, Err(EventsError::Refused { .. })));
        events.reschedule("t", "a", Due::At(SystemTime::UNIX_EPOCH)).await.unwrap();

        let wanted = Subscribe::new("t", "g").credits(1).ack_timeout(Duration::from_secs(2));
        let mut deliveries = events.subscribe(wanted).unwrap();
        let first = deliveries.next().await.unwrap().unwrap();
        assert_eq!((first.payload(), first.attempt()), (&b"x"[..], 1));
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            first.extend().await.unwrap();
        }
        first.nack("not yet", Some(Duration::from_millis(10))).await.unwrap();
        let second = deliveries.next().await.unwrap().unwrap();
        assert_eq!(second.attempt(), 2);
        assert_eq!(second.delivery_key(), Some(first.delivery_key().unwrap()));
        assert!(
            matches!(first.ack().await, Err(EventsError::Refused { .. })),
            "an answer to an earlier attempt"
        );
        second.term("poison").await.unwrap();
        let fate = events.fate("t", "a").await.unwrap().unwrap();
        assert_eq!(
            (fate.deliveries[0].state.as_str(), fate.deliveries[0].why.as_str()),
            ("FAILED_TERMINAL", "poison")
        );

        let mut wrong = events.subscribe(Subscribe::new("t", "g").ordered(true)).unwrap();
        assert!(matches!(wrong.next().await, Some(Err(EventsError::Refused { .. }))));
        let nobody = Events::connect(["http://127.0.0.1:1"], Duration::from_secs(1)).await.unwrap_err();
        assert!(matches!(nobody, EventsError::Unreachable { .. }), "{nobody}");
        let nowhere = Events::connect(["nowhere at all"], Duration::from_secs(1)).await.unwrap_err();
        assert!(matches!(nowhere, EventsError::BadAddress { .. }), "{nowhere}");
    });
}
