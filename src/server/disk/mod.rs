//! A node's data directory: its file layout, its lock, and the disk backends that access it.
//!
//! ```text
//! DIR/manifest
//! DIR/journal/00000000.segment
//! DIR/snapshots/00000000.snapshot
//! DIR/archive/00000000-0000000000000001.chunk
//! ```
//!
//! A process locks the directory while using it, because two nodes would corrupt a shared journal.
//!
//! Other modules keep these in the directory too:
//!
//! | File | Holds |
//! |---|---|
//! | `reserve` | Space that is released when the disk is full |
//! | `peers.json` | With placement, the peers' addresses, so that a node finds the catalog after a restart |
//! | `managed/` | The settings and keys of a self-managed node |
//! | `clock-anchor` | The node's time at a reading of the monotonic clock, which reveals a jump between two runs |
//! | `node-token` | A credential for the requests port, while access control is on |
//! | `dev-clock` | The sum of a development node's clock advances |

pub mod aligned;
pub mod backend;
pub(super) mod durability_worker;
#[cfg(all(feature = "io_uring", target_os = "linux"))]
pub mod io_uring_disk;
mod lock;
mod new_files;
pub mod read_buffer;
#[cfg(all(feature = "io_uring", target_os = "linux"))]
mod ring;
pub mod sync_disk;
pub mod usage;

// The tests in `tests/disks` exceed these bounds.
#[doc(hidden)]
pub use durability_worker::{HANDLES_MAX, OPERATIONS_IN_FLIGHT_MAX};

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use chronon_core::engine::{BLOCK_BYTES, FileId, Identity, Inspection, ReadFile, Zeroing};
use chronon_core::types::GroupId;
use chronon_core::types::Protocols;
use lock::DirectoryLock;
pub(super) use new_files::{Pace, Unfinished};
use rustix::fs::{Access, OFlags};

use crate::disk::aligned::AlignedBuffer;
use crate::platform::open_direct;

/// An error in creating or opening a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// There is no such directory.
    #[error("data directory {}: it does not exist; `chronon format` makes one", .path.display())]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// The path is not a directory.
    #[error("data directory {}: this is a file, not a directory", .path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The directory has not been formatted.
    #[error("data directory {}: it is not formatted (no file `manifest`); `chronon format` makes a new one", .path.display())]
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has a journal, but its manifest, which identifies the node and its files, is
    /// missing.
    #[error(
        "data directory {}: it has a journal, but its `manifest` file is missing; replace the node with one that has a new id \
         (`chronon cluster replace`), or restore a backup",
        .path.display()
    )]
    ManifestGone {
        /// The directory.
        path: PathBuf,
    },
    /// The directory is not empty, so formatting would destroy data.
    #[error("data directory {}: it is not empty (it holds `{found}`); only an empty directory can be formatted", .path.display())]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// The name of the first entry found.
        found: String,
    },
    /// Another process holds the lock.
    #[error("data directory {}: another process is using it; stop that process, or use another directory", .path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("data directory {}: cannot {what}: {cause}", .path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The operation.
        what: &'static str,
        /// The I/O error.
        cause: io::Error,
    },
}

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    lock: DirectoryLock,
    /// For each group, the chunk number up to which this process has removed all chunks.
    removed: Mutex<BTreeMap<GroupId, u64>>,
    zeroing: Mutex<Zeroing>,
}

/// Directory permissions that give access to the owner only.
const OWNER_ONLY: u32 = 0o700;

impl DataDirectory {
    /// Creates an empty data directory at `path`, ready to be formatted.
    ///
    /// # Errors
    ///
    /// [`DirectoryError`], in particular if the directory is not empty.
    pub fn create(path: &Path) -> Result<Self, DirectoryError> {
        let io = |what| move |cause| DirectoryError::Io { path: path.to_owned(), what, cause };
        // The directory holds payloads and secrets.
        let mut own = fs::DirBuilder::new();
        own.recursive(true).mode(OWNER_ONLY);
        own.create(path).map_err(io("create it"))?;
        let mut lock = lock(path)?;
        let is_foreign = |entry: &io::Result<fs::DirEntry>| {
            !entry.as_ref().is_ok_and(|entry| entry.file_name() == MANAGED)
        };
        if let Some(entry) = contents(path).map_err(io("list it"))?.find(is_foreign) {
            let found = entry.map_err(io("list it"))?.file_name().to_string_lossy().into_owned();
            return Err(DirectoryError::NotEmpty { path: path.to_owned(), found });
        }
        for folder in [JOURNAL, SNAPSHOTS, ARCHIVE] {
            own.create(path.join(folder)).map_err(io("create its folders"))?;
        }
        lock.show_presence(&path.join(JOURNAL)).map_err(io("lock it"))?;
        sync_directory(path).map_err(io("sync it"))?;
        if let Some(parent) = path.canonicalize().map_err(io("resolve it"))?.parent() {
            sync_directory(parent).map_err(io("sync its parent"))?;
        }
        Ok(Self { path: path.to_owned(), lock, removed: Mutex::default(), zeroing: Mutex::default() })
    }

    /// Opens a formatted data directory.
    ///
    /// # Errors
    /// [`DirectoryError`], in particular when another process uses it.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        let lock = lock(path)?;
        let directory =
            Self { path: path.to_owned(), lock, removed: Mutex::default(), zeroing: Mutex::default() };
        if !directory.path_of(FileId::Manifest).is_file() {
            let has_journal = fs::read_dir(path.join(JOURNAL)).is_ok_and(|mut files| files.next().is_some());
            let path = path.to_owned();
            return Err(if has_journal {
                DirectoryError::ManifestGone { path }
            } else {
                DirectoryError::NotFormatted { path }
            });
        }
        Ok(directory)
    }

    /// Opens a formatted data directory and checks that a node can run on it.
    ///
    /// # Errors
    ///
    /// As for [`DataDirectory::open`], and if the directory is not writable.
    pub fn open_to_serve(path: &Path) -> Result<Self, DirectoryError> {
        let io = |what| move |cause| DirectoryError::Io { path: path.to_owned(), what, cause };
        let mut directory = Self::open(path)?;
        // Check permissions now, because the node learns no cause when a write fails later.
        for written in [path, &directory.path_of(FileId::Manifest)] {
            rustix::fs::access(written, Access::WRITE_OK)
                .map_err(io::Error::from)
                .map_err(io("write to it"))?;
        }
        // Recreate missing folders, or the first snapshot or chunk would fail. The manifest still
        // records which files they held.
        for folder in [JOURNAL, SNAPSHOTS, ARCHIVE].map(|folder| path.join(folder)) {
            if !folder.is_dir() {
                fs::DirBuilder::new().mode(OWNER_ONLY).create(folder).map_err(io("create its folders"))?;
                sync_directory(path).map_err(io("sync it"))?;
                directory.lock.show_presence(&path.join(JOURNAL)).map_err(io("lock it"))?;
            }
        }
        Ok(directory)
    }

    /// Returns the identity of the node that owns the directory.
    ///
    /// # Errors
    ///
    /// [`InspectError`] if the manifest cannot be read.
    pub fn identity(&self) -> Result<Identity, InspectError> {
        let manifest = self.read_best_effort(FileId::Manifest);
        let identity = chronon_core::engine::identity_of(manifest);
        identity.map_err(|what| InspectError::Storage { path: self.path.clone(), what })
    }

    /// Returns the consensus protocol of each group.
    ///
    /// # Errors
    ///
    /// [`InspectError`] if the manifest cannot be read.
    pub fn protocols(&self) -> Result<Protocols, InspectError> {
        let protocols = chronon_core::engine::protocols_of(self.read_best_effort(FileId::Manifest));
        protocols.map_err(|what| InspectError::Storage { path: self.path.clone(), what })
    }

    /// Returns the file that holds the lock.
    #[cfg(all(feature = "io_uring", target_os = "linux"))]
    pub(super) fn lock(&self) -> &File {
        self.lock.file()
    }

    /// Makes the writes of earlier processes durable, so that nothing read from now on can be lost
    /// later.
    pub(super) fn flush_device(&self) -> io::Result<()> {
        let archive = self.path.join(ARCHIVE);
        match File::open(self.path_of(FileId::Manifest)) {
            // A chunk may have been renamed into place, and this process frees what only its old file borrowed.
            Ok(manifest) if archive.is_dir() && fs::read_dir(&archive)?.next().is_some() => {
                manifest.sync_data().and_then(|()| sync_directory(&archive))
            }
            Ok(manifest) => manifest.sync_data(),
            // Nothing was written yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Removes partial files left by a killed process. They are never read, and would waste space
    /// until a file of the same name is created.
    pub(super) fn remove_unfinished(&self) -> io::Result<()> {
        for folder in
            [self.path.clone(), self.path.join(JOURNAL), self.path.join(SNAPSHOTS), self.path.join(ARCHIVE)]
        {
            let entries = match fs::read_dir(folder) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let path = entry?.path();
                if path.extension().is_some_and(|extension| extension == UNFINISHED) {
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the numbers of the chunk files of `group`.
    fn listed_chunks(&self, group: GroupId) -> io::Result<Vec<u64>> {
        let number = |path: PathBuf| {
            let number = path.file_stem()?.to_str()?.split_once('-')?.1.parse().ok()?;
            (path == self.path_of(FileId::Archive { group, number })).then_some(number)
        };
        let files = fs::read_dir(self.path.join(ARCHIVE))?;
        files.filter_map(|file| file.map(|file| number(file.path())).transpose()).collect()
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of `file`.
    pub fn path_of(&self, file: FileId) -> PathBuf {
        Self::place(&self.path, file)
    }

    /// Returns the path of `file` in the data directory at `path`.
    pub fn place(path: &Path, file: FileId) -> PathBuf {
        match file {
            FileId::Manifest => path.join("manifest"),
            FileId::Segment(slot) => path.join(JOURNAL).join(format!("{slot:08}.segment")),
            FileId::Snapshot(slot) => path.join(SNAPSHOTS).join(format!("{slot:08}.snapshot")),
            FileId::Archive { group, number } => {
                path.join(ARCHIVE).join(format!("{:08}-{number:016}.chunk", group.get()))
            }
            FileId::Reserve => path.join("reserve"),
        }
    }

    /// Opens a file for writes that bypass the page cache. They are durable on completion on Linux,
    /// and after `platform::flush_dsync_writes` everywhere.
    pub(super) fn open_for_writes(&self, file: FileId) -> io::Result<File> {
        open_direct(OpenOptions::new().write(true), OFlags::DSYNC, &self.path_of(file))
    }

    /// Opens a file so that reads come from the device and not from the page cache.
    pub(super) fn open_for_reads(&self, file: FileId) -> io::Result<File> {
        open_direct(OpenOptions::new().read(true), OFlags::empty(), &self.path_of(file))
    }

    /// Opens a file for short random reads through the page cache.
    fn open_for_cached_reads(&self, file: FileId) -> io::Result<File> {
        let open = File::open(self.path_of(file))?;
        crate::platform::disable_read_ahead(&open)?;
        Ok(open)
    }

    /// Reads a whole file, with zeros for unreadable blocks. Returns `None` if it cannot be opened.
    fn read_best_effort(&self, file: FileId) -> Option<ReadFile> {
        let file = self.open_for_reads(file).ok()?;
        let bytes = usize::try_from(file.metadata().ok()?.len()).ok()?;
        let mut buffer = AlignedBuffer::new(bytes.next_multiple_of(BLOCK_BYTES));
        let mut unreadable = Vec::new();
        for (index, block) in buffer.as_mut_slice().chunks_mut(READ_BYTES).enumerate() {
            let at = index * READ_BYTES;
            if read_to(&file, block, at as u64).is_err() {
                for (index, block) in block.chunks_mut(BLOCK_BYTES).enumerate() {
                    let at = at + index * BLOCK_BYTES;
                    if read_to(&file, block, at as u64).is_err() {
                        block.fill(0);
                        unreadable.push(at);
                    }
                }
            }
        }
        Some(ReadFile { bytes: buffer.into_bytes().slice(..bytes), unreadable })
    }
}

/// Reads the data directory at `path` as recovery would, without writing to it.
///
/// # Errors
///
/// [`InspectError`], in particular if a process is using the directory.
pub fn inspect(path: &Path) -> Result<Inspection, InspectError> {
    let directory = DataDirectory::open(path)?;
    let inspected = chronon_core::engine::inspect(|file| directory.read_best_effort(file));
    inspected.map_err(|what| InspectError::Storage { path: path.to_owned(), what })
}

/// An error in inspecting a data directory.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    /// The directory cannot be opened.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// Its contents cannot be read.
    #[error("data directory {}: {what}", .path.display())]
    Storage {
        /// The directory.
        path: PathBuf,
        /// The reason.
        what: String,
    },
}

/// Reads until `room` is full or the file ends.
fn read_to(file: &File, room: &mut [u8], at: u64) -> io::Result<()> {
    let mut have = 0;
    while have < room.len() {
        match file.read_at(&mut room[have..], at + have as u64)? {
            0 => break,
            read => have += read,
        }
        // The file ends within a block, and `O_DIRECT` cannot read from an unaligned offset.
        if !have.is_multiple_of(BLOCK_BYTES) {
            break;
        }
    }
    Ok(())
}

/// Lists a directory without the `lost+found` folder that a file system keeps at its root, so
/// that a freshly made volume counts as empty.
pub fn contents(path: &Path) -> io::Result<impl Iterator<Item = io::Result<fs::DirEntry>> + use<>> {
    let is_the_file_systems = |entry: &fs::DirEntry| {
        entry.file_name() == "lost+found" && entry.file_type().is_ok_and(|kind| kind.is_dir())
    };
    Ok(fs::read_dir(path)?.filter(move |entry| !entry.as_ref().is_ok_and(is_the_file_systems)))
}

/// The folder with the settings and keys of a self-managed node. It exists before the node formats itself.
pub const MANAGED: &str = "managed";

fn lock(path: &Path) -> Result<DirectoryLock, DirectoryError> {
    let path = path.to_owned();
    let metadata = match fs::metadata(&path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(DirectoryError::Missing { path });
        }
        Err(cause) => return Err(DirectoryError::Io { path, what: "open it", cause }),
    };
    if !metadata.is_dir() {
        return Err(DirectoryError::NotADirectory { path });
    }
    let directory = match File::open(&path) {
        Ok(directory) => directory,
        Err(cause) => return Err(DirectoryError::Io { path, what: "open it", cause }),
    };
    match DirectoryLock::acquire(directory, &path.join(JOURNAL)) {
        Ok(Some(lock)) => Ok(lock),
        Ok(None) => Err(DirectoryError::InUse { path }),
        Err(cause) => Err(DirectoryError::Io { path, what: "lock it", cause }),
    }
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

pub(super) const JOURNAL: &str = "journal";
const SNAPSHOTS: &str = "snapshots";
const ARCHIVE: &str = "archive";
/// The extension of files that are still being written.
const UNFINISHED: &str = "unfinished";
/// Size of one read.
const READ_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use chronon_core::engine::FileId;

    use super::{DataDirectory, DirectoryError, Pace};

    #[test]
    fn a_directory_with_anything_in_it_is_not_formatted_again() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("node");
        drop(DataDirectory::create(&path).unwrap());
        let again = DataDirectory::create(&path).unwrap_err();
        assert!(matches!(again, DirectoryError::NotEmpty { .. }), "{again}");
    }

    #[test]
    fn a_directory_in_use_is_refused_until_its_user_is_gone() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("node");
        let first = DataDirectory::create(&path).unwrap();
        first.allocate(FileId::Manifest, 4096, Pace::Urgent).unwrap();
        assert!(matches!(DataDirectory::open(&path).unwrap_err(), DirectoryError::InUse { .. }));
        drop(first);
        DataDirectory::open(&path).unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_completed_write_is_durable_and_past_the_page_cache() {
        use rustix::fs::OFlags;

        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let directory = DataDirectory::create(&folder.path().join("node")).unwrap();
        directory.allocate(FileId::Segment(0), 4096, Pace::Urgent).unwrap();
        let file = directory.open_for_writes(FileId::Segment(0)).unwrap();
        let flags = rustix::fs::fcntl_getfl(&file).unwrap();
        assert!(flags.contains(OFlags::DSYNC | OFlags::DIRECT), "{flags:?}");
    }

    #[test]
    fn errors_tell_what_is_wrong_with_the_path() {
        let parent = tempfile::tempdir().unwrap();
        let missing = parent.path().join("nowhere");
        assert!(matches!(DataDirectory::open(&missing).unwrap_err(), DirectoryError::Missing { .. }));
        let empty = parent.path().join("empty");
        std::fs::create_dir(&empty).unwrap();
        assert!(matches!(DataDirectory::open(&empty).unwrap_err(), DirectoryError::NotFormatted { .. }));
        let file = parent.path().join("file");
        std::fs::write(&file, "x").unwrap();
        assert!(matches!(DataDirectory::open(&file).unwrap_err(), DirectoryError::NotADirectory { .. }));
    }
}
