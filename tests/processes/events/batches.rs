//! Batched deliveries and ranged acknowledgements.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use chronon::client::events::{NewEvent, Subscribe};
use chronon::gateway::proto::ext::batch_service_client::BatchServiceClient;
use chronon::gateway::proto::{cronos_db as pb, ext};
use tonic::Code;

use crate::common::node::Node;
use crate::common::wait::next;

#[test]
fn a_range_settles_its_open_deliveries_and_names_the_others() {
    let node = Node::dev("ranges");
    node.text("topic create t --partitions 1");
    node.with_events(&[], async |events| {
        events
            .publish_batch((0..100).map(|number| NewEvent::new("t", "x").named(format!("e{number}"))))
            .await
            .unwrap();
        let mut client = BatchServiceClient::connect(node.server()).await.unwrap();
        let subscription = pb::SubscribeRequest {
            topic: "t".to_owned(),
            consumer_group: "g".to_owned(),
            ack_timeout_ms: 600_000,
            ..Default::default()
        };
        let request = ext::SubscribeTopicsRequest { topics: Vec::new(), subscription: Some(subscription) };
        let mut batches = client.subscribe(request).await.unwrap().into_inner();
        let mut ids = Vec::new();
        while ids.len() < 100 {
            for run in batches.message().await.unwrap().unwrap().runs {
                for (seq, event) in (run.first_ready_seq..).zip(&run.events) {
                    assert_eq!(event.message_id, format!("e{}", ids.len()));
                    ids.push(format!("{}{seq}{}", run.id_prefix, run.id_suffix));
                }
            }
        }
        let mut failed = async |id: &str, count| {
            let ranges = vec![ext::AckRange { first_delivery_id: id.to_owned(), count }];
            let response =
                client.ack_ranges(ext::AckRangesRequest { ranges }).await.map_err(|status| status.code())?;
            Ok(response.into_inner().failures.iter().map(|failure| failure.index).collect::<Vec<_>>())
        };
        for (id, count) in [("nonsense", 1), (&ids[0], 0), (&ids[0], 4097)] {
            assert_eq!(failed(id, count).await, Err(Code::InvalidArgument));
        }
        assert_eq!(failed(&ids[70], 2).await, Ok(Vec::new()));
        assert_eq!(failed(&ids[0], 101).await, Ok(vec![70, 71, 100]));
    });
    for id in ["e0", "e63", "e64", "e70", "e99"] {
        assert_eq!(node.json(&format!("event show t {id}"))["state"], "PROCESSED");
    }
}

#[test]
fn an_acknowledgement_is_sent_although_its_caller_stops_waiting() {
    let node = Node::dev("unawaited-ack");
    node.with_events(&[b"a", b"b", b"c"], async |events| {
        let wanted = Subscribe::new("t", "g").credits(1).ack_timeout(Duration::from_secs(600));
        let mut deliveries = events.subscribe(wanted).unwrap();
        next(&mut deliveries).await.ack().await.unwrap();
        let second = next(&mut deliveries).await;
        assert!(pin!(second.ack()).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(next(&mut deliveries).await.attempt(), 1);
    });
}
