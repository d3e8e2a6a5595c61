//! The engine's interface to a disk: asynchronous operations and their completions.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::gather::Gather;
use crate::types::notation::{Notation, NotationError, Scanner};
use crate::types::{Blob, GroupId, Marks};

/// The block size. Every write starts and ends at a multiple of it.
pub const BLOCK_BYTES: usize = 4096;

/// A file of a node's data directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode)]
#[bincode(crate = "crate::codec::wire")]
pub enum FileId {
    /// The manifest: two areas of four copies.
    Manifest,
    /// A journal segment, by slot. Slots are recycled, and a generation number in the file
    /// distinguishes each use.
    Segment(u32),
    /// A snapshot file, by slot.
    Snapshot(u32),
    /// A chunk of a group's archive, by its number.
    Archive {
        /// The group.
        group: GroupId,
        /// The chunk number, from 1.
        number: u64,
    },
    /// Preallocated space that the engine releases when the disk is full.
    Reserve,
}

notation_enum!(FileId {
    "manifest" => Manifest,
    "segment" => Segment(slot),
    "snapshot" => Snapshot(slot),
    "archive" => Archive { group, number },
    "reserve" => Reserve,
});

/// A disk operation that frees space.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Removal {
    /// Truncates a file other than an archive chunk.
    File(FileId),
    /// Removes a group's archive chunks up to `last`. None of them is created again.
    Chunks { group: GroupId, last: u64 },
    /// Durably removes the archive of a dropped group. Its chunks may be created again.
    Archive(GroupId),
}

/// The id that matches a completion to its operation. It is unique within one boot.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DiskOpId(pub u64);

impl Notation for DiskOpId {
    fn show(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.0.show(f)
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        Notation::scan(scanner).map(Self)
    }
}

/// An operation for the disk. Operations may complete in any order; only a barrier orders them.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "crate::codec::wire")]
pub enum DiskOp {
    /// Creates or replaces `file` with `bytes` zeros. Later writes to it must need no more space.
    /// Completes once the content and the directory entry are durable.
    ///
    /// With `bytes` of 0, an archive chunk is removed along with all older chunks of its group, and
    /// none of them is created again. For any other file, 0 guarantees only that it takes no space.
    /// A disk may keep removed chunks for reuse; removing the last one again releases them.
    Allocate {
        /// Ties the completion to this operation.
        id: DiskOpId,
        /// The file.
        file: FileId,
        /// Its length, a multiple of [`BLOCK_BYTES`].
        bytes: u64,
    },
    /// Replaces the content of `file` with `data`. The old content remains until the new is
    /// durable. Completes once the content and the directory entry are durable. It needs no
    /// barrier, and no barrier waits for it.
    Put {
        /// Ties the completion to this operation.
        id: DiskOpId,
        /// The file.
        file: FileId,
        /// The entire content. Its length is a multiple of [`BLOCK_BYTES`].
        data: Blob,
    },
    /// Writes `data` at `offset`, never past the end of the file. The write is not durable until a
    /// later barrier completes: a crash may keep any subset of its atomic units.
    Write {
        /// Ties the completion to this operation.
        id: DiskOpId,
        /// The file.
        file: FileId,
        /// The file offset, a multiple of [`BLOCK_BYTES`].
        offset: u64,
        /// The data. Each buffer's length is a multiple of [`BLOCK_BYTES`].
        data: Gather,
    },
    /// An fsync barrier. Completes once every write submitted before it, to any file, is durable.
    Barrier {
        /// Ties the completion to this operation.
        id: DiskOpId,
    },
    /// Reads `bytes` at `offset` from the device itself, bypassing any cache that a crash would
    /// lose.
    Read {
        /// Ties the completion to this operation.
        id: DiskOpId,
        /// The file.
        file: FileId,
        /// The file offset, a multiple of [`BLOCK_BYTES`].
        offset: u64,
        /// The length, a multiple of [`BLOCK_BYTES`].
        bytes: u32,
    },
}

notation_enum!(DiskOp {
    "allocate" => Allocate { id, file, bytes },
    "put" => Put { id, file, data },
    "write" => Write { id, file, offset, data },
    "barrier" => Barrier { id },
    "read" => Read { id, file, offset, bytes },
});

impl DiskOp {
    /// Returns the operation's id.
    pub fn id(&self) -> DiskOpId {
        match self {
            Self::Allocate { id, .. }
            | Self::Put { id, .. }
            | Self::Write { id, .. }
            | Self::Barrier { id }
            | Self::Read { id, .. } => *id,
        }
    }
}

/// The output of an engine call: disk operations and coverage marks.
#[derive(Debug)]
pub struct DiskOut<'a> {
    /// Operations, in the order in which they are to be submitted.
    pub ops: &'a mut Vec<DiskOp>,
    /// The recorder for coverage marks.
    pub marks: &'a mut dyn Marks,
}

impl DiskOut<'_> {
    pub(in crate::engine) fn push(&mut self, op: DiskOp) {
        self.ops.push(op);
    }
}

/// The completion of a disk operation.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct DiskDone {
    /// The operation that completed.
    pub id: DiskOpId,
    /// The result.
    pub outcome: DiskOutcome,
}

notation_struct!("done" => DiskDone { id, outcome });

/// The result of a disk operation.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum DiskOutcome {
    /// Success. For a barrier, all earlier writes are durable.
    Done,
    /// A successful read, with its data.
    Read(Blob),
    /// The file does not exist.
    Missing,
    /// No space is left.
    Full,
    /// The device failed.
    Failed,
}

notation_enum!(DiskOutcome {
    "done" => Done,
    "bytes" => Read(data),
    "missing" => Missing,
    "full" => Full,
    "failed" => Failed,
});

/// An asynchronous disk, implemented by the driver.
///
/// A write is not durable until a barrier submitted after it completes. A barrier completes only
/// when every write submitted before it, to any file, is durable.
pub trait VirtualDisk {
    /// Starts `op`. Its completion comes from [`VirtualDisk::poll`], never from here.
    fn submit(&mut self, op: DiskOp);

    /// Like [`Self::submit`], but a read may use a cache, and so may return stale bytes.
    fn submit_cached(&mut self, op: DiskOp) {
        self.submit(op);
    }

    /// Starts the submitted operations on a disk that batches them. The driver calls it after its
    /// last `submit`. The default does nothing.
    fn kick(&mut self) {}

    /// Moves completions that have arrived to `done`.
    fn poll(&mut self, done: &mut Vec<DiskDone>);
}

/// The content of a file in a data directory.
#[derive(Clone, Debug, Default)]
pub struct ReadFile {
    /// The bytes, with zeros in place of unreadable blocks.
    pub bytes: Bytes,
    /// The offsets of the unreadable blocks.
    pub unreadable: Vec<usize>,
}
