//! Files that are made as a whole: written under another name, synced, and given their own. Until then what was there is untouched.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use chronon_core::engine::FileId;
use chronon_core::types::GroupId;
use rustix::fs::OFlags;

use super::{ARCHIVE, DataDirectory, UNFINISHED, open_direct, sync_directory};
use crate::disk::aligned::{AlignedBuffer, is_aligned};

/// A file that the device has taken, and that is neither durable nor in its place.
#[derive(Debug)]
pub(crate) struct Unfinished {
    file: File,
    /// Where it is to lie.
    path: PathBuf,
}

/// How a file is made beside the flushes of the journal, each of which waits until the device has made durable whatever it
/// took before.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Pace {
    /// As fast as the device takes it.
    Hurried,
    /// In short pieces, so that a flush waits for one of them; in longer ones while that is slower than [`YIELDING_BYTES_A_MS`]. Each is
    /// durable before the next one: what a device was given and has not made durable, the next flush has to wait for.
    Yielding,
}

impl DataDirectory {
    /// Makes `file` exist with `bytes` zeros, durably. Until all of that is true, what was there before is untouched. A file
    /// that is to be empty is cut where it lies: on a full disk there is no space for another one, however short.
    pub(crate) fn allocate(&self, file: FileId, bytes: u64, pace: Pace) -> io::Result<()> {
        let path = self.path_of(file);
        if let (0, FileId::Archive { group, number }) = (bytes, file) {
            return self.remove_chunks(group, number);
        }
        if bytes == 0 {
            return match OpenOptions::new().write(true).open(&path) {
                Ok(file) => file.set_len(0).and_then(|()| file.sync_all()),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error),
            };
        }
        let zeros = AlignedBuffer::new(LATE_PIECE_BYTES);
        let zeros = |_, most: usize| &zeros.as_slice()[..most.min(LATE_PIECE_BYTES)];
        let begun = self.begin(path, |unfinished| write_whole(unfinished, bytes, pace, zeros))?;
        self.finish(&[begun]).into_iter().collect()
    }

    /// Begins to make `file` hold `data` and nothing else; [`DataDirectory::finish`] does the rest.
    pub(crate) fn begin_put(&self, file: FileId, data: &[u8], pace: Pace) -> io::Result<Unfinished> {
        let mut copy = AlignedBuffer::new(if is_aligned(data) { 0 } else { data.len() });
        let data = if is_aligned(data) {
            data
        } else {
            copy.as_mut_slice().copy_from_slice(data);
            copy.as_slice()
        };
        self.begin(self.path_of(file), |unfinished| {
            if matches!(file, FileId::Archive { .. }) {
                // To write over blocks that are there takes a third of the time. Without a spare the file is made.
                let _ =
                    (0..SPARE_CHUNKS).find(|spare| fs::rename(self.spare_chunk(*spare), unfinished).is_ok());
            }
            write_whole(unfinished, data.len() as u64, pace, |at, most| &data[at..at + most])
        })
    }

    /// Makes these files durable, their names included; what became of each. The first sync has the device make all of them durable, in
    /// less time than one after the other.
    pub(crate) fn finish(&self, files: &[Unfinished]) -> Vec<io::Result<()>> {
        let place = |Unfinished { file, path }: &Unfinished| {
            let unfinished = path.with_extension(UNFINISHED);
            let placed = file.sync_all().and_then(|()| fs::rename(&unfinished, path));
            placed.inspect_err(|_| self.give_up(&unfinished))
        };
        let placed: Vec<_> = files.iter().map(place).collect();
        let mut synced = BTreeSet::new();
        let mut has_failed = false;
        let name = |(Unfinished { path, .. }, placed): (&Unfinished, io::Result<()>)| {
            placed?;
            let folder = path.parent().unwrap_or(&self.path);
            if has_failed {
                // A sync that follows a failed one may succeed though nothing was written (Rebello et al., ATC 2020, section 3).
                return Err(io::Error::other("its folder could not be synced"));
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
        let file = write(&unfinished).inspect_err(|_| self.give_up(&unfinished))?;
        Ok(Unfinished { file, path })
    }

    /// Best effort: what is left over is never read, and the next one writes over it. There may be no space.
    fn give_up(&self, unfinished: &Path) {
        let _ = fs::remove_file(unfinished);
        let _ = self.remove_spare_chunks();
    }

    /// Removes the chunks of `group` up to `last`. The folder may hold very many: it is read only where they are not a few behind
    /// those that went before. If `last` is already gone, the spare files go too.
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

    /// Removes a chunk. A later one may use its blocks, and makes this durable with its own name. Should the power
    /// fail before, it is let go of once more.
    fn retire_chunk(&self, path: &Path) -> io::Result<()> {
        let spares = (SPARE_BYTES / fs::metadata(path)?.len().max(1)).clamp(2, SPARE_CHUNKS);
        match (0..spares).map(|spare| self.spare_chunk(spare)).find(|spare| !spare.exists()) {
            Some(spare) => fs::rename(path, spare),
            None => fs::remove_file(path),
        }
    }

    /// A chunk that was kept no more.
    fn spare_chunk(&self, spare: u64) -> PathBuf {
        self.path.join(ARCHIVE).join(format!("spare-{spare}"))
    }
}

/// Makes a file of so many bytes, which is yet to be synced. `piece` has those from an offset on, so many at most, where a device takes them. Past
/// the page cache, which would copy every byte.
fn write_whole<'a>(
    path: &Path,
    bytes: u64,
    pace: Pace,
    piece: impl Fn(usize, usize) -> &'a [u8],
) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let options = options.write(true).create(true).truncate(false);
    let mut file = open_direct(options, OFlags::empty(), path)?;
    let (began, whole) = (Instant::now(), usize::try_from(bytes).unwrap_or(usize::MAX));
    let mut at = 0;
    while at < whole {
        let due = Duration::from_millis(((at + SHORT_PIECE_BYTES) / YIELDING_BYTES_A_MS) as u64);
        let most = match pace {
            Pace::Hurried => LONG_PIECE_BYTES,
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

/// So many chunks are removed by their names, whether or not they are there.
const UNLISTED_CHUNKS_MAX: u64 = 256;
/// Chunks that are kept no more wait for others to take their blocks, this many: they go in bunches, and to give one back to the
/// device takes as long as to write it.
const SPARE_CHUNKS: u64 = 16;
/// Fewer if they would take more than this.
const SPARE_BYTES: u64 = 96 << 20;
/// Of a new file, written at once while nobody waits for it.
const SHORT_PIECE_BYTES: usize = 128 << 10;
/// The same of one that is wanted: while the device makes something durable it takes nothing else, so the fewer the better.
const LONG_PIECE_BYTES: usize = 8 << 20;
/// What a new file is to grow by, however busy the device: 128 MiB a second.
const YIELDING_BYTES_A_MS: usize = 128 << 10;
/// What is written at once while a file falls behind that, and of zeros at most.
const LATE_PIECE_BYTES: usize = 1 << 20;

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
    fn files_that_are_finished_together_are_in_place_only_then_and_fail_each_by_itself() {
        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let directory = DataDirectory::create(&folder.path().join("node")).unwrap();
        let chunk = |number: u8| FileId::Archive { group: GroupId::new(1), number: number.into() };
        let held = |number| std::fs::read(directory.path_of(chunk(number))).ok();
        put(&directory, chunk(1), &[9; 4096], Pace::Hurried);
        let begin = |number| directory.begin_put(chunk(number), &[number; 4096], Pace::Hurried).unwrap();
        let begun = [1, 2, 3].map(begin);
        assert_eq!([1, 2, 3].map(held), [Some(vec![9; 4096]), None, None]);
        // No file takes the place of a folder.
        std::fs::create_dir(directory.path_of(chunk(2))).unwrap();
        assert!(matches!(directory.finish(&begun)[..], [Ok(()), Err(_), Ok(())]));
        assert_eq!([1, 3].map(held), [Some(vec![1; 4096]), Some(vec![3; 4096])]);
    }

    #[test]
    fn a_chunk_takes_the_place_of_one_that_is_kept_no_more_and_holds_nothing_of_it() {
        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let directory = DataDirectory::create(&folder.path().join("node")).unwrap();
        let chunk = |number| FileId::Archive { group: GroupId::new(1), number };
        let held = |number| std::fs::read(directory.path_of(chunk(number))).ok();
        let length = 3 << 20;
        put(&directory, chunk(1), &vec![1; length], Pace::Hurried);
        let inode = |number| std::fs::metadata(directory.path_of(chunk(number))).unwrap().ino();
        let first = inode(1);
        directory.allocate(chunk(1), 0, Pace::Hurried).unwrap();
        assert_eq!(held(1), None);
        put(&directory, chunk(2), &vec![2; length - 4096], Pace::Hurried);
        assert_eq!((inode(2), held(2)), (first, Some(vec![2; length - 4096])), "its blocks are used again");
        put(&directory, chunk(2), &vec![3; length], Pace::Yielding);
        assert_eq!(held(2), Some(vec![3; length]));
        directory.allocate(chunk(2), 0, Pace::Hurried).unwrap();
        directory.allocate(chunk(2), 0, Pace::Hurried).unwrap();
        let left = std::fs::read_dir(directory.path().join(super::ARCHIVE)).unwrap().count();
        assert_eq!(left, 0, "the second removal releases the spare file");
    }
}
