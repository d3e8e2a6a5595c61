//! A [`VirtualDisk`] that uses blocking I/O on four threads.
//!
//! ```text
//! node thread --- submit ---> writer     writes and barriers, in order  --+
//!                       +---> allocator  allocations, whole files       --+
//!                       +---> cache      reads through the page cache   --+
//!                       +---> reader     reads                          --+--> poll, after a wake-up
//! ```
//!
//! Zeroing a segment takes a hundred times as long as a flush, and no acknowledgement may wait
//! behind it. Reads may not wait behind it either, because a manifest becomes current only after it
//! has been read back.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use chronon_core::engine::{self, DiskDone, DiskOp, DiskOutcome, Identity, VirtualDisk};
use chronon_core::types::Protocols;

use super::durability_worker::{
    DurabilityWorker, OPERATIONS_IN_FLIGHT_MAX, OpenFiles, ReadMode, Worker, yield_to_reader,
};
use super::{DataDirectory, DirectoryError};
use crate::wake::Wake;

/// An error in formatting a data directory.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The identity is invalid.
    #[error(transparent)]
    Identity(#[from] engine::FormatError),
    /// No thread could be started.
    #[error("cannot start the disk's thread: {0}")]
    Thread(#[from] io::Error),
    /// A disk operation failed.
    #[error(
        "data directory {directory}: formatting stopped at `{operation}`: {outcome}; remove the directory before trying again"
    )]
    Disk {
        /// The directory.
        directory: String,
        /// The operation.
        operation: String,
        /// Its outcome.
        outcome: String,
    },
}

/// A node's disk on blocking threads.
pub struct SyncDisk {
    writer: Worker,
    allocator: Worker,
    reader: Worker,
    cache_reader: Worker,
    done: Receiver<DiskDone>,
    in_flight: usize,
    waiting: VecDeque<(DiskOp, ReadMode)>,
}

impl SyncDisk {
    /// Starts the threads for a locked directory. Completions signal `wake`.
    ///
    /// # Errors
    ///
    /// Fails if a thread cannot be started.
    pub fn start(directory: Arc<DataDirectory>, wake: Wake) -> io::Result<Self> {
        let files = Arc::new(OpenFiles::default());
        let (sender, done) = sync_channel(OPERATIONS_IN_FLIGHT_MAX);
        let start = |name, read_mode| {
            let worker = DurabilityWorker::new(
                Arc::clone(&directory),
                Arc::clone(&files),
                sender.clone(),
                wake.clone(),
            );
            Worker::start(name, worker.with_read_mode(read_mode))
        };
        Ok(Self {
            writer: start("disk-writer", ReadMode::Direct)?,
            allocator: start("disk-allocator", ReadMode::Direct)?,
            reader: start("disk-reader", ReadMode::Direct)?,
            cache_reader: start("disk-cache", ReadMode::Cached)?,
            done,
            in_flight: 0,
            waiting: VecDeque::new(),
        })
    }

    fn pass_on(&mut self, op: DiskOp, read_mode: ReadMode) {
        // This bound keeps every channel within its capacity, so no send blocks.
        if self.in_flight == OPERATIONS_IN_FLIGHT_MAX {
            return self.waiting.push_back((op, read_mode));
        }
        self.in_flight += 1;
        match op {
            DiskOp::Write { .. } | DiskOp::Barrier { .. } => self.writer.take(op),
            DiskOp::Allocate { .. } | DiskOp::Put { .. } => self.allocator.take(op),
            DiskOp::Read { .. } if read_mode == ReadMode::Cached => self.cache_reader.take(op),
            DiskOp::Read { .. } => self.reader.take(op),
        }
    }

    fn completed(&mut self) {
        self.in_flight -= 1;
        if let Some((op, read_mode)) = self.waiting.pop_front() {
            self.pass_on(op, read_mode);
        }
    }
}

impl VirtualDisk for SyncDisk {
    fn submit(&mut self, op: DiskOp) {
        self.pass_on(op, ReadMode::Direct);
    }

    fn submit_cached(&mut self, op: DiskOp) {
        self.pass_on(op, ReadMode::Cached);
    }

    fn poll(&mut self, done: &mut Vec<DiskDone>) {
        while let Ok(completion) = self.done.try_recv() {
            self.completed();
            yield_to_reader(&completion);
            done.push(completion);
        }
    }
}

/// Formats `path` as a new data directory for `identity`. It must be empty or not exist.
///
/// # Errors
///
/// [`FormatError`]. No node can start from a partly formatted directory.
pub fn format(path: &Path, identity: &Identity) -> Result<(), FormatError> {
    format_with(path, identity, &Protocols::default())
}

/// Like [`format()`], with a consensus protocol for each group.
///
/// # Errors
///
/// As for [`format()`].
pub fn format_with(path: &Path, identity: &Identity, protocols: &Protocols) -> Result<(), FormatError> {
    let ops = engine::format_with(identity, protocols)?;
    let mut disk = SyncDisk::start(Arc::new(DataDirectory::create(path)?), Wake::new()?)?;
    for op in ops {
        let operation = op.to_string();
        disk.submit(op);
        let outcome = disk.done.recv().map_or(DiskOutcome::Failed, |done| done.outcome);
        disk.completed();
        if !matches!(outcome, DiskOutcome::Done | DiskOutcome::Read(_)) {
            let operation = operation.chars().take(80).collect();
            let directory = path.display().to_string();
            return Err(FormatError::Disk { directory, operation, outcome: outcome.to_string() });
        }
    }
    Ok(())
}
