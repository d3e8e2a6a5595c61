//! Looks up log entries in an archive. A lookup follows the links in chunk heads to the right
//! chunk, reads its index, and then reads the blocks that hold the entries.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::chunk::{ChunkHead, ChunkName, HEAD_BYTES, LogLookup, entry_in};
use super::{ArchiveMeta, GroupId, archive_file};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::engine::disk::{BLOCK_BYTES, DiskOp, DiskOpId, DiskOut};
use crate::types::{Entry, Op, u64_of, usize_of};

/// The result of a log lookup.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub enum LookupResult {
    /// The requested entry, followed by any read-ahead.
    Entries(Vec<Entry>),
    /// The entry is newer than anything that this replica knows to be committed.
    Later,
    /// The entry is older than the archive's retention.
    Gone,
    /// The local copy is unreadable until it is repaired from a peer.
    Unreadable,
    /// Too many lookups are in progress, or this node has no such group.
    Refused,
}

notation_enum!(LookupResult {
    "entries" => Entries(entries),
    "later" => Later,
    "gone" => Gone,
    "unreadable" => Unreadable,
    "refused" => Refused,
});

/// The receiver of a lookup's result, with its token.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) enum Asker {
    Driver(u64),
    /// The node needs the entry itself.
    Node(u64),
}

#[derive(Clone, Debug)]
pub(super) struct Lookup {
    pub asker: Asker,
    pub group: GroupId,
    sought: LogLookup,
    chunk: ChunkName,
    step: Step,
    /// True if the current read is a retry after a failed verification.
    again: bool,
    id: DiskOpId,
    /// Length of the current read.
    wanted: usize,
}

#[derive(Clone, Debug)]
enum Step {
    /// Reading a chunk's head, which may link to an earlier chunk.
    Head,
    /// Reading the head and the index.
    Index,
    /// Reading the entries from this op on, at these byte ranges.
    Entries(Op, Vec<Range<u64>>),
}

impl Lookup {
    pub(super) fn begin(
        asker: Asker,
        meta: &ArchiveMeta,
        sought: LogLookup,
        id: DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Self {
        let group = meta.group;
        let chunk = meta.newest;
        let lookup =
            Self { asker, group, sought, chunk, step: Step::Head, again: false, id, wanted: HEAD_BYTES };
        lookup.read(out);
        lookup
    }

    pub(super) fn is_reading(&self, id: DiskOpId) -> bool {
        self.id == id
    }

    /// Returns the chunk being read.
    pub(super) fn chunk(&self) -> ChunkName {
        self.chunk
    }

    /// Processes a completed read. Returns the result, or `None` after issuing another read. Chunks
    /// below `first` have been deleted.
    pub(super) fn advance(
        &mut self,
        bytes: &Bytes,
        first: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<LookupResult> {
        if self.chunk.number < first {
            return Some(LookupResult::Gone);
        }
        let Some(next) = self.take(bytes) else {
            if core::mem::replace(&mut self.again, true) {
                return Some(LookupResult::Unreadable);
            }
            self.id = ids();
            self.read(out);
            return None;
        };
        self.again = false;
        match next {
            Next::Entries(entries) => return Some(LookupResult::Entries(entries)),
            Next::Read(..) if self.chunk.number < first => return Some(LookupResult::Gone),
            Next::Read(step, bytes) => {
                (self.step, self.wanted, self.id) = (step, bytes, ids());
                self.read(out);
            }
        }
        None
    }

    /// Verifies the bytes and returns the next step, or `None` if they are corrupt.
    fn take(&mut self, bytes: &Bytes) -> Option<Next> {
        if let Step::Entries(first, places) = &self.step {
            let from = block_below(places.first()?.start);
            let ops = (first.get()..).map(Op::new);
            let entry = |(op, place)| entry_in(bytes, from, place, self.group, op);
            // Stop at a corrupt read-ahead entry. A lookup of that entry will report it.
            let entries: Vec<Entry> = ops.zip(places).map_while(entry).collect();
            return (!entries.is_empty()).then_some(Next::Entries(entries));
        }
        let head = ChunkHead::read(bytes).filter(|head| head.is_of(self.group, &self.chunk))?;
        if let Step::Head = self.step {
            if let Some(earlier) = head.earlier_with(self.sought.at) {
                self.chunk = earlier;
                return Some(Next::Read(Step::Head, HEAD_BYTES));
            }
            return Some(Next::Read(Step::Index, head.index_end()));
        }
        let (op, places) = head.find(self.sought, bytes)?;
        let length = places.last()?.end - block_below(places.first()?.start);
        Some(Next::Read(Step::Entries(op, places), usize_of(length)))
    }

    fn read(&self, out: &mut DiskOut<'_>) {
        let offset = match &self.step {
            Step::Head | Step::Index => 0,
            Step::Entries(_, places) => places.first().map_or(0, |place| block_below(place.start)),
        };
        let bytes = u32::try_from(self.wanted.next_multiple_of(BLOCK_BYTES)).unwrap_or(u32::MAX);
        let file = archive_file(self.group, self.chunk.number);
        out.push(DiskOp::Read { id: self.id, file, offset, bytes });
    }
}

enum Next {
    Entries(Vec<Entry>),
    Read(Step, usize),
}

fn block_below(at: u64) -> u64 {
    at - at % u64_of(BLOCK_BYTES)
}
