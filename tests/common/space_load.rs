//! A workload of large events on a single node, for the tests of disk space.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use chronon::client::events::{Events, NewEvent, Subscribe};
use chronon_lab::local_cluster::LocalCluster;
use tokio::time::sleep;

use super::folder::CHRONON;
use super::launch::start_nodes;
use super::wait::WAIT_MAX;

/// The size of one batch.
pub const BATCH_MIB: usize = 2;
pub const BATCH_EVENTS: usize = 16;

/// Formats and starts the cluster's only node, and returns a client of it.
pub async fn start(cluster: &mut LocalCluster) -> Events {
    cluster.format_all().unwrap();
    start_nodes(cluster);
    Events::connect([server(cluster)], Duration::from_secs(20)).await.unwrap()
}

/// Runs `chronon topic` with these arguments.
pub fn topic(cluster: &LocalCluster, arguments: &[&str]) {
    let mut command = Command::new(CHRONON);
    let output = command.arg("topic").args(arguments).args(["--server", &server(cluster)]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Publishes one batch, and returns the error if any event is refused.
pub async fn publish(events: &Events, topic: &str) -> Result<(), String> {
    let event = |_| NewEvent::new(topic, vec![b'x'; (BATCH_MIB << 20) / BATCH_EVENTS]);
    let results =
        events.publish_batch((0..BATCH_EVENTS).map(event)).await.map_err(|error| error.to_string())?;
    results.into_iter().try_for_each(|result| result.map(drop).map_err(|error| error.to_string()))
}

/// Acknowledges `count` events of the topic, and returns the last payload.
pub async fn settle(events: &Events, topic: &str, count: usize) -> Vec<u8> {
    let mut deliveries = events.subscribe(Subscribe::new(topic, "g").at_most(count as u64)).unwrap();
    let mut payload = Vec::new();
    for _ in 0..count {
        let delivered = deliveries.next().await.unwrap().unwrap();
        payload = delivered.payload().to_vec();
        delivered.ack().await.unwrap();
    }
    payload
}

/// Adds up the lengths of all files below `path`, in MiB.
pub fn mib_in(path: &Path) -> u64 {
    bytes_in(path) >> 20
}

/// Waits until the files below `path` take at most `mib`.
pub async fn assert_shrinks(path: &Path, mib: u64) {
    let began = Instant::now();
    while mib_in(path) > mib {
        assert!(began.elapsed() < WAIT_MAX, "{} still takes {} MiB", path.display(), mib_in(path));
        sleep(Duration::from_millis(100)).await;
    }
}

fn bytes_in(path: &Path) -> u64 {
    // The node may remove a file between the listing and this call.
    let length = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let paths = path.read_dir().unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| if path.is_dir() { bytes_in(&path) } else { length(&path) }).sum()
}

fn server(cluster: &LocalCluster) -> String {
    format!("http://{}", cluster.grpc_address(0))
}
