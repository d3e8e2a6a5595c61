//! Serves the native-protocol connections of clients: reads requests and writes replies.
//!
//! A connection is closed if it sends a malformed frame or does not read its replies. A slow reader
//! is not read from until it has caught up, which bounds the buffers.
//!
//! Idle connections time out, and on a full port the longest-idle one makes room for a new one.
//! Clients resend a request over a new connection, so neither loses anything.

mod standing;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_core::codec::frame::Frame;
use chronon_core::codec::wire::Decode;
use chronon_core::codec::{self, CodecError};
use chronon_core::engine::LookupResult;
use chronon_core::node::{AdminRequest, Query, QueryAnswer, Reply, Request, Route, Work};
use chronon_core::types::Epoch;
use chronon_wire::tls::Identity;
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Registry, Token};

use self::standing::Standing;
use super::connection::{Connection, ConnectionError};
use super::gate::Gate;
use super::handshakes::Handshakes;
use super::idle::{Usage, longest_idle};
use super::listening::is_warning_due;
use super::log_limit::LogLimit;
use super::rights::Verdicts;
use super::tls::{Layer, NodeTls, Port, TlsMode};
use chronon_wire::protocol::{
    ANSWERS, AUTHORITY, Answered, CLIENTS, CREDENTIAL, FOUND, GREETING, Greeting, LOOK_UP, LookUp, ORDER,
    ORDER_IN_EPOCH, Packer, QUERIES, REPLIES, REQUESTS, STATUS_ANSWER, STATUS_QUESTION, WORK, WORKED, Worked,
    write_one,
};

/// All clients of a node.
#[derive(Debug)]
pub(crate) struct Clients {
    greeting: Greeting,
    /// The connection limit.
    max: usize,
    clients: BTreeMap<Token, Client>,
    tls: Option<NodeTls>,
    /// The connections that are not admitted yet. Without TLS there are none.
    handshakes: Handshakes,
    /// The time of the next search for idle connections.
    sweep_due: Instant,
    /// The time of the last warning that the port is full.
    warned: Option<Instant>,
    failures: LogLimit,
}

/// A decoded client request.
#[derive(Debug)]
pub(crate) enum ClientRequest {
    Request { route: Route, request: Request },
    Query { route: Route, query: Query },
    Status { route: Route, with_consensus: bool },
    LookUp { route: Route, look_up: LookUp },
    Order { route: Route, order: AdminRequest, epoch: Option<Epoch> },
    Work { route: Route, work: Work },
}

#[derive(Debug)]
struct Client {
    connection: Connection,
    standing: Standing,
    replies: Packer,
    answers: Packer,
    usage: Usage,
    /// Answers that were queued since `usage` was updated.
    answered: usize,
    /// True if the last round left received frames for the next.
    has_frames: bool,
    /// True if an answer was dropped because the backlog was full.
    is_overrun: bool,
    /// True once it has sent a query. `client::Reader` sends those, and does not reconnect.
    is_reader: bool,
    /// True once it has asked for the authority, which a connection may do once.
    has_authority: bool,
}

impl Clients {
    /// With TLS, up to a quarter of the `max` connections is set aside for handshakes.
    pub(crate) fn new(greeting: Greeting, max: usize, tls: Option<NodeTls>) -> Self {
        let handshakes_max = if tls.is_some() { (max / 4).clamp(1, HANDSHAKES_MAX) } else { 0 };
        let admits_plain = tls.as_ref().is_none_or(|tls| tls.mode() != TlsMode::Require);
        Self {
            greeting,
            max: max.saturating_sub(handshakes_max),
            clients: BTreeMap::new(),
            tls,
            handshakes: Handshakes::new(handshakes_max, !admits_plain),
            sweep_due: Instant::now(),
            warned: None,
            failures: LogLimit::default(),
        }
    }

    /// Accepts a connection. Without TLS it is admitted at once.
    pub(crate) fn accept(
        &mut self,
        stream: TcpStream,
        address: SocketAddr,
        token: Token,
        registry: &Registry,
    ) {
        let layer = Layer::Undecided { tls: self.tls.clone(), port: Port::Requests };
        match Connection::accepted(stream, layer, address, token, registry) {
            Ok(connection) if self.tls.is_some() => self.handshakes.add(connection, Instant::now()),
            Ok(connection) => self.admit(connection, None),
            Err(error) => tracing::warn!(%address, %error, "cannot set up an accepted client connection"),
        }
    }

    /// Starts serving a connection, and sends it the node's greeting.
    fn admit(&mut self, mut connection: Connection, verdicts: Option<Box<dyn Verdicts>>) {
        let address = connection.address();
        if !self.make_room() {
            tracing::warn!(%address, "client refused: the limit of {} connections is reached, and none is idle", self.max);
            return;
        }
        if let Some(holder) = connection.layer().identity() {
            tracing::debug!(%address, %holder, "client admitted");
        }
        write_one(CLIENTS, GREETING, &self.greeting, &mut connection.outgoing);
        self.clients.insert(connection.token(), Client::new(connection, verdicts, Instant::now()));
    }

    /// Evicts a connection if the port is full. Returns false if all are busy.
    fn make_room(&mut self) -> bool {
        if self.clients.len() < self.max {
            return true;
        }
        let usages = self.clients.iter().map(|(token, client)| (*token, client.usage));
        let Some(token) = longest_idle(usages) else { return false };
        self.clients.remove(&token);
        if is_warning_due(&mut self.warned) {
            tracing::warn!(
                over = "requests",
                max = self.max,
                "connection limit reached; the port is full: idle connections are closed"
            );
        }
        true
    }

    /// Returns the time by which [`Clients::flush`] must be called even if nothing happens.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.handshakes.awaits_verdict()
            || self.clients.values().any(|client| client.standing.is_pending())
        {
            return Some(Instant::now() + VERDICT_INTERVAL);
        }
        (!self.clients.is_empty() || !self.handshakes.is_empty()).then_some(self.sweep_due)
    }

    /// Passes a readiness event on.
    pub(crate) fn ready(&mut self, event: &Event) {
        match self.clients.get_mut(&event.token()) {
            Some(client) => client.connection.ready(event),
            None => self.handshakes.ready(event),
        }
    }

    /// Returns true if a connection has unread input.
    pub(crate) fn is_readable(&self) -> bool {
        self.clients.values().any(Client::is_readable) || self.handshakes.is_readable()
    }

    /// Reads from all clients and appends their requests.
    pub(crate) fn receive(&mut self, gate: &Gate, scratch: &mut [u8], incoming: &mut Vec<ClientRequest>) {
        for (connection, verdicts) in self.handshakes.advance(gate, scratch) {
            self.admit(connection, verdicts);
        }
        self.clients.retain(|token, client| {
            match client.receive(*token, self.tls.as_ref(), gate, scratch, incoming) {
                Ok(()) => true,
                Err(error) => client.closed(&error, &mut self.failures),
            }
        });
    }

    /// Queues a reply. It is dropped if the client has disconnected; the client retries.
    pub(crate) fn reply(&mut self, route: Route, reply: &Reply) {
        if let Some(client) = self.client(route) {
            let is_packed = client.replies.push(reply, &mut client.connection.outgoing);
            assert!(is_packed, "the core limits application replies to a size that fits a frame");
        }
    }

    /// Queues the answer to a query.
    pub(crate) fn answer(&mut self, route: Route, number: u64, answer: QueryAnswer) {
        if let Some(client) = self.client(route) {
            let answered = Answered { number, answer };
            let is_packed = client.answers.push(&answered, &mut client.connection.outgoing);
            assert!(is_packed, "the core limits application query answers to a size that fits a frame");
        }
    }

    /// Returns true for a node outside the cluster, and under access control for a client without an administrator's rights.
    pub(crate) fn is_stranger(&self, route: Route, gate: &Gate) -> bool {
        let client = usize::try_from(route.0).ok().and_then(|token| self.clients.get(&Token(token)));
        let Some(client) = client else { return false };
        match client.connection.layer().identity() {
            Some(Identity::Node(node)) => gate.members().excludes(*node),
            _ => gate.asks() && !matches!(client.standing, Standing::Admitted(_)),
        }
    }

    /// Queues a status report.
    pub(crate) fn report(&mut self, route: Route, report: &impl codec::wire::Encode) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, STATUS_ANSWER, report, &mut client.connection.outgoing);
        }
    }

    /// Queues the response to a worker.
    pub(crate) fn worked(&mut self, route: Route, worked: &Worked) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, WORKED, worked, &mut client.connection.outgoing);
        }
    }

    /// Queues the result of a log lookup.
    pub(crate) fn found(&mut self, route: Route, found: &LookupResult) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, FOUND, found, &mut client.connection.outgoing);
        }
    }

    /// Returns the client to respond to, unless its backlog is full. One short frame can request
    /// gigabytes of responses, so the backlog is checked before each.
    fn client(&mut self, route: Route) -> Option<&mut Client> {
        let client = self.clients.get_mut(&Token(usize::try_from(route.0).ok()?))?;
        client.answered += 1;
        client.is_overrun |= client.connection.backlog() > BACKLOG_BYTES_MAX;
        (!client.is_overrun).then_some(client)
    }

    /// Writes the queued output, with one write per client, and closes connections that have timed
    /// out.
    pub(crate) fn flush(&mut self) {
        let now = Instant::now();
        let sweeps = now >= self.sweep_due;
        if sweeps {
            self.sweep_due = now + SWEEP_INTERVAL;
            self.handshakes.sweep(now);
        }
        self.clients.retain(|_, client| {
            if client.answered > 0 {
                client.usage.answered(std::mem::take(&mut client.answered), now);
            }
            if sweeps && client.has_timed_out(now) {
                tracing::debug!(address = %client.connection.address(), "client closed: it is idle");
                return false;
            }
            if sweeps && client.connection.layer().is_outdated(self.tls.as_ref()) {
                tracing::debug!(address = %client.connection.address(), "client closed: an authority was removed");
                return false;
            }
            if sweeps && let Some(reason) = client.standing.lapse() {
                let error = client.connection.turn_away(reason);
                return client.closed(&error, &mut self.failures);
            }
            client.replies.finish(&mut client.connection.outgoing);
            client.answers.finish(&mut client.connection.outgoing);
            if let Err(error) = client.connection.flush() {
                return client.closed(&error, &mut self.failures);
            }
            let backlog = client.connection.backlog();
            let is_overrun = client.is_overrun || backlog > BACKLOG_BYTES_MAX;
            if is_overrun {
                let address = client.connection.address();
                tracing::warn!(%address, "client closed: it left {backlog} bytes of replies unread");
            }
            !is_overrun
        });
    }
}

impl Client {
    fn new(connection: Connection, verdicts: Option<Box<dyn Verdicts>>, now: Instant) -> Self {
        Self {
            has_frames: connection.has_input(),
            standing: Standing::of(&connection, verdicts),
            connection,
            replies: Packer::new(CLIENTS, REPLIES),
            answers: Packer::new(CLIENTS, ANSWERS),
            usage: Usage::new(now),
            answered: 0,
            is_overrun: false,
            is_reader: false,
            has_authority: false,
        }
    }

    fn is_readable(&self) -> bool {
        !self.standing.is_pending()
            && (self.has_frames || self.connection.is_readable())
            && self.connection.backlog() < BACKLOG_BYTES_PAUSE
    }

    fn has_timed_out(&mut self, now: Instant) -> bool {
        self.usage.give_up_after(ANSWER_TIMEOUT, now);
        let is_exempt = self.is_reader && !self.connection.has_input() && self.connection.backlog() == 0;
        !is_exempt && self.usage.deadline().is_some_and(|deadline| deadline <= now)
    }

    fn receive(
        &mut self,
        token: Token,
        tls: Option<&NodeTls>,
        gate: &Gate,
        scratch: &mut [u8],
        incoming: &mut Vec<ClientRequest>,
    ) -> Result<(), ConnectionError> {
        if !self.is_readable() && !self.standing.is_pending() {
            return Ok(());
        }
        // Frames received before the connection closed are still processed, and their errors
        // reported.
        let received = if self.has_frames { Ok(()) } else { self.connection.receive(scratch) };
        let route = Route(token.0 as u64);
        let before = incoming.len();
        while incoming.len() - before < ROUND_REQUESTS_MAX
            && let Some(frame) = self.standing.next_frame(&mut self.connection, gate)?
        {
            self.is_reader |= frame.kind == QUERIES;
            match (frame.kind, self.connection.layer().identity()) {
                // Brokers send no credential over TLS, so this is an operator.
                (CREDENTIAL, Some(holder @ Identity::Node(_))) => tracing::info!(
                    target: "audit",
                    client = %self.connection.address(),
                    "a command uses the requests port with the certificate of {holder}"
                ),
                (CREDENTIAL, _) => {}
                (AUTHORITY, _) if !self.has_authority => self.send_authority(tls),
                _ => take(&frame, route, incoming)?,
            }
        }
        let count = incoming.len() - before;
        if count > 0 {
            self.usage.asked(count, Instant::now());
        }
        self.has_frames = count >= ROUND_REQUESTS_MAX || self.standing.is_pending();
        // The next read finds the end of the connection again.
        if self.has_frames { Ok(()) } else { received }
    }

    fn send_authority(&mut self, tls: Option<&NodeTls>) {
        // The port admits a certificate without a current verdict, so its holder's right may have ended.
        let has_only_token = self.connection.layer().identity().is_none();
        let authority = tls.filter(|_| has_only_token).and_then(NodeTls::offered_authority);
        if authority.is_some() {
            let client = self.connection.address();
            tracing::info!(target: "audit", %client, "a joining node has fetched the authority's key");
        }
        self.has_authority = true;
        write_one(CLIENTS, AUTHORITY, &authority, &mut self.connection.outgoing);
    }

    /// Logs why the connection is closed. Returns false, for use in `retain`.
    fn closed(&self, error: &ConnectionError, failures: &mut LogLimit) -> bool {
        let address = self.connection.address();
        let holder = self.connection.layer().identity();
        match error {
            ConnectionError::Closed | ConnectionError::Io(_) => {
                tracing::debug!(%address, "client gone: {error}")
            }
            ConnectionError::Frame(_) | ConnectionError::Body(_) | ConnectionError::Kind { .. } => {
                tracing::warn!(%address, holder = holder.map(tracing::field::display), "client closed: {error}");
            }
            ConnectionError::Tls(_) | ConnectionError::Refused(_) => {
                failures.warn("client closed", address, &error.to_string());
            }
        }
        false
    }
}

fn take(frame: &Frame, route: Route, incoming: &mut Vec<ClientRequest>) -> Result<(), ConnectionError> {
    match frame.kind {
        REQUESTS => {
            let requests: Vec<Request> = decode_list(&frame.body)?;
            incoming.extend(requests.into_iter().map(|request| ClientRequest::Request { route, request }));
            Ok(())
        }
        QUERIES => {
            let queries: Vec<Query> = decode_list(&frame.body)?;
            incoming.extend(queries.into_iter().map(|query| ClientRequest::Query { route, query }));
            Ok(())
        }
        STATUS_QUESTION => {
            incoming.push(ClientRequest::Status { route, with_consensus: !frame.body.is_empty() });
            Ok(())
        }
        LOOK_UP => {
            incoming.push(ClientRequest::LookUp { route, look_up: codec::decode(&frame.body)? });
            Ok(())
        }
        ORDER => {
            incoming.push(ClientRequest::Order { route, order: codec::decode(&frame.body)?, epoch: None });
            Ok(())
        }
        ORDER_IN_EPOCH => {
            let (epoch, order) = codec::decode(&frame.body)?;
            incoming.push(ClientRequest::Order { route, order, epoch: Some(epoch) });
            Ok(())
        }
        WORK => {
            incoming.push(ClientRequest::Work { route, work: codec::decode(&frame.body)? });
            Ok(())
        }
        kind => Err(ConnectionError::Kind { kind }),
    }
}

/// Decodes a frame's list after checking its length, which is the first eight bytes.
fn decode_list<T: Decode<()>>(body: &[u8]) -> Result<Vec<T>, CodecError> {
    match body.first_chunk().copied().map(u64::from_le_bytes) {
        Some(count) if count > FRAME_ITEMS_MAX => {
            Err(CodecError::Malformed(format!("a frame of {count} items; the limit is {FRAME_ITEMS_MAX}")))
        }
        _ => codec::decode(body),
    }
}

/// Connections that may be in their TLS handshake at once.
const HANDSHAKES_MAX: usize = 256;
/// Requests or queries in one frame. [`Packer`] puts far fewer into one.
const FRAME_ITEMS_MAX: u64 = 65_536;
/// After this many requests, a client's further frames wait for the next round.
const ROUND_REQUESTS_MAX: usize = 1024;
/// A request without an answer for this long was dropped. The longest poll takes 60 seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
const VERDICT_INTERVAL: Duration = Duration::from_millis(1);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Unread output at which the node stops reading from a client.
const BACKLOG_BYTES_PAUSE: usize = 1 << 20;
/// Unread output at which the node closes a connection.
const BACKLOG_BYTES_MAX: usize = 64 << 20;
