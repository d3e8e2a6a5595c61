//! The report types of a journal inspection or recovery: the records found on disk, and any damage.
//!
//! The journal is a node's write-ahead log. It is written in flushes: a flush is one checksummed
//! batch of records, with a head that lists them and a body that holds their bytes.

use alloc::vec::Vec;

use core::fmt;

use crate::engine::journal::flush::{DirectoryLine, Found, Named};
use crate::engine::journal::record::Record;
use crate::types::{CommitIndex, GroupId, Op, Ordinal};

/// A flush (one checksummed batch of records) whose head is intact.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InspectedFlush {
    /// The slot of the segment's file.
    pub slot: u32,
    /// The offset in that file.
    pub offset: u64,
    /// The flush's length in bytes.
    pub bytes: u64,
    /// The flush's sequence number.
    pub number: u64,
    /// Every flush up to this number was durable when this one was written.
    pub barrier: u64,
    /// The commit indexes that it records.
    pub commits: Vec<(GroupId, CommitIndex)>,
    /// Its records.
    pub records: Vec<InspectedRecord>,
}

/// A record of a flush.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InspectedRecord {
    /// The record's node-wide sequence number.
    pub ordinal: Ordinal,
    /// The record's kind and position.
    pub what: RecordName,
    /// True if its bytes match the hash in the flush's directory.
    pub is_whole: bool,
}

/// The identity of a record, without its content.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RecordName {
    /// An entry of a group's log.
    Entry(GroupId, Op),
    /// The removal of all entries above an op from a group's log.
    Truncation(GroupId, Op),
    /// A replica's hard state.
    Promise(GroupId),
}

/// A torn or corrupt flush.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Finding {
    /// The slot of the segment's file.
    pub slot: u32,
    /// The offset at which the flush starts, or should start.
    pub offset: u64,
    /// The flush's sequence number.
    pub flush: u64,
    /// The kind of damage.
    pub damage: Damage,
}

/// The kind of damage to a flush.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Damage {
    /// The write was incomplete and never acknowledged. The journal ends before it.
    Torn,
    /// The head is corrupt, so the next flush identified its records. These could not be recovered.
    Head(Vec<RecordName>),
    /// The body is corrupt, and these records are lost.
    Body(Vec<RecordName>),
}

impl fmt::Display for RecordName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entry(group, op) => write!(f, "group {group} op {op}"),
            Self::Truncation(group, above) => write!(f, "group {group} truncation above op {above}"),
            Self::Promise(group) => write!(f, "group {group} hard state"),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { slot, offset, flush, damage } = self;
        write!(f, "segment {slot} offset {offset}: flush {flush} ")?;
        let (what, lost) = match damage {
            Damage::Torn => return f.write_str("is torn: it was never acknowledged"),
            Damage::Head(lost) => ("has a corrupt head", lost),
            Damage::Body(lost) => ("has a corrupt body", lost),
        };
        f.write_str(what)?;
        if lost.is_empty() {
            return f.write_str("; nothing is lost");
        }
        f.write_str("; lost: ")?;
        for (index, name) in lost.iter().enumerate() {
            write!(f, "{}{name}", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

impl RecordName {
    pub(in crate::engine) fn of_found(found: &Found) -> Self {
        match found {
            Found::Whole(record) => Self::of_record(record),
            Found::FaultyEntry(header) => Self::Entry(header.group(), header.op()),
            Found::LostHardState(group) => Self::Promise(*group),
        }
    }

    pub(in crate::engine) fn of_line(line: &DirectoryLine) -> Self {
        match &line.named {
            Named::Entry(header) | Named::FaultyEntry(header) => Self::Entry(header.group(), header.op()),
            Named::Truncation { group, above } => Self::Truncation(*group, *above),
            Named::HardState { group, .. } => Self::Promise(*group),
        }
    }

    pub(in crate::engine) fn of_record(record: &Record) -> Self {
        match record {
            Record::Entry(entry) => Self::Entry(entry.header().group(), entry.op()),
            Record::FaultyEntry(header) => Self::Entry(header.group(), header.op()),
            Record::Truncation { group, above } => Self::Truncation(*group, *above),
            Record::HardState { group, .. } => Self::Promise(*group),
        }
    }

    /// Returns the names of the lost records in `records`.
    pub(in crate::engine) fn lost(records: &[(Ordinal, Found)]) -> Vec<Self> {
        let lost = records.iter().filter(|(_, found)| !found.is_intact());
        lost.map(|(_, found)| Self::of_found(found)).collect()
    }
}
