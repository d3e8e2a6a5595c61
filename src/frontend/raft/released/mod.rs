//! The transport's methods that take the released [`Message`]. Each converts and delegates.

use std::net::TcpListener;

use chronon_core::node::Message;
use chronon_core::node::internal::PeerMessage;
use chronon_core::types::{GroupId, Membership, NodeId, View};
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::raft_carrier::RaftCarrier;

use super::transport::{RaftTransport, TransportConfig, TransportError};

impl RaftTransport {
    /// Starts serving on `listener`.
    ///
    /// `deliver` receives each incoming message with its sender. It runs on the transport's thread
    /// and must not block. It returns false if it has no room, and the message is then lost.
    ///
    /// # Errors
    /// [`TransportError`] if the TLS files are unusable, or the thread cannot be started.
    pub fn start(
        listener: TcpListener,
        config: TransportConfig,
        deliver: impl Fn(NodeId, Message) -> bool + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        Self::spawn(listener, config, move |from, message| deliver(from, message.into()))
    }

    /// Sends a message, or returns it if the transport does not carry it. Offer every message of the
    /// replica, because the transport also watches those that it returns.
    ///
    /// With [`TransportConfig::carries_all`], only messages to an unknown, unreachable or congested
    /// peer are returned. They can be dropped.
    pub fn send(&self, to: NodeId, message: Message) -> Option<Message> {
        self.carry(to, message.into()).map(Message::from)
    }
}

impl RaftCarrier for RaftTransport {
    fn send(&self, to: NodeId, message: Message) -> Option<Message> {
        Self::send(self, to, message)
    }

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
