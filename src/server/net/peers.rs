//! Links to the other nodes of the cluster, one a pair.
//!
//! The node with the higher id dials, again and again with a growing pause; the other waits to be dialled. A link is
//! up once both sides have said hello and found each other in the right cluster. A hello comes in the latest version that its sender
//! speaks, and is answered in the latest that both do: in that one they go on. Each then says where it listens for requests. What cannot be
//! sent is dropped, the oldest first: the protocol repairs losses, and a stale message is worth less than a fresh one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::codec::frame::ProtocolVersion;
use chronon_core::node::Message;
use chronon_core::node::versions::{Worded, read_messages};
use chronon_core::types::{ClusterId, NodeId};
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Registry, Token};

use super::address_book::AddressBook;
use super::connection::{Connection, ConnectionError, end_when_cut};
use super::peer_resolver::{PeerResolver, Place};
use chronon_wire::protocol::{HELLO, Hello, LISTENING, Listening, MESSAGES, Packer, write_one};
use chronon_wire::status::PeerReport;

/// All links of a node.
#[derive(Debug)]
pub(crate) struct Peers {
    own: Own,
    links: BTreeMap<NodeId, Link>,
    /// Connections that have not said hello yet.
    strangers: Vec<Stranger>,
    /// Nodes without an address that the operator was told of.
    unknown_told: BTreeSet<NodeId>,
}

/// What this node says of itself, and where it notes what the others say.
#[derive(Debug)]
pub(crate) struct Own {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Where it listens for requests.
    pub requests: SocketAddr,
    pub book: AddressBook,
}

#[derive(Debug)]
struct Link {
    place: PeerResolver,
    state: LinkState,
    pause: Duration,
    /// Whether the present outage was told to the operator.
    outage_told: bool,
    messages: VecDeque<Message>,
    packer: Packer,
}

#[derive(Debug)]
enum LinkState {
    /// No connection. `redial` is `None` when it is the other side that dials.
    Down { redial: Option<Instant> },
    /// Dialled; the other side has not said hello yet.
    Dialling { connection: Connection, give_up: Instant },
    /// Both have said hello, and speak in this version.
    Up { version: ProtocolVersion, connection: Connection },
}

#[derive(Debug)]
struct Stranger {
    connection: Connection,
    give_up: Instant,
}

/// Why a hello was not accepted.
#[derive(Debug, thiserror::Error)]
enum HelloError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error("it belongs to cluster {found:032x}, this node to {own:032x}")]
    Cluster { found: u128, own: u128 },
    #[error("it is node {found}; node {expected} was expected there")]
    Node { found: NodeId, expected: NodeId },
    #[error("it looks for node {wanted}; this is node {own}")]
    Address { wanted: NodeId, own: NodeId },
    #[error("node {found} is not among the peers of this node's configuration")]
    Unknown { found: NodeId },
}

impl Peers {
    pub(crate) fn new(own: Own, places: &BTreeMap<NodeId, Place>, now: Instant) -> Self {
        let others = places.iter().filter(|(peer, _)| **peer != own.node);
        let links = others.map(|(peer, place)| (*peer, Link::new(place.clone(), own.node > *peer, now)));
        let links = links.collect();
        let (strangers, unknown_told) = Default::default();
        Self { own, links, strangers, unknown_told }
    }

    /// A node that came later than this one's configuration. What the configuration says of it holds.
    pub(crate) fn meet(&mut self, peer: NodeId, address: &str, now: Instant) {
        if self.links.contains_key(&peer) {
            return;
        }
        match address.parse::<Place>() {
            Ok(place) => {
                tracing::info!(%peer, address, "a node joins");
                self.links.insert(peer, Link::new(place, self.own.node > peer, now));
            }
            Err(error) => tracing::warn!(%peer, address, %error, "a node joins that cannot be found there"),
        }
    }

    /// How each peer is linked.
    pub(crate) fn report(&self) -> Vec<PeerReport> {
        let report = |(peer, link): (&NodeId, &Link)| PeerReport {
            node: peer.get(),
            linked: matches!(link.state, LinkState::Up { .. }),
            requests: self.own.book.find(*peer).map(|address| address.to_string()),
        };
        self.links.iter().map(report).collect()
    }

    /// Takes a connection that somebody opened to this node.
    pub(crate) fn accept(
        &mut self,
        stream: TcpStream,
        address: SocketAddr,
        token: Token,
        registry: &Registry,
        now: Instant,
    ) {
        if self.strangers.len() >= STRANGERS_MAX {
            tracing::warn!(%address, "peer connection refused: {STRANGERS_MAX} others have not said hello yet");
            return;
        }
        match end_when_cut(&stream).and_then(|()| Connection::accepted(stream, address, token, registry)) {
            Ok(connection) => self.strangers.push(Stranger { connection, give_up: now + HELLO_WAIT }),
            Err(error) => tracing::warn!(%address, %error, "peer connection lost as it was accepted"),
        }
    }

    /// Passes a readiness event on; false when the token is none of ours.
    pub(crate) fn ready(&mut self, event: &Event) -> bool {
        let linked = self.links.values_mut().filter_map(Link::connection);
        let all = linked.chain(self.strangers.iter_mut().map(|stranger| &mut stranger.connection));
        for connection in all {
            if connection.token() == event.token() {
                connection.ready(event);
                return true;
            }
        }
        false
    }

    /// Dials who is due, gives up on who keeps silent.
    pub(crate) fn tend(&mut self, registry: &Registry, new_token: &mut impl FnMut() -> Token, now: Instant) {
        let (cluster, from) = (self.own.cluster, self.own.node);
        for (peer, link) in &mut self.links {
            match &link.state {
                LinkState::Down { redial: Some(due) } if *due <= now => {
                    link.dial(Hello { cluster, from, to: *peer }, new_token(), registry, now);
                }
                LinkState::Dialling { give_up, .. } if *give_up <= now => {
                    link.lost(*peer, self.own.node, &"no hello came back in time", now);
                }
                LinkState::Down { .. } | LinkState::Dialling { .. } | LinkState::Up { .. } => {}
            }
        }
        self.strangers.retain(|stranger| {
            let patient = stranger.give_up > now;
            if !patient {
                let address = stranger.connection.address();
                tracing::warn!(%address, "peer connection closed: it did not say hello in time");
            }
            patient
        });
    }

    /// When [`Peers::tend`] has something to do again.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let links = self.links.values().filter_map(|link| match &link.state {
            LinkState::Down { redial } => *redial,
            LinkState::Dialling { give_up, .. } => Some(*give_up),
            LinkState::Up { .. } => None,
        });
        links.chain(self.strangers.iter().map(|stranger| stranger.give_up)).min()
    }

    /// Whether a connection has more to be read.
    pub(crate) fn is_readable(&self) -> bool {
        let linked = self.links.values().any(|link| match &link.state {
            LinkState::Down { .. } => false,
            LinkState::Dialling { connection, .. } | LinkState::Up { connection, .. } => {
                connection.is_readable()
            }
        });
        linked || self.strangers.iter().any(|stranger| stranger.connection.is_readable())
    }

    /// Reads all links and appends what the peers said.
    pub(crate) fn receive(
        &mut self,
        scratch: &mut [u8],
        messages: &mut Vec<(NodeId, Message)>,
        now: Instant,
    ) {
        self.welcome(scratch);
        for (peer, link) in &mut self.links {
            if let Err(error) = link.receive(&self.own, *peer, scratch, messages) {
                link.lost(*peer, self.own.node, &error, now);
            }
        }
    }

    /// Queues a message; without a link it is lost, as the protocol allows.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let Some(link) = self.links.get_mut(&to) else {
            if self.unknown_told.insert(to) {
                tracing::warn!(peer = %to, "a peer of this node is missing in its configuration: key `peers`");
            }
            return;
        };
        if !matches!(link.state, LinkState::Up { .. }) {
            return;
        }
        if link.messages.len() >= MESSAGES_MAX {
            link.messages.pop_front();
            tracing::debug!(peer = %to, "peer link is clogged: its oldest message was dropped");
        }
        link.messages.push_back(message);
    }

    /// Writes what is queued, one write a link.
    pub(crate) fn flush(&mut self, now: Instant) {
        for (peer, link) in &mut self.links {
            if let Err(error) = link.flush() {
                link.lost(*peer, self.own.node, &error, now);
            }
        }
    }

    /// Reads the strangers; who says a good hello becomes a link.
    fn welcome(&mut self, scratch: &mut [u8]) {
        let mut index = 0;
        while let Some(stranger) = self.strangers.get_mut(index) {
            let hello = read_hello(&mut stranger.connection, scratch);
            if matches!(hello, Ok(None)) {
                index += 1;
                continue;
            }
            let mut connection = self.strangers.swap_remove(index).connection;
            let address = connection.address();
            match hello.map_err(HelloError::from).and_then(|hello| self.check_hello(hello, &mut connection)) {
                Ok((peer, version)) => self.link_up(peer, version, connection),
                Err(error @ HelloError::Unknown { found }) if !self.unknown_told.insert(found) => {
                    tracing::debug!(%address, "peer connection closed: {error}");
                }
                Err(error) => tracing::warn!(%address, "peer connection closed: {error}"),
            }
        }
    }

    /// Answers a hello, and tells whose it is and in which version both go on.
    fn check_hello(
        &self,
        hello: Option<(ProtocolVersion, Hello)>,
        connection: &mut Connection,
    ) -> Result<(NodeId, ProtocolVersion), HelloError> {
        let Some((version, Hello { cluster, from, to })) = hello else {
            return Err(ConnectionError::Closed.into());
        };
        // Who waits to be added hears nothing, and asks more and more seldom.
        let own = &self.own;
        if cluster == own.cluster && to == own.node && !self.links.contains_key(&from) {
            return Err(HelloError::Unknown { found: from });
        }
        let answer = Hello { cluster: own.cluster, from: own.node, to: from };
        write_one(version, HELLO, &answer, &mut connection.outgoing);
        connection.flush()?;
        if cluster != own.cluster {
            return Err(HelloError::Cluster { found: cluster.get(), own: own.cluster.get() });
        }
        if to != own.node {
            return Err(HelloError::Address { wanted: to, own: own.node });
        }
        Ok((from, version))
    }

    /// A new connection of a peer takes the place of the old one: the peer would not dial while it believes in that.
    fn link_up(&mut self, peer: NodeId, version: ProtocolVersion, connection: Connection) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.up(&self.own, peer, version, connection);
        }
    }
}

impl Link {
    /// To a peer at `place`, whom this node dials, or waits for.
    fn new(place: Place, dials: bool, now: Instant) -> Self {
        Self {
            place: PeerResolver::new(place),
            state: LinkState::Down { redial: dials.then_some(now) },
            pause: PAUSE_MIN,
            outage_told: false,
            messages: VecDeque::new(),
            packer: Packer::new(ProtocolVersion::LATEST, MESSAGES),
        }
    }

    fn connection(&mut self) -> Option<&mut Connection> {
        match &mut self.state {
            LinkState::Down { .. } => None,
            LinkState::Dialling { connection, .. } | LinkState::Up { connection, .. } => Some(connection),
        }
    }

    fn up(&mut self, own: &Own, peer: NodeId, version: ProtocolVersion, mut connection: Connection) {
        let (address, protocol) = (connection.address(), version.number());
        tracing::info!(%peer, %address, protocol, "peer link is up");
        self.packer = Packer::new(version, MESSAGES);
        self.messages.clear();
        self.pause = PAUSE_MIN;
        self.outage_told = false;
        if version >= ProtocolVersion::V3 {
            write_one(version, LISTENING, &Listening::at(own.requests), &mut connection.outgoing);
        }
        self.state = LinkState::Up { version, connection };
    }

    fn dial(&mut self, hello: Hello, token: Token, registry: &Registry, now: Instant) {
        let address = self.place.address().ok_or_else(|| io::Error::other("its name has no address yet"));
        match address.and_then(|address| Connection::dial(address, token, registry)) {
            Ok(mut connection) => {
                write_one(ProtocolVersion::LATEST, HELLO, &hello, &mut connection.outgoing);
                self.state = LinkState::Dialling { connection, give_up: now + HELLO_WAIT };
            }
            Err(error) => self.lost(hello.to, hello.from, &error, now),
        }
    }

    /// The connection is of no use any more: closes it, and plans the next one where it is ours to dial.
    fn lost(&mut self, peer: NodeId, node: NodeId, error: &dyn std::fmt::Display, now: Instant) {
        if self.outage_told {
            tracing::debug!(%peer, address = %self.place, "peer link is still down: {error}");
        } else {
            tracing::warn!(%peer, address = %self.place, "peer link is down: {error}");
            self.outage_told = true;
        }
        self.state = LinkState::Down { redial: (node > peer).then_some(now + self.pause) };
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.messages.clear();
    }

    fn receive(
        &mut self,
        own: &Own,
        peer: NodeId,
        scratch: &mut [u8],
        messages: &mut Vec<(NodeId, Message)>,
    ) -> Result<(), HelloError> {
        if let LinkState::Dialling { connection, .. } = &mut self.state {
            let Some((version, hello)) = read_hello(connection, scratch)? else { return Ok(()) };
            if hello.cluster != own.cluster {
                return Err(HelloError::Cluster { found: hello.cluster.get(), own: own.cluster.get() });
            }
            if hello.from != peer {
                return Err(HelloError::Node { found: hello.from, expected: peer });
            }
            if hello.to != own.node {
                return Err(HelloError::Address { wanted: hello.to, own: own.node });
            }
            let down = LinkState::Down { redial: None };
            if let LinkState::Dialling { connection, .. } = std::mem::replace(&mut self.state, down) {
                self.up(own, peer, version, connection);
            }
        }
        let LinkState::Up { connection, .. } = &mut self.state else { return Ok(()) };
        let received = connection.receive(scratch);
        while let Some(frame) = connection.next_frame()? {
            match frame.kind {
                MESSAGES => {
                    let said = read_messages(frame.version, &frame.body).map_err(ConnectionError::from)?;
                    messages.extend(said.into_iter().map(|message| (peer, message)));
                }
                LISTENING => {
                    let said: Listening = codec::decode(&frame.body).map_err(ConnectionError::from)?;
                    own.book.note(peer, said.address(), connection.address().ip());
                }
                kind => return Err(ConnectionError::Kind { kind }.into()),
            }
        }
        Ok(received?)
    }

    fn flush(&mut self) -> Result<(), ConnectionError> {
        let (messages, packer) = (&mut self.messages, &mut self.packer);
        match &mut self.state {
            LinkState::Down { .. } => Ok(()),
            LinkState::Dialling { connection, .. } => connection.flush(),
            LinkState::Up { version, connection } => {
                while connection.backlog() + packer.bytes() < OUTGOING_BYTES_MAX {
                    let Some(message) = messages.pop_front() else { break };
                    if !message.is_known_to(*version) {
                        continue;
                    }
                    if !packer.push(&Worded(*version, &message), &mut connection.outgoing) {
                        tracing::error!("a message longer than any frame was dropped");
                    }
                }
                packer.finish(&mut connection.outgoing);
                connection.flush()
            }
        }
    }
}

/// The hello of a new connection, once it has arrived.
fn read_hello(
    connection: &mut Connection,
    scratch: &mut [u8],
) -> Result<Option<(ProtocolVersion, Hello)>, ConnectionError> {
    let received = connection.receive(scratch);
    let Some(frame) = connection.timeless_frame()? else { return received.map(|()| None) };
    if frame.kind != HELLO {
        return Err(ConnectionError::Kind { kind: frame.kind });
    }
    Ok(Some((frame.version, codec::decode(&frame.body)?)))
}

/// Messages that wait for a clogged link.
const MESSAGES_MAX: usize = 4096;
/// Encoded bytes that wait for a clogged link before messages wait unencoded.
const OUTGOING_BYTES_MAX: usize = 8 << 20;
/// Connections that may be silent at once.
const STRANGERS_MAX: usize = 64;
/// How long a connection may take until its hello.
const HELLO_WAIT: Duration = Duration::from_secs(3);
/// Pause before the first redial, doubled up to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
