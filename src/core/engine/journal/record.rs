//! What the journal holds, record by record.

use bytes::Bytes;

use crate::types::{Entry, EntryHeader, GroupId, Op};

/// One record of the journal. Entries and truncations speak of a group's log, the hard state of its vote.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Record {
    /// An entry of its group's log. A later record of the same op replaces it.
    Entry(Entry),
    /// An entry that was durable here and of which the payload rotted: what is left of it, written again before the segment goes
    /// that held it. Without this a replica would no longer know that it may have acknowledged the entry.
    FaultyEntry(EntryHeader),
    /// Everything above an op left its group's log.
    Truncation {
        /// The group.
        group: GroupId,
        /// The op that stays.
        above: Op,
    },
    /// What a group's replica promised: consensus knows its form. Written twice, in different blocks of the flush.
    HardState {
        /// The group.
        group: GroupId,
        /// The promise.
        state: Bytes,
    },
}

impl Record {
    pub(in crate::engine) fn kind(&self) -> RecordKind {
        match self {
            Self::Entry(_) => RecordKind::Entry,
            Self::FaultyEntry(_) => RecordKind::FaultyEntry,
            Self::Truncation { .. } => RecordKind::Truncation,
            Self::HardState { .. } => RecordKind::HardState,
        }
    }

    /// What of it lies in a flush's body.
    pub(in crate::engine) fn body(&self) -> &[u8] {
        match self {
            Self::Entry(entry) => entry.payload(),
            Self::FaultyEntry(_) | Self::Truncation { .. } => &[],
            Self::HardState { state, .. } => state,
        }
    }

    /// Its payload, if that has so many bytes at least.
    pub(in crate::engine) fn long_payload(&self, bytes_min: usize) -> Option<&Bytes> {
        let Self::Entry(entry) = self else { return None };
        Some(entry.payload()).filter(|payload| payload.len() >= bytes_min)
    }

    /// Bytes of one copy of the record in a flush's body.
    pub(in crate::engine) fn body_bytes(&self) -> usize {
        self.body().len()
    }
}

/// The kind of a record, as a directory tells it.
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
