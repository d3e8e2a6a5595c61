//! A chunk of an archive on its way from a peer.
//!
//! ```text
//! RequestChunk  ->  a piece of the chunk's file; ChunkGone when the peer keeps it no more
//! ```

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::peer_rotation::PeersInTurn;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::BLOCK_BYTES;
use crate::types::{GroupId, Monotonic, NodeId, u64_of};

/// A request for a piece of a chunk's file.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct RequestChunk {
    /// Whose archive.
    pub group: GroupId,
    /// Which chunk of it.
    pub number: u64,
    /// From where in the file; a multiple of the block.
    pub offset: u64,
    /// How many bytes; a multiple of the block.
    pub bytes: u32,
}

notation_struct!("chunk-wanted" => RequestChunk { group, number, offset, bytes });

/// A peer keeps a chunk no more.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct ChunkGone {
    /// Whose archive.
    pub group: GroupId,
    /// The oldest chunk that it keeps.
    pub first: u64,
}

notation_struct!("chunk-gone" => ChunkGone { group, first });

/// A chunk that is being fetched.
#[derive(Clone, Debug)]
pub(in crate::node) struct ChunkFetch {
    pub group: GroupId,
    pub number: u64,
    /// The one that was wanted, before any were skipped.
    pub begun_with: u64,
    /// It rotted here, and there are later ones: no other one takes its place.
    pub repairs: bool,
    /// Peers have no earlier one any more.
    pub skips: bool,
    /// The other voters of the group.
    pub peers: PeersInTurn,
    /// Peers that keep no more what they were asked for, and the oldest chunk that each does.
    pub gone: BTreeMap<NodeId, u64>,
    /// Length of the file, once its head is here.
    pub length: Option<u64>,
    pub file: Vec<u8>,
    /// Times that what came was not the chunk. Peers hand out what lies on their disks, unverified.
    refusals: usize,
}

/// After so many rounds of the peers a chunk is given up: for a later one, or for now.
const ROUNDS_MAX: usize = 2;

impl ChunkFetch {
    /// A chunk that is to come from one of `peers`.
    pub(in crate::node) fn new((group, number): (GroupId, u64), repairs: bool, peers: PeersInTurn) -> Self {
        Self {
            group,
            number,
            begun_with: number,
            repairs,
            skips: false,
            peers,
            gone: BTreeMap::new(),
            length: None,
            file: Vec::new(),
            refusals: 0,
        }
    }

    pub(in crate::node) fn is_whole(&self) -> bool {
        self.length == Some(u64_of(self.file.len()))
    }

    /// The next piece, and whom to ask for it.
    pub(in crate::node) fn ask(
        &mut self,
        now: Monotonic,
        piece_bytes: u32,
    ) -> Option<(NodeId, RequestChunk)> {
        let to = self.peers.ask(now)?;
        let (group, number, offset) = (self.group, self.number, u64_of(self.file.len()));
        let left = self.length.map_or(u64_of(BLOCK_BYTES), |length| length - offset);
        let bytes = u32::try_from(left).unwrap_or(u32::MAX).min(piece_bytes);
        Some((to, RequestChunk { group, number, offset, bytes }))
    }

    fn begin_anew(&mut self) {
        self.length = None;
        self.file.clear();
    }

    /// Takes the next bytes of the file.
    pub(in crate::node) fn took(&mut self, bytes: &[u8]) {
        self.peers.came();
        self.file.extend_from_slice(bytes);
    }

    /// What has come is not the chunk.
    pub(in crate::node) fn refuse(&mut self) {
        self.refusals += 1;
        self.begin_anew();
        self.give_up_on_peer();
    }

    /// The oldest chunk that `peer` keeps is `first`, a later one.
    pub(in crate::node) fn gone_at(&mut self, peer: NodeId, first: u64) {
        self.gone.insert(peer, first);
        // Who skips already does not wait for the silent once more: meanwhile the next one might go as well.
        if !(self.skips && self.skip()) {
            self.give_up_on_peer();
        }
    }

    /// Nothing came, or nothing of use.
    pub(in crate::node) fn give_up_on_peer(&mut self) {
        self.peers.give_up();
        if !self.repairs && self.is_in_vain() {
            self.skip();
        }
    }

    /// Goes on with the oldest chunk that any peer is known to keep, if that is a later one; whether it is.
    fn skip(&mut self) -> bool {
        let oldest = self.gone.iter().map(|(peer, first)| (*first, *peer)).min();
        let Some((first, peer)) = oldest.filter(|(first, _)| *first > self.number) else { return false };
        (self.number, self.skips, self.refusals) = (first, true, 0);
        self.peers.came();
        self.peers.turn_to(peer);
        self.begin_anew();
        true
    }

    /// Whether all peers were asked, and nothing came that is of use.
    pub(in crate::node) fn is_in_vain(&self) -> bool {
        self.peers.were_asked_in_vain(ROUNDS_MAX) || self.refusals >= ROUNDS_MAX * self.peers.all().len()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{ChunkFetch, PeersInTurn};
    use crate::types::{GroupId, Monotonic, NodeId};

    const LIVING: NodeId = NodeId::new(2);

    fn fetch() -> ChunkFetch {
        let peers = PeersInTurn::new(Vec::from([NodeId::new(1), LIVING]), None);
        ChunkFetch::new((GroupId::new(0), 5), false, peers)
    }

    #[test]
    fn a_chunk_that_comes_rotten_again_and_again_is_given_up() {
        let mut fetch = fetch();
        for _ in 0..4 {
            assert!(!fetch.is_in_vain());
            fetch.took(b"rot");
            fetch.refuse();
        }
        assert!(fetch.is_in_vain());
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
    fn who_skips_already_follows_an_archive_that_moves_on_without_waiting_for_the_silent() {
        let mut fetch = fetch();
        let asked =
            |fetch: &mut ChunkFetch| fetch.ask(Monotonic::default(), 4096).map(|(to, ask)| (to, ask.number));
        for _ in 0..2 {
            fetch.give_up_on_peer();
            assert_eq!(asked(&mut fetch), Some((LIVING, 5)));
            fetch.gone_at(LIVING, 9);
        }
        assert_eq!(fetch.number, 9);
        fetch.gone_at(LIVING, 12);
        assert_eq!(asked(&mut fetch), Some((LIVING, 12)));
    }
}
