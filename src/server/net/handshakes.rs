//! Holds the new connections of a requests port with TLS until they are admitted. If the port requires
//! TLS, that takes a node's certificate, or a credential that the broker accepts.
//!
//! They have a limit of their own, so that strangers cannot displace admitted clients. At the limit
//! the oldest one makes room. A refused connection is drained for a moment, because closing it with
//! unread input would reset it before its client has read the reason.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_wire::protocol::CREDENTIAL;
use chronon_wire::tls::Identity;
use mio::Token;
use mio::event::Event;

use super::connection::{Connection, ConnectionError};
use super::gate::Gate;
use super::idle::FIRST_REQUEST_TIMEOUT;
use super::log_limit::LogLimit;
use super::rights::Verdicts;

#[derive(Debug)]
pub(super) struct Handshakes {
    max: usize,
    /// If false, a client is judged only at its first request, and only while access control is on.
    requires_tls: bool,
    /// Tokens rise, so the first is the oldest.
    pending: BTreeMap<Token, Pending>,
    warnings: LogLimit,
}

#[derive(Debug)]
struct Pending {
    connection: Connection,
    accepted: Instant,
    refused: Option<Instant>,
    /// Set once the client has sent its credential.
    verdicts: Option<Box<dyn Verdicts>>,
    is_admitted: bool,
}

impl Handshakes {
    pub(super) fn new(max: usize, requires_tls: bool) -> Self {
        Self { max, requires_tls, pending: BTreeMap::new(), warnings: LogLimit::default() }
    }

    pub(super) fn add(&mut self, connection: Connection, now: Instant) {
        if self.pending.len() >= self.max {
            self.pending.pop_first();
            let why = format!("{} connections are in their handshake, so the oldest is closed", self.max);
            self.warnings.warn(CLOSED, connection.address(), &why);
        }
        let pending =
            Pending { connection, accepted: now, refused: None, verdicts: None, is_admitted: false };
        self.pending.insert(pending.connection.token(), pending);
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

    /// Returns true if a client waits for the broker, which does not wake the node's thread.
    pub(super) fn awaits_verdict(&self) -> bool {
        self.pending.values().any(|pending| pending.verdicts.is_some())
    }

    /// Continues every handshake, and returns the connections that are now admitted.
    pub(super) fn advance(
        &mut self,
        gate: &Gate,
        scratch: &mut [u8],
    ) -> Vec<(Connection, Option<Box<dyn Verdicts>>)> {
        self.pending.retain(|_, pending| match pending.advance(scratch, self.requires_tls.then_some(gate)) {
            Ok(()) => true,
            Err(error @ ConnectionError::Tls(_)) => {
                pending.drain_after(&error, &mut self.warnings);
                true
            }
            // The frames that an admitted client sent before it left are still processed.
            Err(error) => {
                tracing::debug!(address = %pending.connection.address(), "client gone: {error}");
                pending.is_admitted
            }
        });
        let admitted = self.pending.extract_if(.., |_, pending| pending.is_admitted);
        admitted.map(|(_, pending)| (pending.connection, pending.verdicts)).collect()
    }

    /// Closes the connections whose time is up.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.pending.retain(|_, pending| match pending.refused {
            Some(at) => now < at + DRAIN_TIMEOUT,
            None if !self.requires_tls && pending.connection.layer().is_undecided() => {
                now < pending.accepted + FIRST_REQUEST_TIMEOUT
            }
            None if now < pending.accepted + HANDSHAKE_TIMEOUT => true,
            None if pending.verdicts.is_some() => {
                let error = pending.connection.turn_away(NO_VERDICT.to_owned());
                pending.drain_after(&error, &mut self.warnings);
                true
            }
            None => {
                let why = format!("no TLS handshake within {HANDSHAKE_TIMEOUT:?}");
                self.warnings.warn(CLOSED, pending.connection.address(), &why);
                false
            }
        });
    }
}

impl Pending {
    fn advance(&mut self, scratch: &mut [u8], gate: Option<&Gate>) -> Result<(), ConnectionError> {
        let received = self.connection.receive(scratch).and_then(|()| self.connection.flush());
        let layer = self.connection.layer();
        if !layer.is_admitted() {
            return received;
        }
        match gate.filter(|_| !matches!(layer.identity(), Some(Identity::Node(_)))) {
            Some(gate) => received.and_then(|()| self.check(gate)),
            None => {
                self.is_admitted = true;
                received
            }
        }
    }

    /// Passes the client's credential to the broker, and applies the verdict.
    fn check(&mut self, gate: &Gate) -> Result<(), ConnectionError> {
        let connection = &mut self.connection;
        if connection.input().len() > INPUT_BYTES_MAX {
            return Err(connection.turn_away(NO_CREDENTIAL.to_owned()));
        }
        if self.verdicts.is_none()
            && let Some(frame) = connection.next_frame()?
        {
            if frame.kind != CREDENTIAL {
                return Err(connection.turn_away(NO_CREDENTIAL.to_owned()));
            }
            self.verdicts = Some(gate.judge(connection, &frame.body));
        }
        if let Some(verdict) = self.verdicts.as_mut().and_then(|verdicts| verdicts.poll()) {
            verdict.map_err(|reason| connection.turn_away(reason))?;
            self.is_admitted = true;
        }
        Ok(())
    }

    fn drain_after(&mut self, error: &ConnectionError, warnings: &mut LogLimit) {
        warnings.warn(CLOSED, self.connection.address(), &error.to_string());
        (self.refused, self.verdicts, self.is_admitted) = (Some(Instant::now()), None, false);
    }
}

const CLOSED: &str = "client refused";
pub(super) const NO_CREDENTIAL: &str =
    "the requests port expects a credential of at most 8 KiB before any request";
pub(super) const NO_VERDICT: &str = "this node cannot read the cluster's access rules from the catalog; retry on another node, \
    or give --token-file with the file `node-token` in a node's data directory";
/// The input that a client may send before it is admitted.
pub(super) const INPUT_BYTES_MAX: usize = 9 << 10;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
