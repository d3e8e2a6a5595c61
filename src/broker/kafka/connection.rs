//! Decides when a connection repeats a call or closes, and remembers the transactions that it has seen.
//!
//! A call with an unknown outcome gives its batches `REQUEST_TIMED_OUT`. The connection then starts no further
//! call, and closes.
//!
//! Kafka's requests do not name their transaction, so a delayed one could affect the next (KAFKA-17754). A
//! connection's `Link` has the last transaction number that it has seen, at its handshake or by adding to a
//! transaction. `EndTxn` needs a link that has seen the open transaction. So does `TxnOffsetCommit`, if the
//! producer has changed its connection. A request that is refused by these rules closes its connection.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_db::coordinator::Link;

use crate::api::{ErrorCode, Refused, Retry};

/// The state that all calls of one connection share.
#[derive(Clone)]
pub struct ConnectionState {
    link: Link,
    /// [`Link::added`] by transactional id.
    added: BTreeMap<String, u64>,
    /// The first reason to close.
    closing: Option<String>,
}

/// The driver's next step after a refused call.
#[derive(Debug, PartialEq)]
pub enum Reaction {
    RetryAfter(Duration),
    Answer,
    /// Read no further request, and close once those that have started are answered.
    AnswerAndClose,
}

impl ConnectionState {
    /// Starts a connection with an id that is unique in the cluster.
    pub fn new(connection: u128) -> Self {
        Self { link: Link { connection, handshake: None, added: 0 }, added: BTreeMap::new(), closing: None }
    }

    /// Must precede each attempt of a call. The error takes the place of its reply.
    pub fn require_open(&self) -> Result<(), Refused> {
        self.closing.clone().map_or(Ok(()), |reason| Err(Refused::Unavailable(reason)))
    }

    /// Takes the refusal of a call whose earlier pauses add up to `waited`.
    pub fn react(&mut self, refused: &Refused, waited: Duration) -> Reaction {
        match (refused.retry(), refused.code()) {
            (Retry::After(pause), _) if waited < THROTTLE_MAX => {
                Reaction::RetryAfter(PAUSE_MIN.max(pause).min(THROTTLE_MAX - waited))
            }
            // A call with an unknown outcome may still run, and a later call could overtake it.
            (Retry::OutcomeUnknown, _) | (_, ErrorCode::Unauthenticated) => {
                self.closing.get_or_insert_with(|| refused.to_string());
                Reaction::AnswerAndClose
            }
            _ => Reaction::Answer,
        }
    }

    pub fn note_handshake(&mut self, link: Link) {
        self.link = link;
    }

    pub fn note_added(&mut self, transactional_id: &str, transaction: u64) {
        self.added.insert(transactional_id.to_owned(), transaction);
        if self.added.len() > TRANSACTIONAL_IDS_MAX {
            // Forgetting is safe: at worst, that producer has to connect again.
            let oldest = self.added.values().min().copied();
            self.added.retain(|_, number| Some(*number) != oldest);
        }
    }

    pub fn link(&self, transactional_id: &str) -> Link {
        Link { added: self.added.get(transactional_id).copied().unwrap_or(0), ..self.link }
    }
}

/// The wait for a quota, after which the client is told to retry. Clients time out after 30 seconds.
const THROTTLE_MAX: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(1);
const TRANSACTIONAL_IDS_MAX: usize = 128;
