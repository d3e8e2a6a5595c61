//! The bytes of a [`PeerMessage`]. Transports use only these functions, so a new peer protocol
//! chooses its layout here.

mod lone_entry;
mod protocol;
mod repairs;
mod tagged;
#[cfg(test)]
mod tests;
pub mod versions;

use alloc::vec::Vec;

pub use lone_entry::LoneEntry;
pub use protocol::{LinkFeature, PeerProtocol};
use tagged::Tagged;
use versions::{Worded, read_message, read_messages};

use super::io::{Answer, PeerMessage, Reply};
use crate::codec::frame::ProtocolVersion;
use crate::codec::wire::{Encode, Encoder, error};
use crate::codec::{self, CodecError};
use crate::types::{ClientId, GroupId, RequestNumber};

/// Returns `message` as an item of a frame of `protocol`, or `None` if that protocol cannot carry it.
#[inline]
pub fn for_frame(protocol: PeerProtocol, message: PeerMessage) -> Option<impl Encode> {
    if protocol.has(LinkFeature::TaggedMessages) {
        return Some(FrameItem::Tagged(Tagged(message)));
    }
    let version = protocol.frame_version();
    message.is_known_to(version).then_some(FrameItem::Positional(version, message))
}

/// Decodes the body of a frame of `protocol`.
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid list of messages.
pub fn decode_frame(protocol: PeerProtocol, bytes: &[u8]) -> Result<Vec<PeerMessage>, CodecError> {
    if protocol.has(LinkFeature::TaggedMessages) {
        Ok(codec::decode::<Vec<Tagged>>(bytes)?.into_iter().map(|Tagged(message)| message).collect())
    } else {
        read_messages(protocol.frame_version(), bytes)
    }
}

/// Encodes one item of a frame for the simulator, which has no frames.
///
/// # Panics
/// If `protocol` has no layout for the message.
#[inline]
pub fn encode_packet(protocol: PeerProtocol, message: PeerMessage) -> Vec<u8> {
    codec::encode(&if protocol.has(LinkFeature::TaggedMessages) {
        FrameItem::Tagged(Tagged(message))
    } else {
        FrameItem::Positional(protocol.frame_version(), message)
    })
}

/// Decodes the result of [`encode_packet`].
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid message.
pub fn decode_packet(protocol: PeerProtocol, bytes: &[u8]) -> Result<PeerMessage, CodecError> {
    if protocol.has(LinkFeature::TaggedMessages) {
        codec::decode(bytes).map(|Tagged(message)| message)
    } else {
        read_message(protocol.frame_version(), bytes)
    }
}

/// Encodes a message for `RaftService`'s `Step` call, which negotiates no version and so keeps version 4.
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

enum FrameItem {
    Positional(ProtocolVersion, PeerMessage),
    Tagged(Tagged),
}

impl Encode for FrameItem {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        match self {
            Self::Positional(version, message) => Worded(*version, message).encode(encoder),
            Self::Tagged(message) => message.encode(encoder),
        }
    }
}
