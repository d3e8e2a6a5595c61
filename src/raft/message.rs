//! The encoding of messages, for transports other than `RaftService`.

use chronon_core::codec;
use chronon_core::node::Message;

use crate::error::RaftError;

/// Encodes a message. The transport must protect the bytes from corruption.
pub fn encode_message(message: &Message) -> Vec<u8> {
    codec::encode(message)
}

/// Decodes a message of at most 16 MiB.
///
/// # Errors
/// [`RaftError::Invalid`] unless `bytes` is exactly one message.
pub fn decode_message(bytes: &[u8]) -> Result<Message, RaftError> {
    codec::decode(bytes).map_err(|error| RaftError::Invalid(format!("cannot decode a message: {error}")))
}
