//! Archives that are shorter than what is published while an event waits: the event and its payload stay, and the archives do not grow.

use std::path::Path;
use std::time::{Duration, Instant};

use chronon::cli::local_cluster::LocalCluster;
use chronon::client::events::{Due, Events, NewEvent, Subscribe};

use crate::folder::{CHRONON, Folder};

/// Four chunks of 64 KiB for each group.
const ARCHIVE: &str = "65536:4";
/// More than that, for each of three groups.
const NOISE: usize = 600;
/// About a chunk for each: what is not settled yet keeps an archive long by itself.
const LITTLE_NOISE: usize = 50;
const PAYLOAD_BYTES: usize = 4 << 10;

/// Publishes to topic `t`, and has a consumer group settle all of it.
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

/// Spare files, which wait for the next chunks, are none.
fn chunks(cluster: &LocalCluster) -> usize {
    let files = cluster.data_dir(0).join("archive").read_dir().unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "chunk")).count()
}

#[test]
fn an_event_that_waits_outlives_the_archive_and_does_not_hold_its_length_up() {
    let folder = Folder::new("carrying");
    let mut cluster = LocalCluster::at(Path::new(CHRONON), folder.path(), 1).unwrap();
    cluster = cluster.for_events().with_archive(ARCHIVE);
    cluster.format_all().unwrap();
    cluster.start_all().unwrap();
    cluster.wait_ready(Duration::from_secs(30)).unwrap();
    let server = format!("http://{}", cluster.grpc_address(0));
    for topic in ["t", "waits"] {
        let made = ["topic", "create", topic, "--server", &server];
        assert!(std::process::Command::new(CHRONON).args(made).output().unwrap().status.success());
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let events = Events::connect([server.as_str()], Duration::from_secs(30)).await.unwrap();
        let (began, due) = (Instant::now(), Duration::from_secs(12));
        events.publish(NewEvent::new("waits", "for its time").due(Due::In(due))).await.unwrap();
        events.publish(NewEvent::new("waits", "for a consumer")).await.unwrap();
        let mut round = 0;
        noise(&events, round, NOISE).await;
        // Longer than it was to be, until what waits is written once more and the next chunks come.
        while chunks(&cluster) > 3 * 8 {
            assert!(
                began.elapsed() < Duration::from_secs(60),
                "{} chunks after {round} rounds",
                chunks(&cluster)
            );
            round += 1;
            noise(&events, round, LITTLE_NOISE).await;
        }
        let mut deliveries = events.subscribe(Subscribe::new("waits", "late")).unwrap();
        // They may lie in different partitions: where the noise took longer than the wait, either comes first.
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
