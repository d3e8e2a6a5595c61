//! A node on a small filesystem refuses publishes while it is full of live events, and recovers by
//! itself.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use chronon::client::events::Events;
use libtest_mimic::Trial;
use tokio::time::sleep;

use crate::common::folder::Folder;
use crate::common::launch::nodes;
use crate::common::space_load::{BATCH_EVENTS, BATCH_MIB, assert_shrinks, publish, settle, start, topic};
use crate::common::trials::trial;
use crate::common::wait::block_on;

const DISK_MIB: usize = 320;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A mounted tmpfs.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(path: PathBuf) -> Self {
        std::fs::create_dir(&path).unwrap();
        let size = format!("size={DISK_MIB}m");
        let output = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path).output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
        Self(path)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let status = Command::new("umount").arg("--lazy").arg(&self.0).status();
        assert!(std::thread::panicking() || status.unwrap().success());
    }
}

/// Publishes until the node has refused for five seconds in a row. Returns the events accepted.
async fn fill(events: &Events, topic: &str) -> usize {
    let mut batches = 0;
    let mut accepted_at = Instant::now();
    while accepted_at.elapsed() < Duration::from_secs(5) {
        match publish(events, topic).await {
            Ok(()) => (batches, accepted_at) = (batches + 1, Instant::now()),
            Err(refusal) => {
                assert!(refusal.contains("space"), "{refusal}");
                sleep(RETRY_PAUSE).await;
            }
        }
        assert!(batches * BATCH_MIB < DISK_MIB, "it accepted more than the disk holds");
    }
    batches * BATCH_EVENTS
}

async fn assert_accepts_again(events: &Events, topic: &str) {
    let began = Instant::now();
    while let Err(refusal) = publish(events, topic).await {
        assert!(began.elapsed() < Duration::from_secs(60), "{refusal}");
        sleep(RETRY_PAUSE).await;
    }
}

pub fn trials() -> Vec<Trial> {
    vec![trial(a_full_node_recovers_once_events_are_settled_or_their_topic_is_deleted)]
}

fn a_full_node_recovers_once_events_are_settled_or_their_topic_is_deleted() {
    block_on(async {
        let folder = Folder::new("small-disk");
        let mut cluster = nodes(&folder, 1).for_events();
        let _disk = SmallDisk::mount(cluster.data_dir(0));
        let events = start(&mut cluster).await;
        for name in ["settled", "deleted", "later"] {
            topic(&cluster, &["create", name, "--partitions", "1"]);
        }

        // With the default retention, acknowledged events are retained for replay until space runs out.
        let accepted = fill(&events, "settled").await;
        settle(&events, "settled", accepted).await;
        assert_accepts_again(&events, "later").await;

        fill(&events, "deleted").await;
        for name in ["settled", "deleted", "later"] {
            topic(&cluster, &["delete", name, "--confirm", name]);
        }
        assert_shrinks(&cluster.data_dir(0), 160).await;
        topic(&cluster, &["create", "last"]);
        assert_accepts_again(&events, "last").await;
    });
}
