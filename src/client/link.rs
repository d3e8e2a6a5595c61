//! A blocking TCP or TLS connection to a node, which sends and receives frames of the native protocol.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use chronon_core::codec::frame::{Frame, FrameError, read_frame, write_frame};
use chronon_core::codec::wire::Encode;
use chronon_core::node::Request;
use rustls::{ClientConnection, Connection};

use super::connector::Connector;
use super::error::ClientError;
use chronon_wire::protocol::{CLIENTS, CREDENTIAL, Packer, REFUSAL, REQUESTS, read_refusal, write_one};
use chronon_wire::tls;

/// The reason that a link failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("the node closed the connection")]
    Closed,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{}", tls::explain(.0))]
    Tls(#[from] rustls::Error),
    #[error("{0}")]
    Refused(String),
    #[error("no answer within {0:?}")]
    Silent(Duration),
    #[error("{0}")]
    Invalid(String),
}

/// The addresses at which TLS has failed or the client was not admitted. Retrying cannot help once
/// that holds for all.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeSet<SocketAddr>);

/// A connection and its buffers.
#[derive(Debug)]
pub(super) struct Link {
    stream: TcpStream,
    tls: Option<Box<Connection>>,
    incoming: BytesMut,
    outgoing: Vec<u8>,
    requests: Packer,
    scratch: Vec<u8>,
}

impl LinkError {
    pub(super) fn at(&self, address: SocketAddr) -> ClientError {
        ClientError::Unreachable { address, what: self.to_string() }
    }
}

impl Refusals {
    /// Records a failure. Returns true if the last failure at each of `all` was a refusal.
    pub(super) fn is_final(&mut self, address: SocketAddr, error: &LinkError, all: &[SocketAddr]) -> bool {
        if !matches!(error, LinkError::Tls(_) | LinkError::Refused(_)) {
            self.0.remove(&address);
            return false;
        }
        self.0.insert(address);
        all.iter().all(|address| self.0.contains(address))
    }
}

impl Link {
    /// Connects to a node. `timeout` bounds the connect, the TLS handshake and each later write.
    pub(super) fn connect(
        connector: &Connector,
        address: SocketAddr,
        timeout: Duration,
    ) -> Result<Self, LinkError> {
        let mut link = Self::plain(address, timeout)?;
        let Some(config) = connector.config() else { return Ok(link.presenting(connector)) };
        link.tls = Some(Box::new(ClientConnection::new(config, address.ip().into())?.into()));
        let has_shaken_hands = |link: &Self| link.tls.as_ref().is_none_or(|tls| !tls.is_handshaking());
        link.exchange_until(timeout, has_shaken_hands)?;
        write_frame(CLIENTS, CREDENTIAL, connector.token().as_bytes(), &mut link.outgoing);
        // The node buffers no requests of a client that it has not admitted.
        link.exchange_until(timeout, |link| !link.incoming.is_empty())?;
        match read_frame(&mut link.incoming.clone())? {
            Some(frame) if frame.kind == REFUSAL => Err(LinkError::Refused(read_refusal(&frame.body))),
            _ => Ok(link),
        }
    }

    /// Puts the token before the first request of a connection without TLS.
    fn presenting(mut self, connector: &Connector) -> Self {
        if let Some(token) = connector.plain_token() {
            write_frame(CLIENTS, CREDENTIAL, token.as_bytes(), &mut self.outgoing);
        }
        self
    }

    fn exchange_until(&mut self, timeout: Duration, is_done: fn(&Self) -> bool) -> Result<(), LinkError> {
        let start = Instant::now();
        loop {
            self.flush()?;
            if is_done(self) {
                return Ok(());
            }
            if start.elapsed() >= timeout {
                return Err(LinkError::Silent(timeout));
            }
            self.read()?;
        }
    }

    fn plain(address: SocketAddr, timeout: Duration) -> Result<Self, LinkError> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_read_timeout(Some(READ_WAIT))?;
        Ok(Self {
            stream,
            tls: None,
            incoming: BytesMut::new(),
            outgoing: Vec::new(),
            requests: Packer::new(CLIENTS, REQUESTS),
            scratch: vec![0; SCRATCH_BYTES],
        })
    }

    /// Queues an item in the caller's packer.
    ///
    /// # Panics
    /// If the item does not fit in a frame. The caller must check its length.
    pub(super) fn pack(&mut self, packer: &mut Packer, item: &impl Encode) {
        assert!(packer.push(item, &mut self.outgoing), "the caller checked the length");
    }

    /// Sends all queued frames, including the items in `packer`.
    pub(super) fn send(&mut self, packer: &mut Packer) -> Result<(), LinkError> {
        packer.finish(&mut self.outgoing);
        self.flush()
    }

    /// Queues a request for the next [`Link::flush`].
    ///
    /// # Panics
    /// As [`Link::pack`].
    pub(super) fn queue(&mut self, request: &Request) {
        assert!(self.requests.push(request, &mut self.outgoing), "the caller checked the length");
    }

    /// Sends all queued frames.
    pub(super) fn flush(&mut self) -> Result<(), LinkError> {
        self.requests.finish(&mut self.outgoing);
        match &mut self.tls {
            Some(tls) => write_encrypted(tls, &mut self.stream, &self.outgoing)?,
            None => self.stream.write_all(&self.outgoing)?,
        }
        self.outgoing.clear();
        Ok(())
    }

    /// Sends a frame without a body.
    pub(super) fn ask(&mut self, kind: u16) -> Result<(), LinkError> {
        write_frame(CLIENTS, kind, &[], &mut self.outgoing);
        self.flush()
    }

    /// Sends a frame with this body.
    pub(super) fn ask_for(&mut self, kind: u16, body: &impl Encode) -> Result<(), LinkError> {
        write_one(CLIENTS, kind, body, &mut self.outgoing);
        self.flush()
    }

    /// Returns the frames that have arrived, waiting up to [`READ_WAIT`] for data.
    pub(super) fn receive(&mut self) -> Result<Vec<Frame>, LinkError> {
        self.read()?;
        let mut frames = Vec::new();
        while let Some(frame) = read_frame(&mut self.incoming)? {
            if frame.kind == REFUSAL {
                return Err(LinkError::Refused(read_refusal(&frame.body)));
            }
            frames.push(frame);
        }
        Ok(frames)
    }

    fn read(&mut self) -> Result<(), LinkError> {
        match self.stream.read(&mut self.scratch) {
            Ok(0) => return Err(LinkError::Closed),
            Ok(count) if let Some(connection) = &mut self.tls => {
                let sink = |plain: &[u8]| self.incoming.extend_from_slice(plain);
                if let Err(error) = tls::decrypt(connection, &self.scratch[..count], sink) {
                    // The alert lets the node log the reason.
                    if let Err(unsent) = connection.write_tls(&mut self.stream) {
                        tracing::debug!("cannot send a TLS alert: {unsent}");
                    }
                    return Err(error.into());
                }
            }
            Ok(count) => self.incoming.extend_from_slice(&self.scratch[..count]),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

/// Writes the connection's own output and all of `plain`, which must be empty during a handshake.
fn write_encrypted(tls: &mut Connection, stream: &mut TcpStream, mut plain: &[u8]) -> io::Result<()> {
    while !plain.is_empty() || tls.wants_write() {
        plain = &plain[tls.writer().write(plain)?..];
        match tls.write_tls(stream) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}

/// The read timeout. It is short, so that callers can check their deadlines.
const READ_WAIT: Duration = Duration::from_millis(10);
/// The size of the read buffer, in bytes.
const SCRATCH_BYTES: usize = 256 << 10;
