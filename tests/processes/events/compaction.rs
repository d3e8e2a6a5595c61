//! Archive compaction. A pending event keeps its payload while more is published than the archives
//! hold, and the archives stay bounded.

use std::time::{Duration, Instant};

use chronon::client::events::{Due, Events, NewEvent, Subscribe};
use chronon_lab::local_cluster::LocalCluster;

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes, started};
use crate::common::wait::{WAIT_MAX, block_on};

/// Four chunks of 64 KiB for each group.
const ARCHIVE: &str = "65536:4";
/// Enough events to exceed that limit in each of the three groups.
const NOISE: usize = 600;
/// About one chunk per group. Batches are small because unacknowledged events pin the archive too.
const LITTLE_NOISE: usize = 50;
const PAYLOAD_BYTES: usize = 4 << 10;

/// Publishes `count` events to topic `t`, and acknowledges all of them in one consumer group.
async fn noise(events: &Events, round: usize, count: usize) {
    let event = |number| {
        let payload = vec![b'x'; PAYLOAD_BYTES];
        NewEvent::new("t", payload).named(format!("noise-{round}-{number}"))
    };
    for from in (0..count).step_by(LITTLE_NOISE) {
        let published = events.publish_batch((from..from + LITTLE_NOISE).map(event)).await.unwrap();
        assert!(published.iter().all(Result::is_ok), "{published:?}");
    }
    let mut deliveries = events.subscribe(Subscribe::new("t", "g")).unwrap();
    for _ in 0..count {
        deliveries.next().await.unwrap().unwrap().ack().await.unwrap();
    }
}

/// Counts the archive chunks. Spare files for future chunks are not counted.
fn chunks(cluster: &LocalCluster) -> usize {
    let files = cluster.data_dir(0).join("archive").read_dir().unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "chunk")).count()
}

#[test]
fn a_pending_event_survives_compaction_and_does_not_pin_the_archive() {
    let folder = Folder::new("carrying");
    let cluster = started(nodes(&folder, 1).for_events().with_archive(ARCHIVE));
    let server = format!("http://{}", cluster.grpc_address(0));
    for topic in ["t", "waits"] {
        let made = ["topic", "create", topic, "--server", &server];
        assert!(std::process::Command::new(CHRONON).args(made).output().unwrap().status.success());
    }
    let alter = ["topic", "alter", "t", "--retained", "1", "--server", &server];
    assert!(std::process::Command::new(CHRONON).args(alter).output().unwrap().status.success());
    block_on(async {
        let events = Events::connect([server.as_str()], Duration::from_secs(30)).await.unwrap();
        let began = Instant::now();
        let due = Duration::from_secs(12);
        events.publish(NewEvent::new("waits", "for its time").due(Due::In(due))).await.unwrap();
        events.publish(NewEvent::new("waits", "for a consumer")).await.unwrap();
        let mut round = 0;
        noise(&events, round, NOISE).await;
        // The archive exceeds its limit until the pending events are re-appended and new chunks
        // follow.
        while chunks(&cluster) > 3 * 8 {
            assert!(began.elapsed() < 2 * WAIT_MAX, "{} chunks after {round} rounds", chunks(&cluster));
            round += 1;
            noise(&events, round, LITTLE_NOISE).await;
        }
        let mut deliveries = events.subscribe(Subscribe::new("waits", "late")).unwrap();
        // The two events may be in different partitions. If both are due by now, either can come
        // first.
        let mut payloads = Vec::new();
        for _ in 0..2 {
            let delivered = deliveries.next().await.unwrap().unwrap();
            let payload = delivered.event().unwrap().payload.clone();
            assert!(payload != "for its time" || began.elapsed() >= due, "it came early");
            payloads.push(payload);
            delivered.ack().await.unwrap();
        }
        payloads.sort();
        assert_eq!(payloads, ["for a consumer", "for its time"]);
    });
}
