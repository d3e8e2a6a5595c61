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
//! once: an event comes again until a consumer acknowledges it. [`proto`] has the generated gRPC clients
//! and messages, for [`events::Events::call`].
//!
//! # Talking to your own application
//!
//! The rest of this crate is a blocking client for the nodes' native protocol (port 9100 by
//! default). Use it for a replicated application of your own, and for administration.
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Client`] | Sends one command at a time. |
//! | [`SessionPool`] | Keeps many commands in flight on one connection. |
//! | [`query`], [`Reader`] | Read a group's state without writing to the log. |
//! | [`Worker`] | Pulls side effects and reports their results. |
//! | [`Connector`] | Does all of these over TLS. It also reads a node's status, and sends admin requests. |
//!
//! [`Client`] and [`SessionPool`] retry a command under the same request number until it is
//! answered or times out, so a retry never executes it twice.
//!
//! The `chronon` crate re-exports this crate as `chronon::client`.

mod calls;
mod connector;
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
use std::time::Duration;

use chronon_core::codec::wire::{Decode, Encode};
use chronon_core::kernel::Halt;
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Op};

pub use chronon_wire::proto;
pub use chronon_wire::tls::TlsError;
pub use connector::Connector;
pub use error::ClientError;
pub use pool::{Completion, SessionPool};
pub use reader::Reader;
pub use worker::Worker;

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
    /// The address at which [`query`] and [`Connector::order`] start, so that a dead node delays only the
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

    /// Returns the index of an address, which is added if it is new.
    fn index_of(&mut self, address: SocketAddr) -> usize {
        self.addresses.iter().position(|known| *known == address).unwrap_or_else(|| {
            self.addresses.push(address);
            self.addresses.len() - 1
        })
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
    connector: Connector,
    /// One session for each group that the client has used.
    pools: BTreeMap<GroupId, SessionPool>,
}

impl Client {
    /// Creates a client. It connects on first use.
    pub fn new(config: ClientConfig) -> Self {
        Self { config, connector: Connector::default(), pools: BTreeMap::new() }
    }

    /// Returns a client of the same nodes that connects with `connector`, in new sessions.
    #[must_use]
    pub fn over(self, connector: Connector) -> Self {
        Self { connector, ..Self::new(self.config) }
    }

    /// Sends an encoded command to any application. Returns the command's op and the application's
    /// encoded reply.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::TimedOut`] or [`ClientError::Evicted`], the command
    /// may or may not have been executed.
    pub fn ask(&mut self, group: GroupId, body: Blob) -> Result<(Op, Blob), ClientError> {
        if !self.pools.contains_key(&group) {
            self.pools
                .insert(group, SessionPool::new(self.config.clone(), group, 1)?.over(self.connector.clone()));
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
    Connector::default().query(config, group, question, freshness)
}

/// Checks that a command or query fits in a frame.
fn check_length(body: &Blob) -> Result<(), ClientError> {
    let bytes = body.as_slice().len();
    if bytes > ASK_BYTES_MAX as usize {
        return Err(ClientError::TooLong { bytes, max: ASK_BYTES_MAX });
    }
    Ok(())
}

/// Describes a halt, as text that follows the group's name.
fn describe_halt(halt: &Halt) -> String {
    let Halt { place, what, .. } = halt;
    format!("is halted at op {}, event {}: {what}", place.op, place.index)
}

/// The maximum size of a command or query, in bytes. A node may have a lower limit.
const ASK_BYTES_MAX: u32 = 8 << 20;
/// The delay before a retry.
const PAUSE: Duration = Duration::from_millis(20);
