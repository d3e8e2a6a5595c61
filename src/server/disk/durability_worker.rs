//! A thread that performs blocking disk operations in order and reports each completion.
//!
//! A write is durable when it completes: files are opened with `O_DSYNC`, and on macOS each run of
//! writes ends with `F_FULLFSYNC`. A barrier therefore only has to complete in order. It reports
//! `Failed` if any write since the previous barrier failed.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId, Gather};
use chronon_core::types::Blob;
use rustix::io::Errno;

use super::aligned::{AlignedBuffer, align_pieces, is_aligned};
use super::read_buffer::Room;
use super::{DataDirectory, Pace, Unfinished};
use crate::platform::flush_dsync_writes;
use crate::wake::Wake;

/// Open file handles. The workers of a disk share them, so that an allocation can close the file
/// that it replaced.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles {
    for_writes: Handles,
    for_reads: Handles,
    for_cached_reads: Handles,
}

/// The source of a read.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum ReadMode {
    Direct,
    Cached,
}

/// An LRU cache of file handles, most recent first. The scrubber reads every archive chunk, and
/// there may be more chunks than a process can keep open.
#[derive(Debug, Default)]
struct Handles(Mutex<VecDeque<(FileId, Arc<File>)>>);

/// The state of a worker, which performs operations in submission order.
pub(crate) struct DurabilityWorker {
    directory: Arc<DataDirectory>,
    files: Arc<OpenFiles>,
    done: SyncSender<DiskDone>,
    wake: Wake,
    read_mode: ReadMode,
    /// Contiguous writes, and the barriers between them, collected for one system call.
    run: Vec<Pending>,
    /// Consecutive whole-file writes, collected to be synced together.
    puts: Vec<((DiskOpId, FileId), Unfinished)>,
    /// The bounce buffer for unaligned writes. Most workers never need it.
    buffer: Option<AlignedBuffer>,
    /// True if a write has failed since the last barrier.
    writes_failed: bool,
    /// Time at which this worker last created a file.
    made_at: Option<Instant>,
}

/// An operation that waits for the next system call.
enum Pending {
    Write(Write),
    Barrier(DiskOpId),
}

struct Write {
    id: DiskOpId,
    file: FileId,
    offset: u64,
    data: Gather,
}

impl Write {
    /// Returns the data if it is a single unaligned piece.
    fn unaligned(&self) -> Option<&[u8]> {
        self.data.whole().map(|bytes| &bytes[..]).filter(|bytes| !is_aligned(bytes))
    }
}

impl DurabilityWorker {
    pub(crate) fn new(
        directory: Arc<DataDirectory>,
        files: Arc<OpenFiles>,
        done: SyncSender<DiskDone>,
        wake: Wake,
    ) -> Self {
        Self {
            directory,
            files,
            done,
            wake,
            read_mode: ReadMode::Direct,
            run: Vec::new(),
            puts: Vec::new(),
            buffer: None,
            writes_failed: false,
            made_at: None,
        }
    }

    pub(crate) fn with_read_mode(self, read_mode: ReadMode) -> Self {
        Self { read_mode, ..self }
    }

    /// Performs operations until the queue is closed.
    pub(crate) fn work(mut self, ops: &Receiver<DiskOp>) {
        let mut is_busy = false;
        while let Some(first) = next_operation(ops, &mut is_busy) {
            for op in std::iter::once(first).chain(ops.try_iter().take(BATCH_OPERATIONS_MAX)) {
                self.perform(op);
            }
            self.write_run();
            self.finish_puts();
        }
    }

    fn perform(&mut self, op: DiskOp) {
        self.directory.observe(&op);
        match op {
            DiskOp::Write { id, file, offset, data } => {
                let write = Write { id, file, offset, data: align_pieces(data) };
                if !self.extends_run(&write) {
                    self.write_run();
                }
                self.run.push(Pending::Write(write));
            }
            DiskOp::Barrier { id } => self.run.push(Pending::Barrier(id)),
            DiskOp::Allocate { id, file, bytes } => {
                self.write_run();
                self.finish_puts();
                let pace = self.pace();
                let result = self.directory.allocate(file, bytes, pace);
                self.made(bytes);
                self.replaced(id, file.replaced_with(bytes), "allocate", result);
            }
            DiskOp::Put { id, file, data } => {
                self.write_run();
                self.begin_put(id, file, data.as_slice());
            }
            DiskOp::Read { id, file, offset, bytes } => {
                self.write_run();
                let result = self.files.for_reads(&self.directory, file, self.read_mode);
                let result = result.and_then(|open| read(&open, offset, bytes as usize));
                self.report(id, outcome(&self.directory, "read", file, result.map(DiskOutcome::Read)));
            }
        }
    }

    fn begin_put(&mut self, id: DiskOpId, file: FileId, data: &[u8]) {
        if self.puts.len() == PUTS_MAX || self.puts.iter().any(|((_, other), _)| *other == file) {
            self.finish_puts();
        }
        let begun = self.directory.begin_put(file, data, self.pace());
        self.made(data.len() as u64);
        match begun {
            Ok(unfinished) => self.puts.push(((id, file), unfinished)),
            Err(error) => self.replaced(id, file..=file, "put", Err(error)),
        }
    }

    fn finish_puts(&mut self) {
        let (puts, files): (Vec<_>, Vec<_>) = self.puts.drain(..).unzip();
        for ((id, file), result) in puts.into_iter().zip(self.directory.finish(&files)) {
            self.made_at = Some(Instant::now());
            self.replaced(id, file..=file, "put", result);
        }
    }

    /// Chooses the pace of a new file. Files created in quick succession are needed urgently.
    /// Otherwise the previous file is still in use, and there is time.
    fn pace(&self) -> Pace {
        let is_urgent = self.made_at.is_some_and(|at| at.elapsed() < URGENT_WITHIN);
        if is_urgent { Pace::Urgent } else { Pace::Yielding }
    }

    /// Records the creation of a file, unless it is empty.
    fn made(&mut self, bytes: u64) {
        if bytes > 0 {
            self.made_at = Some(Instant::now());
        }
    }

    /// Closes the handles of `files`, which an operation on the last of them has replaced, and
    /// reports that operation.
    fn replaced(&mut self, id: DiskOpId, files: RangeInclusive<FileId>, what: &str, result: io::Result<()>) {
        self.files.close(&files);
        let outcome = outcome(&self.directory, what, *files.end(), result.map(|()| DiskOutcome::Done));
        self.report(id, outcome);
    }

    /// Returns true if `write` can be appended to the run. A run without writes accepts any write.
    fn extends_run(&self, write: &Write) -> bool {
        let Some(last) = writes(&self.run).next_back() else { return true };
        let bytes: usize = writes(&self.run).chain([write]).map(|write| write.data.bytes()).sum();
        let goes_on = last.file == write.file && last.offset + last.data.bytes() as u64 == write.offset;
        let is_aligned_run = last.unaligned().is_none() && write.unaligned().is_none();
        goes_on && is_aligned_run && self.run.len() < RUN_MAX && bytes <= RUN_BYTES_MAX
    }

    /// Writes the run with as few system calls as possible, and reports its operations in order.
    fn write_run(&mut self) {
        let outcome = match writes(&self.run).next().map(|first| first.file) {
            None => DiskOutcome::Done,
            Some(file) => {
                let result = self.files.for_writes(&self.directory, file);
                let result = result.and_then(|open| {
                    write(&open, &self.run, &mut self.buffer)?;
                    flush_dsync_writes(&open)
                });
                outcome(&self.directory, "write", file, result.map(|()| DiskOutcome::Done))
            }
        };
        let answer = |pending| match pending {
            Pending::Write(Write { id, .. }) => {
                self.writes_failed |= outcome != DiskOutcome::Done;
                DiskDone { id, outcome: outcome.clone() }
            }
            Pending::Barrier(id) => {
                let failed = std::mem::take(&mut self.writes_failed);
                DiskDone { id, outcome: if failed { DiskOutcome::Failed } else { DiskOutcome::Done } }
            }
        };
        report(&self.done, &self.wake, self.run.drain(..).map(answer));
    }

    fn report(&self, id: DiskOpId, outcome: DiskOutcome) {
        report(&self.done, &self.wake, [DiskDone { id, outcome }].into_iter());
    }
}

/// Waits for the next operation. Under load the worker spins first, because a wake-up costs a fifth
/// of a short flush. It does not yield, because on a busy machine it would run again only
/// milliseconds later.
fn next_operation(ops: &Receiver<DiskOp>, is_busy: &mut bool) -> Option<DiskOp> {
    let began = Instant::now();
    while *is_busy && began.elapsed() < SPIN_TIME {
        if let Ok(op) = ops.try_recv() {
            return Some(op);
        }
        std::hint::spin_loop();
    }
    let op = ops.recv().ok();
    *is_busy = began.elapsed() < 2 * SPIN_TIME;
    op
}

/// Sends the completions and wakes the node once. If woken after each write, the node would miss
/// the barrier and sleep again.
fn report(to: &SyncSender<DiskDone>, wake: &Wake, completions: impl Iterator<Item = DiskDone>) {
    // Sending fails only after the disk was dropped, and then nothing waits for the completions.
    if completions.filter_map(|done| to.send(done).ok()).count() > 0 {
        wake.wake();
    }
}

/// Converts the result of an operation on `file` and logs errors. `what` names the operation.
pub(crate) fn outcome(
    directory: &DataDirectory,
    what: &str,
    file: FileId,
    result: io::Result<DiskOutcome>,
) -> DiskOutcome {
    let error = match result {
        Ok(outcome) => return outcome,
        Err(error) => error,
    };
    let path = directory.path_of(file);
    match error.kind() {
        io::ErrorKind::NotFound => DiskOutcome::Missing,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            tracing::error!(file = %path.display(), "cannot {what}: no space is left on the disk");
            DiskOutcome::Full
        }
        _ => {
            tracing::error!(file = %path.display(), %error, "cannot {what}");
            DiskOutcome::Failed
        }
    }
}

/// A worker thread and its queue.
pub(crate) struct Worker {
    /// `None` once the worker is shutting down.
    queue: Option<SyncSender<DiskOp>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    pub(crate) fn start(name: &str, worker: DurabilityWorker) -> io::Result<Self> {
        let (queue, ops) = sync_channel(OPERATIONS_IN_FLIGHT_MAX);
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || worker.work(&ops))?;
        Ok(Self { queue: Some(queue), thread: Some(thread) })
    }

    pub(crate) fn take(&self, op: DiskOp) {
        let taken = self.queue.as_ref().is_some_and(|queue| queue.send(op).is_ok());
        assert!(taken, "a disk worker ends only when its disk does");
    }
}

impl Drop for Worker {
    /// Joins the thread, so that the directory's lock is released by the time the disk is dropped.
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl OpenFiles {
    fn for_writes(&self, directory: &DataDirectory, file: FileId) -> io::Result<Arc<File>> {
        self.for_writes.get(file, || directory.open_for_writes(file))
    }

    fn for_reads(&self, directory: &DataDirectory, file: FileId, mode: ReadMode) -> io::Result<Arc<File>> {
        match mode {
            ReadMode::Direct => self.for_reads.get(file, || directory.open_for_reads(file)),
            ReadMode::Cached => self.for_cached_reads.get(file, || directory.open_for_cached_reads(file)),
        }
    }

    /// Drops the handles of replaced files.
    fn close(&self, files: &RangeInclusive<FileId>) {
        for Handles(handles) in [&self.for_writes, &self.for_reads, &self.for_cached_reads] {
            handles.lock().unwrap_or_else(PoisonError::into_inner).retain(|(open, _)| !files.contains(open));
        }
    }
}

impl Handles {
    /// Returns a cached handle or opens the file. Opening under the lock ensures that a concurrent
    /// replacement closes the handle afterwards, so no stale handle stays cached.
    fn get(&self, file: FileId, open: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<File>> {
        let mut handles = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = handles.iter().position(|(open, _)| *open == file);
        let handle = match place.and_then(|place| handles.remove(place)) {
            Some((_, handle)) => handle,
            None => Arc::new(open()?),
        };
        handles.truncate(HANDLES_MAX - 1);
        handles.push_front((file, Arc::clone(&handle)));
        Ok(handle)
    }
}

fn writes(run: &[Pending]) -> impl DoubleEndedIterator<Item = &Write> {
    run.iter().filter_map(|pending| match pending {
        Pending::Write(write) => Some(write),
        Pending::Barrier(_) => None,
    })
}

/// Writes the run without copying, except for a single unaligned write.
fn write(file: &File, run: &[Pending], buffer: &mut Option<AlignedBuffer>) -> io::Result<()> {
    let Some(first) = writes(run).next() else { return Ok(()) };
    if let Some(bytes) = first.unaligned() {
        return write_copied(
            file,
            first.offset,
            bytes,
            buffer.get_or_insert_with(|| AlignedBuffer::new(COPY_BYTES)),
        );
    }
    let mut pieces: Vec<_> =
        writes(run).flat_map(|write| write.data.pieces()).map(|piece| IoSlice::new(piece)).collect();
    let mut left = &mut pieces[..];
    let mut offset = first.offset;
    while !left.is_empty() {
        match rustix::io::pwritev(file, left, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                IoSlice::advance_slices(&mut left, written);
                offset += written as u64;
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn write_copied(file: &File, mut offset: u64, bytes: &[u8], buffer: &mut AlignedBuffer) -> io::Result<()> {
    for piece in bytes.chunks(COPY_BYTES) {
        buffer.as_mut_slice()[..piece.len()].copy_from_slice(piece);
        file.write_all_at(&buffer.as_slice()[..piece.len()], offset)?;
        offset += piece.len() as u64;
    }
    Ok(())
}

/// Reads into aligned, uninitialized memory. Zeroing it would be costly for a whole segment.
fn read(file: &File, offset: u64, bytes: usize) -> io::Result<Blob> {
    let mut room = Room::new(bytes);
    room.fill(file, offset)?;
    Ok(Blob(room.into_bytes()))
}

/// Yields after a long read has completed. The kernel tends to wake the node on the worker's CPU
/// and preempt the worker, which would leave the disk idle while the node scans a whole segment.
/// Yielding lets the worker start the next read first.
pub(crate) fn yield_to_reader(done: &DiskDone) {
    if matches!(&done.outcome, DiskOutcome::Read(read) if read.as_slice().len() >= YIELD_READ_BYTES) {
        thread::yield_now();
    }
}

/// Scanning this many bytes takes about a millisecond.
const YIELD_READ_BYTES: usize = 8 << 20;
/// Time for which a worker spins before it sleeps.
const SPIN_TIME: Duration = Duration::from_micros(50);
/// A file requested this soon after the previous one is written at full speed.
const URGENT_WITHIN: Duration = Duration::from_millis(250);
/// Maximum number of operations in a worker's queue. Further ones wait in the disk's own queue.
pub const OPERATIONS_IN_FLIGHT_MAX: usize = 1024;
/// Number of files kept open for writes, and for each mode of reads: a small part of what `open_files.rs`
/// reserves.
pub const HANDLES_MAX: usize = 32;
/// Size of the bounce buffer, a multiple of the block size.
const COPY_BYTES: usize = 4 << 20;
/// Maximum size of a run of several writes.
const RUN_BYTES_MAX: usize = 32 << 20;
/// Maximum number of files synced together. Each holds a descriptor.
const PUTS_MAX: usize = 16;
/// Operations taken from the queue at once.
const BATCH_OPERATIONS_MAX: usize = 64;
/// Maximum number of writes and barriers in a run.
const RUN_MAX: usize = 128;
