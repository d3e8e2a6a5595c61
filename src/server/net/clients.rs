//! Connections of clients: requests in, replies out.
//!
//! Whoever sends what is not a frame, or does not fetch its replies, is closed; a client that is slow to read is not
//! read from either until it has caught up, so that nothing piles up here.
//!
//! Idle connections time out, and on a full port the one that has been idle longest makes room for a
//! new one. Clients send a request again over a new connection, so neither loses anything.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chronon_core::codec::frame::Frame;
use chronon_core::codec::wire::Decode;
use chronon_core::codec::{self, CodecError};
use chronon_core::engine::LookupResult;
use chronon_core::node::{AdminRequest, Query, QueryAnswer, Reply, Request, Route, Work};
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Registry, Token};

use super::connection::{Connection, ConnectionError};
use super::idle::{Usage, longest_idle};
use super::listening::is_warning_due;
use chronon_wire::protocol::{
    ANSWERS, Answered, CLIENTS, FOUND, GREETING, Greeting, LOOK_UP, LookUp, ORDER, Packer, QUERIES, REPLIES,
    REQUESTS, STATUS_ANSWER, STATUS_QUESTION, WORK, WORKED, Worked, write_one,
};
use chronon_wire::status::StatusReport;

/// All clients of a node.
#[derive(Debug)]
pub(crate) struct Clients {
    greeting: Greeting,
    /// As many as there is room for.
    max: usize,
    clients: BTreeMap<Token, Client>,
    /// The time of the next search for idle connections.
    sweep_due: Instant,
    /// The time of the last warning that the port is full.
    warned: Option<Instant>,
}

/// What a client asked.
#[derive(Debug)]
pub(crate) enum Question {
    Request { route: Route, request: Request },
    Query { route: Route, query: Query },
    Status { route: Route },
    LookUp { route: Route, look_up: LookUp },
    Order { route: Route, order: AdminRequest },
    Work { route: Route, work: Work },
}

#[derive(Debug)]
struct Client {
    connection: Connection,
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
}

impl Clients {
    pub(crate) fn new(greeting: Greeting, max: usize) -> Self {
        Self { greeting, max, clients: BTreeMap::new(), sweep_due: Instant::now(), warned: None }
    }

    /// Takes a connection that somebody opened, and tells it where it is.
    pub(crate) fn accept(
        &mut self,
        stream: TcpStream,
        address: SocketAddr,
        token: Token,
        registry: &Registry,
    ) {
        if !self.make_room() {
            tracing::warn!(%address, "client refused: {} are connected already, and busy", self.max);
            return;
        }
        match Connection::accepted(stream, address, token, registry) {
            Ok(mut connection) => {
                write_one(CLIENTS, GREETING, &self.greeting, &mut connection.outgoing);
                self.clients.insert(token, Client::new(connection, Instant::now()));
            }
            Err(error) => tracing::warn!(%address, %error, "client lost as it was accepted"),
        }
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
                "the port is full: idle connections are closed"
            );
        }
        true
    }

    /// The time by which [`Clients::flush`] is to be called even if nothing happens.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        (!self.clients.is_empty()).then_some(self.sweep_due)
    }

    /// Passes a readiness event on.
    pub(crate) fn ready(&mut self, event: &Event) {
        if let Some(client) = self.clients.get_mut(&event.token()) {
            client.connection.ready(event);
        }
    }

    /// Whether a connection has more to be read.
    pub(crate) fn is_readable(&self) -> bool {
        self.clients.values().any(Client::is_readable)
    }

    /// Reads all clients and appends what they ask.
    pub(crate) fn receive(&mut self, scratch: &mut [u8], questions: &mut Vec<Question>) {
        self.clients.retain(|token, client| match client.receive(*token, scratch, questions) {
            Ok(()) => true,
            Err(error) => client.closed(&error),
        });
    }

    /// Queues a reply. A client that has gone will ask again elsewhere.
    pub(crate) fn reply(&mut self, route: Route, reply: &Reply) {
        if let Some(client) = self.client(route) {
            let is_packed = client.replies.push(reply, &mut client.connection.outgoing);
            assert!(is_packed, "the core bounds the replies of applications");
        }
    }

    /// Queues the answer to a query.
    pub(crate) fn answer(&mut self, route: Route, number: u64, answer: QueryAnswer) {
        if let Some(client) = self.client(route) {
            let answered = Answered { number, answer };
            let is_packed = client.answers.push(&answered, &mut client.connection.outgoing);
            assert!(is_packed, "the core bounds the answers of applications");
        }
    }

    /// Answers a question for the node's status.
    pub(crate) fn report(&mut self, route: Route, report: &StatusReport) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, STATUS_ANSWER, report, &mut client.connection.outgoing);
        }
    }

    /// Answers a worker.
    pub(crate) fn worked(&mut self, route: Route, worked: &Worked) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, WORKED, worked, &mut client.connection.outgoing);
        }
    }

    /// Answers a question for an entry.
    pub(crate) fn found(&mut self, route: Route, found: &LookupResult) {
        if let Some(client) = self.client(route) {
            write_one(CLIENTS, FOUND, found, &mut client.connection.outgoing);
        }
    }

    /// The client that is to get an answer. One short frame can ask for gigabytes of answers, so the
    /// backlog is checked before each.
    fn client(&mut self, route: Route) -> Option<&mut Client> {
        let client = self.clients.get_mut(&Token(usize::try_from(route.0).ok()?))?;
        client.answered += 1;
        client.is_overrun |= client.connection.backlog() > BACKLOG_BYTES_MAX;
        (!client.is_overrun).then_some(client)
    }

    /// Writes what is queued, one write a client, and closes connections that have timed out.
    pub(crate) fn flush(&mut self) {
        let now = Instant::now();
        let sweeps = now >= self.sweep_due;
        if sweeps {
            self.sweep_due = now + SWEEP_INTERVAL;
        }
        self.clients.retain(|_, client| {
            if client.answered > 0 {
                client.usage.answered(std::mem::take(&mut client.answered), now);
            }
            if sweeps && client.has_timed_out(now) {
                tracing::debug!(address = %client.connection.address(), "client closed: it is idle");
                return false;
            }
            client.replies.finish(&mut client.connection.outgoing);
            client.answers.finish(&mut client.connection.outgoing);
            if let Err(error) = client.connection.flush() {
                return client.closed(&error);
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
    fn new(connection: Connection, now: Instant) -> Self {
        Self {
            connection,
            replies: Packer::new(CLIENTS, REPLIES),
            answers: Packer::new(CLIENTS, ANSWERS),
            usage: Usage::new(now),
            answered: 0,
            has_frames: false,
            is_overrun: false,
            is_reader: false,
        }
    }

    fn is_readable(&self) -> bool {
        (self.has_frames || self.connection.is_readable()) && self.connection.backlog() < BACKLOG_BYTES_PAUSE
    }

    fn has_timed_out(&mut self, now: Instant) -> bool {
        self.usage.give_up_after(ANSWER_TIMEOUT, now);
        let is_exempt = self.is_reader && !self.connection.has_input() && self.connection.backlog() == 0;
        !is_exempt && self.usage.deadline().is_some_and(|deadline| deadline <= now)
    }

    fn receive(
        &mut self,
        token: Token,
        scratch: &mut [u8],
        questions: &mut Vec<Question>,
    ) -> Result<(), ConnectionError> {
        if !self.is_readable() {
            return Ok(());
        }
        // What came before the end of a connection still counts, and so does what was wrong with it.
        let received = if self.has_frames { Ok(()) } else { self.connection.receive(scratch) };
        let (route, before) = (Route(token.0 as u64), questions.len());
        while questions.len() - before < ROUND_QUESTIONS_MAX
            && let Some(frame) = self.connection.next_frame()?
        {
            self.is_reader |= frame.kind == QUERIES;
            take(&frame, route, questions)?;
        }
        let count = questions.len() - before;
        if count > 0 {
            self.usage.asked(count, Instant::now());
        }
        self.has_frames = count >= ROUND_QUESTIONS_MAX;
        // The next read finds the end of the connection again.
        if self.has_frames { Ok(()) } else { received }
    }

    /// Tells why a client is closed; false, as it is not to be kept.
    fn closed(&self, error: &ConnectionError) -> bool {
        let address = self.connection.address();
        match error {
            ConnectionError::Closed | ConnectionError::Io(_) => {
                tracing::debug!(%address, "client gone: {error}")
            }
            ConnectionError::Frame(_) | ConnectionError::Body(_) | ConnectionError::Kind { .. } => {
                tracing::warn!(%address, "client closed: {error}");
            }
        }
        false
    }
}

fn take(frame: &Frame, route: Route, questions: &mut Vec<Question>) -> Result<(), ConnectionError> {
    match frame.kind {
        REQUESTS => {
            let requests: Vec<Request> = decode_list(&frame.body)?;
            questions.extend(requests.into_iter().map(|request| Question::Request { route, request }));
            Ok(())
        }
        QUERIES => {
            let queries: Vec<Query> = decode_list(&frame.body)?;
            questions.extend(queries.into_iter().map(|query| Question::Query { route, query }));
            Ok(())
        }
        STATUS_QUESTION => {
            questions.push(Question::Status { route });
            Ok(())
        }
        LOOK_UP => {
            questions.push(Question::LookUp { route, look_up: codec::decode(&frame.body)? });
            Ok(())
        }
        ORDER => {
            questions.push(Question::Order { route, order: codec::decode(&frame.body)? });
            Ok(())
        }
        WORK => {
            questions.push(Question::Work { route, work: codec::decode(&frame.body)? });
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

/// Requests or queries in one frame. [`Packer`] puts far fewer into one.
const FRAME_ITEMS_MAX: u64 = 65_536;
/// After this many questions, a client's further frames wait for the next round.
const ROUND_QUESTIONS_MAX: usize = 1024;
/// A request without an answer for this long was dropped. The longest poll takes 60 seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(90);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A client with this much unread is not read from.
const BACKLOG_BYTES_PAUSE: usize = 1 << 20;
/// A client with this much unread is closed.
const BACKLOG_BYTES_MAX: usize = 64 << 20;
