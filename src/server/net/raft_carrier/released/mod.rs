//! The parts of the transport's interface that name the released [`Message`].

use std::fmt::Debug;

use chronon_core::consensus::VsrMessage;
use chronon_core::node::Message;
use chronon_core::node::internal::PeerMessage;
use chronon_core::types::{ENTRY_HEADER_BYTES, GroupId, Membership, NodeId, View};

use super::RaftInbox;
use crate::net::peer_resolver::Place;

/// The sending half of the transport. No method may block.
pub trait RaftCarrier: Debug + Send + Sync {
    /// Sends a message, or returns it for the peer link.
    fn send(&self, to: NodeId, message: Message) -> Option<Message>;
    /// Sets the address that a linked peer has announced, or removes it.
    fn set_peer(&self, node: NodeId, address: Option<Place>);
    /// Reports a Raft group's membership and term.
    fn set_membership(&self, group: GroupId, membership: &Membership, term: View);

    /// Like `send`, for the typed message. The runtime calls only this.
    #[doc(hidden)] // Unstable.
    fn carry(&self, to: NodeId, message: PeerMessage) -> Option<PeerMessage> {
        self.send(to, message.into()).map(PeerMessage::from)
    }
}

impl RaftInbox {
    /// Queues a message and wakes the node. Returns false if the inbox is full.
    pub fn push(&self, from: NodeId, message: Message) -> bool {
        self.deliver(from, message.into())
    }
}

/// Returns the size of the entries or file contents in a message of a Raft group.
pub fn payload_bytes(message: &Message) -> usize {
    match message {
        Message::Group { body: VsrMessage::Entries { entries, .. }, .. } => {
            entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.payload().len()).sum()
        }
        Message::SnapshotChunk(chunk) => chunk.bytes.as_slice().len(),
        Message::ChunkPiece(piece) => piece.bytes.as_slice().len(),
        _ => 0,
    }
}
