//! Tracks the address on which each node accepts client requests. A configured address overrides
//! the one that a node announces.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use chronon_core::types::NodeId;

use super::node_tokens::NodeTokens;
use super::tls::NodeTls;
use chronon_wire::status::StatusReport;

/// The client addresses of all nodes, and the TLS with which this node reaches them. Peer links
/// fill it in, and the gateway reads it.
#[derive(Clone, Debug)]
pub struct AddressBook {
    told: Arc<BTreeMap<NodeId, SocketAddr>>,
    announced: Arc<Mutex<BTreeMap<NodeId, SocketAddr>>>,
    tls: Option<NodeTls>,
    tokens: NodeTokens,
    pub(super) may_have_moved: bool,
}

impl AddressBook {
    /// Creates an address book from the configured addresses, including this node's.
    pub fn new(told: BTreeMap<NodeId, SocketAddr>) -> Self {
        Self {
            told: Arc::new(told),
            announced: Arc::default(),
            tls: None,
            tokens: NodeTokens::default(),
            may_have_moved: false,
        }
    }

    /// Sets the TLS of the runtime and the gateway that are given this book. It covers peer links,
    /// the requests port, and the gateway's connections to other nodes.
    #[must_use]
    pub fn with_tls(self, tls: Option<NodeTls>) -> Self {
        Self { tls, ..self }
    }

    /// Says whether the peers may lack this node's address. It then also dials those that should dial it.
    #[must_use]
    pub fn movable(self, may_have_moved: bool) -> Self {
        Self { may_have_moved, ..self }
    }

    pub(crate) fn tls(&self) -> Option<&NodeTls> {
        self.tls.as_ref()
    }

    pub(crate) fn tokens(&self) -> &NodeTokens {
        &self.tokens
    }

    /// Returns a node's address, if known.
    pub fn find(&self, node: NodeId) -> Option<SocketAddr> {
        self.told.get(&node).copied().or_else(|| self.announced().get(&node).copied())
    }

    /// Returns all known addresses.
    pub fn all(&self) -> BTreeMap<NodeId, SocketAddr> {
        let mut all = self.announced().clone();
        all.extend(self.told.iter());
        all
    }

    /// Records the address that a peer connected from `ip` announces. A wildcard address, or a
    /// loopback address on another machine, is replaced by `ip`.
    pub(crate) fn note(&self, peer: NodeId, listens: SocketAddr, ip: IpAddr) {
        let vague = listens.ip().is_unspecified() || (listens.ip().is_loopback() && !ip.is_loopback());
        let address = if vague { SocketAddr::new(ip, listens.port()) } else { listens };
        self.announced().insert(peer, address);
    }

    /// Records the addresses of the unknown nodes that another node is linked to.
    pub(crate) fn note_peers_of(&self, report: &StatusReport) {
        for peer in report.peers.iter().filter(|peer| peer.linked) {
            if let Some(Ok(address)) = peer.requests.as_ref().map(|address| address.parse()) {
                self.announced().entry(NodeId::new(peer.node)).or_insert(address);
            }
        }
    }

    fn announced(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, SocketAddr>> {
        self.announced.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::SocketAddr;

    use chronon_core::types::NodeId;

    use super::AddressBook;

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    /// Returns the address recorded for a node that announces `listens` from `ip`.
    fn found(listens: &str, ip: &str) -> Option<SocketAddr> {
        let book = AddressBook::new(BTreeMap::new());
        book.note(NodeId::new(2), at(listens), ip.parse().unwrap());
        book.find(NodeId::new(2))
    }

    #[test]
    fn a_wildcard_listener_gets_the_address_that_reached_it() {
        assert_eq!(found("10.0.0.7:9100", "10.0.0.2"), Some(at("10.0.0.7:9100")));
        assert_eq!(found("0.0.0.0:9100", "10.0.0.2"), Some(at("10.0.0.2:9100")));
        assert_eq!(found("127.0.0.1:9100", "10.0.0.2"), Some(at("10.0.0.2:9100")));
        assert_eq!(found("127.0.0.1:9100", "127.0.0.3"), Some(at("127.0.0.1:9100")));
        assert_eq!(found("[::]:9100", "fd00::2"), Some(at("[fd00::2]:9100")));
    }

    #[test]
    fn a_configured_address_takes_precedence() {
        let one = NodeId::new(1);
        let two = NodeId::new(2);
        let three = NodeId::new(3);
        let book = AddressBook::new(BTreeMap::from([(one, at("10.0.0.1:1")), (two, at("10.0.0.2:1"))]));
        assert_eq!(book.find(three), None);
        for node in [two, three] {
            book.note(node, at("10.0.0.9:9"), at("10.0.0.9:9").ip());
        }
        let all = [(one, at("10.0.0.1:1")), (two, at("10.0.0.2:1")), (three, at("10.0.0.9:9"))];
        assert_eq!(book.all(), BTreeMap::from(all));
        assert_eq!(all.map(|(node, _)| book.find(node)), all.map(|(_, address)| Some(address)));
    }
}
