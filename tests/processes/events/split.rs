//! Splits of a topic on three nodes, under a stream of publishes and across the loss of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronon::client::events::{Events, NewEvent, SplitOptions, Subscribe};

use super::client::{cluster, events};
use crate::common::folder::Folder;
use crate::common::wait::block_on;

/// Every third event has one of five ordering keys.
fn event(number: u32) -> NewEvent {
    let event = NewEvent::new("t", "x").named(number.to_string());
    if number.is_multiple_of(3) { event.key(format!("k{}", number % 5)) } else { event }
}

#[test]
fn splits_keep_deduplication_and_key_order_and_reach_a_running_subscriber() {
    let folder = Folder::new("split");
    let mut cluster = cluster(&folder, 3);
    block_on(async {
        // The users' node learns of each split only from a fence or from its replica of the catalog.
        let address = format!("http://{}", cluster.grpc_address(2));
        let operator = events(&cluster).await;
        let users = Events::connect([address], Duration::from_secs(30)).await.unwrap();
        let mut deliveries = users
            .subscribe(Subscribe::new("t", "g").ordered(true).ack_timeout(Duration::from_secs(600)))
            .unwrap();
        let mut places = Vec::new();
        let mut partitions = 0;
        for round in 0..2 {
            let publish = async {
                for batch in round * 15..(round + 1) * 15 {
                    let results =
                        users.publish_batch((batch * 20..(batch + 1) * 20).map(event)).await.unwrap();
                    places
                        .extend(results.into_iter().map(Result::unwrap).map(|of| (of.partition, of.offset)));
                }
            };
            partitions = tokio::join!(operator.split_topic("t", SplitOptions::default()), publish)
                .0
                .unwrap()
                .partitions;
            if round == 0 {
                cluster.kill(0);
            }
        }
        let again: Vec<_> = operator
            .publish_batch((0..900).map(event))
            .await
            .unwrap()
            .into_iter()
            .map(Result::unwrap)
            .collect();
        let duplicates: Vec<_> =
            again.iter().filter(|of| of.is_duplicate).map(|of| (of.partition, of.offset)).collect();
        assert_eq!(duplicates, places);
        assert_eq!(
            (partitions, again.iter().map(|of| of.partition).collect::<BTreeSet<_>>().len()),
            (12, 12)
        );

        let mut seen = BTreeSet::new();
        let mut last_of_key = BTreeMap::new();
        while seen.len() < again.len() {
            let next = tokio::time::timeout(Duration::from_secs(60), deliveries.next()).await;
            let delivered = next.expect("a delivery in time").unwrap().unwrap();
            let number: u32 = delivered.event().unwrap().message_id.parse().unwrap();
            assert!(seen.insert(number), "event {number} came twice");
            if number.is_multiple_of(3) {
                assert!(
                    last_of_key.insert(number % 5, number) < Some(number),
                    "event {number} was overtaken"
                );
            }
            delivered.ack().await.unwrap();
        }
    });
}
