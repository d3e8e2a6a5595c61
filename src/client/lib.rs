//! The Rust client for Chronon, a replicated database that delivers events at their due time.
//!
//! # Publishing and consuming events
//!
//! Most programs need only [`events::Events`], an asynchronous gRPC client that runs on Tokio.
//! Start a node with `chronon serve --dev`, then:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use chronon_client::events::{Due, Events, EventsError, NewEvent, Subscribe};
//!
//! async fn remind() -> Result<(), EventsError> {
//!     let events = Events::connect(["http://127.0.0.1:9000"], Duration::from_secs(10)).await?;
//!
//!     // The message id makes publishing idempotent.
//!     let event = NewEvent::new("reminders", "tea is ready").named("tea-1");
//!     events.publish(event.due(Due::In(Duration::from_secs(2)))).await?;
//!
//!     let mut deliveries = events.subscribe(Subscribe::new("reminders", "kitchen"))?;
//!     while let Some(delivered) = deliveries.next().await {
//!         let delivered = delivered?;
//!         println!("{}", String::from_utf8_lossy(delivered.payload()));
//!         delivered.ack().await?;
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Give it the addresses of several nodes, and it fails over between them. Delivery is at least
//! once: an event comes again until a consumer acknowledges it.
//!
//! # Talking to your own application
//!
//! The rest of this crate is a blocking client for the nodes' native protocol (port 9100 by
//! default). Use it for a replicated application of your own, for the demos, and for
//! administration.
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Client`] | Sends one command at a time. |
//! | [`SessionPool`] | Keeps many commands in flight on one connection. |
//! | [`query`], [`Reader`] | Read a group's state without writing to the log. |
//! | [`Worker`] | Pulls side effects and reports their results. |
//! | [`status`], [`order`], [`look_up`] | Read a node's status, send an admin request, read a log entry. |
//!
//! [`Client`] and [`SessionPool`] retry a command under the same request number until it is
//! answered or times out, so a retry never executes it twice.
//!
//! The `chronon` crate re-exports this crate as `chronon::client`.

mod error;
pub mod events;
mod link;
mod pool;
mod reader;
mod worker;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::demos::post::{PostAnswer, PostCommand};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::engine::LookupResult;
use chronon_core::kernel::{DeadQuery, DeadView, Halt};
use chronon_core::node::{About, AdminRequest, Answer, Freshness, Query, QueryAnswer, Reply};
use chronon_core::types::{Blob, GroupId, NodeId, Op};
pub use error::ClientError;
pub use pool::{Completion, SessionPool};
pub use reader::Reader;
pub use worker::Worker;

use chronon_wire::protocol::{
    CLOCKS_DISAGREE, FOUND, GREETING, LOOK_UP, LookUp, ORDER, REPLIES, STATUS_ANSWER, STATUS_QUESTION,
};
use chronon_wire::status::{ConsensusReport, StatusReport};
use link::{Link, LinkError};

/// The node addresses and timeouts of a blocking client.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The request addresses of nodes. One is enough to find the primary; more let the client
    /// survive node failures.
    pub addresses: Vec<SocketAddr>,
    /// A request that gets no answer within this time is sent again, to another node.
    pub attempt_timeout: Duration,
    /// A request that gets no answer within this time fails.
    pub request_timeout: Duration,
    /// The address at which [`query`] and [`order`] start, so that a dead node delays only the
    /// first call.
    pub last_answered: LastAnswered,
}

/// The index of the address that answered last, initially the first. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LastAnswered(Arc<AtomicUsize>);

impl ClientConfig {
    /// Returns a configuration with timeouts of 1 second for each attempt and 10 seconds for each
    /// request.
    pub fn new(addresses: Vec<SocketAddr>) -> Self {
        Self {
            addresses,
            attempt_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(10),
            last_answered: LastAnswered::default(),
        }
    }

    /// Cycles through the addresses, starting with the one that answered last.
    fn in_turn(&self) -> impl Iterator<Item = SocketAddr> {
        self.addresses.iter().copied().cycle().skip(self.last_answered.0.load(Ordering::Relaxed))
    }

    fn note_answer(&self, from: SocketAddr) {
        if let Some(place) = self.addresses.iter().position(|address| *address == from) {
            self.last_answered.0.store(place, Ordering::Relaxed);
        }
    }
}

/// A blocking client that sends one command at a time.
#[derive(Debug)]
pub struct Client {
    config: ClientConfig,
    /// One session for each group that the client has used.
    pools: BTreeMap<GroupId, SessionPool>,
}

impl Client {
    /// Creates a client. It connects on first use.
    pub fn new(config: ClientConfig) -> Self {
        Self { config, pools: BTreeMap::new() }
    }

    /// Sends a command to the key-value demo.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::TimedOut`] or [`ClientError::Evicted`], the command
    /// may or may not have been executed.
    pub fn register(
        &mut self,
        group: GroupId,
        command: &RegisterCommand,
    ) -> Result<RegisterAnswer, ClientError> {
        self.call(group, command)
    }

    /// Sends a command to the bank demo.
    ///
    /// # Errors
    /// As for [`Client::register`].
    pub fn bank(&mut self, group: GroupId, command: &BankCommand) -> Result<BankAnswer, ClientError> {
        self.call(group, command)
    }

    /// Sends a command to the post demo.
    ///
    /// # Errors
    /// As for [`Client::register`].
    pub fn post(&mut self, group: GroupId, command: &PostCommand) -> Result<PostAnswer, ClientError> {
        self.call(group, command)
    }

    fn call<Q: Encode, A: codec::wire::Decode<()>>(
        &mut self,
        group: GroupId,
        question: &Q,
    ) -> Result<A, ClientError> {
        let asked = self.ask(group, Blob::from(codec::encode(question)));
        let (_, answer) = asked.map_err(|error| match error {
            ClientError::Refused(error) => match codec::decode(error.as_slice()) {
                Ok(error) => ClientError::RefusedBuiltin(error),
                Err(error) => ClientError::Protocol { what: error.to_string() },
            },
            other => other,
        })?;
        codec::decode(answer.as_slice()).map_err(|error| ClientError::Protocol { what: error.to_string() })
    }

    /// Sends an encoded command to any application. Returns the command's op and the application's
    /// encoded reply.
    ///
    /// # Errors
    /// As for [`Client::register`].
    pub fn ask(&mut self, group: GroupId, body: Blob) -> Result<(Op, Blob), ClientError> {
        if !self.pools.contains_key(&group) {
            self.pools.insert(group, SessionPool::new(self.config.clone(), group, 1)?);
        }
        let Some(pool) = self.pools.get_mut(&group) else {
            return Err(ClientError::NoSession { session: 0 });
        };
        pool.submit(0, body)?;
        let mut completions = Vec::new();
        loop {
            // The loop ends, because the pool fails the request when it times out.
            pool.poll(self.config.request_timeout, &mut completions);
            if let Some(completion) = completions.pop() {
                return completion.result;
            }
        }
    }
}

/// Queries a group's dead-lettered side effects.
///
/// # Errors
/// As for [`query`].
pub fn query_dead(
    config: &ClientConfig,
    group: GroupId,
    question: &DeadQuery,
    freshness: Freshness,
) -> Result<(Op, DeadView), ClientError> {
    query_about(config, group, About::Dead, question, freshness)
}

/// Queries a group's state, trying the nodes in turn. Returns the op that the result reflects, and
/// the result.
///
/// # Errors
/// [`ClientError`]. A query changes nothing, so it is always safe to retry.
pub fn query<A: Decode<()>>(
    config: &ClientConfig,
    group: GroupId,
    question: &impl Encode,
    freshness: Freshness,
) -> Result<(Op, A), ClientError> {
    query_about(config, group, About::State, question, freshness)
}

fn query_about<A: Decode<()>>(
    config: &ClientConfig,
    group: GroupId,
    about: About,
    question: &impl Encode,
    freshness: Freshness,
) -> Result<(Op, A), ClientError> {
    let start = Instant::now();
    let query = Query { number: 0, group, about, body: Blob::from(codec::encode(question)), freshness };
    let mut last = None;
    for address in config.in_turn() {
        let left = config.request_timeout.saturating_sub(start.elapsed());
        if left.is_zero() {
            break;
        }
        let why = match ask_for_state(address, left.min(config.attempt_timeout), &query) {
            Ok(Some(QueryAnswer::State { op, body })) => {
                config.note_answer(address);
                let answer = codec::decode(body.as_slice());
                return answer
                    .map(|answer| (op, answer))
                    .map_err(|error| ClientError::Protocol { what: error.to_string() });
            }
            Ok(Some(QueryAnswer::UnknownGroup)) => {
                return Err(ClientError::UnknownGroup { group: group.get() });
            }
            Ok(Some(QueryAnswer::Malformed)) => {
                let what = "the group's application cannot decode the query".to_owned();
                return Err(ClientError::Protocol { what });
            }
            Ok(Some(QueryAnswer::TooLong { max })) => return Err(ClientError::AnswerTooLong { max }),
            Ok(Some(QueryAnswer::Panicked { what })) => {
                return Err(ClientError::Panicked { what });
            }
            Ok(Some(QueryAnswer::Busy)) => format!("{address} was busy, or cannot reach a quorum"),
            Ok(Some(QueryAnswer::Halted(halt))) => {
                format!("group {group} {} at {address}", describe_halt(&halt))
            }
            // The deadline cut this attempt short, so the previous reason is the real one.
            Ok(None) | Err(_) if last.is_some() && start.elapsed() >= config.request_timeout => break,
            Ok(None) => format!("{address} did not answer"),
            Err(error) => error.to_string(),
        };
        last = Some(why);
        thread::sleep(PAUSE);
    }
    let last = last.ok_or(ClientError::NoAddress)?;
    Err(ClientError::TimedOut { after: config.request_timeout, last })
}

/// Sends a query to one node. Returns `None` if it does not answer in time.
fn ask_for_state(
    address: SocketAddr,
    timeout: Duration,
    query: &Query,
) -> Result<Option<QueryAnswer>, ClientError> {
    let start = Instant::now();
    let mut reader = Reader::connect(address, timeout)?;
    reader.ask(query)?;
    while start.elapsed() < timeout {
        if let Some(answered) = reader.poll()?.pop() {
            return Ok(Some(answered.answer));
        }
    }
    Ok(None)
}

/// Checks that a command or query fits in a frame.
fn check_length(body: &Blob) -> Result<(), ClientError> {
    let bytes = body.as_slice().len();
    if bytes > ASK_BYTES_MAX as usize {
        return Err(ClientError::TooLong { bytes, max: ASK_BYTES_MAX });
    }
    Ok(())
}

/// Returns the status of one node.
///
/// # Errors
/// [`ClientError`] if the node does not answer in time.
pub fn status(address: SocketAddr, timeout: Duration) -> Result<StatusReport, ClientError> {
    ask(address, timeout, |link| link.ask(STATUS_QUESTION), STATUS_ANSWER)
}

/// Like [`status`], with the protocols of the node's groups and the peers that it refuses.
///
/// # Errors
/// As for [`status`].
pub fn status_with_consensus(
    address: SocketAddr,
    timeout: Duration,
) -> Result<(StatusReport, ConsensusReport), ClientError> {
    // An older node sends only the first report.
    let decode =
        |body: &[u8]| codec::decode(body).or_else(|_| Ok((codec::decode(body)?, ConsensusReport::default())));
    ask_with(address, timeout, |link| link.ask_for(STATUS_QUESTION, &1_u8), STATUS_ANSWER, decode)
}

/// Asks the node at `address` for the request address of `node`.
fn resolve_node(address: SocketAddr, timeout: Duration, node: NodeId) -> Option<SocketAddr> {
    let report = status(address, timeout).ok()?;
    report.peers.iter().find(|peer| peer.node == node.get())?.requests.as_ref()?.parse().ok()
}

/// Reads a log entry that the node at `address` has committed and applied.
///
/// # Errors
/// [`ClientError`] if the node does not answer in time.
pub fn look_up(address: SocketAddr, timeout: Duration, look_up: LookUp) -> Result<LookupResult, ClientError> {
    ask(address, timeout, |link| link.ask_for(LOOK_UP, &look_up), FOUND)
}

/// Sends an admin request to its group's primary. Returns the op at which it was committed.
///
/// # Errors
/// [`ClientError::Declined`] if the group refuses it; other errors if no primary answers in time.
pub fn order(config: &ClientConfig, order: AdminRequest) -> Result<Op, ClientError> {
    let start = Instant::now();
    let (mut last, mut primary_at) = (None, None);
    let mut in_turn = config.in_turn();
    while let Some(address) = primary_at.take().or_else(|| in_turn.next()) {
        let left = config.request_timeout.saturating_sub(start.elapsed());
        if left.is_zero() {
            break;
        }
        let patience = left.min(config.attempt_timeout);
        let asked: Result<Vec<Reply>, _> =
            ask(address, patience, |link| link.ask_for(ORDER, &order), REPLIES);
        if asked.is_ok() {
            config.note_answer(address);
        }
        let why = match asked.map(|replies| replies.into_iter().next().map(|reply| reply.answer)) {
            Ok(Some(Answer::Committed { op, .. })) => return Ok(op),
            Ok(Some(Answer::Halted(halt))) => {
                let what = format!("group {} {}", order.group, describe_halt(&halt));
                return Err(ClientError::Declined { what });
            }
            Ok(Some(Answer::Declined { why })) => {
                return Err(ClientError::Declined {
                    what: format!("consensus group {} declined the admin request: {why}", order.group),
                });
            }
            // This node is the primary, so retry it directly.
            Ok(Some(Answer::NotYet { why })) => {
                primary_at = Some(address);
                why
            }
            Ok(Some(Answer::UnknownGroup)) => {
                return Err(ClientError::UnknownGroup { group: order.group.get() });
            }
            Ok(Some(Answer::NotPrimary { primary, .. })) => {
                primary_at = resolve_node(address, patience, primary).filter(|at| *at != address);
                format!("{address} is not the group's primary; it redirects to node {primary}")
            }
            Ok(Some(Answer::NoTime)) => CLOCKS_DISAGREE.to_owned(),
            Ok(Some(Answer::Busy | Answer::Full)) => format!("{address} was busy"),
            Ok(Some(Answer::TooLong { .. }) | None) => {
                return Err(ClientError::Protocol {
                    what: "an admin request got the reply of a command".to_owned(),
                });
            }
            // The deadline cut this attempt short, so the previous reason is the real one.
            Err(_) if last.is_some() && start.elapsed() >= config.request_timeout => break,
            Err(error) => error.to_string(),
        };
        last = Some(why);
        thread::sleep(PAUSE);
    }
    let last = last.ok_or(ClientError::NoAddress)?;
    Err(ClientError::TimedOut { after: config.request_timeout, last })
}

/// Describes a halt, as text that follows the group's name.
fn describe_halt(halt: &Halt) -> String {
    let Halt { place, what, .. } = halt;
    format!("is halted at op {}, event {}: {what}", place.op, place.index)
}

/// Sends one request on a new connection, and decodes the first frame of kind `answer`.
fn ask<T: Decode<()>>(
    address: SocketAddr,
    timeout: Duration,
    question: impl FnOnce(&mut Link) -> Result<(), LinkError>,
    answer: u16,
) -> Result<T, ClientError> {
    ask_with(address, timeout, question, answer, codec::decode)
}

fn ask_with<T>(
    address: SocketAddr,
    timeout: Duration,
    question: impl FnOnce(&mut Link) -> Result<(), LinkError>,
    answer: u16,
    decode: impl FnOnce(&[u8]) -> Result<T, codec::CodecError>,
) -> Result<T, ClientError> {
    let unreachable =
        |error: &dyn std::fmt::Display| ClientError::Unreachable { address, what: error.to_string() };
    let start = Instant::now();
    let mut link = Link::connect(address, timeout).map_err(|error| unreachable(&error))?;
    question(&mut link).map_err(|error| unreachable(&error))?;
    while start.elapsed() < timeout {
        for frame in link.receive().map_err(|error| unreachable(&error))? {
            match frame.kind {
                kind if kind == answer => {
                    return decode(&frame.body).map_err(|error| unreachable(&error));
                }
                GREETING => {}
                kind => return Err(unreachable(&format!("it sent a frame of kind {kind}"))),
            }
        }
    }
    Err(unreachable(&format!("no answer within {timeout:?}")))
}

/// The maximum size of a command or query, in bytes. A node may have a lower limit.
const ASK_BYTES_MAX: u32 = 8 << 20;
/// The delay before a retry.
const PAUSE: Duration = Duration::from_millis(20);
