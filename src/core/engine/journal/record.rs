//! The kinds of record that the journal stores.

use bytes::Bytes;

use crate::types::{Entry, EntryHeader, GroupId, Op};

/// A journal record: a change to a group's log or to its replica's hard state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Record {
    /// An entry of its group's log. A later record of the same op replaces it.
    Entry(Entry),
    /// The header of a once durable entry whose payload is corrupt. It is rewritten before its
    /// segment is freed, so that the replica remembers that it may have acknowledged the entry.
    FaultyEntry(EntryHeader),
    /// The removal of all entries above an op from a group's log.
    Truncation {
        /// The group.
        group: GroupId,
        /// The last op retained.
        above: Op,
    },
    /// A replica's hard state, which is opaque to the engine. It is written twice, in different
    /// blocks of the flush.
    HardState {
        /// The group.
        group: GroupId,
        /// The state, as encoded by consensus.
        state: Bytes,
    },
}

impl Record {
    pub(in crate::engine) fn group(&self) -> GroupId {
        match self {
            Self::Entry(entry) => entry.header().group(),
            Self::FaultyEntry(header) => header.group(),
            Self::Truncation { group, .. } | Self::HardState { group, .. } => *group,
        }
    }

    pub(in crate::engine) fn kind(&self) -> RecordKind {
        match self {
            Self::Entry(_) => RecordKind::Entry,
            Self::FaultyEntry(_) => RecordKind::FaultyEntry,
            Self::Truncation { .. } => RecordKind::Truncation,
            Self::HardState { .. } => RecordKind::HardState,
        }
    }

    /// Returns the bytes stored in a flush's body.
    pub(in crate::engine) fn body(&self) -> &[u8] {
        match self {
            Self::Entry(entry) => entry.payload(),
            Self::FaultyEntry(_) | Self::Truncation { .. } => &[],
            Self::HardState { state, .. } => state,
        }
    }

    /// Returns an entry's payload if it has at least `bytes_min` bytes.
    pub(in crate::engine) fn long_payload(&self, bytes_min: usize) -> Option<&Bytes> {
        let Self::Entry(entry) = self else { return None };
        Some(entry.payload()).filter(|payload| payload.len() >= bytes_min)
    }

    /// Returns the size of one copy of the record in a flush's body.
    pub(in crate::engine) fn body_bytes(&self) -> usize {
        self.body().len()
    }
}

/// The kind of a record, as stored in a flush's directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::engine) enum RecordKind {
    Entry,
    Truncation,
    HardState,
    FaultyEntry,
}

impl RecordKind {
    pub(in crate::engine) const fn code(self) -> u32 {
        match self {
            Self::Entry => 1,
            Self::Truncation => 2,
            Self::HardState => 3,
            Self::FaultyEntry => 4,
        }
    }

    pub(in crate::engine) const fn from_code(code: u32) -> Option<Self> {
        match code {
            1 => Some(Self::Entry),
            2 => Some(Self::Truncation),
            3 => Some(Self::HardState),
            4 => Some(Self::FaultyEntry),
            _ => None,
        }
    }
}
