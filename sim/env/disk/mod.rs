//! The simulated disk: durable blocks under a volatile cache.
//!
//! * A write reaches the cache when it completes. It becomes durable when a barrier that was
//!   submitted after it completes. Reads see the cache.
//! * In a crash, each write that no barrier covers keeps any subset of its atomic units, in any
//!   order, whether or not it had completed.
//! * If only the process dies, the cache stays: the next process reads data that is not durable.
//! * Operations complete in any order, except that a barrier completes after every write submitted
//!   before it.
//! * A `Put` is durable when it completes. An earlier crash leaves either the old file or the
//!   entire new one.
//!
//! The disk has no clock. [`SimDisk::submit`] returns the time at which an operation is due, and
//! the caller calls [`SimDisk::complete`] then, or later if the disk stalls.

mod buffers;
mod image;
mod leftovers;
mod limit;

use std::hash::{Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use chronon_core::collections::sorted::{Order as _, SortedSet};
use chronon_core::engine::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId, ReadFile};
use chronon_core::types::Blob;
pub use chronon_testbed::env::disk::DiskModel;
use chronon_testbed::env::disk::{CachedWrite, Device};

pub use image::DiskImage;
use image::file_words;
pub(crate) use image::without_zeros;
pub use leftovers::Leftovers;
pub(crate) use limit::WriteLimit;

use crate::random::{Draw, Purpose, Randomness};
use crate::time::WorldTime;

/// The way in which a read returns wrong data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Misread {
    /// One bit is flipped.
    Bit,
    /// The data comes from a random offset in the file.
    Stray,
    /// The data comes from one block further on.
    Next,
}

impl Misread {
    /// Every variant with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 3] =
        [(Self::Bit, "bit"), (Self::Stray, "stray"), (Self::Next, "next")];

    /// Returns the name used in scenarios.
    pub fn word(self) -> &'static str {
        let known = Self::WORDS.into_iter().find(|(misread, _)| *misread == self);
        known.expect("every variant of this enum must be listed in its table of names").1
    }
}

/// A disk with a volatile cache.
#[derive(Clone, Debug)]
pub struct SimDisk {
    device: Device,
    durable: DiskImage,
    /// Number of operations submitted so far. Keys every random draw about an operation.
    serial: u64,
    pending: Vec<InFlight>,
    /// The cache: writes that no barrier covers yet, in order of completion.
    unbarriered: Vec<Write>,
    /// Blocks that cannot be read.
    unreadable: SortedSet<(FileId, u64)>,
    /// The limit on the total size of all files, in bytes.
    capacity: Option<u64>,
}

/// An operation that has not completed.
#[derive(Clone, Debug)]
struct InFlight {
    serial: u64,
    due: WorldTime,
    op: DiskOp,
}

type Write = CachedWrite<FileId, Bytes>;

impl SimDisk {
    /// Creates an empty disk. `entity` keys its random draws.
    pub fn new(entity: u64, model: DiskModel, randomness: Randomness) -> Self {
        Self {
            device: Device { entity, model, randomness },
            durable: DiskImage::default(),
            serial: 0,
            pending: Vec::new(),
            unbarriered: Vec::new(),
            unreadable: SortedSet::new(),
            capacity: None,
        }
    }

    /// Takes all further draws from `randomness`.
    pub fn branch(&mut self, randomness: Randomness) {
        self.device.randomness = randomness;
    }

    /// Limits further allocations to `room` bytes, or lifts the limit if `room` is `None`.
    pub fn fill(&mut self, room: Option<u64>) {
        self.capacity = room.map(|room| self.durable.bytes() + room);
    }

    /// Returns true if `file` fits at this length. There is always space until the first segment
    /// exists: without one a new node only refuses to start, which tests nothing.
    fn has_space(&self, file: FileId, bytes: u64) -> bool {
        if !self.durable.files().any(|(file, _)| matches!(file, FileId::Segment(_))) {
            return true;
        }
        let has = self.durable.length(file).unwrap_or_default();
        bytes <= has || self.has_space_beside(bytes - has)
    }

    /// Returns true if `bytes` more bytes fit.
    fn has_space_beside(&self, bytes: u64) -> bool {
        self.capacity.is_none_or(|capacity| self.durable.bytes() + bytes <= capacity)
    }

    /// Returns the number of operations in flight.
    pub fn in_flight(&self) -> usize {
        self.pending.len()
    }

    /// Returns the number of operations submitted so far.
    pub fn submitted(&self) -> u64 {
        self.serial
    }

    /// Returns the contents that are certain to survive a crash.
    pub fn durable(&self) -> &DiskImage {
        &self.durable
    }

    /// Hashes the cached and in-flight operations. Includes their data only if `contents` is true.
    pub fn hash_volatile(&self, contents: bool, hasher: &mut impl Hasher) {
        let data = |data: &[u8]| contents.then(|| without_zeros(data).to_vec());
        for write in &self.unbarriered {
            (0, file_words(write.file), write.offset, data(&write.data)).hash(hasher);
        }
        for InFlight { op, .. } in &self.pending {
            match op {
                DiskOp::Write { file, offset, data: written, .. } => {
                    (1, file_words(*file), offset, data(&written.joined())).hash(hasher);
                }
                DiskOp::Put { file, data: put, .. } => {
                    (2, file_words(*file), data(put.as_slice())).hash(hasher)
                }
                DiskOp::Allocate { file, bytes, .. } => (3, file_words(*file), bytes).hash(hasher),
                DiskOp::Read { file, offset, bytes, .. } => {
                    (4, file_words(*file), offset, bytes).hash(hasher);
                }
                DiskOp::Barrier { .. } => 5.hash(hasher),
            }
        }
    }

    /// Submits an operation. Returns the time at which it is due, unless the disk stalls.
    pub fn submit(&mut self, now: WorldTime, op: DiskOp) -> WorldTime {
        self.serial += 1;
        let mut draw = self.device.draw(Purpose::DiskLatency, &[self.serial]);
        let model = self.device.model;
        let due = match &op {
            DiskOp::Write { data, .. } => now.after(latency_ns(&mut draw, model.write_ns, data.bytes())),
            DiskOp::Read { bytes, .. } => now.after(latency_ns(&mut draw, model.read_ns, *bytes as usize)),
            DiskOp::Allocate { bytes, .. } => {
                now.after(latency_ns(&mut draw, model.allocate_ns, *bytes as usize))
            }
            DiskOp::Put { data, .. } => {
                let ready = now.after(latency_ns(&mut draw, model.write_ns, data.as_slice().len()));
                ready.after(draw.tailed(model.allocate_ns) + draw.tailed(model.barrier_ns))
            }
            DiskOp::Barrier { .. } => {
                let writes = self.pending.iter().filter(|pending| matches!(pending.op, DiskOp::Write { .. }));
                let last = writes.map(|pending| pending.due).max().unwrap_or(now).max(now);
                last.after(draw.tailed(model.barrier_ns))
            }
        };
        // The device remaps an unreadable block as soon as a write to it is submitted, even if that
        // write is torn.
        if let DiskOp::Write { file, offset, data, .. } = &op {
            let written = blocks(*offset, data.bytes());
            self.unreadable.retain(|(other, block)| other != file || !written.contains(block));
        }
        self.pending.push(InFlight { serial: self.serial, due, op });
        due
    }

    /// Returns the operation with this id, if it is in flight.
    pub fn operation(&self, id: DiskOpId) -> Option<&DiskOp> {
        self.pending.iter().map(|pending| &pending.op).find(|op| op.id() == id)
    }

    /// Fails the operation with this id.
    ///
    /// A failed write may still reach the cache. A failed barrier drops some cached writes, and a
    /// later barrier does not report their loss (Rebello et al., ATC'20).
    pub fn fail(&mut self, id: DiskOpId) -> Option<DiskDone> {
        let index = self.pending.iter().position(|pending| pending.op.id() == id)?;
        let InFlight { serial, op, .. } = self.pending.swap_remove(index);
        let mut draw = self.device.draw(Purpose::DiskCrash, &[serial, FAILURE]);
        match op {
            DiskOp::Write { file, offset, data, .. } => {
                if draw.coin() && self.durable.takes(file, offset, data.bytes()) {
                    self.unbarriered.push(Write { serial, file, offset, data: data.joined() });
                }
            }
            DiskOp::Barrier { .. } => self.unbarriered.retain(|write| write.serial > serial || draw.coin()),
            DiskOp::Put { file, data, .. } if draw.coin() => self.put(file, data.as_slice()),
            DiskOp::Put { .. } | DiskOp::Allocate { .. } | DiskOp::Read { .. } => {}
        }
        Some(DiskDone { id, outcome: DiskOutcome::Failed })
    }

    /// Completes the operation with this id. Returns `None` if it is not in flight.
    pub fn complete(&mut self, id: DiskOpId) -> Option<DiskDone> {
        let index = self.pending.iter().position(|pending| pending.op.id() == id)?;
        let InFlight { serial, op, .. } = self.pending.swap_remove(index);
        let outcome = match op {
            DiskOp::Allocate { file, bytes, .. } if !self.has_space(file, bytes) => DiskOutcome::Full,
            DiskOp::Allocate { file, bytes, .. } => {
                self.allocate(file, bytes);
                DiskOutcome::Done
            }
            // The old file is removed only after the new one is written.
            DiskOp::Put { data, .. } if !self.has_space_beside(data.as_slice().len() as u64) => {
                DiskOutcome::Full
            }
            DiskOp::Put { file, data, .. } => {
                self.put(file, data.as_slice());
                DiskOutcome::Done
            }
            DiskOp::Write { file, .. } | DiskOp::Read { file, .. } if self.durable.length(file).is_none() => {
                DiskOutcome::Missing
            }
            DiskOp::Write { file, offset, data, .. } => {
                if self.durable.takes(file, offset, data.bytes()) {
                    self.unbarriered.push(Write { serial, file, offset, data: data.joined() });
                    DiskOutcome::Done
                } else {
                    DiskOutcome::Failed
                }
            }
            DiskOp::Barrier { .. } => {
                let is_before = |pending: &InFlight| {
                    pending.serial < serial && matches!(pending.op, DiskOp::Write { .. })
                };
                assert!(
                    !self.pending.iter().any(is_before),
                    "a barrier must complete after the writes submitted before it"
                );
                self.cover_writes_before(serial);
                DiskOutcome::Done
            }
            DiskOp::Read { file, offset, bytes, .. } => match self.read(file, offset, bytes as usize) {
                Some(bytes) => DiskOutcome::Read(Blob(bytes)),
                None => DiskOutcome::Failed,
            },
        };
        Some(DiskDone { id, outcome })
    }

    /// Completes the read with this id and, if it succeeds, returns wrong data.
    pub fn misread(&mut self, id: DiskOpId, gives: Misread) -> Option<DiskDone> {
        let pending = self.pending.iter().find(|pending| pending.op.id() == id)?;
        let serial = pending.serial;
        let op = pending.op.clone();
        let mut done = self.complete(id)?;
        let (DiskOp::Read { file, offset, .. }, DiskOutcome::Read(bytes)) = (op, &mut done.outcome) else {
            return Some(done);
        };
        let mut draw = self.device.draw(Purpose::Rot, &[serial]);
        let mut wrong = bytes.as_slice().to_vec();
        match gives {
            Misread::Bit => {
                let at = draw.below(wrong.len() as u64) as usize;
                wrong[at] ^= 1 << draw.below(8);
            }
            Misread::Stray | Misread::Next => {
                let blocks = self.durable.length(file).unwrap_or_default() / BLOCK_BYTES as u64;
                let further = if gives == Misread::Next { 1 } else { 1 + draw.below(blocks) };
                let from = (offset / BLOCK_BYTES as u64 + further) % blocks * BLOCK_BYTES as u64;
                for (index, block) in wrong.chunks_mut(BLOCK_BYTES).enumerate() {
                    let at = from + (index * BLOCK_BYTES) as u64;
                    match self.read(file, at, block.len()) {
                        Some(bytes) => block.copy_from_slice(&bytes),
                        None => block.fill(0),
                    }
                }
            }
        }
        *bytes = Blob::from(wrong);
        Some(done)
    }

    /// Overwrites durable bytes of `file` at `offset`. The range must lie within one block or
    /// consist of entire blocks.
    pub fn harm(&mut self, file: FileId, offset: u64, bytes: &[u8]) {
        let mut at = offset;
        for piece in bytes.chunks(BLOCK_BYTES) {
            let harmed = self.durable.write_within_block(file, at, piece);
            assert!(
                harmed,
                "cannot corrupt offset {at} of {file}: it is outside the file or crosses a block"
            );
            at += piece.len() as u64;
        }
    }

    /// Makes the block of `file` at `offset` unreadable until it is rewritten.
    pub fn spoil(&mut self, file: FileId, offset: u64) {
        self.unreadable.insert((file, offset / BLOCK_BYTES as u64));
    }

    /// Makes all unreadable blocks readable again, except those in the byte ranges of `keeps`.
    pub fn cure(&mut self, keeps: &[(FileId, Range<u64>)]) {
        let kept = |file: FileId, block: u64| {
            let at = block * BLOCK_BYTES as u64;
            keeps.iter().any(|(other, bytes)| *other == file && bytes.contains(&at))
        };
        self.unreadable.retain(|(file, block)| kept(*file, *block));
    }

    /// Reads the durable part of a whole file, with zeros for its unreadable blocks.
    pub(crate) fn read_offline(&self, file: FileId) -> Option<ReadFile> {
        let mut bytes = Vec::from(self.durable.read(file, 0, self.durable.length(file)? as usize)?);
        let blocks = self.unreadable.iter().filter(|(other, _)| *other == file);
        let unreadable: Vec<usize> = blocks.map(|(_, block)| *block as usize * BLOCK_BYTES).collect();
        for offset in &unreadable {
            bytes.iter_mut().skip(*offset).take(BLOCK_BYTES).for_each(|byte| *byte = 0);
        }
        Some(ReadFile { bytes: bytes.into(), unreadable })
    }

    /// Returns true if any block is unreadable.
    pub fn is_spoilt(&self) -> bool {
        !self.unreadable.is_empty()
    }

    /// Replaces the disk's contents with `image`, and drops all cached and in-flight operations.
    pub fn put_back(&mut self, image: DiskImage) {
        self.durable = image;
        self.pending.clear();
        self.unbarriered.clear();
        self.unreadable.clear();
        self.serial += 1;
    }

    /// Ends the operations in flight as a crash does. Returns the writes among them.
    fn interrupt(&mut self) -> Vec<Write> {
        let mut writes = Vec::new();
        for InFlight { serial, op, .. } in std::mem::take(&mut self.pending) {
            match op {
                DiskOp::Write { file, offset, data, .. } => {
                    writes.push(Write { serial, file, offset, data: data.joined() });
                }
                DiskOp::Allocate { file, bytes, .. } => self.leave_allocation(serial, file, bytes),
                DiskOp::Put { file, data, .. } => {
                    if self.crash_draw(&[serial, ALLOCATION]).coin() {
                        self.put(file, data.as_slice());
                    }
                }
                DiskOp::Barrier { .. } | DiskOp::Read { .. } => {}
            }
        }
        writes
    }

    /// Simulates the death of the process alone. Most writes in flight still reach the cache, which
    /// a later barrier makes durable. Returns the contents that the next process reads.
    pub(crate) fn abandon_operations(&mut self) -> DiskImage {
        let mut writes = self.interrupt();
        writes.order_by_key(|write| write.serial);
        writes.retain(|write| {
            self.durable.takes(write.file, write.offset, write.data.len())
                && self.device.outlives_process(write.serial)
        });
        self.unbarriered.extend(writes);
        self.serial += 1;
        let mut readable = self.durable.clone();
        for write in &self.unbarriered {
            readable.put(write.file, write.offset, &write.data);
        }
        readable
    }

    /// Simulates a power loss. A random part of the writes that no barrier covers survives.
    pub fn crash(&mut self) {
        let mut writes = std::mem::take(&mut self.unbarriered);
        writes.extend(self.interrupt());
        self.device.lose_power(self.serial, writes, |file, offset, data| {
            self.durable.write_within_block(*file, offset, data);
        });
        // Advance the serial, so that the next process repeats none of this one's draws.
        self.serial += 1;
    }

    /// Reads the durable contents, overlaid with the cache.
    fn read(&self, file: FileId, offset: u64, bytes: usize) -> Option<Bytes> {
        let asked = blocks(offset, bytes);
        if self.unreadable.range((file, asked.start)..(file, asked.end)).next().is_some() {
            return None;
        }
        let mut buffer = self.durable.read_into_buffer(file, offset, bytes)?;
        for write in self.unbarriered.iter().filter(|write| write.file == file) {
            let data = &write.data;
            let end = offset + bytes as u64;
            let from = write.offset.max(offset);
            let to = (write.offset + data.len() as u64).min(end);
            if from < to {
                let within = (from - write.offset) as usize..(to - write.offset) as usize;
                buffer.write((from - offset) as usize, &data[within]);
            }
        }
        Some(buffer.finish())
    }

    /// Makes the writes submitted before the barrier `serial` durable.
    fn cover_writes_before(&mut self, serial: u64) {
        let durable = &mut self.durable;
        self.unbarriered.retain(|write| {
            let covered = write.serial < serial;
            if covered {
                durable.put(write.file, write.offset, &write.data);
            }
            !covered
        });
    }

    fn allocate(&mut self, file: FileId, bytes: u64) {
        let replaced = file.replaced_with(bytes);
        self.unbarriered.retain(|write| !replaced.contains(&write.file));
        self.unreadable.retain(|(other, _)| !replaced.contains(other));
        self.durable.remove_all(replaced);
        self.durable.allocate(file, bytes);
    }

    fn put(&mut self, file: FileId, data: &[u8]) {
        self.allocate(file, data.len() as u64);
        assert!(
            self.durable.put(file, 0, data),
            "the data of a whole-file write (Put) must be a multiple of the block size"
        );
    }

    /// Leaves the file of an interrupted allocation missing, unchanged or zeroed.
    fn leave_allocation(&mut self, serial: u64, file: FileId, bytes: u64) {
        match self.crash_draw(&[serial, ALLOCATION]).below(3) {
            0 => self.durable.remove(file),
            1 => {}
            _ => self.durable.allocate(file, bytes),
        }
    }

    fn crash_draw(&self, about: &[u64]) -> Draw {
        self.device.draw(Purpose::DiskCrash, about)
    }
}

/// Returns the blocks that `bytes` bytes at `offset` touch.
fn blocks(offset: u64, bytes: usize) -> Range<u64> {
    let block = BLOCK_BYTES as u64;
    offset / block..(offset + bytes as u64).div_ceil(block)
}

/// Draws the time of an operation, with its transfer at one gigabyte per second. An ideal disk takes none.
fn latency_ns(draw: &mut Draw, typical_ns: u64, bytes: usize) -> u64 {
    let transfer_ns = if typical_ns == 0 { 0 } else { bytes as u64 };
    draw.tailed(typical_ns) + transfer_ns
}

// These differ from the numbers that key the device's own draws.
const ALLOCATION: u64 = 2;
const FAILURE: u64 = 5;

#[cfg(test)]
mod tests;
