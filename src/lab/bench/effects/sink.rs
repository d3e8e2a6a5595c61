//! A webhook receiver for benchmarks. It checks that events and idempotency keys match one to one.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::Router;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::post;
use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// An HTTP server that accepts every post. It lives as long as the runtime that started it.
#[derive(Clone, Debug)]
pub(super) struct Sink {
    pub(super) url: Arc<str>,
    ledger: Arc<Mutex<Ledger>>,
}

/// Counts of the received posts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Tally {
    /// The number of distinct events, each with its own key.
    pub(super) keys: usize,
    /// The number of posts with a known key, which an idempotent receiver ignores.
    pub(super) repeats: u64,
}

/// A violation that would make a receiver process an event twice or not at all.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum Violation {
    #[error("the webhook receiver got event {0:?}, which was never published")]
    Unknown(String),
    #[error("event {0:?} was posted with two different idempotency keys")]
    TwoKeys(String),
    #[error("event {0:?} was posted with the idempotency key of another event")]
    SharedKey(String),
}

#[derive(Debug, Default)]
struct Ledger {
    awaited: HashMap<String, oneshot::Sender<Instant>>,
    key_of: HashMap<String, String>,
    keys: HashSet<String>,
    repeats: u64,
    first_violation: Option<Violation>,
}

impl Sink {
    pub(super) async fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let sink = Self { url: format!("http://{}/", listener.local_addr()?).into(), ledger: Arc::default() };
        let router = Router::new().route("/", post(take)).with_state(sink.clone());
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(sink)
    }

    /// Registers an expected event. The returned channel yields its arrival time.
    pub(super) fn announce(&self, name: &str) -> oneshot::Receiver<Instant> {
        let (told, arrival) = oneshot::channel();
        self.ledger().awaited.insert(name.to_owned(), told);
        arrival
    }

    /// Returns the counts since the previous call, or the first violation.
    pub(super) fn tally(&self) -> Result<Tally, Violation> {
        let Ledger { keys, repeats, first_violation, .. } = std::mem::take(&mut *self.ledger());
        first_violation.map_or(Ok(Tally { keys: keys.len(), repeats }), Err)
    }

    fn note(&self, name: &str, key: &str) {
        let mut ledger = self.ledger();
        if let Err(violation) = ledger.judge(name, key) {
            ledger.first_violation.get_or_insert(violation);
        }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ledger {
    fn judge(&mut self, name: &str, key: &str) -> Result<(), Violation> {
        if let Some(known) = self.key_of.get(name) {
            self.repeats += 1;
            return if known == key { Ok(()) } else { Err(Violation::TwoKeys(name.to_owned())) };
        }
        let told = self.awaited.remove(name).ok_or_else(|| Violation::Unknown(name.to_owned()))?;
        let _nobody_waits = told.send(Instant::now());
        self.key_of.insert(name.to_owned(), key.to_owned());
        if self.keys.insert(key.to_owned()) { Ok(()) } else { Err(Violation::SharedKey(name.to_owned())) }
    }
}

/// Handles a post. Reads the body, so that the connection can be reused.
async fn take(State(sink): State<Sink>, headers: HeaderMap, _body: Bytes) {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    sink.note(header(NAME_HEADER), header("Idempotency-Key"));
}

/// The header that carries the event's message id.
pub(super) const NAME_HEADER: &str = "Chronon-Message-Id";

#[cfg(test)]
mod tests {
    use super::{Arc, Sink, Tally, Violation};

    #[test]
    fn an_event_has_one_key_and_a_key_one_event() {
        let after = |name, key| {
            let sink = Sink { url: "".into(), ledger: Arc::default() };
            let _arrivals = ["a", "b"].map(|name| sink.announce(name));
            sink.note("a", "1");
            sink.note(name, key);
            sink.tally()
        };
        assert_eq!(after("b", "2"), Ok(Tally { keys: 2, repeats: 0 }));
        assert_eq!(after("a", "1"), Ok(Tally { keys: 1, repeats: 1 }));
        assert_eq!(after("a", "2"), Err(Violation::TwoKeys("a".to_owned())));
        assert_eq!(after("b", "1"), Err(Violation::SharedKey("b".to_owned())));
        assert_eq!(after("c", "3"), Err(Violation::Unknown("c".to_owned())));
    }
}
