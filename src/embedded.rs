//! A single Chronon node inside the calling process, for programs that schedule their own work and
//! for tests. It runs the same code as a cluster node and needs no separate server.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use chronon::client::events::{Due, NewEvent, Subscribe};
//! use chronon::embedded::Embedded;
//!
//! # async fn remind() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Embedded::open("reminders.data").await?;
//! let event = NewEvent::new("tea", "it is ready").due(Due::In(Duration::from_secs(180)));
//! node.events().publish(event).await?;
//!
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

pub use chronon_core::types::Protocol;
use tokio::sync::oneshot;

use chronon_client::events::{Events, EventsError};
use chronon_frontend::assembly::Assembly;
use chronon_frontend::shared::Serving;
use chronon_server::allowed::Allowed;
use chronon_server::any_runtime::start_builtin;
use chronon_server::bootstrap::{FoundingError, lone_node_with};
use chronon_server::broker::ClusterMap;
use chronon_server::config::{self, Settings};
use chronon_server::disk::{DataDirectory, DirectoryError};
use chronon_server::net::address_book::AddressBook;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Receivers;
use chronon_server::runtime::{Listeners, RuntimeError};
use chronon_server::stop::Stop;

/// The reason that an embedded node could not start.
#[derive(Debug, thiserror::Error)]
pub enum EmbeddedError {
    /// The data directory cannot be formatted or opened as a single node.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The data directory cannot be used, for example because another process has locked it.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The node cannot be started.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// The operating system could not supply a thread or a port.
    #[error("cannot start a node in this process: {0}")]
    Io(#[from] io::Error),
    /// The node does not answer.
    #[error(transparent)]
    Events(#[from] EventsError),
}

/// An embedded node. Dropping it stops the node. Accepted events are on disk, and are delivered
/// after the directory is opened again.
#[derive(Debug)]
pub struct Embedded {
    events: Events,
    // Fields drop in order: the gateway must stop before the node.
    _gateway: Serving,
    _node: NodeThread,
}

/// The node's thread. Dropping this stops it.
#[derive(Debug)]
struct NodeThread {
    stop: Stop,
    thread: Option<JoinHandle<()>>,
}

impl Embedded {
    /// Starts the node in `data_dir`. The directory and topics are created on first use. The node
    /// listens only on loopback ports that the system chooses.
    ///
    /// # Errors
    /// [`EmbeddedError`].
    pub async fn open(data_dir: impl AsRef<Path>) -> Result<Self, EmbeddedError> {
        Self::start(data_dir.as_ref().to_owned(), None).await
    }

    /// Like [`Embedded::open`], with the consensus protocol of a new directory.
    ///
    /// # Errors
    /// [`EmbeddedError`], also if the directory was created with another protocol.
    pub async fn open_with(data_dir: impl AsRef<Path>, protocol: Protocol) -> Result<Self, EmbeddedError> {
        Self::start(data_dir.as_ref().to_owned(), Some(protocol)).await
    }

    async fn start(data_dir: PathBuf, protocol: Option<Protocol>) -> Result<Self, EmbeddedError> {
        let identity = lone_node_with(&data_dir, &GROUPS, protocol)?;
        let directory = DataDirectory::open_to_serve(&data_dir)?;
        let listener = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let listeners = Listeners { requests: listener()?, peers: listener()? };
        let grpc = listener()?;
        let requests = listeners.requests.local_addr()?;
        let served_at = grpc.local_addr()?;
        let nodes = AddressBook::new(BTreeMap::from([(identity.node, requests)]));
        let map = ClusterMap { local: identity.node, nodes, groups: identity.groups };
        let webhooks = Receivers::new(Allowed::parse(THIS_MACHINE).unwrap_or_default());
        let mut assembly = Assembly::new(identity.cluster, map, webhooks, ConnectionLimits::claim());
        assembly.broker.policy.creates_topics = true;
        assembly.broker.buffers = config::buffers(&Settings::new()).map_err(io::Error::other)?;
        let (parts, broker) = assembly.finish(directory, listeners);
        let memory = config::memory(&Settings::new()).map_err(io::Error::other)?;
        // The disk backend must be created on the thread that uses it.
        let (reply, started) = oneshot::channel();
        let thread = thread::Builder::new().name("chronon".to_owned()).spawn(move || {
            let mut runtime = match start_builtin(parts) {
                Ok(runtime) => runtime,
                Err(error) => return drop(reply.send(Err(error))),
            };
            runtime.set_memory(memory);
            let _nobody_waits = reply.send(Ok(runtime.stop()));
            match runtime.run_within() {
                RuntimeError::Stopped => {}
                error => tracing::error!(%error, "the node embedded in this process has stopped with an error and serves no more \
                     requests"),
            }
        })?;
        let stop = started.await.map_err(io::Error::other)??;
        let node = NodeThread { stop, thread: Some(thread) };
        let gateway = broker.start(grpc, None)?;
        let events = Events::connect([format!("http://{served_at}")], CALL_TIMEOUT).await?;
        Ok(Self { events, _gateway: gateway, _node: node })
    }

    /// Returns the client of this node. Its clones stop working when the node is dropped.
    pub fn events(&self) -> &Events {
        &self.events
    }
}

impl Drop for NodeThread {
    /// Joins the thread, so that the data directory can be opened again.
    fn drop(&mut self) {
        self.stop.stop();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic of the thread.
            let _ = thread.join();
        }
    }
}

/// The consensus groups: the topic catalog and one group for events.
const GROUPS: [(u32, &str); 2] = [(0, "catalog"), (1, "events")];
/// The webhook targets that an embedded node allows.
const THIS_MACHINE: &str = "http://127.0.0.1:*/,http://localhost:*/";
/// The timeout of each client call.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Embedded, EmbeddedError, Protocol};
    use chronon_client::events::{Due, NewEvent, Subscribe};

    #[tokio::test]
    async fn accepted_events_survive_reopening() {
        tokio::join!(publish_and_reopen(Protocol::Vsr), publish_and_reopen(Protocol::Raft));
    }

    async fn publish_and_reopen(protocol: Protocol) {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().join("node");
        let node = Embedded::open_with(&data_dir, protocol).await.unwrap();
        assert!(matches!(Embedded::open(&data_dir).await, Err(EmbeddedError::Founding(_))), "it is in use");
        let start = Instant::now();
        let delay = Duration::from_secs(2);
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
