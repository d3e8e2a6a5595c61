//! Messages and state for snapshot transfer. A replica fetches a snapshot, chunk by chunk, when its
//! peers have dropped the entries that it lacks.
//!
//! | [`RequestSnapshot`] | Response |
//! |---|---|
//! | without a name | the first chunk of the current snapshot, which carries its name |
//! | with a name | the requested chunks, or the first chunk of the current snapshot if the named one is gone |
//!
//! A node runs one transfer at a time and asks its peers in turn. It abandons one snapshot for
//! another only when no peer has the first any more.

use alloc::vec::Vec;

use super::peer_rotation::PeerRotation;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::SnapshotName;
use crate::types::{GroupId, Monotonic, NodeId, Op};

/// A request for a snapshot, or for chunks of one.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct RequestSnapshot {
    /// The group whose snapshot is requested.
    pub group: GroupId,
    /// The op that the snapshot must cover.
    pub at_least: Op,
    /// The snapshot of which the requester already has chunks, if any.
    pub name: Option<SnapshotName>,
    /// Indexes of the requested chunks.
    pub chunks: Vec<u32>,
}

notation_struct!("snapshot-wanted" => RequestSnapshot { group, at_least, name, chunks });

/// Maximum number of chunks in one request.
pub(in crate::node) const CHUNKS_AT_ONCE: usize = 4;
/// Number of failed rounds through the peers after which another group may take its turn.
const ROUNDS_MAX: usize = 4;

/// A snapshot that is being fetched.
#[derive(Clone, Debug)]
pub(in crate::node) struct Transfer {
    pub group: GroupId,
    pub at_least: Op,
    /// The group's other members.
    pub peers: PeerRotation,
    /// Number of chunks from the last request that have not arrived.
    awaited: usize,
    /// Arrival time of the last chunk, or the start time of the transfer.
    pub last_chunk_at: Monotonic,
}

impl Transfer {
    /// Starts a transfer from one of `peers`, beginning with `first` if that is among them.
    pub(in crate::node) fn new(
        now: Monotonic,
        group: GroupId,
        at_least: Op,
        peers: Vec<NodeId>,
        first: Option<NodeId>,
    ) -> Self {
        Self { group, at_least, peers: PeerRotation::new(peers, first), awaited: 0, last_chunk_at: now }
    }

    /// Returns the peer to ask and the next request. `coming` names the partly received snapshot
    /// and its missing chunks.
    pub(in crate::node) fn ask(
        &mut self,
        now: Monotonic,
        coming: Option<(SnapshotName, Vec<u32>)>,
    ) -> Option<(NodeId, RequestSnapshot)> {
        let to = self.peers.ask(now)?;
        let (name, chunks) = coming.map_or((None, Vec::new()), |(name, chunks)| (Some(name), chunks));
        self.awaited = chunks.len().max(1);
        Some((to, RequestSnapshot { group: self.group, at_least: self.at_least, name, chunks }))
    }

    /// Returns true if no peer has supplied the partly received snapshot for a full round, so that
    /// another may replace it.
    pub(in crate::node) fn may_switch_snapshot(&self) -> bool {
        self.peers.have_all_failed(1)
    }

    /// Returns true if every peer was asked repeatedly without a useful response.
    pub(in crate::node) fn is_exhausted(&self) -> bool {
        self.peers.have_all_failed(ROUNDS_MAX)
    }

    /// Records the arrival of a chunk. Returns true if it completes the last request.
    pub(in crate::node) fn on_data(&mut self, now: Monotonic) -> bool {
        self.last_chunk_at = now;
        self.peers.on_response();
        self.awaited = self.awaited.saturating_sub(1);
        self.awaited == 0
    }
}
