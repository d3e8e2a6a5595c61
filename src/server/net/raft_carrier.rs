//! The runtime's interface to a transport that carries Raft's messages in place of the peer links.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::PeerMessage;
use chronon_core::types::{ENTRY_HEADER_BYTES, GroupId, Membership, NodeId, View};

use super::peer_resolver::Place;
use crate::wake::Wake;

/// The sending half of the transport. No method may block.
pub trait RaftCarrier: Debug + Send + Sync {
    /// Sends a message, or returns it for the peer link.
    fn carry(&self, to: NodeId, message: PeerMessage) -> Option<PeerMessage>;
    /// Sets the address that a linked peer has announced, or removes it.
    fn set_peer(&self, node: NodeId, address: Option<Place>);
    /// Reports a Raft group's membership and term.
    fn set_membership(&self, group: GroupId, membership: &Membership, term: View);
}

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
