//! Judges a connection by what its TLS handshake has shown, before any credential of a request.

use std::net::IpAddr;

use chronon_broker::api::Refused;
use chronon_core::types::NodeId;
use chronon_server::broker::BrokerHandle;
use chronon_server::net::listening::Accepted;
use chronon_server::status_cell::StatusCell;
use chronon_wire::tls::{self, Identity};
use tokio_rustls::server::TlsStream;

/// The client of a connection. The default leaves everything to the broker.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Visitor {
    #[default]
    Ordinary,
    /// It has shown the certificate of this node.
    Node(NodeId),
    /// It comes from another machine without a certificate, to a port that only access control protects.
    Stranger,
}

impl Visitor {
    /// `guarded` is the listen address of a port that is closed to strangers while access control is off.
    pub(crate) fn of(stream: &TlsStream<Accepted>, guarded: Option<IpAddr>) -> Self {
        let (accepted, session) = stream.get_ref();
        match session.peer_certificates().and_then(<[_]>::first).map(|der| tls::identity(der)) {
            Some(Some(Identity::Node(node))) => Self::Node(node),
            Some(_) => Self::Ordinary,
            None => Self::at(accepted.peer_address().ok().map(|address| address.ip()), guarded),
        }
    }

    fn at(client: Option<IpAddr>, guarded: Option<IpAddr>) -> Self {
        let Some(port) = guarded else { return Self::Ordinary };
        match client.map(|client| client.to_canonical()) {
            // This machine reaches a port that listens on one address only from that address.
            Some(client) if client.is_loopback() || client == port.to_canonical() => Self::Ordinary,
            Some(_) | None => Self::Stranger,
        }
    }

    /// Refuses a node that has left, and a stranger while access control is off.
    pub(crate) fn check(self, broker: &BrokerHandle, status: &StatusCell) -> Result<(), Refused> {
        match self {
            Self::Node(node) => status.check_member(node).map_err(Refused::Unauthenticated),
            Self::Stranger if broker.is_unrestricted() => Err(Refused::Denied(NO_PROTECTION.to_owned())),
            Self::Stranger | Self::Ordinary => Ok(()),
        }
    }
}

const NO_PROTECTION: &str = "this port serves other machines only with access control or client certificates; run \
    `chronon auth enable` on a node's machine, or start the node with --insecure";

#[cfg(test)]
mod tests {
    use super::Visitor;

    #[test]
    fn only_another_machine_is_a_stranger_and_only_at_a_guarded_port() {
        for (client, port, expected) in [
            ("192.0.2.7", "0.0.0.0", Visitor::Stranger),
            ("192.0.2.7", "192.0.2.1", Visitor::Stranger),
            ("192.0.2.1", "192.0.2.1", Visitor::Ordinary),
            ("::ffff:127.0.0.1", "::", Visitor::Ordinary),
            ("192.0.2.7", "unguarded", Visitor::Ordinary),
            ("unknown", "0.0.0.0", Visitor::Stranger),
        ] {
            assert_eq!(Visitor::at(client.parse().ok(), port.parse().ok()), expected, "{client} at {port}");
        }
    }
}
