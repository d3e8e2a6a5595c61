//! A node within this process, for a program that schedules its own work, and for tests: the same code as that of a cluster's node,
//! without a server to be run beside.
//!
//! ```no_run
//! # async fn remind() -> Result<(), Box<dyn std::error::Error>> {
//! use chronon::client::events::{Due, NewEvent, Subscribe};
//! use chronon::embedded::Embedded;
//!
//! let node = Embedded::open("reminders.data").await?;
//! node.events().publish(NewEvent::new("tea", "it is ready").due(Due::In(std::time::Duration::from_secs(180)))).await?;
//! let mut deliveries = node.events().subscribe(Subscribe::new("tea", "me"))?;
//! while let Some(delivered) = deliveries.next().await {
//!     delivered?.ack().await?;
//! }
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use chronon_core::builtin::Builtin;
use chronon_core::engine::EngineConfig;
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use tokio::sync::oneshot;

use chronon_client::events::{Events, EventsError};
use chronon_frontend::grpc::{NodeHandle, Serving};
use chronon_gateway::cluster::ClusterMap;
use chronon_server::allowed::Allowed;
use chronon_server::bootstrap::{FoundingError, lone_node};
use chronon_server::disk::backend::Backend;
use chronon_server::disk::usage::DiskUsage;
use chronon_server::disk::{DataDirectory, DirectoryError};
use chronon_server::metrics::Metrics;
use chronon_server::net::address_book::AddressBook;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::{Poster, Receivers};
use chronon_server::runtime::{Listeners, Runtime, RuntimeConfig, RuntimeError};
use chronon_server::status_cell::StatusCell;
use chronon_server::stop::Stop;

/// Why there is no node.
#[derive(Debug, thiserror::Error)]
pub enum EmbeddedError {
    /// The data directory holds no node that can be run alone.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The data directory cannot be used, in particular while another process does.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The node cannot be started.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// The operating system gives no thread or no port.
    #[error("cannot start a node in this process: {0}")]
    Io(#[from] io::Error),
    /// The node does not answer.
    #[error(transparent)]
    Events(#[from] EventsError),
}

/// A node that ends when this is dropped. What was accepted is on the disk, and goes on when the directory is opened again.
#[derive(Debug)]
pub struct Embedded {
    events: Events,
    // They end in this order.
    _gateway: Serving,
    _node: NodeThread,
}

/// The thread of the node, which ends with this.
#[derive(Debug)]
struct NodeThread {
    stop: Stop,
    thread: Option<JoinHandle<()>>,
}

impl Embedded {
    /// Starts the node of `data_dir`, which is made on first use. Topics are made on first use as well. It listens on ports of the
    /// loopback interface alone, which the system chooses.
    ///
    /// # Errors
    /// [`EmbeddedError`].
    pub async fn open(data_dir: impl AsRef<Path>) -> Result<Self, EmbeddedError> {
        let data_dir: PathBuf = data_dir.as_ref().to_owned();
        let identity = lone_node(&data_dir, &GROUPS)?;
        let directory = DataDirectory::open_to_serve(&data_dir)?;
        let listener = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let (listeners, grpc) = (Listeners { requests: listener()?, peers: listener()? }, listener()?);
        let (requests, served_at) = (listeners.requests.local_addr()?, grpc.local_addr()?);
        let nodes = AddressBook::new(BTreeMap::from([(identity.node, requests)]));
        let map = ClusterMap { local: identity.node, nodes: nodes.clone(), groups: identity.groups };
        let node = NodeConfig {
            cluster: identity.cluster,
            node: identity.node,
            engine: EngineConfig::default(),
            limits: Limits::default(),
            timeouts: Timeouts::default(),
        };
        let webhooks = Receivers::new(Allowed::parse(THIS_MACHINE).unwrap_or_default());
        let poster = Poster::new(identity.cluster, webhooks.clone());
        let (disk, peers) = (Backend::default(), BTreeMap::new());
        let (status, metrics) = (StatusCell::default(), Metrics::default());
        let room = ConnectionLimits::claim();
        let config = RuntimeConfig { node, disk, peers, nodes, webhooks, clients_max: room.requests };
        // A disk belongs to the thread that made it.
        let (told, started) = oneshot::channel();
        let (seen, driver) = (status.clone(), metrics.driver);
        let thread = thread::Builder::new().name("chronon".to_owned()).spawn(move || {
            let runtime = match Runtime::new(Builtin, config, directory, listeners, seen, driver) {
                Ok(runtime) => runtime,
                Err(error) => return drop(told.send(Err(error))),
            };
            let _nobody_waits = told.send(Ok(runtime.stop()));
            match runtime.run_within() {
                RuntimeError::Stopped => {}
                error => tracing::error!(%error, "the node has stopped"),
            }
        })?;
        let stop = started.await.map_err(io::Error::other)??;
        let node = NodeThread { stop, thread: Some(thread) };
        let beside = NodeHandle { status, disk: DiskUsage { data_dir }, metrics: metrics.gateway, room };
        let gateway = chronon_frontend::grpc::start(grpc, None, map, true, poster, beside)?;
        let events = Events::connect([format!("http://{served_at}")], PATIENCE).await?;
        Ok(Self { events, _gateway: gateway, _node: node })
    }

    /// The event database. Clones of it are of no use any more once the node has ended.
    pub fn events(&self) -> &Events {
        &self.events
    }
}

impl Drop for NodeThread {
    /// Waits for it, so that the data directory may be opened again.
    fn drop(&mut self) {
        self.stop.stop();
        if let Some(thread) = self.thread.take() {
            // A panic there was shown when it happened.
            let _ = thread.join();
        }
    }
}

/// The catalog of topics, and their events.
const GROUPS: [(u32, &str); 2] = [(0, "catalog"), (1, "events")];
/// Where endpoints of topics may post.
const THIS_MACHINE: &str = "http://127.0.0.1:*/,http://localhost:*/";
/// For an answer.
const PATIENCE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Embedded, EmbeddedError};
    use chronon_client::events::{Due, NewEvent, Subscribe};

    #[tokio::test]
    async fn what_was_accepted_goes_on_when_the_directory_is_opened_again() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().join("node");
        let node = Embedded::open(&data_dir).await.unwrap();
        assert!(matches!(Embedded::open(&data_dir).await, Err(EmbeddedError::Founding(_))), "it is in use");
        let (start, delay) = (Instant::now(), Duration::from_secs(2));
        node.events().publish(NewEvent::new("t", "later").due(Due::In(delay))).await.unwrap();
        drop(node);

        let node = Embedded::open(&data_dir).await.unwrap();
        let mut deliveries = node.events().subscribe(Subscribe::new("t", "g")).unwrap();
        let delivered = deliveries.next().await.unwrap().unwrap();
        assert_eq!(delivered.payload(), b"later");
        assert!(start.elapsed() >= delay);
        delivered.ack().await.unwrap();
    }
}
