//! Entries and snapshots in the form in which they are stored.

use std::io;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::engine::RecoveredEntry;
use chronon_core::types::{ENTRY_HEADER_BYTES, Entry, EntryHeader, GroupId, Hash, Membership, Op, View};

/// An entry of a log.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RaftEntry(pub(crate) RecoveredEntry);

impl RaftEntry {
    /// Creates an entry for a storage that is used without a replica. A replica makes its own,
    /// which are chained by hashes.
    ///
    /// # Panics
    /// If `data` has 4 GiB or more.
    pub fn new(partition: u32, term: u64, index: u64, data: impl Into<Bytes>) -> Self {
        let entry = Entry::unchained(GroupId::new(partition), View::new(term), Op::new(index), data.into());
        Self(RecoveredEntry::Whole(entry))
    }

    /// Returns the entry's position in the log.
    pub fn index(&self) -> u64 {
        self.0.header().op().get()
    }

    /// Returns the term in which the entry was proposed.
    pub fn term(&self) -> u64 {
        self.0.header().view().get()
    }

    /// Returns the data, or `None` if it is corrupt. A replica then fetches it from a peer.
    pub fn data(&self) -> Option<&Bytes> {
        match &self.0 {
            RecoveredEntry::Whole(entry) => Some(entry.payload()),
            RecoveredEntry::Faulty(_) => None,
        }
    }

    /// Encodes the entry with its checksums.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.0.header().to_layout()[..], self.data().map_or(&[], |data| data)].concat()
    }

    /// Decodes an entry. If only its data is corrupt, the result has no [`RaftEntry::data`].
    ///
    /// # Errors
    /// `InvalidData` if the header is corrupt.
    pub fn from_bytes(bytes: &Bytes) -> io::Result<Self> {
        let header = EntryHeader::from_layout(bytes).map_err(invalid_data)?;
        let entry = Entry::verified(header, bytes.slice(ENTRY_HEADER_BYTES..));
        Ok(Self(entry.map_or(RecoveredEntry::Faulty(header), RecoveredEntry::Whole)))
    }
}

/// An application's state after one entry. Clones share the bytes.
///
/// The encoding is a hash of the rest, the length of the next part as a `u32`, the genesis hash with
/// the entry's header and the membership, and the data.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RaftSnapshot {
    pub(crate) hash: Hash,
    pub(crate) genesis: Hash,
    pub(crate) last: EntryHeader,
    pub(crate) membership: Membership,
    data: Bytes,
    encoded: Bytes,
}

impl RaftSnapshot {
    pub(crate) fn new(genesis: Hash, last: EntryHeader, membership: Membership, data: &[u8]) -> Self {
        let about = codec::encode(&(genesis, last, &membership));
        let mut encoded = [&[0; 32][..], &(about.len() as u32).to_le_bytes(), &about, data].concat();
        let hash = Hash::of(&encoded[32..]);
        encoded[..32].copy_from_slice(hash.as_bytes());
        let encoded = Bytes::from(encoded);
        Self { hash, genesis, last, membership, data: encoded.slice(encoded.len() - data.len()..), encoded }
    }

    /// Returns the index of the last entry that the snapshot covers.
    pub fn index(&self) -> u64 {
        self.last.op().get()
    }

    /// Returns the term of that entry.
    pub fn term(&self) -> u64 {
        self.last.view().get()
    }

    /// Returns the application's state.
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// Returns the snapshot's encoding, which has a checksum.
    pub fn as_bytes(&self) -> &Bytes {
        &self.encoded
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// `InvalidData` if it is corrupt.
    pub fn from_bytes(encoded: Bytes) -> io::Result<Self> {
        let corrupt = || invalid_data("the snapshot is corrupt");
        let (stored, rest) = encoded.split_first_chunk::<32>().ok_or_else(corrupt)?;
        let hash = Hash::of(rest);
        let (length, rest) =
            rest.split_first_chunk().filter(|_| hash.as_bytes() == stored).ok_or_else(corrupt)?;
        let (about, data) =
            rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(corrupt)?;
        let (genesis, last, membership): (_, _, Membership) = codec::decode(about).map_err(invalid_data)?;
        if !membership.is_sound(membership.at) {
            return Err(corrupt());
        }
        Ok(Self { hash, genesis, last, membership, data: encoded.slice_ref(data), encoded })
    }
}

pub(super) fn invalid_data(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

pub(super) fn invalid_input(cause: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, cause)
}
