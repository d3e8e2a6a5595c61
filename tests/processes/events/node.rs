//! A single real node for tests of consumers and endpoints.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use chronon::cli::local_cluster::LocalCluster;
use chronon::client::events::{Delivered, Events, NewEvent, Subscription};
use serde_json::Value;
use tokio::time::timeout;

use crate::folder::{CHRONON, Folder};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// One node with the topic `t`, which has one partition.
pub(super) struct Node {
    pub server: String,
    pub cluster: LocalCluster,
    _folder: Folder,
}

impl Node {
    pub(super) fn start(name: &str) -> Self {
        Self::start_with(Folder::new(name), Path::new(CHRONON))
    }

    /// Starts a node that has the smallest memory budget.
    pub(super) fn start_small(name: &str) -> Self {
        let folder = Folder::new(name);
        let program = folder.path().join("small");
        fs::write(&program, format!("#!/bin/sh\nCHRONON_BUFFER_MEMORY=128MiB exec '{CHRONON}' \"$@\"\n"))
            .unwrap();
        fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
        Self::start_with(folder, &program)
    }

    fn start_with(folder: Folder, program: &Path) -> Self {
        let mut cluster = LocalCluster::at(program, folder.path(), 1).unwrap().for_events();
        cluster.format_all().unwrap();
        cluster.start_all().unwrap();
        cluster.wait_ready(PATIENCE).unwrap();
        let server = format!("http://{}", cluster.grpc_address(0));
        let node = Self { server, cluster, _folder: folder };
        node.json("topic create t --partitions 1");
        node
    }

    pub(super) fn command(&self, words: &str) -> Command {
        let mut command = Command::new(CHRONON);
        command.args(words.split(' ')).args(["--server", &self.server]);
        command
    }

    pub(super) fn json(&self, words: &str) -> Value {
        let output = self.command(words).arg("--json").output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Publishes one event for each payload, and runs `work` with a client.
    pub(super) fn with_events(&self, payloads: &[&[u8]], work: impl AsyncFnOnce(Events)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let events = Events::connect([self.server.clone()], PATIENCE).await.unwrap();
            for payload in payloads {
                events.publish(NewEvent::new("t", payload.to_vec())).await.unwrap();
            }
            work(events).await;
        });
    }
}

pub(super) async fn next(deliveries: &mut Subscription) -> Delivered {
    timeout(PATIENCE, deliveries.next()).await.expect("a delivery in time").unwrap().unwrap()
}
