//! The durable state of a Raft replica beside its log.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, CodecError};
use crate::types::{Membership, NodeId, Op, View};

/// The term, the vote, the commit index and the membership, written as one journal record.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct HardState {
    /// The current term.
    pub term: View,
    /// The candidate that has this replica's vote in `term`.
    pub vote: Option<NodeId>,
    /// The commit index at the time of writing.
    pub commit: Op,
    /// The membership of the term's epoch.
    pub membership: Membership,
}

impl HardState {
    /// Encodes the hard state.
    pub fn to_bytes(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes a hard state. The encoding has no checksum.
    ///
    /// # Errors
    /// [`CodecError`] if `bytes` is not exactly one hard state.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode(bytes)
    }
}
