//! Messages and state for fetching an archive chunk from peers.
//!
//! A peer answers [`RequestChunk`] with a piece of the chunk's file, or with [`ChunkGone`] if it
//! has dropped the chunk.

use alloc::vec::Vec;

use super::peer_rotation::PeerRotation;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedMap;
use crate::engine::BLOCK_BYTES;
use crate::types::{GroupId, Monotonic, NodeId, u64_of};

/// A request for a piece of a chunk's file.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct RequestChunk {
    /// The group that owns the archive.
    pub group: GroupId,
    /// The chunk's number.
    pub number: u64,
    /// Offset in the file, a multiple of the block size.
    pub offset: u64,
    /// Number of bytes, a multiple of the block size.
    pub bytes: u32,
}

notation_struct!("chunk-wanted" => RequestChunk { group, number, offset, bytes });

/// A notice that the sender has dropped the requested chunk.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ChunkGone {
    /// The group that owns the archive.
    pub group: GroupId,
    /// The oldest chunk that the sender still has.
    pub first: u64,
}

notation_struct!("chunk-gone" => ChunkGone { group, first });

/// A chunk that is being fetched.
#[derive(Clone, Debug)]
pub(in crate::node) struct ChunkFetch {
    pub group: GroupId,
    pub number: u64,
    /// The chunk originally requested, before any were skipped.
    pub begun_with: u64,
    /// True if the fetch repairs a corrupt chunk that has successors. No later chunk can replace
    /// it.
    pub repairs: bool,
    /// True if earlier chunks were skipped because the peers have dropped them.
    pub skips: bool,
    /// The group's other members.
    pub peers: PeerRotation,
    /// Peers that have dropped the requested chunk, each with its oldest remaining chunk.
    pub gone: SortedMap<NodeId, u64>,
    /// Length of the file, known once its header has arrived.
    pub length: Option<u64>,
    pub file: Vec<u8>,
    /// Number of times the received data was invalid. Peers serve their files without verifying
    /// them.
    refusals: usize,
}

/// Number of rounds through the peers before the fetch skips to a later chunk or backs off.
const ROUNDS_MAX: usize = 2;

impl ChunkFetch {
    /// Starts fetching a chunk from one of `peers`.
    pub(in crate::node) fn new((group, number): (GroupId, u64), repairs: bool, peers: PeerRotation) -> Self {
        Self {
            group,
            number,
            begun_with: number,
            repairs,
            skips: false,
            peers,
            gone: SortedMap::new(),
            length: None,
            file: Vec::new(),
            refusals: 0,
        }
    }

    pub(in crate::node) fn is_complete(&self) -> bool {
        self.length == Some(u64_of(self.file.len()))
    }

    /// Returns the peer to ask and the request for the next piece.
    pub(in crate::node) fn ask(
        &mut self,
        now: Monotonic,
        piece_bytes: u32,
    ) -> Option<(NodeId, RequestChunk)> {
        let to = self.peers.ask(now)?;
        let group = self.group;
        let number = self.number;
        let offset = u64_of(self.file.len());
        let left = self.length.map_or(u64_of(BLOCK_BYTES), |length| length - offset);
        let bytes = u32::try_from(left).unwrap_or(u32::MAX).min(piece_bytes);
        Some((to, RequestChunk { group, number, offset, bytes }))
    }

    fn reset(&mut self) {
        self.length = None;
        self.file.clear();
    }

    /// Appends the next bytes of the file.
    pub(in crate::node) fn on_data(&mut self, bytes: &[u8]) {
        self.peers.on_response();
        self.file.extend_from_slice(bytes);
    }

    /// Discards the received data as invalid, and moves to the next peer.
    pub(in crate::node) fn refuse(&mut self) {
        self.refusals += 1;
        self.reset();
        self.try_next_peer();
    }

    /// Notes that `peer` has dropped the chunk, and that its oldest is now `first`.
    pub(in crate::node) fn gone_at(&mut self, peer: NodeId, first: u64) {
        self.gone.insert(peer, first);
        // After one skip, do not wait for unresponsive peers again: the next chunk might be dropped
        // meanwhile.
        if !(self.skips && self.skip()) {
            self.try_next_peer();
        }
    }

    /// Moves to the next peer after a missing or useless response.
    pub(in crate::node) fn try_next_peer(&mut self) {
        self.peers.advance();
        if !self.repairs && self.is_exhausted() {
            self.skip();
        }
    }

    /// Switches to the oldest chunk that any peer reported having, if that is a later one. Returns
    /// true if it switched.
    fn skip(&mut self) -> bool {
        let oldest = self.gone.iter().map(|(peer, first)| (*first, *peer)).min();
        let Some((first, peer)) = oldest.filter(|(first, _)| *first > self.number) else { return false };
        (self.number, self.skips, self.refusals) = (first, true, 0);
        self.peers.on_response();
        self.peers.select(peer);
        self.reset();
        true
    }

    /// Returns true if every peer was asked repeatedly without a useful response.
    pub(in crate::node) fn is_exhausted(&self) -> bool {
        self.peers.have_all_failed(ROUNDS_MAX) || self.refusals >= ROUNDS_MAX * self.peers.all().len()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{ChunkFetch, PeerRotation};
    use crate::types::{GroupId, Monotonic, NodeId};

    const LIVING: NodeId = NodeId::new(2);

    fn fetch() -> ChunkFetch {
        let peers = PeerRotation::new(Vec::from([NodeId::new(1), LIVING]), None);
        ChunkFetch::new((GroupId::new(0), 5), false, peers)
    }

    #[test]
    fn a_fetch_ends_after_repeated_corrupt_responses() {
        let mut fetch = fetch();
        for _ in 0..4 {
            assert!(!fetch.is_exhausted());
            fetch.on_data(b"rot");
            fetch.refuse();
        }
        assert!(fetch.is_exhausted());
    }

    #[test]
    fn nothing_is_skipped_that_some_peer_keeps() {
        let mut fetch = fetch();
        for _ in 0..2 {
            fetch.gone_at(NodeId::new(1), 20);
            fetch.gone_at(LIVING, 9);
        }
        fetch.gone_at(NodeId::new(1), 21);
        assert_eq!(fetch.number, 9);
    }

    #[test]
    fn a_fetch_that_has_skipped_skips_again_without_waiting_for_silent_peers() {
        let mut fetch = fetch();
        let asked =
            |fetch: &mut ChunkFetch| fetch.ask(Monotonic::default(), 4096).map(|(to, ask)| (to, ask.number));
        for _ in 0..2 {
            fetch.try_next_peer();
            assert_eq!(asked(&mut fetch), Some((LIVING, 5)));
            fetch.gone_at(LIVING, 9);
        }
        assert_eq!(fetch.number, 9);
        fetch.gone_at(LIVING, 12);
        assert_eq!(asked(&mut fetch), Some((LIVING, 12)));
    }

    #[test]
    fn a_fetch_that_receives_data_between_timeouts_continues() {
        let mut fetch = fetch();
        for _ in 0..10 {
            fetch.peers.advance();
            assert!(!fetch.is_exhausted());
            fetch.on_data(b"piece");
        }
    }

    #[test]
    fn a_fetch_that_skips_starts_the_later_chunk_at_its_beginning() {
        let mut fetch = fetch();
        fetch.on_data(b"piece");
        fetch.gone.insert(LIVING, 9);
        assert!(fetch.skip());
        let asked = fetch.ask(Monotonic::default(), 4096).map(|(_, ask)| (ask.number, ask.offset));
        assert_eq!(asked, Some((9, 0)));
    }
}
