//! TCP links to the other nodes of the cluster, one per pair of nodes.
//!
//! The node with the higher id dials, and redials with exponential backoff. A link is up once both
//! sides have exchanged hellos with matching cluster and node ids. The dialler's hello uses its
//! latest protocol version. The response uses the latest version that both support, and so does the
//! link. A peer older than release 0.3.0 is refused. The two sides then compare their profiles, and
//! announce their addresses for client requests and their node tokens.
//!
//! Over TLS, each side's certificate must name the node id of its hello. A dialler that only prefers
//! TLS dials again in plain TCP if the other side does not answer in TLS.
//!
//! Messages that cannot be sent are dropped, oldest first. The protocol tolerates loss, and fresh
//! messages are worth more than stale ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::node::{LoneEntry, PeerMessage, PeerProtocol, decode_frame, for_frame};
use chronon_core::types::{ClusterId, NodeId};
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Registry, Token};

use super::address_book::AddressBook;
use super::bulk::PeerFrame;
use super::connection::{Connection, ConnectionError, set_user_timeout};
use super::hello::{HelloError, Offer, is_hangup, read_hello, take_frame};
use super::log_limit::LogLimit;
use super::peer_resolver::{PeerResolver, Place};
use super::raft_carrier::{RaftCarrier, RaftPort};
use super::tls::{Layer, NodeTls, Port, TlsFailure, TlsMode};
use chronon_wire::handshake::{Incompatible, NODE_TOKEN, PROBE_VERSION, PROFILE, Profile, write_offer};
use chronon_wire::protocol::{Hello, LISTENING, Listening, MESSAGES, Packer, write_one};
use chronon_wire::status::PeerReport;
use chronon_wire::tls::Identity;

/// All links of a node.
#[derive(Debug)]
pub(crate) struct Peers {
    own: LocalNode,
    links: BTreeMap<NodeId, Link>,
    /// Accepted connections that have not sent a hello yet, oldest first.
    unidentified: Vec<Unidentified>,
    /// Nodes without a configured address for which a warning has been logged.
    unknown_logged: BTreeSet<NodeId>,
    failures: LogLimit,
    /// The nodes whose addresses come from the configuration.
    configured: BTreeSet<NodeId>,
}

/// This node's identity, and the address book for the peers' announcements.
#[derive(Debug)]
pub(crate) struct LocalNode {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// This node's address for client requests.
    pub requests: SocketAddr,
    pub book: AddressBook,
    pub profile: Profile,
    /// The transport that takes Raft messages before the links do.
    pub raft: Option<RaftPort>,
}

#[derive(Debug)]
struct Link {
    place: PeerResolver,
    state: LinkState,
    pause: Duration,
    /// True if the current outage has been logged.
    outage_logged: bool,
    /// The reason for which either side last refused the other, until the link is up.
    refusal: Option<String>,
    /// True if the next dial is without TLS, because the last one found a peer without it.
    falls_back: bool,
    /// True if the other side has closed the link while it was up, until the node is told.
    was_closed: bool,
    messages: VecDeque<PeerMessage>,
    packer: Packer,
}

#[derive(Debug)]
enum LinkState {
    /// Disconnected. `redial` is `None` if the other side dials.
    Down { redial: Option<Instant> },
    /// Waiting for the other side's next frame of the handshake.
    Handshake { connection: Connection, deadline: Instant, awaits: Awaited },
    /// Connected.
    Up { connection: Connection },
}

#[derive(Clone, Copy, Debug)]
enum Awaited {
    Hello,
    Profile(PeerProtocol),
}

#[derive(Debug)]
struct Unidentified {
    connection: Connection,
    deadline: Instant,
}

impl Peers {
    pub(crate) fn new(own: LocalNode, places: &BTreeMap<NodeId, Place>, now: Instant) -> Self {
        let others = places.iter().filter(|(peer, _)| **peer != own.node);
        let links = others.map(|(peer, place)| (*peer, Link::new(place.clone(), own.node > *peer, now)));
        let links = links.collect();
        Self {
            own,
            links,
            unidentified: Vec::new(),
            unknown_logged: BTreeSet::new(),
            failures: LogLimit::default(),
            configured: places.keys().copied().collect(),
        }
    }

    /// Announces `port` to the peers, and offers it every outgoing message.
    pub(crate) fn attach(&mut self, port: RaftPort) {
        self.own.profile.raft_address = Some(port.address.to_string());
        self.own.raft = Some(port);
    }

    pub(crate) fn raft_carrier(&self) -> Option<&dyn RaftCarrier> {
        self.own.raft.as_ref().map(|port| &*port.carrier)
    }

    /// Returns the peers with which the protocols or the TLS settings do not fit, each with the reason.
    pub(crate) fn refusals(&self) -> Vec<(NodeId, String)> {
        self.links.iter().filter_map(|(peer, link)| Some((*peer, link.refusal.clone()?))).collect()
    }

    pub(crate) fn tls(&self) -> Option<&NodeTls> {
        self.own.book.tls()
    }

    /// Returns the peers whose link is up and uses TLS.
    pub(crate) fn linked_over_tls(&self) -> Vec<u64> {
        let is_tls =
            |link: &Link| matches!(&link.state, LinkState::Up { connection } if connection.layer().is_tls());
        self.links.iter().filter(|(_, link)| is_tls(link)).map(|(peer, _)| peer.get()).collect()
    }

    /// Adds a link to a node that has joined the cluster. A configured address takes precedence.
    pub(crate) fn add_peer(&mut self, peer: NodeId, address: &str, now: Instant) {
        if self.links.contains_key(&peer) {
            return;
        }
        match address.parse::<Place>() {
            Ok(place) => {
                tracing::info!(%peer, address, "a node joins");
                let mut link = Link::new(place, self.own.node > peer, now);
                if self.tls().is_some_and(|tls| !tls.names_its_node()) {
                    tracing::error!(%peer, "peer refused: {NO_NODE_CERTIFICATE}");
                    link.refusal = Some(NO_NODE_CERTIFICATE.to_owned());
                }
                self.links.insert(peer, link);
            }
            Err(error) => {
                tracing::warn!(%peer, address, %error, "cannot connect to a joining node: its address is invalid")
            }
        }
    }

    /// Links to the nodes of a placement map, and to no others except the configured ones.
    pub(crate) fn follow(&mut self, nodes: &BTreeMap<NodeId, String>, now: Instant) {
        self.links.retain(|peer, link| {
            let is_listed = nodes
                .get(peer)
                .is_some_and(|address| address.is_empty() || *address == link.place.to_string());
            let stays = is_listed || self.configured.contains(peer);
            if !stays {
                self.own.book.tokens().forget(*peer);
            }
            stays
        });
        let own = self.own.node;
        for (peer, address) in nodes.iter().filter(|(peer, address)| **peer != own && !address.is_empty()) {
            self.add_peer(*peer, address, now);
        }
    }

    /// Returns the address of a peer.
    pub(crate) fn address(&self, peer: NodeId) -> Option<String> {
        self.links.get(&peer).map(|link| link.place.to_string())
    }

    /// Returns the status of each link.
    pub(crate) fn report(&self) -> Vec<PeerReport> {
        let report = |(peer, link): (&NodeId, &Link)| PeerReport {
            node: peer.get(),
            linked: matches!(link.state, LinkState::Up { .. }),
            requests: self.own.book.find(*peer).map(|address| address.to_string()),
        };
        self.links.iter().map(report).collect()
    }

    /// Accepts an incoming peer connection.
    pub(crate) fn accept(
        &mut self,
        stream: TcpStream,
        address: SocketAddr,
        token: Token,
        registry: &Registry,
        now: Instant,
    ) {
        if self.unidentified.len() >= UNIDENTIFIED_MAX {
            // The oldest makes room, so that silent connections cannot keep a real peer out.
            let reason =
                format!("{UNIDENTIFIED_MAX} connections are in their handshake, so the oldest is closed");
            self.failures.warn(CLOSED, self.unidentified.remove(0).connection.address(), &reason);
        }
        let layer = Layer::Undecided { tls: self.tls().cloned(), port: Port::Peers };
        match set_user_timeout(&stream)
            .and_then(|()| Connection::accepted(stream, layer, address, token, registry))
        {
            Ok(connection) => self.unidentified.push(Unidentified { connection, deadline: now + HELLO_WAIT }),
            Err(error) => tracing::warn!(%address, %error, "cannot set up an accepted peer connection"),
        }
    }

    /// Passes a readiness event on. Returns false if its token belongs to no peer connection.
    pub(crate) fn ready(&mut self, event: &Event) -> bool {
        let linked = self.links.values_mut().filter_map(Link::connection);
        let all = linked.chain(self.unidentified.iter_mut().map(|pending| &mut pending.connection));
        for connection in all {
            if connection.token() == event.token() {
                connection.ready(event);
                return true;
            }
        }
        false
    }

    /// Starts the dials that are due, and closes connections whose hello has timed out.
    pub(crate) fn tend(&mut self, registry: &Registry, new_token: &mut impl FnMut() -> Token, now: Instant) {
        for (peer, link) in &mut self.links {
            match &link.state {
                LinkState::Down { redial: Some(due) } if *due <= now => {
                    link.dial(&self.own, *peer, new_token(), registry, now);
                }
                // The pause lets the other side dial first, because two dials at once close each other.
                LinkState::Down { redial: None } if self.own.book.may_have_moved => {
                    link.state = LinkState::Down { redial: Some(now + 2 * PAUSE_MAX) };
                }
                LinkState::Handshake { deadline, .. } if *deadline <= now => {
                    link.lost(*peer, &self.own, &"the handshake timed out", now);
                }
                LinkState::Up { connection } if connection.layer().is_outdated(self.own.book.tls()) => {
                    link.lost(
                        *peer,
                        &self.own,
                        &"an authority was removed, so the peer is verified again",
                        now,
                    );
                }
                LinkState::Down { .. } | LinkState::Handshake { .. } | LinkState::Up { .. } => {}
            }
        }
        self.unidentified.retain(|pending| {
            let patient = pending.deadline > now;
            if !patient {
                self.failures.warn(CLOSED, pending.connection.address(), "the handshake timed out");
            }
            patient
        });
    }

    /// Returns the time at which [`Peers::tend`] must be called next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let links = self.links.values().filter_map(|link| match &link.state {
            LinkState::Down { redial } => *redial,
            LinkState::Handshake { deadline, .. } => Some(*deadline),
            LinkState::Up { .. } => None,
        });
        links.chain(self.unidentified.iter().map(|pending| pending.deadline)).min()
    }

    /// Returns true if a connection has unread input.
    pub(crate) fn is_readable(&self) -> bool {
        let linked = self.links.values().any(|link| match &link.state {
            LinkState::Down { .. } => false,
            LinkState::Handshake { connection, .. } | LinkState::Up { connection } => {
                connection.is_readable()
            }
        });
        linked || self.unidentified.iter().any(|pending| pending.connection.is_readable())
    }

    /// Reads all links and appends the received messages.
    pub(crate) fn receive(
        &mut self,
        scratch: &mut [u8],
        messages: &mut Vec<(NodeId, PeerMessage)>,
        now: Instant,
    ) {
        if let Some(port) = &self.own.raft {
            port.inbox.receive(messages);
        }
        self.identify(scratch, now);
        for (peer, link) in &mut self.links {
            if let Err(error) = link.receive(&self.own, *peer, scratch, messages, now) {
                link.fail(*peer, &self.own, &error, now);
            }
        }
    }

    /// Queues a message. It is dropped if the link is down, which the protocol tolerates.
    pub(crate) fn send(&mut self, to: NodeId, message: PeerMessage) {
        let left = match self.raft_carrier() {
            Some(carrier) => carrier.carry(to, message),
            None => Some(message),
        };
        let Some(message) = left else { return };
        let Some(link) = self.links.get_mut(&to) else {
            if self.unknown_logged.insert(to) {
                tracing::warn!(peer = %to, "no address is configured for this peer; add it to the key `peers`");
            }
            return;
        };
        if !matches!(link.state, LinkState::Up { .. }) {
            return;
        }
        if link.messages.len() >= MESSAGES_MAX {
            link.messages.pop_front();
            tracing::debug!(peer = %to, "peer link is congested: its oldest message was dropped");
        }
        link.messages.push_back(message);
    }

    /// Writes the queued messages, with one write per link.
    pub(crate) fn flush(&mut self, now: Instant) {
        for (peer, link) in &mut self.links {
            if let Err(error) = link.flush() {
                link.lost(*peer, &self.own, &error, now);
            }
        }
    }

    /// Returns the peers that have closed or reset their link since the last call.
    pub(crate) fn take_closed(&mut self) -> impl Iterator<Item = NodeId> {
        self.links.iter_mut().filter_map(|(peer, link)| std::mem::take(&mut link.was_closed).then_some(*peer))
    }

    /// Reads the unidentified connections, and promotes each with a valid hello to a link.
    fn identify(&mut self, scratch: &mut [u8], now: Instant) {
        let mut index = 0;
        while let Some(pending) = self.unidentified.get_mut(index) {
            let hello = read_hello(&mut pending.connection, scratch);
            if matches!(hello, Ok(None)) {
                index += 1;
                continue;
            }
            let mut connection = self.unidentified.remove(index).connection;
            let address = connection.address();
            match hello.map_err(HelloError::from).and_then(|hello| self.check_hello(hello, &mut connection)) {
                Ok(offer) => self.adopt(offer, connection, now),
                Err(error @ HelloError::Unknown { found }) if !self.unknown_logged.insert(found) => {
                    tracing::debug!(%address, "peer connection closed: {error}");
                }
                Err(HelloError::Connection(ConnectionError::Tls(failure))) => {
                    self.failures.warn(CLOSED, address, &failure.to_string());
                }
                Err(error) => tracing::warn!(%address, "peer connection closed: {error}"),
            }
        }
    }

    /// Validates and answers a hello.
    fn check_hello(&self, offer: Option<Offer>, connection: &mut Connection) -> Result<Offer, HelloError> {
        let offer = offer.ok_or(ConnectionError::Closed)?;
        let Hello { cluster, from, to } = offer.hello;
        if let Some(holder) = connection.layer().identity().filter(|holder| **holder != Identity::Node(from))
        {
            let reason = format!(
                "the dialling side claims to be node {from}, but its certificate belongs to {holder}; check its \
                 keys `node` and `node_certificate`"
            );
            return Err(connection.refuse(TlsFailure::Refusal(reason)).into());
        }
        // A node that has not been added yet gets no response, so its redials back off.
        let own = &self.own;
        if cluster == own.cluster && to == own.node && !self.links.contains_key(&from) {
            return Err(HelloError::Unknown { found: from });
        }
        let answer = Hello { cluster: own.cluster, from: own.node, to: from };
        // A probe waits for the answer. Release 0.1.0 would take it for a link, and redial without backing off.
        if offer.version >= PROBE_VERSION {
            let version = offer.version.min(PeerProtocol::NEWEST.number());
            write_offer(version, &answer, &mut connection.outgoing);
        }
        connection.flush()?;
        if cluster != own.cluster {
            return Err(HelloError::Cluster { found: cluster.get(), own: own.cluster.get() });
        }
        if to != own.node {
            return Err(HelloError::Address { wanted: to, own: own.node });
        }
        Ok(offer)
    }

    /// Replaces the peer's old connection, if any. A peer dials only after it has abandoned the old
    /// one.
    fn adopt(&mut self, offer: Offer, connection: Connection, now: Instant) {
        let peer = offer.hello.from;
        if let Some(link) = self.links.get_mut(&peer)
            && let Err(error) = link.greeted(&self.own, offer, connection, now)
        {
            link.fail(peer, &self.own, &error, now);
        }
    }
}

impl LocalNode {
    fn set_raft_address(&self, peer: NodeId, address: Option<Place>) {
        if let Some(port) = &self.raft {
            port.carrier.set_peer(peer, address);
        }
    }
}

impl Link {
    /// Creates a link to the peer at `place`. `dials` is true if this node initiates the
    /// connection.
    fn new(place: Place, dials: bool, now: Instant) -> Self {
        Self {
            place: PeerResolver::new(place),
            state: LinkState::Down { redial: dials.then_some(now) },
            pause: PAUSE_MIN,
            outage_logged: false,
            refusal: None,
            falls_back: false,
            was_closed: false,
            messages: VecDeque::new(),
            packer: Packer::new(PeerProtocol::FRAME_VERSION, MESSAGES),
        }
    }

    fn connection(&mut self) -> Option<&mut Connection> {
        match &mut self.state {
            LinkState::Down { .. } => None,
            LinkState::Handshake { connection, .. } | LinkState::Up { connection } => Some(connection),
        }
    }

    /// Continues the handshake after the hellos, unless the peer is too old.
    fn greeted(
        &mut self,
        own: &LocalNode,
        offer: Offer,
        mut connection: Connection,
        now: Instant,
    ) -> Result<(), HelloError> {
        let Some(protocol) = PeerProtocol::shared(offer.version) else {
            let error = Incompatible::TooOld { peer: offer.hello.from, version: offer.version };
            // Release 0.2.0 logs the reason, so the operator finds it on either node.
            connection.refuse(TlsFailure::Refusal(error.to_string()));
            return Err(error.into());
        };
        // Sent at once, so that a refused peer learns the reason too.
        write_one(PeerProtocol::FRAME_VERSION, PROFILE, &own.profile, &mut connection.outgoing);
        connection.flush()?;
        let awaits = Awaited::Profile(protocol);
        self.state = LinkState::Handshake { connection, deadline: now + HELLO_WAIT, awaits };
        Ok(())
    }

    fn up(&mut self, own: &LocalNode, peer: NodeId, protocol: PeerProtocol, mut connection: Connection) {
        let address = connection.address();
        let tls = connection.layer().is_tls();
        tracing::info!(%peer, %address, protocol = protocol.number(), tls, "peer link is up");
        let version = PeerProtocol::FRAME_VERSION;
        self.packer = Packer::new(version, MESSAGES);
        self.messages.clear();
        self.pause = PAUSE_MIN;
        self.outage_logged = false;
        self.refusal = None;
        write_one(version, LISTENING, &Listening::at(own.requests), &mut connection.outgoing);
        if let Some(token) = own.book.tokens().of(own.node) {
            write_one(version, NODE_TOKEN, &token, &mut connection.outgoing);
        }
        self.state = LinkState::Up { connection };
    }

    fn dial(&mut self, own: &LocalNode, peer: NodeId, token: Token, registry: &Registry, now: Instant) {
        let address =
            self.place.address().ok_or_else(|| io::Error::other("its host name has not been resolved yet"));
        let falls_back = std::mem::take(&mut self.falls_back);
        let layer = match own.book.tls() {
            Some(tls) if !falls_back => Layer::dialling(tls, peer).map_err(io::Error::other),
            Some(_) | None => Ok(Layer::Plain),
        };
        match address.and_then(|address| Connection::dial(address, layer?, token, registry)) {
            Ok(mut connection) => {
                let hello = Hello { cluster: own.cluster, from: own.node, to: peer };
                write_offer(PeerProtocol::NEWEST.number(), &hello, &mut connection.outgoing);
                self.state =
                    LinkState::Handshake { connection, deadline: now + HELLO_WAIT, awaits: Awaited::Hello };
            }
            Err(error) => self.lost(peer, own, &error, now),
        }
    }

    /// Like [`Link::lost`]. A new reason to refuse the peer is logged even during an outage.
    fn fail(&mut self, peer: NodeId, own: &LocalNode, error: &HelloError, now: Instant) {
        let may_fall_back = own.book.tls().is_some_and(|tls| tls.mode() != TlsMode::Require);
        if may_fall_back && error.shows_no_tls() && matches!(self.state, LinkState::Handshake { .. }) {
            tracing::debug!(%peer, "the peer does not answer in TLS, so it is dialled in plain TCP");
            self.falls_back = true;
            self.state = LinkState::Down { redial: Some(now) };
            return;
        }
        let reason = error.to_string();
        if error.is_refusal() && self.refusal.as_ref() != Some(&reason) {
            tracing::error!(%peer, address = %self.place, "peer refused: {reason}");
            self.refusal = Some(reason);
            self.outage_logged = true;
        }
        self.lost(peer, own, error, now);
    }

    /// Closes a failed connection, and schedules a redial if this node is the dialler.
    fn lost(&mut self, peer: NodeId, own: &LocalNode, error: &dyn std::fmt::Display, now: Instant) {
        if self.outage_logged {
            tracing::debug!(%peer, address = %self.place, "peer link is still down: {error}");
        } else {
            tracing::warn!(%peer, address = %self.place, "peer link is down: {error}");
            self.outage_logged = true;
        }
        own.set_raft_address(peer, None);
        own.book.tokens().forget(peer);
        self.state = LinkState::Down { redial: (own.node > peer).then_some(now + self.pause) };
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.messages.clear();
    }

    /// Handles the frames of the handshake that have arrived.
    fn shake_hands(
        &mut self,
        own: &LocalNode,
        peer: NodeId,
        scratch: &mut [u8],
        now: Instant,
    ) -> Result<(), HelloError> {
        if let LinkState::Handshake { connection, awaits: Awaited::Hello, .. } = &mut self.state {
            let read = read_hello(connection, scratch).map_err(|error| match error {
                _ if connection.layer().is_dialling() && is_hangup(&error) => HelloError::NoHandshake,
                _ => error.into(),
            });
            let Some(offer) = read? else { return Ok(()) };
            let hello = offer.hello;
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
            if let LinkState::Handshake { connection, .. } = std::mem::replace(&mut self.state, down) {
                self.greeted(own, offer, connection, now)?;
            }
        }
        if let LinkState::Handshake { ref mut connection, awaits: Awaited::Profile(protocol), .. } =
            self.state
        {
            let received = connection.receive(scratch);
            let Some(profile) = take_frame::<Profile>(connection, PROFILE)? else { return Ok(received?) };
            own.profile.check(peer, &profile)?;
            let announced = profile.raft_address.map(|address| address.parse()).transpose()?;
            own.set_raft_address(peer, announced.map(|address| self.place.complete(address)));
            let down = LinkState::Down { redial: None };
            if let LinkState::Handshake { connection, .. } = std::mem::replace(&mut self.state, down) {
                self.up(own, peer, protocol, connection);
            }
        }
        Ok(())
    }

    fn receive(
        &mut self,
        own: &LocalNode,
        peer: NodeId,
        scratch: &mut [u8],
        messages: &mut Vec<(NodeId, PeerMessage)>,
        now: Instant,
    ) -> Result<(), HelloError> {
        self.shake_hands(own, peer, scratch, now)?;
        let LinkState::Up { connection } = &mut self.state else { return Ok(()) };
        let peer_ip = connection.address().ip();
        let received = connection.receive_frames(scratch, |PeerFrame { frame, lone_entry }| {
            match frame.kind {
                MESSAGES => match lone_entry.and_then(|entry| entry.into_message(&frame.body)) {
                    Some(message) => messages.push((peer, message)),
                    None => {
                        messages.extend(decode_frame(&frame.body)?.into_iter().map(|message| (peer, message)))
                    }
                },
                LISTENING => {
                    let listening: Listening = codec::decode(&frame.body)?;
                    own.book.note(peer, listening.address(), peer_ip);
                }
                NODE_TOKEN
                    if codec::decode::<String>(&frame.body)
                        .is_ok_and(|token| own.book.tokens().note(peer, &token)) => {}
                kind => return Err(ConnectionError::Kind { kind }),
            }
            Ok(())
        });
        let received =
            if connection.has_ended() { received.and(Err(ConnectionError::Closed)) } else { received };
        Ok(received.inspect_err(|error| self.was_closed |= is_close(error))?)
    }

    fn flush(&mut self) -> Result<(), ConnectionError> {
        let messages = &mut self.messages;
        let packer = &mut self.packer;
        match &mut self.state {
            LinkState::Down { .. } => Ok(()),
            LinkState::Handshake { connection, .. } => connection.flush(),
            LinkState::Up { connection } => {
                while connection.backlog() + packer.bytes() < OUTGOING_BYTES_MAX {
                    let Some(message) = messages.pop_front() else { break };
                    let push = if LoneEntry::is_in(&message) { Packer::push_alone } else { Packer::push };
                    if !push(packer, &for_frame(message), &mut connection.outgoing) {
                        tracing::error!(
                            "a message to a peer exceeds the maximum frame size and was dropped, so the \
                             peer will not receive it"
                        );
                    }
                }
                packer.finish(&mut connection.outgoing);
                connection.flush().inspect_err(|error| self.was_closed |= is_close(error))
            }
        }
    }
}

/// Returns true if a read or a write failed because the other side closed or reset the connection.
fn is_close(error: &ConnectionError) -> bool {
    is_hangup(error)
        || matches!(error, ConnectionError::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
}

const NO_NODE_CERTIFICATE: &str = "this node requires TLS because of `grpc_client_ca`, but has no certificate for \
    peer links; set `node_certificate`, `node_key` and `node_ca` from `chronon tls init` with node_tls = \
    \"prefer\" until all nodes have them, or set node_tls = \"off\"";
const CLOSED: &str = "peer connection closed";
/// Maximum number of messages queued for a congested link.
const MESSAGES_MAX: usize = 4096;
/// Encoded bytes queued for a link, beyond which messages wait unencoded.
const OUTGOING_BYTES_MAX: usize = 8 << 20;
/// Maximum number of connections that have not sent a hello.
const UNIDENTIFIED_MAX: usize = 64;
/// The timeout for a hello, including a TLS handshake before it.
const HELLO_WAIT: Duration = Duration::from_secs(3);
/// The first redial delay. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
