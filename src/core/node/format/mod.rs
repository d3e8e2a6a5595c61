//! The bytes of a [`PeerMessage`]. Transports use only these functions, so a new peer protocol
//! chooses its layout here.

mod lone_entry;
mod protocol;
mod repairs;
mod tagged;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;

pub use lone_entry::LoneEntry;
pub use protocol::PeerProtocol;
use tagged::Tagged;

use super::io::{Answer, PeerMessage, Reply};
use crate::codec::wire::Encode;
use crate::codec::{self, CodecError};
use crate::types::{ClientId, GroupId, RequestNumber};

/// Returns `message` as an item of a frame.
#[inline]
pub fn for_frame(message: PeerMessage) -> impl Encode {
    Tagged(message)
}

/// Decodes the body of a frame.
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid list of messages.
pub fn decode_frame(bytes: &[u8]) -> Result<Vec<PeerMessage>, CodecError> {
    Ok(codec::decode::<Vec<Tagged>>(bytes)?.into_iter().map(|Tagged(message)| message).collect())
}

/// Encodes one item of a frame for the simulator, which has no frames.
#[inline]
pub fn encode_packet(message: PeerMessage) -> Vec<u8> {
    codec::encode(&Tagged(message))
}

/// Decodes the result of [`encode_packet`].
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid message.
pub fn decode_packet(bytes: &[u8]) -> Result<PeerMessage, CodecError> {
    codec::decode(bytes).map(|Tagged(message)| message)
}

/// Encodes a message for `RaftService`'s `Step` call, which negotiates no version, so these bytes never change.
#[inline]
pub fn encode_single(message: &PeerMessage) -> Vec<u8> {
    codec::encode(message)
}

/// Decodes the result of [`encode_single`].
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid message.
pub fn decode_single(bytes: &[u8]) -> Result<PeerMessage, CodecError> {
    codec::decode(bytes)
}

impl Reply {
    /// Returns the answer to an admin request as the requests protocol carries it: a reply to request 0 of client 0.
    pub fn for_operator(group: GroupId, answer: Answer) -> Self {
        Self { group, client: ClientId::new(0), number: RequestNumber::new(0), answer }
    }
}
