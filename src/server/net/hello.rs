//! Reads the frames of a peer link's handshake, and names the reasons for which it fails.

use std::io;

use chronon_core::codec;
use chronon_core::types::NodeId;
use chronon_wire::handshake::{Incompatible, offered_version};
use chronon_wire::protocol::{HELLO, Hello, REFUSAL, read_refusal};
use chronon_wire::tls::is_plain_text;

use super::connection::{Connection, ConnectionError};
use super::peer_resolver::NoPlace;
use super::tls::TlsFailure;

/// The reason for rejecting a hello.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Incompatible(#[from] Incompatible),
    #[error(
        "it closed the connection during the TLS handshake; if it runs release 0.1.0, stop all nodes and \
         start the new build, or first upgrade the cluster to 0.3.0"
    )]
    NoHandshake,
    #[error("it announces an unusable RaftService: {0}")]
    RaftAddress(#[from] NoPlace),
    #[error(
        "it belongs to cluster {found:032x}, this node to {own:032x}; check the addresses in the key \
         `peers`"
    )]
    Cluster { found: u128, own: u128 },
    #[error("it is node {found}; node {expected} was expected there; check the addresses in the key `peers`")]
    Node { found: NodeId, expected: NodeId },
    #[error(
        "it expected node {wanted} at this address, but this is node {own}; check the other node's key \
         `peers`"
    )]
    Address { wanted: NodeId, own: NodeId },
    #[error(
        "node {found} is not among the peers of this node's configuration; add it to the key `peers` if \
         it belongs to the cluster"
    )]
    Unknown { found: NodeId },
}

impl HelloError {
    /// Returns true if the link cannot come up until an operator changes something.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Incompatible(_) | Self::Connection(ConnectionError::Tls(_) | ConnectionError::Refused(_))
        )
    }

    /// A node with TLS off answers a handshake with a refusal. Release 0.1.0 hangs up, and states its version only
    /// in plain TCP.
    pub(super) fn shows_no_tls(&self) -> bool {
        match self {
            Self::Connection(ConnectionError::Tls(TlsFailure::Protocol(error))) => is_plain_text(error),
            other => matches!(other, Self::NoHandshake),
        }
    }
}

/// A hello, with the newest version of the peer protocol that its sender supports.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer {
    pub hello: Hello,
    pub version: u16,
}

/// Returns the hello of a new connection, once it has arrived.
pub(super) fn read_hello(
    connection: &mut Connection,
    scratch: &mut [u8],
) -> Result<Option<Offer>, ConnectionError> {
    // A TLS handshake has output before the hello arrives.
    let received = connection.receive(scratch).and_then(|()| connection.flush());
    let version = offered_version(connection.input());
    let Some(hello) = take_frame(connection, HELLO)? else { return received.map(|()| None) };
    Ok(Some(Offer { hello, version: version.expect("a whole frame has a version") }))
}

pub(super) fn is_hangup(error: &ConnectionError) -> bool {
    match error {
        ConnectionError::Io(error) => error.kind() == io::ErrorKind::ConnectionReset,
        other => matches!(other, ConnectionError::Closed),
    }
}

/// Decodes the next frame of the handshake, which must be of this kind.
pub(super) fn take_frame<T: codec::wire::Decode<()>>(
    connection: &mut Connection,
    kind: u16,
) -> Result<Option<T>, ConnectionError> {
    let Some(frame) = connection.timeless_frame()? else { return Ok(None) };
    if frame.kind == REFUSAL {
        return Err(ConnectionError::Refused(read_refusal(&frame.body)));
    }
    if frame.kind != kind {
        return Err(ConnectionError::Kind { kind: frame.kind });
    }
    Ok(Some(codec::decode(&frame.body)?))
}
