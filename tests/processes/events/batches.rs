//! Batched deliveries and ranged acknowledgements.

use std::pin::pin;
use std::process::Command;
use std::task::{Context, Waker};
use std::time::Duration;

use chronon::client::events::{Events, NewEvent, Subscribe};
use chronon::client::proto::ext::batch_service_client::BatchServiceClient;
use chronon::client::proto::{cronos_db as pb, ext};
use serde_json::Value;
use tonic::Code;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::node::Node;
use crate::common::wait::{WAIT_MAX, block_on, next};

fn subscription() -> ext::SubscribeTopicsRequest {
    let subscription = pb::SubscribeRequest {
        topic: "t".to_owned(),
        consumer_group: "g".to_owned(),
        ack_timeout_ms: 600_000,
        // Each of eight partitions gets an equal share, which must hold all of its events.
        max_buffer_size: 800,
        ..Default::default()
    };
    ext::SubscribeTopicsRequest { topics: Vec::new(), subscription: Some(subscription) }
}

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
        let mut batches = client.subscribe(subscription()).await.unwrap().into_inner();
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

#[test]
fn a_group_that_is_down_fails_only_its_own_ranges() {
    let folder = Folder::new("ranges-in-outage");
    let mut cluster = started(nodes(&folder, 3).for_events());
    let servers = [0, 1, 2].map(|index| format!("http://{}", cluster.grpc_address(index)));
    let requests: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let run = |line: &str| -> Value {
        let mut command = Command::new(CHRONON);
        command.env("CHRONON_SERVER", &servers[0]).env("CHRONON_NODES", requests.join(","));
        let output = command.args(line.split(' ')).arg("--json").output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_str(String::from_utf8(output.stdout).unwrap().lines().last().unwrap()).unwrap()
    };
    let placement = run("cluster placement --replicas 1 --replicas-per-node 4");
    run("topic create t --partitions 8");
    let holders = |kind: &'static str| {
        let groups =
            placement["groups"].as_array().unwrap().iter().filter(move |group| group["kind"] == kind);
        groups.map(|group| group["voters"][0].as_u64().unwrap() as usize - 1)
    };
    let survivor = holders("catalog").next().unwrap();
    let victim = holders("events").find(|holder| *holder != survivor).unwrap();
    block_on(async {
        let events = Events::connect([servers[survivor].clone()], WAIT_MAX).await.unwrap();
        events
            .publish_batch((0..100).map(|number| NewEvent::new("t", "x").named(format!("e{number}"))))
            .await
            .unwrap();
        let mut client = BatchServiceClient::connect(servers[survivor].clone()).await.unwrap();
        let mut batches = client.subscribe(subscription()).await.unwrap().into_inner();
        let mut ranges = Vec::new();
        let mut partitions = Vec::new();
        while partitions.len() < 100 {
            for run in batches.message().await.unwrap().unwrap().runs {
                let first_delivery_id = format!("{}{}{}", run.id_prefix, run.first_ready_seq, run.id_suffix);
                ranges.push(ext::AckRange { first_delivery_id, count: run.events.len() as u32 });
                partitions.extend(run.events.iter().map(|_| run.partition_id));
            }
        }
        cluster.kill(victim);
        let failures =
            client.ack_ranges(ext::AckRangesRequest { ranges }).await.unwrap().into_inner().failures;
        let failed: Vec<i32> = failures.iter().map(|failure| partitions[failure.index as usize]).collect();
        assert!((1..100).contains(&failed.len()), "{failures:?}");
        partitions.retain(|partition| failed.contains(partition));
        assert_eq!(partitions, failed, "a partition fails as a whole");
    });
}
