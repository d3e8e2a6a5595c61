//! Reads byte ranges of files. It joins neighbours, and bounds the reads in flight.
//!
//! Short reads go through the kernel's page cache, because a block holds other events that may fall due soon. A
//! stale page fails the slice's checksum, and the reader then asks for the whole entry.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::engine::disk::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::types::{u64_of, usize_of};

/// A byte range of a file.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(super) struct Extent {
    pub file: FileId,
    pub offset: u64,
    pub bytes: u64,
}

/// The number of a set of reads.
pub(super) type Ticket = u64;

#[derive(Clone, Debug, Default)]
pub(super) struct BlockReads {
    last_ticket: Ticket,
    sets: SortedMap<Ticket, Blocks>,
    queue: VecDeque<(Ticket, Extent)>,
    running: SortedMap<DiskOpId, (Ticket, Extent)>,
}

/// The results of a set of reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Blocks {
    outstanding: usize,
    /// True if the device could not read some block.
    pub has_failed: bool,
    /// By file and end offset.
    read: SortedMap<(FileId, u64), Bytes>,
}

impl Extent {
    fn end(self) -> u64 {
        self.offset + self.bytes
    }

    fn whole_blocks(self) -> Self {
        let offset = self.offset - self.offset % u64_of(BLOCK_BYTES);
        Self { offset, bytes: self.end().next_multiple_of(u64_of(BLOCK_BYTES)) - offset, ..self }
    }
}

impl BlockReads {
    /// Queues the reads of the blocks that hold the extents. Returns `None` if they are all empty.
    pub(super) fn add(&mut self, extents: impl Iterator<Item = Extent>) -> Option<Ticket> {
        let sorted: SortedSet<Extent> =
            extents.filter(|extent| extent.bytes > 0).map(Extent::whole_blocks).collect();
        let mut joined: Vec<Extent> = Vec::new();
        for extent in sorted.iter() {
            match joined.last_mut() {
                Some(last) if last.file == extent.file && extent.offset <= last.end() => {
                    last.bytes = last.end().max(extent.end()) - last.offset;
                }
                _ => joined.push(*extent),
            }
        }
        if joined.is_empty() {
            return None;
        }
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        self.sets.insert(ticket, Blocks { outstanding: joined.len(), ..Blocks::default() });
        self.queue.extend(joined.into_iter().map(|extent| (ticket, extent)));
        Some(ticket)
    }

    pub(super) fn cancel(&mut self, ticket: Ticket) {
        self.sets.remove(&ticket);
        self.queue.retain(|(other, _)| *other != ticket);
    }

    pub(super) fn submit(&mut self, ids: &mut dyn FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        while self.running.len() < IN_FLIGHT_MAX
            && let Some((ticket, extent)) = self.queue.pop_front()
        {
            let id = ids();
            let bytes = u32::try_from(extent.bytes).unwrap_or(u32::MAX);
            out.push(DiskOp::Read { id, file: extent.file, offset: extent.offset, bytes });
            self.running.insert(id, (ticket, extent));
        }
    }

    pub(super) fn awaits(&self, id: DiskOpId) -> bool {
        self.running.contains_key(&id)
    }

    /// Returns the set of a running read that has only a few blocks.
    pub(super) fn set_of_short(&self, id: DiskOpId) -> Option<Ticket> {
        let (ticket, extent) = self.running.get(&id)?;
        (extent.bytes <= SHORT_BYTES_MAX).then_some(*ticket)
    }

    /// Returns the set that this read completes. A failed read is split until only unreadable blocks are missing.
    pub(super) fn on_done(&mut self, done: &DiskDone) -> Option<(Ticket, Blocks)> {
        let (ticket, extent) = self.running.remove(&done.id)?;
        let blocks = self.sets.get_mut(&ticket)?;
        blocks.outstanding -= 1;
        match &done.outcome {
            DiskOutcome::Read(bytes) => blocks.insert(extent.file, extent.offset, bytes.0.clone()),
            DiskOutcome::Failed if extent.bytes > u64_of(BLOCK_BYTES) => {
                let half = (extent.bytes / 2).next_multiple_of(u64_of(BLOCK_BYTES));
                let rest = Extent { offset: extent.offset + half, bytes: extent.bytes - half, ..extent };
                self.queue.extend([(ticket, Extent { bytes: half, ..extent }), (ticket, rest)]);
                blocks.outstanding += 2;
            }
            DiskOutcome::Failed | DiskOutcome::Missing => blocks.has_failed = true,
            DiskOutcome::Done | DiskOutcome::Full => {}
        }
        if blocks.outstanding > 0 {
            return None;
        }
        self.sets.remove(&ticket).map(|blocks| (ticket, blocks))
    }
}

impl Blocks {
    pub(super) fn insert(&mut self, file: FileId, offset: u64, bytes: Bytes) {
        self.read.insert((file, offset + u64_of(bytes.len())), bytes);
    }

    /// Joins the bytes of the extents. Zeros stand for unreadable blocks, so the caller's verification fails.
    pub(super) fn gather(&self, extents: &[Extent]) -> Bytes {
        if let [only] = extents
            && let Some((_, part)) =
                self.parts(*only).next().filter(|(_, part)| u64_of(part.len()) == only.bytes)
        {
            return part;
        }
        let mut joined = Vec::with_capacity(usize_of(extents.iter().map(|extent| extent.bytes).sum()));
        for extent in extents {
            let base = joined.len();
            for (offset, part) in self.parts(*extent) {
                joined.resize(base + offset, 0);
                joined.extend_from_slice(&part);
            }
            joined.resize(base + usize_of(extent.bytes), 0);
        }
        joined.into()
    }

    /// Returns the parts of an extent that were read, each with its offset in the extent.
    fn parts(&self, extent: Extent) -> impl Iterator<Item = (usize, Bytes)> {
        let later = self.read.range((extent.file, extent.offset + 1)..=(extent.file, u64::MAX));
        later.map_while(move |((_, read_end), bytes)| {
            let read_start = read_end - u64_of(bytes.len());
            let start = read_start.max(extent.offset);
            let end = extent.end().min(*read_end);
            let part = (start < end)
                .then(|| bytes.slice(usize_of(start - read_start)..usize_of(end - read_start)))?;
            Some((usize_of(start - extent.offset), part))
        })
    }
}

/// Enough for a device's random reads, and few enough for a flush to pass them.
const IN_FLIGHT_MAX: usize = 32;
/// A longer read returns most of its bytes to the reader, so nobody is likely to need its blocks again.
const SHORT_BYTES_MAX: u64 = 32 << 10;
