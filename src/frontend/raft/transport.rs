//! The transport's public handle and its thread.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use std::{fmt, io};

use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::PeerMessage;
use chronon_core::types::{ClusterId, GroupId, Membership, NodeId, View};
use chronon_server::config::TlsFiles;
use chronon_server::metrics::{GatewayMetrics, Metrics};
use chronon_server::net::listening::{Accepted, Listening};
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::raft_carrier::RaftCarrier;
use chronon_server::net::tls::{NodeTls, NodeTlsError, NodeTlsFiles, TlsMode};
use chronon_wire::limits::REQUEST_BYTES_MAX;
use chronon_wire::proto::raft::DESCRIPTORS;
use chronon_wire::proto::raft::raft_service_server::RaftServiceServer;
use chronon_wire::tls::{Identity, TlsError, certificates, identity};
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;
use tonic::service::Routes;

use super::callers;
use super::convert::{self, Route};
use super::peer::Peer;
use super::roster::Roster;
use super::service::Service;
use super::state::{Security, State, lock};
use crate::shared::budget::Budget;
use crate::shared::tls::{self, ServerTls};
use crate::shared::transport::{Schema, Transport};

/// The settings of a [`RaftTransport`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransportConfig {
    /// The cluster id.
    pub cluster: ClusterId,
    /// This node's id.
    pub node: NodeId,
    /// This node's Raft groups.
    pub groups: Vec<GroupId>,
    /// Carry all other messages too, by the `Step` call. Replicas without peer links need this.
    pub carries_all: bool,
    /// The files for mutual TLS. `client_ca` is required, and verifies peers in both directions.
    /// If the certificate names a node, as those of `chronon tls` do, each peer's must name that peer.
    pub tls: Option<TlsFiles>,
    /// The running TLS of a server's node, which takes the place of `tls`.
    pub node_tls: Option<NodeTls>,
    /// The metrics that count the calls.
    pub metrics: Metrics,
}

/// A failure to start a [`RaftTransport`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// A certificate or key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A certificate that names a node cannot be used.
    #[error(transparent)]
    NodeTls(#[from] NodeTlsError),
    /// TLS is configured without a CA.
    #[error("TLS between replicas is mutual; set `client_ca` to the CA that signs their certificates")]
    NoAuthority,
    /// The listener or the thread cannot be set up.
    #[error("cannot start the RaftService: {0}")]
    Io(#[from] io::Error),
}

/// Serves `RaftService` and calls that of its peers, on a thread of its own. No method waits for
/// the network. Dropping the transport ends all calls and closes the port.
pub struct RaftTransport {
    cluster: ClusterId,
    node: NodeId,
    address: SocketAddr,
    state: Arc<State>,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
    runtime: Handle,
    close: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl TransportConfig {
    /// Returns the settings for a transport without TLS and without `Step`.
    pub fn new(cluster: ClusterId, node: NodeId, groups: impl IntoIterator<Item = GroupId>) -> Self {
        let groups = groups.into_iter().collect();
        Self {
            cluster,
            node,
            groups,
            carries_all: false,
            tls: None,
            node_tls: None,
            metrics: Metrics::default(),
        }
    }
}

impl RaftTransport {
    /// Starts serving on `listener`.
    ///
    /// `deliver` receives each incoming message with its sender. It runs on the transport's thread
    /// and must not block. It returns false if it has no room, and the message is then lost.
    ///
    /// # Errors
    /// [`TransportError`] if the TLS files are unusable, or the thread cannot be started.
    pub fn spawn(
        listener: TcpListener,
        config: TransportConfig,
        deliver: impl Fn(NodeId, PeerMessage) -> bool + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        let TransportConfig { cluster, node, groups, carries_all, tls, node_tls, metrics } = config;
        let security =
            node_tls.map_or_else(|| security(node, tls), |own| Ok(Security::NodeCertificates(own)))?;
        let state = Arc::new(State {
            carries_all,
            security,
            metrics: metrics.raft_service,
            roster: Mutex::new(Roster::new(cluster, node, &groups)),
            calls: Mutex::default(),
            sequences: Mutex::default(),
            receiver: Box::new(deliver),
        });
        let address = listener.local_addr()?;
        let (close, closing) = watch::channel(false);
        let (runtime, thread) = serve(listener, Arc::clone(&state), metrics.gateway, closing)?;
        Ok(Self {
            cluster,
            node,
            address,
            state,
            peers: Mutex::default(),
            runtime,
            close,
            thread: Some(thread),
        })
    }

    /// Returns the address on which the transport listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets or removes the address of a peer's `RaftService`. This node's own id is ignored.
    pub fn set_peer(&self, node: NodeId, address: Option<Place>) {
        let mut peers = lock(&self.peers);
        if node == self.node || peers.get(&node).map(|peer| &peer.place) == address.as_ref() {
            return;
        }
        let route = Route { cluster: self.cluster, from: self.node, to: node };
        match address {
            Some(place) => {
                peers.insert(node, Peer::start(&self.runtime, Arc::clone(&self.state), route, place))
            }
            None => peers.remove(&node),
        };
        lock(&self.state.roster).peers = peers.keys().copied().collect();
    }

    /// Sets a Raft group's membership and term, which may lag behind the replica's. Until then,
    /// every peer counts as a member.
    pub fn set_membership(&self, group: GroupId, membership: &Membership, term: View) {
        lock(&self.state.roster).set_membership(group, membership, term);
    }

    /// Sends a message, or returns it if the transport does not carry it. Offer every message of the
    /// replica, because the transport also watches those that it returns.
    ///
    /// With [`TransportConfig::carries_all`], only messages to an unknown, unreachable or congested
    /// peer are returned. They can be dropped.
    pub fn carry(&self, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        let has_own_call = match &message {
            PeerMessage::Group { body: GroupMessage::Raft(request), .. } if convert::is_request(request) => {
                true
            }
            PeerMessage::Group { group, body: GroupMessage::Raft(answer) }
                if self.answer(to, *group, answer) =>
            {
                return None;
            }
            PeerMessage::SnapshotChunk(chunk) => lock(&self.state.roster).has(chunk.group),
            PeerMessage::RequestSnapshot(request) => {
                lock(&self.state.roster).expect_snapshot(request.group, to, Instant::now());
                false
            }
            _ => false,
        };
        if !has_own_call && !self.state.carries_all {
            return Some(message);
        }
        let returned = match lock(&self.peers).get(&to) {
            Some(peer) => peer.send(message),
            None => return Some(message),
        };
        returned.inspect(|_| self.state.metrics.fell_back())
    }

    fn answer(&self, to: NodeId, group: GroupId, answer: &RaftMessage) -> bool {
        lock(&self.state.calls).get_mut(&(to, group)).is_some_and(|calls| calls.answer(answer))
    }
}

impl fmt::Debug for RaftTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftTransport")
            .field("node", &self.node)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl RaftCarrier for RaftTransport {
    fn carry(&self, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        Self::carry(self, to, message)
    }

    fn set_peer(&self, node: NodeId, address: Option<Place>) {
        Self::set_peer(self, node, address);
    }

    fn set_membership(&self, group: GroupId, membership: &Membership, term: View) {
        Self::set_membership(self, group, membership, term);
    }
}

impl Drop for RaftTransport {
    fn drop(&mut self) {
        self.close.send_replace(true);
        // `deliver` may be the one that drops the transport.
        if let Some(thread) = self.thread.take().filter(|own| own.thread().id() != thread::current().id()) {
            // The panic hook has already printed any panic.
            let _ = thread.join();
        }
    }
}

fn security(node: NodeId, files: Option<TlsFiles>) -> Result<Security, TransportError> {
    let Some(files) = files else { return Ok(Security::Plain) };
    let authorities = files.client_ca.clone().ok_or(TransportError::NoAuthority)?;
    if !matches!(identity(&certificates(&files.certificate)?[0]), Some(Identity::Node(_))) {
        return Ok(Security::AnyCertificate(files));
    }
    let files = NodeTlsFiles { certificate: files.certificate, key: files.key, authorities };
    Ok(Security::NodeCertificates(NodeTls::start(files, TlsMode::Require, Some(node))?))
}

/// Starts the thread. It uses the HTTP/2 server of the clients' port, with its limits on requests.
fn serve(
    listener: TcpListener,
    state: Arc<State>,
    metrics: GatewayMetrics,
    mut closing: watch::Receiver<bool>,
) -> Result<(Handle, JoinHandle<()>), TransportError> {
    let (server_tls, node_tls) = match &state.security {
        Security::Plain => (None, None),
        Security::AnyCertificate(files) => (Some(ServerTls::read(files)?), None),
        Security::NodeCertificates(own) => (None, Some(own.clone())),
    };
    let closes = closing.clone();
    let server_for = move |caller| {
        let schema = Schema::new(&[DESCRIPTORS]).map_err(io::Error::other)?;
        let service = RaftServiceServer::new(Service::new(Arc::clone(&state), caller));
        let routes = Routes::new(service.max_decoding_message_size(REQUEST_BYTES_MAX));
        io::Result::Ok(Transport::new(
            routes,
            Arc::new(schema),
            Budget::new(REQUESTS_BYTES_MAX),
            closes.clone(),
        ))
    };
    listener.set_nonblocking(true)?;
    let serving = async move {
        let listening = Listening::new(listener, "RaftService", CONNECTIONS_MAX)?;
        match (node_tls, server_tls) {
            (Some(own), _) => {
                callers::serve(listening, own, metrics, |caller| server_for(Some(caller))).await
            }
            (None, Some(server_tls)) => {
                let incoming = tls::incoming(listening, server_tls, metrics);
                server_for(None)?.serve(incoming, |stream| stream.get_ref().0.activity()).await
            }
            (None, None) => server_for(None)?.serve(listening.incoming(), Accepted::activity).await,
        }
    };
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let thread = thread::Builder::new().name("raft-service".to_owned()).spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                Err(error) = serving => tracing::error!(%error, "the RaftService has stopped; restart the node"),
                _ = closing.changed() => {}
            }
        });
        // A name lookup may still be blocking.
        runtime.shutdown_background();
    })?;
    Ok((handle, thread))
}

/// A peer uses one connection.
const CONNECTIONS_MAX: usize = 64;
/// The memory for the large requests of all callers, or of one connection from a certified node.
const REQUESTS_BYTES_MAX: usize = 256 << 20;
