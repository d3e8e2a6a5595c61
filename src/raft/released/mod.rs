//! The interface for transports other than `RaftService`, which uses the released [`Message`].

use chronon_core::codec;
use chronon_core::node::Message;
use chronon_core::types::NodeId;

use crate::error::RaftError;
use crate::replica::{PartitionReplica, Ready};
use crate::storage::RaftLogStorage;

impl<S: RaftLogStorage> PartitionReplica<S> {
    /// Handles a message from the replica of this partition on node `from`. Outdated and repeated
    /// messages are dropped without an error.
    ///
    /// # Errors
    /// [`RaftError::Invalid`] for a message of another partition, or one that no replica sends. The
    /// replica stays usable.
    pub fn step(&mut self, from: u64, message: Message) -> Result<(), RaftError> {
        self.receive(NodeId::new(from), message.into())
    }

    /// Makes the replica's changes durable, and returns what follows from them.
    ///
    /// # Errors
    /// [`RaftError::Io`] if the storage fails, and [`RaftError::Stopped`] from then on.
    pub fn ready(&mut self) -> Result<Ready, RaftError> {
        let (ready, outgoing) = self.take_ready()?;
        let messages = outgoing.into_iter().map(|(to, message)| (to.get(), message.into())).collect();
        Ok(Ready { messages, ..ready })
    }
}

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
