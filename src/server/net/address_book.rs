//! Where the nodes of a cluster listen for requests: what the operator told goes before what they say themselves.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use chronon_core::types::NodeId;

/// The addresses, for the links, which hear of them, and for the gateway, which calls there.
#[derive(Clone, Debug)]
pub struct AddressBook {
    told: Arc<BTreeMap<NodeId, SocketAddr>>,
    said: Arc<Mutex<BTreeMap<NodeId, SocketAddr>>>,
}

impl AddressBook {
    /// With what the operator told, the own address among it.
    pub fn new(told: BTreeMap<NodeId, SocketAddr>) -> Self {
        Self { told: Arc::new(told), said: Arc::default() }
    }

    /// Where a node listens, as far as that is known.
    pub fn find(&self, node: NodeId) -> Option<SocketAddr> {
        self.told.get(&node).copied().or_else(|| self.said().get(&node).copied())
    }

    /// All that are known, by their nodes.
    pub fn all(&self) -> BTreeMap<NodeId, SocketAddr> {
        let mut all = self.said().clone();
        all.extend(self.told.iter());
        all
    }

    /// Notes what a peer says that is reached at `ip`. Where it listens on all addresses, or on one that only its own machine can
    /// reach, it is at that one.
    pub(crate) fn note(&self, peer: NodeId, listens: SocketAddr, ip: IpAddr) {
        let vague = listens.ip().is_unspecified() || (listens.ip().is_loopback() && !ip.is_loopback());
        let address = if vague { SocketAddr::new(ip, listens.port()) } else { listens };
        self.said().insert(peer, address);
    }

    fn said(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, SocketAddr>> {
        self.said.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Where node 2 is found that says `listens`, and is reached at `ip`.
    fn found(listens: &str, ip: &str) -> Option<SocketAddr> {
        let book = AddressBook::new(BTreeMap::new());
        book.note(NodeId::new(2), at(listens), ip.parse().unwrap());
        book.find(NodeId::new(2))
    }

    #[test]
    fn who_listens_everywhere_is_where_it_is_reached() {
        assert_eq!(found("10.0.0.7:9100", "10.0.0.2"), Some(at("10.0.0.7:9100")));
        assert_eq!(found("0.0.0.0:9100", "10.0.0.2"), Some(at("10.0.0.2:9100")));
        assert_eq!(found("127.0.0.1:9100", "10.0.0.2"), Some(at("10.0.0.2:9100")));
        assert_eq!(found("127.0.0.1:9100", "127.0.0.3"), Some(at("127.0.0.1:9100")));
        assert_eq!(found("[::]:9100", "fd00::2"), Some(at("[fd00::2]:9100")));
    }

    #[test]
    fn what_the_operator_told_holds() {
        let (one, two, three) = (NodeId::new(1), NodeId::new(2), NodeId::new(3));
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
