//! A non-blocking TCP connection that splits its input into frames and buffers its output.

use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use bytes::BytesMut;
use chronon_core::codec::CodecError;
use chronon_core::codec::frame::{Frame, FrameError, read_frame, read_timeless_frame, write_frame};
use chronon_wire::protocol::{CLIENTS, REFUSAL};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use super::bulk::{BulkReader, PeerFrame};
use super::tls::{Layer, TlsFailure};
use crate::platform::read_appending;

/// An error that ends a connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("the other side closed the connection")]
    Closed,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Body(#[from] CodecError),
    #[error("unexpected frame of kind {kind}")]
    Kind { kind: u16 },
    #[error("{0}")]
    Tls(#[from] TlsFailure),
    #[error("it refuses this node: {0}")]
    Refused(String),
}

/// A connection and its buffers. The owner bounds `outgoing`.
#[derive(Debug)]
pub(crate) struct Connection {
    token: Token,
    address: SocketAddr,
    stream: TcpStream,
    layer: Layer,
    incoming: BytesMut,
    bulk: BulkReader,
    pub(crate) outgoing: Vec<u8>,
    written: usize,
    readable: bool,
    writable: bool,
    /// True once an event has shown that no more input will arrive.
    is_read_closed: bool,
}

impl Connection {
    /// Wraps an accepted connection.
    pub(crate) fn accepted(
        mut stream: TcpStream,
        layer: Layer,
        address: SocketAddr,
        token: Token,
        registry: &Registry,
    ) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self::new(stream, layer, address, token, true))
    }

    /// Starts connecting. The first writable event signals success.
    pub(crate) fn dial(
        address: SocketAddr,
        layer: Layer,
        token: Token,
        registry: &Registry,
    ) -> io::Result<Self> {
        let mut stream = TcpStream::connect(address)?;
        set_user_timeout(&stream)?;
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self::new(stream, layer, address, token, false))
    }

    fn new(stream: TcpStream, layer: Layer, address: SocketAddr, token: Token, connected: bool) -> Self {
        Self {
            token,
            address,
            stream,
            layer,
            incoming: BytesMut::new(),
            bulk: BulkReader::default(),
            outgoing: Vec::new(),
            written: 0,
            readable: connected,
            writable: connected,
            is_read_closed: false,
        }
    }

    pub(crate) fn token(&self) -> Token {
        self.token
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn layer(&self) -> &Layer {
        &self.layer
    }

    /// Returns true if the socket may have input.
    pub(crate) fn is_readable(&self) -> bool {
        self.readable
    }

    /// Returns true if the other side has closed the connection and all input has been read.
    /// [`Connection::receive`] misses a close that arrives together with data.
    pub(crate) fn has_ended(&self) -> bool {
        self.is_read_closed && !self.readable
    }

    /// Handles a readiness event.
    pub(crate) fn ready(&mut self, event: &mio::event::Event) {
        self.is_read_closed |= event.is_read_closed();
        self.readable |= event.is_readable() || event.is_read_closed() || event.is_error();
        if event.is_writable() && !self.writable {
            self.writable = true;
            // Only a dialled connection starts unwritable. A failure here only costs latency.
            let _ = self.stream.set_nodelay(true);
        }
    }

    /// Reads what has arrived, up to a bound, so that one connection cannot keep the others
    /// waiting.
    pub(crate) fn receive(&mut self, scratch: &mut [u8]) -> Result<(), ConnectionError> {
        let mut budget = READ_BYTES_MAX;
        while self.readable && budget > 0 {
            let read = self.stream.read(scratch);
            let count = self.note_read(read, scratch.len())?;
            budget = budget.saturating_sub(count);
            if count > 0
                && let Err(failure) = self.layer.take(&scratch[..count], &mut self.incoming)
            {
                return Err(self.refuse(failure));
            }
        }
        Ok(())
    }

    /// Like [`Self::receive`], and passes each frame to `take`. Without TLS it copies less, but reserves the
    /// length that a frame announces, so use it only for peers.
    pub(crate) fn receive_frames(
        &mut self,
        scratch: &mut [u8],
        mut take: impl FnMut(PeerFrame) -> Result<(), ConnectionError>,
    ) -> Result<(), ConnectionError> {
        let is_plain = matches!(self.layer, Layer::Plain);
        let decrypted = if is_plain { Ok(()) } else { self.receive(scratch) };
        let mut budget = READ_BYTES_MAX;
        loop {
            while let Some(frame) = self.bulk.next_frame(&mut self.incoming)? {
                take(frame)?;
            }
            if !is_plain || !self.readable || budget == 0 {
                return decrypted;
            }
            let (buffer, room) = self.bulk.room(&mut self.incoming);
            let read = self.stream.try_io(|| read_appending(&self.stream, buffer, room));
            budget = budget.saturating_sub(self.note_read(read, room)?);
        }
    }

    /// Handles the result of a read of up to `room` bytes, and returns their number.
    fn note_read(&mut self, read: io::Result<usize>, room: usize) -> Result<usize, ConnectionError> {
        match read {
            Ok(0) => Err(ConnectionError::Closed),
            Ok(count) => {
                // A short read has drained the socket. Later data raises a new event.
                self.readable = count == room;
                Ok(count)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.readable = false;
                Ok(0)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Tells the other side why it gets no further, with an alert or a refusal.
    pub(crate) fn refuse(&mut self, failure: TlsFailure) -> ConnectionError {
        if let TlsFailure::Refusal(reason) = &failure {
            write_frame(CLIENTS, REFUSAL, reason.as_bytes(), &mut self.outgoing);
        }
        if let Err(error) = self.flush() {
            tracing::debug!(address = %self.address, "cannot send a refusal: {error}");
        }
        failure.into()
    }

    /// Refuses the other side after its TLS handshake, and drops its input.
    pub(crate) fn turn_away(&mut self, reason: String) -> ConnectionError {
        self.layer.shut();
        self.incoming = BytesMut::new();
        self.refuse(TlsFailure::Refusal(reason))
    }

    /// Returns the next complete frame.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Frame>, ConnectionError> {
        Ok(read_frame(&mut self.incoming)?)
    }

    /// Returns the next complete frame, for bodies that are the same in all protocol versions.
    pub(crate) fn timeless_frame(&mut self) -> Result<Option<Frame>, ConnectionError> {
        Ok(read_timeless_frame(&mut self.incoming)?)
    }

    /// Returns the received bytes that have not been consumed as a frame.
    pub(crate) fn input(&self) -> &[u8] {
        &self.incoming
    }

    /// Returns true if some received bytes have not been consumed as a frame.
    pub(crate) fn has_input(&self) -> bool {
        !self.incoming.is_empty()
    }

    /// Returns the number of bytes not yet written to the socket.
    pub(crate) fn backlog(&self) -> usize {
        self.outgoing.len() - self.written
    }

    /// Writes as much as the socket takes.
    pub(crate) fn flush(&mut self) -> Result<(), ConnectionError> {
        while self.writable && self.layer.has_output(&self.outgoing[self.written..]) {
            match self.layer.write(&mut self.stream, &self.outgoing[self.written..], &mut self.written) {
                Ok(0) => return Err(ConnectionError::Closed),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.writable = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.backlog() == 0 {
            self.outgoing.clear();
            self.written = 0;
            self.outgoing.shrink_to(OUTGOING_BYTES_KEPT);
        } else if self.written > OUTGOING_BYTES_KEPT {
            self.outgoing.drain(..self.written);
            self.written = 0;
        }
        Ok(())
    }
}

/// Maximum size of one read.
pub(crate) const SCRATCH_BYTES: usize = 256 << 10;
/// Bytes read from one connection before the others have their turn.
const READ_BYTES_MAX: usize = 1 << 20;
/// Capacity that an empty output buffer retains.
const OUTGOING_BYTES_KEPT: usize = 1 << 20;

/// Makes the connection fail if sent data stays unacknowledged (`TCP_USER_TIMEOUT`, Linux only).
///
/// By default the kernel retransmits for 15 minutes with exponential backoff, so a healed partition
/// would stay unusable for about as long as it had lasted. The timeout also fires if the other side
/// stops reading, so do not use it on connections to clients.
pub(crate) fn set_user_timeout(stream: &impl AsFd) -> io::Result<()> {
    crate::platform::set_unacknowledged_timeout(stream, USER_TIMEOUT)
}

/// Many times the heartbeat interval.
const USER_TIMEOUT: Duration = Duration::from_secs(3);
