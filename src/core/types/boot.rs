//! The boot id, which identifies one start of a node on one copy of its disk.

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Incarnation;

/// Identifies one start of a node. Two copies of a disk can reach the same incarnation, but their
/// nonces differ.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct BootId {
    /// Number of times the node has started, or 0 if the boot is unknown.
    pub incarnation: Incarnation,
    /// Random value drawn at startup.
    pub nonce: u64,
}

notation_struct!("boot" => BootId { incarnation, nonce });

impl BootId {
    /// Returns true unless this is the placeholder for an unknown boot.
    pub fn is_known(self) -> bool {
        self.incarnation > Incarnation::default()
    }
}
