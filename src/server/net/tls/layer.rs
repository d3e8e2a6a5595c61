//! The layer between a non-blocking socket and its frames: plain TCP or TLS.
//!
//! An accepted connection chooses by its first byte. No input passes up, and no output passes down,
//! until the other side has been verified and admitted. After a failure all input is dropped.

use std::io::{self, Write};

use bytes::BytesMut;
use chronon_core::types::NodeId;
use chronon_wire::tls::{self, Identity};
use rustls::{ClientConnection, ServerConnection};

use super::admission::{Port, TLS_IS_OFF};
use super::credentials::{NodeTls, TlsMode};

#[derive(Debug)]
pub(crate) enum Layer {
    /// Accepted, and waiting for the first byte. A node without TLS may already write.
    Undecided {
        tls: Option<NodeTls>,
        port: Port,
    },
    Plain,
    /// Refused at its first byte. The reason may still be written.
    Refused,
    Tls(Box<Session>),
}

#[derive(Debug)]
pub(crate) struct Session {
    connection: rustls::Connection,
    trust_epoch: u64,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The verifier has checked the other side's id by the end of this handshake.
    Dialling,
    Accepting(Port),
    Established(Option<Identity>),
    /// Verified but not admitted. The reason may still be written.
    Refused,
    /// Only an alert may still be written.
    Failed,
}

/// The reason why a connection gets no further.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsFailure {
    #[error("{}", tls::explain(.0))]
    Protocol(#[from] rustls::Error),
    /// This node does not admit the other side, and should tell it so.
    #[error("{0}")]
    Refusal(String),
}

impl Layer {
    /// Starts a handshake that only `node` can complete.
    pub(crate) fn dialling(tls: &NodeTls, node: NodeId) -> Result<Self, rustls::Error> {
        let loaded = tls.current();
        let connection = ClientConnection::new(loaded.client.clone(), tls::node_name(node))?;
        Ok(Self::tls(connection.into(), loaded.trust_epoch, Stage::Dialling))
    }

    fn tls(mut connection: rustls::Connection, trust_epoch: u64, stage: Stage) -> Self {
        connection.set_buffer_limit(Some(ENCRYPTED_BYTES_MAX));
        Self::Tls(Box::new(Session { connection, trust_epoch, stage }))
    }

    pub(crate) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    pub(crate) fn is_undecided(&self) -> bool {
        matches!(self, Self::Undecided { .. })
    }

    /// Returns true while this node waits for the end of a handshake that it has started.
    pub(crate) fn is_dialling(&self) -> bool {
        matches!(self.stage(), Some(Stage::Dialling))
    }

    pub(crate) fn is_admitted(&self) -> bool {
        matches!(self, Self::Plain) || matches!(self.stage(), Some(Stage::Established(_)))
    }

    /// Returns the holder of the other side's certificate.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        match self.stage()? {
            Stage::Established(identity) => identity.as_ref(),
            _ => None,
        }
    }

    /// Returns true if an authority has been removed since the handshake began.
    pub(crate) fn is_outdated(&self, tls: Option<&NodeTls>) -> bool {
        matches!((self, tls), (Self::Tls(session), Some(tls)) if session.trust_epoch != tls.trust_epoch())
    }

    /// Drops all further input of a TLS connection.
    pub(crate) fn shut(&mut self) {
        if let Self::Tls(session) = self {
            session.stage = Stage::Refused;
        }
    }

    fn stage(&self) -> Option<&Stage> {
        match self {
            Self::Tls(session) => Some(&session.stage),
            Self::Undecided { .. } | Self::Plain | Self::Refused => None,
        }
    }

    /// Processes bytes from the socket, and appends the plain text to `incoming`.
    pub(crate) fn take(&mut self, received: &[u8], incoming: &mut BytesMut) -> Result<(), TlsFailure> {
        if let (Self::Undecided { tls, port }, Some(first)) = (&mut *self, received.first()) {
            let tls = tls.take();
            let port = *port;
            *self = Self::Refused;
            *self = Self::decide(tls, port, *first)?;
        }
        match self {
            Self::Plain => incoming.extend_from_slice(received),
            Self::Tls(session) => session.take(received, incoming)?,
            Self::Undecided { .. } | Self::Refused => {}
        }
        Ok(())
    }

    fn decide(tls: Option<NodeTls>, port: Port, first: u8) -> Result<Self, TlsFailure> {
        let mode = tls.as_ref().map_or(TlsMode::Off, NodeTls::mode);
        if !tls::starts_tls(first) {
            return port.admit_plain(mode).map(|()| Self::Plain).map_err(TlsFailure::Refusal);
        }
        let loaded = tls.ok_or_else(|| TlsFailure::Refusal(TLS_IS_OFF.to_owned()))?.current();
        let connection = ServerConnection::new(loaded.server.clone())?;
        Ok(Self::tls(connection.into(), loaded.trust_epoch, Stage::Accepting(port)))
    }

    /// Returns true if [`Layer::write`] has something to write.
    pub(crate) fn has_output(&self, pending: &[u8]) -> bool {
        match self {
            Self::Undecided { tls: Some(_), .. } => false,
            Self::Undecided { tls: None, .. } | Self::Plain | Self::Refused => !pending.is_empty(),
            Self::Tls(session) => {
                session.connection.wants_write() || (session.may_send() && !pending.is_empty())
            }
        }
    }

    /// Writes to the socket once, and returns the number of bytes that it took. Adds the bytes that
    /// were consumed from `pending` to `consumed`, even if the write fails.
    pub(crate) fn write(
        &mut self,
        socket: &mut impl Write,
        pending: &[u8],
        consumed: &mut usize,
    ) -> io::Result<usize> {
        let Self::Tls(session) = self else {
            return socket.write(pending).inspect(|count| *consumed += count);
        };
        if session.may_send() {
            *consumed += session.connection.writer().write(pending)?;
        }
        session.connection.write_tls(socket)
    }
}

impl Session {
    fn may_send(&self) -> bool {
        matches!(self.stage, Stage::Established(_) | Stage::Refused)
    }

    fn take(&mut self, received: &[u8], incoming: &mut BytesMut) -> Result<(), TlsFailure> {
        if matches!(self.stage, Stage::Refused | Stage::Failed) {
            return Ok(());
        }
        let decrypted =
            tls::decrypt(&mut self.connection, received, |plain| incoming.extend_from_slice(plain));
        let taken = decrypted.map_err(TlsFailure::from).and_then(|()| self.finish_handshake());
        if let Err(failure) = &taken {
            // The first frames can arrive together with the end of the handshake.
            incoming.clear();
            self.stage =
                if matches!(failure, TlsFailure::Refusal(_)) { Stage::Refused } else { Stage::Failed };
        }
        taken
    }

    fn finish_handshake(&mut self) -> Result<(), TlsFailure> {
        if self.connection.is_handshaking() || matches!(self.stage, Stage::Established(_)) {
            return Ok(());
        }
        let holder = self.connection.peer_certificates().and_then(|chain| tls::identity(chain.first()?));
        if let Stage::Accepting(port) = self.stage {
            port.admit(holder.as_ref()).map_err(TlsFailure::Refusal)?;
        }
        self.stage = Stage::Established(holder);
        Ok(())
    }
}

/// Encrypted output that may wait for the socket. The rest waits in the connection's own buffer.
const ENCRYPTED_BYTES_MAX: usize = 256 << 10;
