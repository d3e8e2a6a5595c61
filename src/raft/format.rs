//! The bytes of a message, for transports other than `RaftService`. Old and new replicas exchange them.

use chronon_core::codec;
use chronon_core::node::PeerMessage;

use crate::error::RaftError;

/// Encodes a message. The transport must protect the bytes from corruption.
pub fn encode_message(message: &PeerMessage) -> Vec<u8> {
    codec::encode(message)
}

/// Decodes a message of at most 16 MiB.
///
/// # Errors
/// [`RaftError::Invalid`] unless `bytes` is exactly one message.
pub fn decode_message(bytes: &[u8]) -> Result<PeerMessage, RaftError> {
    codec::decode(bytes).map_err(|error| RaftError::Invalid(format!("cannot decode a message: {error}")))
}
