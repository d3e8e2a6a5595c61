//! A [`VirtualDisk`] that uses io_uring directly from the node's thread.
//!
//! ```text
//! submit --> copy into a registered buffer --> kick: one system call for all operations
//! poll   <-- completions, after a wake-up; no other thread is involved
//! ```
//!
//! Files are written with `O_DIRECT` and `O_DSYNC`, so a write completes when it is durable, and the
//! kernel orders each device flush after its own write. A barrier therefore costs nothing: it
//! completes when the writes before it have. Several journal flushes can overlap.
//!
//! File creation is slow and rare, so a separate thread does it. Another thread performs long reads
//! one at a time, because a device that is given several at once finishes none of them before all
//! are done.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use bytes::Bytes;
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId, Gather, VirtualDisk};
use chronon_core::types::Blob;

use super::DataDirectory;
use super::aligned::{align_pieces, is_aligned};
use super::durability_worker::{
    DurabilityWorker, OPERATIONS_IN_FLIGHT_MAX, OpenFiles, ReadMode, Worker, outcome, yield_to_reader,
};
use super::read_buffer::{HUGE_PAGE_BYTES, Room, lay_together};
use super::ring::{FileSlot, Finished, Memory, Ring, Transfer};
use crate::wake::Wake;

/// A node's disk on io_uring. Only the thread that first polls it may use it.
pub struct IoUringDisk {
    directory: Arc<DataDirectory>,
    ring: Ring,
    files: RingFiles,
    buffers: Buffers,
    /// The sequence number of the last submitted read or write.
    last: u64,
    writes: BTreeMap<u64, Write>,
    reads: BTreeMap<u64, Read>,
    /// Reads and writes that have not been fully pushed to the ring.
    queue: VecDeque<u64>,
    /// Barriers, each with the sequence number that it waits for.
    barriers: VecDeque<(DiskOpId, u64)>,
    /// Failed writes that no barrier has reported yet.
    failed: Vec<u64>,
    allocator: Worker,
    reader: Worker,
    /// Completions from the allocator and reader threads.
    performed: Receiver<DiskDone>,
    allocating: BTreeMap<DiskOpId, RangeInclusive<FileId>>,
    done: Vec<DiskDone>,
    wake: Wake,
}

/// An unfinished write.
struct Write {
    id: DiskOpId,
    file: FileId,
    offset: u64,
    data: Gather,
    /// Bytes pushed to the ring so far.
    handed: usize,
    /// The number of its transfers in flight.
    pieces: u32,
    outcome: DiskOutcome,
}

/// An unfinished read.
struct Read {
    id: DiskOpId,
    file: FileId,
    offset: u64,
    bytes: usize,
    mode: ReadMode,
}

impl IoUringDisk {
    /// Starts the disk on a locked directory. Completions signal `wake`.
    ///
    /// # Errors
    ///
    /// Fails if the kernel refuses io_uring or a thread cannot be started.
    pub fn start(directory: Arc<DataDirectory>, wake: Wake) -> io::Result<Self> {
        let ring = Ring::new(FILES_MAX + 1, &wake)?;
        // The in-flight writes of a dead process may still reach the disk. The kernel keeps the
        // ring until they finish, and the ring holds the lock, so no other process can read data
        // that is about to change.
        ring.open(FileSlot(FILES_MAX), directory.lock())?;
        let buffers = Buffers { free: ring.buffers(&[BUFFER_BYTES; BUFFERS]), collapsed: VecDeque::new() };
        let (sender, performed) = sync_channel(OPERATIONS_IN_FLIGHT_MAX);
        let files = Arc::new(OpenFiles::default());
        let start = |name, done| {
            let directory = Arc::clone(&directory);
            let files = Arc::clone(&files);
            Worker::start(name, DurabilityWorker::new(directory, files, done, wake.clone()))
        };
        let allocator = start("disk-allocator", sender.clone())?;
        let reader = start("disk-reader", sender)?;
        Ok(Self {
            directory,
            ring,
            files: RingFiles::default(),
            buffers,
            last: 0,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            queue: VecDeque::new(),
            barriers: VecDeque::new(),
            failed: Vec::new(),
            allocator,
            reader,
            performed,
            allocating: BTreeMap::new(),
            done: Vec::new(),
            wake,
        })
    }

    /// Checks that the kernel provides a ring with the features that the disk needs.
    pub(crate) fn probe() -> io::Result<()> {
        Ring::new(FILES_MAX + 1, &Wake::new()?).map(drop)
    }

    fn enter(&mut self) {
        if let Err(error) = self.ring.enter() {
            // In-flight operations may be lost, and the node would wait for them forever.
            panic!("cannot drive the disk: io_uring_enter: {error}");
        }
    }

    /// Pushes queued operations to the ring in order, until it is full.
    fn push_queued(&mut self) {
        while let Some(number) = self.queue.front().copied() {
            let handed = if self.writes.contains_key(&number) {
                self.push_write(number)
            } else {
                self.push_read(number)
            };
            if !handed {
                return;
            }
            self.queue.pop_front();
        }
    }

    /// Returns false if the ring or the buffers ran out before the whole write was pushed.
    fn push_write(&mut self, number: u64) -> bool {
        let write = self.writes.get_mut(&number).expect("the write is in the table");
        let length = write.data.bytes();
        match self.files.slot(&mut self.ring, &self.directory, write.file, Direction::Write) {
            Err(error) => {
                write.outcome = outcome(&self.directory, "write", write.file, Err(error));
                write.handed = length;
            }
            Ok(file) => {
                while write.handed < length {
                    if !self.ring.has_room() {
                        return false;
                    }
                    let Some(memory) = self.buffers.hold(&write.data, write.handed) else {
                        return false;
                    };
                    let bytes = (length - write.handed).min(memory.len());
                    let offset = write.offset + write.handed as u64;
                    self.ring.push(Transfer { token: number, file, offset, bytes, memory });
                    write.handed += bytes;
                    write.pieces += 1;
                }
            }
        }
        self.settle_write(number);
        true
    }

    /// Returns false if the ring is full.
    fn push_read(&mut self, number: u64) -> bool {
        let Read { id, file, offset, bytes, mode } = self.reads[&number];
        match self.files.slot(&mut self.ring, &self.directory, file, Direction::Read(mode)) {
            Ok(_) if !self.ring.has_room() => return false,
            Ok(slot) => {
                let memory = Memory::Room(Room::new(bytes));
                self.ring.push(Transfer { token: number, file: slot, offset, bytes, memory });
            }
            Err(error) => {
                self.reads.remove(&number);
                let outcome = outcome(&self.directory, "read", file, Err(error));
                self.done.push(DiskDone { id, outcome });
            }
        }
        true
    }

    fn finished(&mut self, Finished { transfer, result }: Finished) {
        match transfer.memory {
            Memory::Room(room) => {
                let Read { id, file, .. } =
                    self.reads.remove(&transfer.token).expect("a read completes once");
                let bytes = result.map(|()| DiskOutcome::Read(Blob(room.into_bytes())));
                self.done.push(DiskDone { id, outcome: outcome(&self.directory, "read", file, bytes) });
            }
            memory => {
                self.buffers.recycle(memory);
                let write = self.writes.get_mut(&transfer.token).expect("a write completes once");
                write.pieces -= 1;
                let piece = outcome(&self.directory, "write", write.file, result.map(|()| DiskOutcome::Done));
                if piece != DiskOutcome::Done {
                    write.outcome = piece;
                }
                self.settle_write(transfer.token);
            }
        }
    }

    /// Completes a write if all its transfers have finished.
    fn settle_write(&mut self, number: u64) {
        let write = &self.writes[&number];
        if write.pieces > 0 || write.handed < write.data.bytes() {
            return;
        }
        let Write { id, outcome, .. } = self.writes.remove(&number).expect("it was just looked at");
        if outcome != DiskOutcome::Done {
            self.failed.push(number);
        }
        self.done.push(DiskDone { id, outcome });
        self.settle_barriers();
    }

    /// Completes every barrier whose writes have finished. A barrier fails if one of them failed.
    fn settle_barriers(&mut self) {
        let first = self.writes.keys().next().copied().unwrap_or(u64::MAX);
        while let Some((id, last)) = self.barriers.pop_front_if(|(_, last)| *last < first) {
            let failed = self.failed.iter().any(|number| *number <= last);
            self.failed.retain(|number| *number > last);
            let outcome = if failed { DiskOutcome::Failed } else { DiskOutcome::Done };
            self.done.push(DiskDone { id, outcome });
        }
    }

    fn begin(&mut self, op: DiskOp, mode: ReadMode) {
        self.directory.observe(&op);
        match op {
            DiskOp::Barrier { id } => {
                self.barriers.push_back((id, self.last));
                self.settle_barriers();
            }
            DiskOp::Allocate { id, file, bytes } => {
                self.allocating.insert(id, file.replaced_with(bytes));
                self.allocator.take(op);
            }
            DiskOp::Put { id, file, .. } => {
                self.allocating.insert(id, file..=file);
                self.allocator.take(op);
            }
            DiskOp::Write { id, file, offset, data } => {
                self.last += 1;
                self.queue.push_back(self.last);
                let handed = 0;
                let pieces = 0;
                let outcome = DiskOutcome::Done;
                let write = Write { id, file, offset, data: align_pieces(data), handed, pieces, outcome };
                self.writes.insert(self.last, write);
            }
            DiskOp::Read { bytes, .. } if bytes as usize >= LONG_READ_BYTES => self.reader.take(op),
            DiskOp::Read { id, file, offset, bytes } => {
                self.last += 1;
                self.queue.push_back(self.last);
                self.reads.insert(self.last, Read { id, file, offset, bytes: bytes as usize, mode });
            }
        }
        self.push_queued();
        if !self.done.is_empty() {
            // The operation completed immediately, so the kernel will not signal it.
            self.wake.wake();
        }
    }
}

impl VirtualDisk for IoUringDisk {
    fn submit(&mut self, op: DiskOp) {
        self.begin(op, ReadMode::Direct);
    }

    fn submit_cached(&mut self, op: DiskOp) {
        self.begin(op, ReadMode::Cached);
    }

    fn kick(&mut self) {
        self.enter();
        if self.ring.has_arrived() || self.ring.is_due() {
            // The kernel's signal may already have been consumed. Signal again, or the node would
            // sleep on pending work.
            self.wake.wake();
        }
    }

    fn poll(&mut self, done: &mut Vec<DiskDone>) {
        self.enter();
        while self.ring.has_arrived() {
            while let Some(finished) = self.ring.next_finished() {
                self.finished(finished);
            }
            self.push_queued();
            self.enter();
        }
        if self.ring.is_due() {
            self.wake.wake();
        }
        while let Ok(performed) = self.performed.try_recv() {
            if let Some(files) = self.allocating.remove(&performed.id) {
                self.files.close(&self.ring, &files);
            }
            yield_to_reader(&performed);
            self.done.push(performed);
        }
        done.append(&mut self.done);
    }
}

/// The access mode of an open file.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Direction {
    Read(ReadMode),
    Write,
}

/// The files registered with the ring, where they use no descriptor. A file is opened once for
/// each access mode.
#[derive(Default)]
struct RingFiles {
    slots: BTreeMap<(FileId, Direction), FileSlot>,
    /// Slots freed by closed files.
    free: Vec<FileSlot>,
    /// The number of slots ever used.
    used: u32,
}

impl RingFiles {
    fn slot(
        &mut self,
        ring: &mut Ring,
        directory: &DataDirectory,
        file: FileId,
        direction: Direction,
    ) -> io::Result<FileSlot> {
        if let Some(slot) = self.slots.get(&(file, direction)) {
            return Ok(*slot);
        }
        let open: File = match direction {
            Direction::Read(ReadMode::Direct) => directory.open_for_reads(file)?,
            Direction::Read(ReadMode::Cached) => directory.open_for_cached_reads(file)?,
            Direction::Write => directory.open_for_writes(file)?,
        };
        let slot = self.free_slot(ring)?;
        ring.open(slot, &open)?;
        self.slots.insert((file, direction), slot);
        Ok(slot)
    }

    /// Returns a free slot. If there is none, closes all files; they are reopened on demand.
    fn free_slot(&mut self, ring: &mut Ring) -> io::Result<FileSlot> {
        if self.free.is_empty() && self.used == FILES_MAX {
            // The kernel resolves a slot when a transfer is submitted, so submit before closing.
            ring.enter()?;
            for slot in std::mem::take(&mut self.slots).into_values() {
                ring.close(slot)?;
                self.free.push(slot);
            }
        }
        Ok(self.free.pop().unwrap_or_else(|| {
            self.used += 1;
            FileSlot(self.used - 1)
        }))
    }

    /// Closes replaced files.
    fn close(&mut self, ring: &Ring, files: &RangeInclusive<FileId>) {
        let open = (*files.start(), Direction::Read(ReadMode::Direct))..=(*files.end(), Direction::Write);
        for ((file, _), slot) in self.slots.extract_if(open, |_, _| true) {
            match ring.close(slot) {
                Ok(()) => self.free.push(slot),
                // The slot is leaked and never used again.
                Err(error) => {
                    tracing::warn!(%error, %file, "cannot close a data file that was replaced by a newer one")
                }
            }
        }
    }
}

/// The source buffers of writes.
struct Buffers {
    /// Registered buffers that no transfer owns.
    free: Vec<Memory>,
    /// Start addresses of recent zero-copy writes that were collapsed into huge pages. Their memory
    /// is reused often.
    collapsed: VecDeque<usize>,
}

impl Buffers {
    /// Returns memory that holds some or all of `data` after the first `handed` bytes, or `None` if
    /// no buffer is free.
    fn hold(&mut self, data: &Gather, handed: usize) -> Option<Memory> {
        let Some(whole) = data.whole() else { return Some(Memory::gathered(data.clone())) };
        let data = &whole.slice(handed..);
        if data.len() > BUFFER_BYTES && is_aligned(data) {
            self.lay_together(data);
            // Mapping it is cheaper than copying it.
            return Some(Memory::Shared(data.clone()));
        }
        let mut memory = self.free.pop()?;
        memory.fill(data);
        Some(memory)
    }

    fn recycle(&mut self, memory: Memory) {
        if matches!(memory, Memory::Registered(..) | Memory::Own(_)) {
            self.free.push(memory);
        }
    }

    fn lay_together(&mut self, data: &Bytes) {
        let start = data.as_ptr().addr();
        if data.len() >= HUGE_PAGE_BYTES && !self.collapsed.contains(&start) {
            lay_together(data);
            self.collapsed.truncate(BUFFERS - 1);
            self.collapsed.push_front(start);
        }
    }
}

/// Slots in the ring's file table, not counting that of the directory's lock.
pub const FILES_MAX: u32 = 256;
/// The number and size of the registered buffers. Most flushes are short. The total is below the
/// locked-memory limit of an unprivileged process.
const BUFFERS: usize = 16;
const BUFFER_BYTES: usize = 64 << 10;
/// Reads of at least this size go to the reader thread.
pub const LONG_READ_BYTES: usize = 2 << 20;
