//! A thread that performs disk operations one after the other and reports each.
//!
//! Files are opened with `O_DSYNC`, so a completed write is durable and a barrier has nothing left to do but to answer
//! in its turn. It answers `Failed` when a write since the last barrier failed: it must never claim what is not so.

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
use super::ring::Room;
use super::{DataDirectory, Pace, Unfinished};
use crate::wake::Wake;

/// Handles of open files, shared by the workers of a disk so that an allocation can close what it replaced.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles {
    for_writes: Handles,
    for_reads: Handles,
}

/// Those that were used last, the latest first. The scrub reads every chunk of an archive, and there may be more of these than a
/// process may have open.
#[derive(Debug, Default)]
struct Handles(Mutex<VecDeque<(FileId, Arc<File>)>>);

/// Performs operations in the order in which they come.
pub(crate) struct DurabilityWorker {
    directory: Arc<DataDirectory>,
    files: Arc<OpenFiles>,
    done: SyncSender<DiskDone>,
    wake: Wake,
    /// Writes that go on where the one before ends, collected to be written at once, and barriers among them.
    run: Vec<Pending>,
    /// Whole files that followed each other, collected to be made durable at once.
    puts: Vec<((DiskOpId, FileId), Unfinished)>,
    /// Where writes are copied that do not lie as a device wants them; most workers never see one.
    buffer: Option<AlignedBuffer>,
    /// Whether a write failed since the last barrier.
    writes_failed: bool,
    /// When the last file was there that it made.
    made_at: Option<Instant>,
}

/// What waits for the next system call.
enum Pending {
    Write(Write),
    Barrier(DiskOpId),
}

/// A write taken from its operation.
struct Write {
    id: DiskOpId,
    file: FileId,
    offset: u64,
    data: Gather,
}

impl Write {
    /// Its bytes, if a device does not take them from where they lie.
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
            run: Vec::new(),
            puts: Vec::new(),
            buffer: None,
            writes_failed: false,
            made_at: None,
        }
    }

    /// Works until nobody can submit any more.
    pub(crate) fn work(mut self, ops: &Receiver<DiskOp>) {
        let mut is_brisk = false;
        while let Some(first) = next_operation(ops, &mut is_brisk) {
            for op in std::iter::once(first).chain(ops.try_iter().take(BATCH_OPERATIONS_MAX)) {
                self.perform(op);
            }
            self.write_run();
            self.finish_puts();
        }
    }

    fn perform(&mut self, op: DiskOp) {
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
                let result = self.files.for_reads(&self.directory, file);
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

    /// Files that follow each other are wanted as soon as may be; of others there is another one in use meanwhile.
    fn pace(&self) -> Pace {
        let is_hurried = self.made_at.is_some_and(|at| at.elapsed() < HURRIED_WITHIN);
        if is_hurried { Pace::Hurried } else { Pace::Yielding }
    }

    /// Notes that a file of this length was made.
    fn made(&mut self, bytes: u64) {
        if bytes > 0 {
            self.made_at = Some(Instant::now());
        }
    }

    /// Reports an operation on the last of `files`, after which these are not what they were.
    fn replaced(&mut self, id: DiskOpId, files: RangeInclusive<FileId>, what: &str, result: io::Result<()>) {
        self.files.close(&files);
        let outcome = outcome(&self.directory, what, *files.end(), result.map(|()| DiskOutcome::Done));
        self.report(id, outcome);
    }

    /// Whether `write` goes on where the run ends. A run without writes is extended by anything.
    fn extends_run(&self, write: &Write) -> bool {
        let Some(last) = writes(&self.run).next_back() else { return true };
        let bytes: usize = writes(&self.run).chain([write]).map(|write| write.data.bytes()).sum();
        let goes_on = last.file == write.file && last.offset + last.data.bytes() as u64 == write.offset;
        let lies_well = last.unaligned().is_none() && write.unaligned().is_none();
        goes_on && lies_well && self.run.len() < RUN_MAX && bytes <= RUN_BYTES_MAX
    }

    /// Writes what was collected with as few system calls as it takes, and answers it in its order.
    fn write_run(&mut self) {
        let outcome = match writes(&self.run).next().map(|first| first.file) {
            None => DiskOutcome::Done,
            Some(file) => {
                let result = self.files.for_writes(&self.directory, file);
                let result = result.and_then(|open| write(&open, &self.run, &mut self.buffer));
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

/// While operations follow each other at once the worker stays awake for the next: to be woken takes a fifth of the time of a short
/// flush. It does not yield meanwhile, for on a busy machine it would have its turn again milliseconds later.
fn next_operation(ops: &Receiver<DiskOp>, is_brisk: &mut bool) -> Option<DiskOp> {
    let began = Instant::now();
    while *is_brisk && began.elapsed() < AWAKE_FOR {
        if let Ok(op) = ops.try_recv() {
            return Some(op);
        }
        std::hint::spin_loop();
    }
    let op = ops.recv().ok();
    *is_brisk = began.elapsed() < 2 * AWAKE_FOR;
    op
}

/// Wakes once for all: who is woken by a write would find its barrier missing, and sleep once more.
fn report(to: &SyncSender<DiskDone>, wake: &Wake, completions: impl Iterator<Item = DiskDone>) {
    // The receiver is gone only when the disk was dropped: nobody waits for these then.
    if completions.filter_map(|done| to.send(done).ok()).count() > 0 {
        wake.wake();
    }
}

/// What an operation on `file` came to; `what` says which, for the log.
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
            tracing::error!(file = %path.display(), "cannot {what}: no space is left");
            DiskOutcome::Full
        }
        _ => {
            tracing::error!(file = %path.display(), %error, "cannot {what}");
            DiskOutcome::Failed
        }
    }
}

/// A worker's thread and the queue into it.
pub(crate) struct Worker {
    /// `None` once the worker was told to end.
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
    /// Waits for the thread, so that the directory's lock is free when the disk is gone.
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

    fn for_reads(&self, directory: &DataDirectory, file: FileId) -> io::Result<Arc<File>> {
        self.for_reads.get(file, || directory.open_for_reads(file))
    }

    /// Forgets the handles of files that were replaced.
    fn close(&self, files: &RangeInclusive<FileId>) {
        for Handles(handles) in [&self.for_writes, &self.for_reads] {
            handles.lock().unwrap_or_else(PoisonError::into_inner).retain(|(open, _)| !files.contains(open));
        }
    }
}

impl Handles {
    /// A file is opened under the lock: one that is replaced meanwhile is closed afterwards, and its old handle never stays.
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

/// Writes the run: from where its writes lie, or, of a single one that a device does not take from there, a copy.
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
    let (mut left, mut offset) = (&mut pieces[..], first.offset);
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

/// Reads into aligned memory, which nobody has to clear before: it may be a whole segment.
fn read(file: &File, offset: u64, bytes: usize) -> io::Result<Blob> {
    let mut room = Room::new(bytes);
    room.fill(file, offset)?;
    Ok(Blob(room.into_bytes()))
}

/// For who hears of `done` from a worker. The kernel tends to wake it on that worker's processor and in its place, so the disk would
/// stand idle while a whole segment is looked at: first the worker gets to ask for the next one.
pub(crate) fn let_reader_go_on(done: &DiskDone) {
    if matches!(&done.outcome, DiskOutcome::Read(read) if read.as_slice().len() >= LONG_LOOK_BYTES) {
        thread::yield_now();
    }
}

/// To look at so much takes about a millisecond.
const LONG_LOOK_BYTES: usize = 8 << 20;
/// So long a worker looks for more before it sleeps.
const AWAKE_FOR: Duration = Duration::from_micros(50);
/// A file that is wanted so soon after the one before is in a hurry.
const HURRIED_WITHIN: Duration = Duration::from_millis(250);
/// Operations that a worker holds at most; more than that wait elsewhere for their turn.
pub(crate) const OPERATIONS_IN_FLIGHT_MAX: usize = 1024;
/// Files that are kept open for reads, and as many for writes: a small part of what `open_files.rs` keeps from connections.
pub(crate) const HANDLES_MAX: usize = 32;
/// Bytes that are copied for one system call; a multiple of the block.
const COPY_BYTES: usize = 4 << 20;
/// Bytes that go to the disk together, unless they are one write.
const RUN_BYTES_MAX: usize = 32 << 20;
/// Whole files that wait together, each of which is open.
const PUTS_MAX: usize = 16;
/// Operations taken from the queue at once.
const BATCH_OPERATIONS_MAX: usize = 64;
/// Writes and barriers that wait together.
const RUN_MAX: usize = 128;
