//! A data directory shrinks once nothing refers to its contents.

use std::time::Duration;

use chronon::client::events::{Due, NewEvent};
use chronon_lab::local_cluster::LocalCluster;

use crate::common::folder::Folder;
use crate::common::launch::nodes;
use crate::common::space_load::{
    BATCH_EVENTS, BATCH_MIB, assert_shrinks, mib_in, publish, settle, start, topic,
};
use crate::common::wait::wait_until;

fn single_node(folder: &Folder) -> LocalCluster {
    nodes(folder, 1).for_events()
}

#[tokio::test]
async fn an_idle_node_returns_the_space_of_a_deleted_topic_after_a_restart() {
    let folder = Folder::new("space-deleted");
    let mut cluster = single_node(&folder);
    let events = start(&mut cluster).await;
    topic(&cluster, &["create", "t", "--partitions", "1"]);
    for _ in 0..80 / BATCH_MIB {
        publish(&events, "t").await.unwrap();
    }
    let archive = cluster.data_dir(0).join("archive");
    let journal = cluster.data_dir(0).join("journal");
    assert!(mib_in(&journal) > 80);
    topic(&cluster, &["delete", "t", "--confirm", "t"]);
    cluster.kill(0);
    cluster.start(0).unwrap();
    // The newest chunk, the open segment and the spare segment remain.
    assert_shrinks(&archive, 8).await;
    assert_shrinks(&journal, 64).await;
}

#[tokio::test]
async fn an_event_for_next_year_does_not_pin_the_settled_events_behind_it() {
    let folder = Folder::new("space-pinned");
    let mut cluster = single_node(&folder).with_archive("1048576:1000");
    let events = start(&mut cluster).await;
    topic(&cluster, &["create", "t", "--partitions", "1"]);
    topic(&cluster, &["alter", "t", "--retained", "1", "--retain-age", "1s"]);
    let next_year = Due::In(Duration::from_secs(365 * 86_400));
    events.publish(NewEvent::new("t", "next year").named("far").due(next_year)).await.unwrap();
    for _ in 0..20 {
        publish(&events, "t").await.unwrap();
        settle(&events, "t", BATCH_EVENTS).await;
    }
    // Up to seven chunks of one batch each are not worth a compaction.
    let chunks = || {
        cluster
            .data_dir(0)
            .join("archive")
            .read_dir()
            .unwrap()
            .filter(|file| file.as_ref().unwrap().path().extension().is_some_and(|kind| kind == "chunk"))
    };
    wait_until("the settled chunks are dropped", || chunks().count() <= 10);
    events.run_now("t", "far").await.unwrap();
    assert_eq!(settle(&events, "t", 1).await, b"next year");
}
