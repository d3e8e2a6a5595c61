//! Connects a replica to the system's clock and to its peers' `RaftService`.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use chronon_core::node::internal::PeerMessage;
use chronon_core::types::{Epoch, NodeId};
use chronon_frontend::raft::{Place, RaftTransport, TransportConfig};
use chronon_server::config::TlsFiles;

use crate::error::RaftError;
use crate::replica::{PartitionReplica, Ready};
use crate::storage::{MemoryLogStorage, RaftLogStorage};

/// Maximum number of received messages that wait for [`RaftNode::poll`].
const INBOX_MESSAGES_MAX: usize = 256;

/// A replica whose messages travel over gRPC. Dropping it closes its port.
pub struct RaftNode<S = MemoryLogStorage> {
    replica: PartitionReplica<S>,
    transport: RaftTransport,
    inbox: Receiver<(NodeId, PeerMessage)>,
    last_tick: Instant,
    /// The epoch whose members' addresses the transport has.
    epoch: Epoch,
}

impl<S: RaftLogStorage> RaftNode<S> {
    /// Serves `RaftService` on the replica's `listen_addr`, without TLS.
    ///
    /// # Errors
    /// [`RaftError::Config`] if an address is invalid or in use.
    pub fn start(replica: PartitionReplica<S>) -> Result<Self, RaftError> {
        let address = replica.config.listen_addr.trim();
        let listener = TcpListener::bind(address)
            .map_err(|error| RaftError::Config(format!("cannot listen on {address:?}: {error}")))?;
        Self::with_listener(replica, listener, None)
    }

    /// Serves `RaftService` on `listener` instead of `listen_addr`, with mutual TLS if `tls` is set.
    ///
    /// # Errors
    /// [`RaftError::Config`] if a voter's address or a TLS file is invalid.
    pub fn with_listener(
        replica: PartitionReplica<S>,
        listener: TcpListener,
        tls: Option<TlsFiles>,
    ) -> Result<Self, RaftError> {
        let init = replica.core.init();
        let mut config =
            TransportConfig::new(init.cluster, NodeId::new(replica.config.node_id), [init.group]);
        (config.carries_all, config.tls) = (true, tls);
        let (sender, inbox) = sync_channel(INBOX_MESSAGES_MAX);
        let transport = RaftTransport::spawn(listener, config, move |from, message| {
            sender.try_send((from, message)).is_ok()
        })
        .map_err(|error| RaftError::Config(error.to_string()))?;
        let mut node = Self { replica, transport, inbox, last_tick: Instant::now(), epoch: Epoch::default() };
        node.replica.config.voters.iter().try_for_each(|(id, address)| node.set_peer(*id, address))?;
        node.follow_membership();
        Ok(node)
    }

    /// Returns the address that the node listens on.
    pub fn address(&self) -> SocketAddr {
        self.transport.address()
    }

    /// Returns the replica, for proposals, reads and compaction. Leave `tick`, `step` and `ready`
    /// to [`Self::poll`].
    pub fn replica(&mut self) -> &mut PartitionReplica<S> {
        &mut self.replica
    }

    /// Sets a peer's address. A joining node needs this for members that are not first voters.
    ///
    /// # Errors
    /// [`RaftError::Config`] unless the address is `host:port`.
    pub fn set_peer(&self, node: u64, address: &str) -> Result<(), RaftError> {
        let place: Place = address.trim().parse().map_err(|error| {
            RaftError::Config(format!("node {node} has the address {address:?}: {error}"))
        })?;
        if node != self.replica.config.node_id {
            self.transport.set_peer(NodeId::new(node), Some(place));
        }
        Ok(())
    }

    /// Waits up to `timeout` for work, does it, and returns the replica's results with the messages
    /// already sent. Call it at least once in each heartbeat interval.
    ///
    /// # Errors
    /// As for [`PartitionReplica::ready`].
    pub fn poll(&mut self, timeout: Duration) -> Result<Ready, RaftError> {
        let due = self.replica.next_tick().saturating_sub(self.last_tick.elapsed());
        let first = match self.inbox.recv_timeout(timeout.min(due)) {
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the transport has stopped").into());
            }
            received => received.ok(),
        };
        let now = Instant::now();
        self.replica.tick(now - std::mem::replace(&mut self.last_tick, now));
        for (from, message) in first.into_iter().chain(self.inbox.try_iter().take(INBOX_MESSAGES_MAX)) {
            match self.replica.receive(from, message) {
                Err(RaftError::Invalid(cause)) => tracing::warn!("dropped a message: {cause}"),
                result => result?,
            }
        }
        let (ready, outgoing) = self.replica.take_ready()?;
        self.follow_membership();
        for (to, message) in outgoing {
            // A message to an unreachable peer comes back. The protocol sends it again.
            drop(self.transport.carry(to, message));
        }
        Ok(ready)
    }

    fn follow_membership(&mut self) {
        let membership = self.replica.core.membership();
        if std::mem::replace(&mut self.epoch, membership.epoch) == membership.epoch {
            return;
        }
        for (node, address) in &membership.addresses {
            if let Err(error) = self.set_peer(node.get(), address) {
                tracing::warn!("cannot reach a member: {error}");
            }
        }
    }
}
