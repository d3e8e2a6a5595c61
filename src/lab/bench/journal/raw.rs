//! The baselines of `chronon bench journal`: sequential direct reads and writes of files, which
//! show the speed of the disk without Chronon.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use anyhow::Context as _;
use rustix::fs::OFlags;

use chronon_server::disk::aligned::AlignedBuffer;
use chronon_server::disk::read_buffer::{Room, lay_together};

use crate::platform::direct_io;

/// A preallocated file that is overwritten sequentially in 1 MiB pieces.
pub(super) struct RawWrites {
    file: File,
    piece: AlignedBuffer,
    writers: u32,
    written: u64,
}

impl RawWrites {
    /// Writes one piece at a time, and syncs after each pass over the file. This is the limit for a
    /// writer that does not need each piece to be durable. Without the syncs, a lower cache could
    /// absorb repeated writes to the same pieces.
    pub(super) fn sequential(folder: &Path) -> anyhow::Result<Self> {
        Self::create(folder, OFlags::empty(), 1)
    }

    /// Writes `writers` pieces concurrently, each durable on return. This is the limit for a writer
    /// that acknowledges every piece.
    pub(super) fn durable(folder: &Path, writers: u32) -> anyhow::Result<Self> {
        Self::create(folder, OFlags::DSYNC, writers)
    }

    /// Creates an unlinked file in `folder`, which disappears on drop.
    fn create(folder: &Path, flags: OFlags, writers: u32) -> anyhow::Result<Self> {
        let path = folder.join("raw-writes");
        let new = open(OpenOptions::new().write(true).create(true).truncate(true), OFlags::empty(), &path)?;
        let piece = piece();
        (0..PIECES).try_for_each(|index| new.write_all_at(piece.as_slice(), offset(index)))?;
        new.sync_all()?;
        let file = open(OpenOptions::new().write(true), flags, &path)?;
        std::fs::remove_file(&path)?;
        Ok(Self { file, piece, writers, written: 0 })
    }

    /// Writes for `span`, and returns bytes per second, including a final sync.
    pub(super) fn rate(&mut self, span: Duration) -> anyhow::Result<f64> {
        let began = Instant::now();
        let next = AtomicU64::new(self.written);
        let write = || {
            while began.elapsed() < span {
                let index = next.fetch_add(1, Ordering::Relaxed);
                self.file.write_all_at(self.piece.as_slice(), offset(index % PIECES))?;
                if index % PIECES == PIECES - 1 {
                    self.file.sync_data()?;
                }
            }
            Ok::<(), io::Error>(())
        };
        thread::scope(|scope| {
            let writers: Vec<_> = (0..self.writers).map(|_| scope.spawn(write)).collect();
            writers
                .into_iter()
                .try_for_each(|writer| writer.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })?;
        self.file.sync_data()?;
        let before = mem::replace(&mut self.written, next.into_inner());
        Ok(offset(self.written - before) as f64 / began.elapsed().as_secs_f64())
    }
}

/// A byte range of a file.
pub(super) type Place = (PathBuf, Range<u64>);

/// Reads the ranges in order, each into a new buffer that is kept. Returns bytes per second.
pub(super) fn kept_reads(places: &[Place]) -> anyhow::Result<f64> {
    let began = Instant::now();
    let mut kept = Vec::new();
    for (path, place) in places {
        let mut room = Room::new(usize::try_from(place.end - place.start)?);
        room.fill(&open(OpenOptions::new().read(true), OFlags::empty(), path)?, place.start)?;
        kept.push(room.into_bytes());
    }
    Ok(kept.iter().map(|read| read.len()).sum::<usize>() as f64 / began.elapsed().as_secs_f64())
}

/// Like [`kept_reads`], but reuses one 1 MiB buffer. The buffer stays in the CPU cache, which makes
/// a virtual disk faster.
pub(super) fn sequential_reads(places: &[Place]) -> anyhow::Result<f64> {
    let mut piece = piece();
    let began = Instant::now();
    let mut bytes = 0;
    for (path, place) in places {
        let file = open(OpenOptions::new().read(true), OFlags::empty(), path)?;
        for at in place.clone().step_by(PIECE_BYTES) {
            let length = PIECE_BYTES.min(usize::try_from(place.end - at)?);
            file.read_exact_at(&mut piece.as_mut_slice()[..length], at)?;
        }
        bytes += place.end - place.start;
    }
    Ok(bytes as f64 / began.elapsed().as_secs_f64())
}

/// Returns a buffer for one piece in contiguous physical memory, which doubles the transfer speed.
fn piece() -> AlignedBuffer {
    let mut piece = AlignedBuffer::new(PIECE_BYTES);
    // Touch the pages first: only pages that exist can be made contiguous.
    piece.as_mut_slice().fill(7);
    lay_together(piece.as_slice());
    piece
}

/// Opens a file for direct I/O, with `flags` in addition.
fn open(options: &mut OpenOptions, flags: OFlags, path: &Path) -> anyhow::Result<File> {
    let file = options.custom_flags((flags | direct_io()?).bits().cast_signed()).open(path);
    file.with_context(|| format!("cannot open {} for direct I/O", path.display()))
}

fn offset(pieces: u64) -> u64 {
    pieces * PIECE_BYTES as u64
}

const PIECE_BYTES: usize = 1 << 20;
/// The size of the written file, in pieces.
const PIECES: u64 = 256;
