//! Connects a replica to the system's clock and to its peers' `RaftService`.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use chronon_core::node::PeerMessage;
use chronon_core::types::NodeId;
use chronon_frontend::raft::{Place, RaftTransport, TransportConfig};
use chronon_server::config::TlsFiles;

use crate::driver::{Driver, INBOX_MESSAGES_MAX};
use crate::error::RaftError;
use crate::replica::{PartitionReplica, Ready};
use crate::storage::{MemoryLogStorage, RaftLogStorage};

/// A replica whose messages travel over gRPC. Dropping it closes its port.
pub struct RaftNode<S = MemoryLogStorage> {
    driver: Driver<S>,
    transport: RaftTransport,
    inbox: Receiver<(NodeId, PeerMessage)>,
    last_tick: Instant,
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
        let mut node = Self { driver: Driver::new(replica), transport, inbox, last_tick: Instant::now() };
        node.driver.replica.config.voters.iter().try_for_each(|(id, address)| node.set_peer(*id, address))?;
        let addresses = node.driver.take_addresses();
        node.set_members(&addresses);
        Ok(node)
    }

    /// Returns the address that the node listens on.
    pub fn address(&self) -> SocketAddr {
        self.transport.address()
    }

    /// Returns the replica, for proposals, reads and compaction. Leave `tick`, `step` and `ready`
    /// to [`Self::poll`].
    pub fn replica(&mut self) -> &mut PartitionReplica<S> {
        &mut self.driver.replica
    }

    /// Sets a peer's address. A joining node needs this for members that are not first voters.
    ///
    /// # Errors
    /// [`RaftError::Config`] unless the address is `host:port`.
    pub fn set_peer(&self, node: u64, address: &str) -> Result<(), RaftError> {
        let place: Place = address.trim().parse().map_err(|error| {
            RaftError::Config(format!("node {node} has the address {address:?}: {error}"))
        })?;
        if node != self.driver.replica.config.node_id {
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
        let due = self.driver.replica.next_tick().saturating_sub(self.last_tick.elapsed());
        let first = match self.inbox.recv_timeout(timeout.min(due)) {
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the transport has stopped").into());
            }
            received => received.ok(),
        };
        let now = Instant::now();
        let elapsed = now - std::mem::replace(&mut self.last_tick, now);
        let turn = self.driver.turn(elapsed, first.into_iter().chain(self.inbox.try_iter()))?;
        self.set_members(&turn.addresses);
        for (to, message) in turn.outgoing {
            // A message to an unreachable peer comes back. The protocol sends it again.
            drop(self.transport.carry(to, message));
        }
        for cause in turn.dropped {
            tracing::warn!("dropped a message: {cause}");
        }
        Ok(turn.ready)
    }

    fn set_members(&self, addresses: &[(NodeId, String)]) {
        for (node, address) in addresses {
            if let Err(error) = self.set_peer(node.get(), address) {
                tracing::warn!("cannot reach a member: {error}");
            }
        }
    }
}
