//! Atomic file creation: a file is written under a temporary name, synced, and then renamed. The
//! old file is untouched until the rename.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, PoisonError};
use std::time::{Duration, Instant};

use chronon_core::engine::{DiskOp, FileId, Removal};
use chronon_core::types::GroupId;
use rustix::fs::OFlags;

use super::{ARCHIVE, DataDirectory, UNFINISHED, sync_directory};
use crate::disk::aligned::{AlignedBuffer, is_aligned};
use crate::platform::{create_reserved, open_direct};

/// A file that has been written but not yet synced or renamed.
#[derive(Debug)]
pub(crate) struct Unfinished {
    file: File,
    /// The final path.
    path: PathBuf,
}

/// The speed at which a new file is written. Journal flushes compete with it, because each waits
/// until the device has made all earlier writes durable.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Pace {
    /// As fast as the device allows.
    Urgent,
    /// In short pieces, each synced before the next, so that a journal flush waits for one piece at
    /// most. The pieces get longer while the rate is below [`YIELDING_BYTES_A_MS`].
    Yielding,
}

impl DataDirectory {
    /// Atomically and durably replaces `file` with `bytes` zeros. If `bytes` is 0, truncates it in
    /// place, because a full disk has no space for a second file.
    pub(crate) fn allocate(&self, file: FileId, bytes: u64, pace: Pace) -> io::Result<()> {
        let path = self.path_of(file);
        match Removal::of_allocation(file, bytes) {
            None => {}
            Some(Removal::Chunks { group, last }) => return self.remove_chunks(group, last),
            Some(Removal::Archive(group)) => return self.remove_archive(group),
            Some(Removal::File(_)) => {
                return match OpenOptions::new().write(true).open(&path) {
                    Ok(file) if file.metadata()?.len() == 0 => Ok(()),
                    Ok(file) => file.set_len(0).and_then(|()| file.sync_all()),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    Err(error) => Err(error),
                };
            }
        }
        let fills = self.zeroing.lock().unwrap_or_else(PoisonError::into_inner).fills(file);
        let begun = self.begin(path, |unfinished| {
            if !fills && let Some(reserved) = create_reserved(unfinished, bytes)? {
                return Ok(reserved);
            }
            write_whole(unfinished, bytes, pace, |_, most| &ZEROS.as_slice()[..most.min(LATE_PIECE_BYTES)])
        })?;
        self.finish(&[begun]).into_iter().collect()
    }

    /// Takes note of an operation that is submitted, to choose how later files are allocated.
    pub(crate) fn observe(&self, op: &DiskOp) {
        self.zeroing.lock().unwrap_or_else(PoisonError::into_inner).observe(op);
    }

    /// Starts to replace `file` with `data`. [`DataDirectory::finish`] completes the replacement.
    pub(crate) fn begin_put(&self, file: FileId, data: &[u8], pace: Pace) -> io::Result<Unfinished> {
        let copy = (!is_aligned(data)).then(|| AlignedBuffer::copy_of(data));
        let data = copy.as_ref().map_or(data, AlignedBuffer::as_slice);
        self.begin(self.path_of(file), |unfinished| {
            if matches!(file, FileId::Archive { .. }) {
                // Overwriting allocated blocks takes a third of the time. If there is no spare, a
                // new file is created.
                let _ =
                    (0..SPARE_CHUNKS).find(|spare| fs::rename(self.spare_chunk(*spare), unfinished).is_ok());
            }
            write_whole(unfinished, data.len() as u64, pace, |at, most| &data[at..at + most])
        })
    }

    /// Syncs and renames the files, syncs their folders, and returns each file's result. The first
    /// sync flushes the data of all of them, which is faster than one at a time.
    pub(crate) fn finish(&self, files: &[Unfinished]) -> Vec<io::Result<()>> {
        let place = |Unfinished { file, path }: &Unfinished| {
            let unfinished = path.with_extension(UNFINISHED);
            let placed = file.sync_all().and_then(|()| fs::rename(&unfinished, path));
            placed.inspect_err(|_| self.discard(&unfinished))
        };
        let placed: Vec<_> = files.iter().map(place).collect();
        let mut synced = BTreeSet::new();
        let mut has_failed = false;
        let name = |(Unfinished { path, .. }, placed): (&Unfinished, io::Result<()>)| {
            placed?;
            let folder = path.parent().unwrap_or(&self.path);
            if has_failed {
                // A sync that follows a failed one may succeed though nothing was written (Rebello
                // et al., ATC 2020, section 3).
                return Err(io::Error::other(
                    "an earlier fsync of the file's folder failed, so the file may not survive a power \
                     cut",
                ));
            }
            if synced.insert(folder.to_owned()) {
                sync_directory(folder).inspect_err(|_| has_failed = true)?;
            }
            Ok(())
        };
        files.iter().zip(placed).map(name).collect()
    }

    fn begin(&self, path: PathBuf, write: impl FnOnce(&Path) -> io::Result<File>) -> io::Result<Unfinished> {
        let unfinished = path.with_extension(UNFINISHED);
        let file = write(&unfinished).inspect_err(|_| self.discard(&unfinished))?;
        Ok(Unfinished { file, path })
    }

    /// Frees space after a failure, since the disk may be full. Errors are ignored: a leftover file
    /// is never read, and the next attempt overwrites it.
    fn discard(&self, unfinished: &Path) {
        let _ = fs::remove_file(unfinished);
        let _ = self.remove_spare_chunks();
    }

    /// Durably removes all chunks of `group`, and the spare files.
    fn remove_archive(&self, group: GroupId) -> io::Result<()> {
        self.remove_chunks(group, u64::MAX)?;
        // The node may get the group again, and start at its first chunk.
        self.removed.lock().unwrap_or_else(PoisonError::into_inner).remove(&group);
        self.remove_spare_chunks()?;
        sync_directory(&self.path.join(ARCHIVE))
    }

    /// Removes the chunks of `group` up to `last`. The folder may be very large, so it is listed
    /// only if `last` is not close to the previous removal. If `last` is already gone, also removes
    /// the spare files.
    fn remove_chunks(&self, group: GroupId, last: u64) -> io::Result<()> {
        let mut removed = self.removed.lock().unwrap_or_else(PoisonError::into_inner);
        let numbers = match removed.get(&group) {
            Some(before) if last.saturating_sub(*before) <= UNLISTED_CHUNKS_MAX => (*before..=last).collect(),
            _ => self.listed_chunks(group)?,
        };
        let mut is_repeated = removed.get(&group).is_none_or(|before| *before <= last);
        for number in numbers.into_iter().filter(|number| *number <= last) {
            match self.retire_chunk(&self.path_of(FileId::Archive { group, number })) {
                Ok(()) => is_repeated = false,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        if is_repeated {
            self.remove_spare_chunks()?;
        }
        removed.entry(group).and_modify(|before| *before = last.max(*before)).or_insert(last);
        Ok(())
    }

    fn remove_spare_chunks(&self) -> io::Result<()> {
        (0..SPARE_CHUNKS).try_for_each(|spare| match fs::remove_file(self.spare_chunk(spare)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        })
    }

    /// Removes a chunk, keeping it as a spare if possible. The removal becomes durable when a later
    /// chunk's name is synced. After a power loss before that, the chunk is removed again.
    fn retire_chunk(&self, path: &Path) -> io::Result<()> {
        let spares = (SPARE_BYTES / fs::metadata(path)?.len().max(1)).clamp(2, SPARE_CHUNKS);
        match (0..spares).map(|spare| self.spare_chunk(spare)).find(|spare| !spare.exists()) {
            Some(spare) => fs::rename(path, spare),
            None => fs::remove_file(path),
        }
    }

    /// Returns the path of a spare: a removed chunk whose blocks await reuse.
    fn spare_chunk(&self, spare: u64) -> PathBuf {
        self.path.join(ARCHIVE).join(format!("spare-{spare}"))
    }
}

/// Writes a file of `bytes` bytes, which the caller must sync. `piece(offset, max)` returns the
/// next aligned piece. Bypasses the page cache, which would copy every byte.
fn write_whole<'a>(
    path: &Path,
    bytes: u64,
    pace: Pace,
    piece: impl Fn(usize, usize) -> &'a [u8],
) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let options = options.write(true).create(true).truncate(false);
    let mut file = open_direct(options, OFlags::empty(), path)?;
    let began = Instant::now();
    let whole = usize::try_from(bytes).unwrap_or(usize::MAX);
    let mut at = 0;
    while at < whole {
        let due = Duration::from_millis(((at + SHORT_PIECE_BYTES) / YIELDING_BYTES_A_MS) as u64);
        let most = match pace {
            Pace::Urgent => LONG_PIECE_BYTES,
            Pace::Yielding if began.elapsed() <= due => SHORT_PIECE_BYTES,
            Pace::Yielding => LATE_PIECE_BYTES,
        };
        let piece = piece(at, most.min(whole - at));
        file.write_all(piece)?;
        if pace == Pace::Yielding {
            file.sync_data()?;
        }
        at += piece.len();
    }
    if file.metadata()?.len() > bytes {
        file.set_len(bytes)?;
    }
    Ok(file)
}

/// Up to this many chunks are removed by name, without listing the folder.
const UNLISTED_CHUNKS_MAX: u64 = 256;
/// Maximum number of spare chunks. Chunks are removed in batches, and freeing a chunk's blocks
/// takes as long as writing them.
const SPARE_CHUNKS: u64 = 16;
/// Limit on the total size of the spare chunks.
const SPARE_BYTES: u64 = 96 << 20;
/// Size of one write of a file that is not urgent.
const SHORT_PIECE_BYTES: usize = 128 << 10;
/// Size of one write of an urgent file. The device accepts nothing else while it flushes, so fewer
/// writes are better.
const LONG_PIECE_BYTES: usize = 8 << 20;
/// The minimum rate at which a new file grows, however busy the device is: 128 MiB per second.
const YIELDING_BYTES_A_MS: usize = 128 << 10;
/// Size of one write while a file is behind that rate. Also the largest write of zeros.
const LATE_PIECE_BYTES: usize = 1 << 20;
static ZEROS: LazyLock<AlignedBuffer> = LazyLock::new(|| AlignedBuffer::new(LATE_PIECE_BYTES));

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use chronon_core::engine::FileId;
    use chronon_core::types::GroupId;

    use super::{DataDirectory, Pace};

    fn put(directory: &DataDirectory, file: FileId, data: &[u8], pace: Pace) {
        let begun = directory.begin_put(file, data, pace).unwrap();
        assert!(matches!(directory.finish(&[begun])[..], [Ok(())]));
    }

    #[test]
    fn batched_files_appear_only_when_finished_and_fail_independently() {
        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let directory = DataDirectory::create(&folder.path().join("node")).unwrap();
        let chunk = |number: u8| FileId::Archive { group: GroupId::new(1), number: number.into() };
        let held = |number| std::fs::read(directory.path_of(chunk(number))).ok();
        put(&directory, chunk(1), &[9; 4096], Pace::Urgent);
        let begin = |number| directory.begin_put(chunk(number), &[number; 4096], Pace::Urgent).unwrap();
        let begun = [1, 2, 3].map(begin);
        assert_eq!([1, 2, 3].map(held), [Some(vec![9; 4096]), None, None]);
        // Renaming a file onto a folder fails.
        std::fs::create_dir(directory.path_of(chunk(2))).unwrap();
        assert!(matches!(directory.finish(&begun)[..], [Ok(()), Err(_), Ok(())]));
        assert_eq!([1, 3].map(held), [Some(vec![1; 4096]), Some(vec![3; 4096])]);
    }

    #[test]
    fn a_chunk_reuses_a_dropped_file_without_its_contents() {
        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let directory = DataDirectory::create(&folder.path().join("node")).unwrap();
        let chunk = |number| FileId::Archive { group: GroupId::new(1), number };
        let held = |number| std::fs::read(directory.path_of(chunk(number))).ok();
        let length = 3 << 20;
        put(&directory, chunk(1), &vec![1; length], Pace::Urgent);
        let inode = |number| std::fs::metadata(directory.path_of(chunk(number))).unwrap().ino();
        let first = inode(1);
        directory.allocate(chunk(1), 0, Pace::Urgent).unwrap();
        assert_eq!(held(1), None);
        put(&directory, chunk(2), &vec![2; length - 4096], Pace::Urgent);
        assert_eq!((inode(2), held(2)), (first, Some(vec![2; length - 4096])), "its blocks are used again");
        put(&directory, chunk(2), &vec![3; length], Pace::Yielding);
        assert_eq!(held(2), Some(vec![3; length]));
        directory.allocate(chunk(2), 0, Pace::Urgent).unwrap();
        directory.allocate(chunk(2), 0, Pace::Urgent).unwrap();
        let left = std::fs::read_dir(directory.path().join(super::ARCHIVE)).unwrap().count();
        assert_eq!(left, 0, "the second removal releases the spare file");
    }
}
