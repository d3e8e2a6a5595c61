//! A workload for a single node. One client writes increasing numbers and tracks the last one sent
//! and the last one acknowledged.

use std::path::Path;
use std::time::Duration;

use chronon::client::{Client, ClientConfig, ClientError, Connector};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::{Blob, GroupId};
use chronon_lab::local_cluster::LocalCluster;
use chronon_server::disk::backend::Backend;
use chronon_wire::status::StatusReport;

use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, log_of};
use crate::common::launch::nodes_of;
use crate::common::wait::{WAIT_MAX, wait_until};

/// Starts the node with `program`.
pub fn start(program: &Path, folder: &Path, disk: Backend) -> LocalCluster {
    let mut cluster = nodes_of(program, folder, 1).on(disk);
    cluster.start(0).unwrap();
    cluster
}

/// Starts the node without injected faults, and waits until it is ready.
pub fn start_healthy(folder: &Path, disk: Backend) -> LocalCluster {
    let cluster = start(Path::new(CHRONON), folder, disk);
    cluster.wait_ready(WAIT_MAX).unwrap();
    cluster
}

/// Returns a client with the given request timeout.
pub fn client(cluster: &LocalCluster, timeout: Duration) -> Client {
    let config = ClientConfig::new(cluster.addresses());
    Client::new(ClientConfig { request_timeout: timeout, ..config })
}

pub fn report(node: &LocalCluster) -> StatusReport {
    Connector::default().status(node.addresses()[0], WAIT_MAX).unwrap()
}

/// Formats and starts a node. Returns once the node has written a little and preallocated all its
/// files.
pub fn start_new(folder: &Path, disk: Backend, series: &mut Series) -> LocalCluster {
    LocalCluster::format(Path::new(CHRONON), folder, 1).unwrap();
    let cluster = start_healthy(folder, disk);
    let mut client = client(&cluster, WAIT_MAX);
    (0..5).for_each(|_| series.write(&mut client, SHORT).unwrap());
    // The reserve file is created last.
    let reserve = cluster.data_dir(0).join("reserve");
    wait_until("the reserve is made", || reserve.metadata().is_ok_and(|reserve| reserve.len() > 0));
    cluster
}

/// Waits until the node has exited by itself, and checks that its log names `cause`.
pub fn assert_halts_for(cluster: &mut LocalCluster, cause: &str) {
    wait_until("the node has halted", || cluster.ended(0).is_some());
    let words = log_of(cluster, 0);
    let last = words.trim().lines().last().unwrap_or_default();
    assert!(last.contains("the node has halted: a disk operation failed"), "{words}");
    let is_named = words.lines().any(|line| line.contains("ERROR") && line.contains(cause));
    assert!(is_named, "{words}");
}

/// The last number sent and the last number acknowledged.
#[derive(Debug, Default)]
pub struct Series {
    sent: u64,
    acknowledged: u64,
}

impl Series {
    /// Writes the next number, padded to `bytes`.
    pub fn write(&mut self, client: &mut Client, bytes: usize) -> Result<(), ClientError> {
        self.sent += 1;
        let mut value = self.sent.to_le_bytes().to_vec();
        value.resize(bytes, 0);
        let command = RegisterCommand::Write { key: key(), value: Blob::from(value) };
        assert_eq!(client.register(REGISTERS, &command)?, RegisterAnswer::Written);
        self.acknowledged = self.sent;
        Ok(())
    }

    /// Writes until a write times out, and returns its last error. The outcome of that write is
    /// unknown, so no other write may follow before the node restarts.
    pub fn write_until_timeout(&mut self, cluster: &LocalCluster, bytes: usize) -> String {
        let mut client = client(cluster, Duration::from_secs(5));
        let error = (0..WRITES_MAX).find_map(|_| self.write(&mut client, bytes).err());
        let Some(ClientError::TimedOut { last, .. }) = error else {
            panic!("writes end with {error:?}, after {self:?}");
        };
        last
    }

    /// Checks that the node has the last acknowledged number, or a later one that was sent.
    pub fn assert_durable(&self, cluster: &LocalCluster) {
        let read = RegisterCommand::Read { key: key() };
        let answer = client(cluster, WAIT_MAX).register(REGISTERS, &read).unwrap();
        let RegisterAnswer::Value(value) = answer else { panic!("a read was answered by {answer:?}") };
        let found = value.map_or(0, |value| u64::from_le_bytes(value.as_slice()[..8].try_into().unwrap()));
        assert!(found >= self.acknowledged, "LOST: {found} is there of {self:?}");
        assert!(found <= self.sent, "INVENTED: {found} is there of {self:?}");
    }
}

/// The log text for `EIO`.
pub const IO_ERROR: &str = "Input/output error";
/// The size of a large write. A segment holds few of them.
pub const LONG: usize = 60 << 10;
/// The size of a small write.
pub const SHORT: usize = 100;

/// The register group of a new data directory.
const REGISTERS: GroupId = GroupId::new(1);

fn key() -> Blob {
    Blob::from(b"series".to_vec())
}

/// Far more [`LONG`] writes than a full journal holds.
const WRITES_MAX: u64 = 5_000;
