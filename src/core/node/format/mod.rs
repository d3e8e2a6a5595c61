//! The bytes of a [`PeerMessage`]. Transports use only these functions, so a new peer protocol
//! chooses its layout here.

pub mod versions;

use alloc::vec::Vec;

use versions::{Worded, read_messages};

use super::io::PeerMessage;
use super::released::Message;
use crate::codec::frame::ProtocolVersion;
use crate::codec::wire::{Encode, Encoder, error};
use crate::codec::{self, CodecError};

/// Returns `message` as an item of a frame of `version`, or `None` if that version cannot carry it.
#[inline]
pub fn for_frame(version: ProtocolVersion, message: PeerMessage) -> Option<impl Encode> {
    let message = Message::from(message);
    message.is_known_to(version).then_some(FrameItem { version, message })
}

/// Decodes the body of a frame of `version`.
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid list of messages.
pub fn decode_frame(
    version: ProtocolVersion,
    bytes: &[u8],
) -> Result<impl Iterator<Item = PeerMessage> + use<>, CodecError> {
    Ok(read_messages(version, bytes)?.into_iter().map(PeerMessage::from))
}

/// Encodes a message for `RaftService`'s `Step` call, which negotiates no version.
#[inline]
pub fn encode_single(message: PeerMessage) -> Vec<u8> {
    codec::encode(&Message::from(message))
}

/// Decodes the result of [`encode_single`].
///
/// # Errors
/// [`CodecError`] if `bytes` is not exactly one valid message.
pub fn decode_single(bytes: &[u8]) -> Result<PeerMessage, CodecError> {
    codec::decode::<Message>(bytes).map(PeerMessage::from)
}

struct FrameItem {
    version: ProtocolVersion,
    message: Message,
}

impl Encode for FrameItem {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        Worded(self.version, &self.message).encode(encoder)
    }
}
