//! The runtime's interface to a transport that carries Raft's messages in place of the peer links.

mod released;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronon_core::consensus::VsrMessage;
use chronon_core::consensus::internal::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::internal::PeerMessage;
use chronon_core::types::{ENTRY_HEADER_BYTES, NodeId};
pub use released::{RaftCarrier, payload_bytes};

use super::peer_resolver::Place;
use crate::wake::Wake;

/// A running transport.
#[derive(Debug)]
pub struct RaftPort {
    pub carrier: Box<dyn RaftCarrier>,
    pub inbox: RaftInbox,
    /// The address that this node announces to its peers.
    pub address: Place,
}

/// The messages that the transport has received for the node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RaftInbox(Arc<Mutex<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<(NodeId, PeerMessage)>,
    bytes: usize,
    wake: Option<Wake>,
}

impl RaftInbox {
    /// Queues a message and wakes the node. Returns false if the inbox is full.
    #[doc(hidden)] // Unstable.
    pub fn deliver(&self, from: NodeId, message: PeerMessage) -> bool {
        let mut queue = self.lock();
        let bytes = queue.bytes + size_of::<PeerMessage>() + carried_bytes(&message);
        if bytes > INBOX_BYTES_MAX {
            return false;
        }
        let wake = queue.wake.clone().filter(|_| queue.messages.is_empty());
        queue.bytes = bytes;
        queue.messages.push((from, message));
        drop(queue);
        if let Some(wake) = wake {
            wake.wake();
        }
        true
    }

    pub(crate) fn attach(&self, wake: Wake) {
        self.lock().wake = Some(wake);
    }

    pub(crate) fn receive(&self, messages: &mut Vec<(NodeId, PeerMessage)>) {
        let mut queue = self.lock();
        queue.bytes = 0;
        messages.append(&mut queue.messages);
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the size of the entries or file contents in a message of a Raft group.
#[doc(hidden)] // Unstable.
pub fn carried_bytes(message: &PeerMessage) -> usize {
    match message {
        PeerMessage::Group {
            body:
                GroupMessage::Vsr(VsrMessage::Entries { entries, .. })
                | GroupMessage::Raft(RaftMessage::AppendEntries { entries, .. }),
            ..
        } => entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.payload().len()).sum(),
        PeerMessage::SnapshotChunk(chunk) => chunk.bytes.as_slice().len(),
        PeerMessage::ChunkPiece(piece) => piece.bytes.as_slice().len(),
        _ => 0,
    }
}

const INBOX_BYTES_MAX: usize = 128 << 20;
