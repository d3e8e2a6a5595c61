//! Event names, which consist of a partition key and a message id, and the hashes stored for them.

use alloc::string::String;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::Numbered;
use chronon_core::types::{Hash, u64_of};

/// Identifies an event within a topic, for as long as the partition remembers it.
#[derive(Clone, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EventName {
    /// The scope within which the message id is unique. It may be empty.
    pub partition_key: String,
    /// The id that the publisher gave the event.
    pub message_id: String,
}

/// The 128-bit hash that a partition stores for an [`EventName`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct NameHash(u128);

/// The upper half of a [`NameHash`]. An event's record stores only this; with the unique offset, it
/// finds the full name.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct NameTag(u64);

/// The hashes that a partition stores for an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct EventHashes {
    pub name: NameHash,
    /// The [`ordering_hash`] of its key.
    pub key: u64,
}

impl EventHashes {
    /// The encoded size.
    pub(in crate::events) const BYTES: usize = 24;
}

impl NameHash {
    /// Hashes a name.
    pub fn of(name: &EventName) -> Self {
        Self::new(&name.partition_key, &name.message_id)
    }

    /// Hashes the name of a recurring schedule.
    pub fn of_schedule(name: &str) -> Self {
        Self::new("", name)
    }

    /// Reverses [`Self::to_bytes`].
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// Returns the hash as big-endian bytes, for example for a backup.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    pub(in crate::events) fn new(partition_key: &str, message_id: &str) -> Self {
        let length = u64_of(partition_key.len()).to_le_bytes();
        let hash = Hash::of_pieces(&[&length, partition_key.as_bytes(), message_id.as_bytes()]);
        Self::from_bytes(hash.as_bytes().as_chunks().0[0])
    }

    pub(in crate::events) fn tag(self) -> NameTag {
        NameTag(u64::try_from(self.0 >> 64).unwrap_or(u64::MAX))
    }
}

/// Returns the hash by which ordered consumer groups tell ordering keys apart.
pub fn ordering_hash(key: &[u8]) -> u64 {
    u64::from_be_bytes(Hash::of(key).as_bytes().as_chunks().0[0])
}

impl NameTag {
    pub(in crate::events) const fn from_number(number: u64) -> Self {
        Self(number)
    }

    pub(in crate::events) const fn number(self) -> u64 {
        self.0
    }

    /// Returns the lowest and the highest name with this tag.
    pub(in crate::events) fn names(self) -> (NameHash, NameHash) {
        let first = u128::from(self.0) << 64;
        (NameHash(first), NameHash(first | u128::from(u64::MAX)))
    }
}

impl Numbered for NameHash {
    fn number(&self) -> u128 {
        self.0
    }

    /// Uses a byte of the tag, because names are also looked up by tag.
    fn fingerprint(&self) -> u8 {
        self.tag().0.to_le_bytes()[0]
    }
}
