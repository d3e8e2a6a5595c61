//! Holds the new connections of a requests port with TLS until they are admitted.
//!
//! They have a limit of their own, so that strangers cannot displace admitted clients. At the limit
//! the oldest one makes room. A refused connection is drained for a moment, because closing it with
//! unread input would reset it before its client has read the reason.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use mio::Token;
use mio::event::Event;

use super::connection::{Connection, ConnectionError};
use super::idle::FIRST_REQUEST_TIMEOUT;
use super::log_limit::LogLimit;

#[derive(Debug)]
pub(super) struct Handshakes {
    max: usize,
    /// True if a client may stay silent for as long as on a port without TLS.
    admits_plain: bool,
    /// Tokens rise, so the first is the oldest.
    pending: BTreeMap<Token, Pending>,
    warnings: LogLimit,
}

#[derive(Debug)]
struct Pending {
    connection: Connection,
    accepted: Instant,
    refused: Option<Instant>,
}

impl Handshakes {
    pub(super) fn new(max: usize, admits_plain: bool) -> Self {
        Self { max, admits_plain, pending: BTreeMap::new(), warnings: LogLimit::default() }
    }

    pub(super) fn add(&mut self, connection: Connection, now: Instant) {
        if self.pending.len() >= self.max {
            self.pending.pop_first();
            let why = format!("{} connections are in their handshake, so the oldest is closed", self.max);
            self.warnings.warn(CLOSED, connection.address(), &why);
        }
        self.pending.insert(connection.token(), Pending { connection, accepted: now, refused: None });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn ready(&mut self, event: &Event) {
        if let Some(pending) = self.pending.get_mut(&event.token()) {
            pending.connection.ready(event);
        }
    }

    pub(super) fn is_readable(&self) -> bool {
        self.pending.values().any(|pending| pending.connection.is_readable())
    }

    /// Continues every handshake, and returns the connections that are now admitted.
    pub(super) fn advance(&mut self, scratch: &mut [u8]) -> Vec<Connection> {
        self.pending.retain(|_, Pending { connection, refused, .. }| {
            match connection.receive(scratch).and_then(|()| connection.flush()) {
                Ok(()) => true,
                Err(error @ ConnectionError::Tls(_)) => {
                    self.warnings.warn(CLOSED, connection.address(), &error.to_string());
                    *refused = Some(Instant::now());
                    true
                }
                // The frames that an admitted client sent before it left are still processed.
                Err(error) => {
                    tracing::debug!(address = %connection.address(), "client gone: {error}");
                    connection.layer().is_admitted()
                }
            }
        });
        let admitted = self.pending.extract_if(.., |_, pending| pending.connection.layer().is_admitted());
        admitted.map(|(_, pending)| pending.connection).collect()
    }

    /// Closes the connections whose time is up.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.pending.retain(|_, Pending { connection, accepted, refused }| match refused {
            Some(at) => now < *at + DRAIN_TIMEOUT,
            None if self.admits_plain && connection.layer().is_undecided() => {
                now < *accepted + FIRST_REQUEST_TIMEOUT
            }
            None if now < *accepted + HANDSHAKE_TIMEOUT => true,
            None => {
                let why = format!("no TLS handshake within {HANDSHAKE_TIMEOUT:?}");
                self.warnings.warn(CLOSED, connection.address(), &why);
                false
            }
        });
    }
}

const CLOSED: &str = "client refused";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
