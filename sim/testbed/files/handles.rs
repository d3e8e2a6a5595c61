//! The handles through which blocking code uses a simulated file system.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

use super::call::{Call, CallKind, Target};
use super::machine::Machine;
use super::model::{FileSystem, Inode};
use crate::random::{Purpose, Randomness};

/// A simulated file system, as one process sees it. Clones share the files.
///
/// Paths use `/`, and start at the root. After a crash, every call of the dead process fails and
/// changes nothing, so its destructors cannot repair the files.
///
/// ```
/// use chronon_testbed::files::Fs;
///
/// let fs = Fs::new();
/// let file = fs.open_or_create("log")?;
/// file.write_all_at(b"entry", 0)?;
/// file.sync()?;
/// fs.sync_dir("/")?;
///
/// let restarted = fs.crash(7);
/// assert!(file.len().is_err());
/// assert_eq!(restarted.open("log")?.read_all()?, b"entry");
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Fs {
    machine: Arc<Mutex<Machine>>,
    process: u64,
}

/// An open file of an [`Fs`]. It has no cursor: each call takes an offset.
#[derive(Clone, Debug)]
pub struct File(Arc<OpenFile>);

#[derive(Debug)]
struct OpenFile {
    fs: Fs,
    inode: Inode,
}

impl Fs {
    /// Creates an empty file system, which injects no faults by itself.
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens an existing file for reading and writing.
    pub fn open(&self, path: &str) -> io::Result<File> {
        self.open_file(path, false)
    }

    /// Opens a file, or creates it empty. A new name is durable only after [`Self::sync_dir`].
    pub fn open_or_create(&self, path: &str) -> io::Result<File> {
        self.open_file(path, true)
    }

    /// Returns true if a file or a directory has this path.
    pub fn exists(&self, path: &str) -> io::Result<bool> {
        self.call(Call::new(CallKind::Exists, path), |files| files.exists(path))
    }

    /// Returns the sorted names in a directory.
    pub fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.call(Call::new(CallKind::List, path), |files| files.list(path))
    }

    /// Creates a directory, whose parent must exist.
    pub fn create_dir(&self, path: &str) -> io::Result<()> {
        self.call(Call::new(CallKind::CreateDir, path), |files| files.create_dir(path))
    }

    /// Renames a file atomically, and replaces any file at `to`.
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let call = Call::new(CallKind::Rename, format!("{from} to {to}"));
        self.call(call, |files| files.rename(from, to))
    }

    /// Removes a file's name. Its open handles keep working.
    pub fn remove(&self, path: &str) -> io::Result<()> {
        self.call(Call::new(CallKind::Remove, path), |files| files.remove(path))
    }

    /// Makes the creations, renames and removals in a directory durable.
    pub fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.call(Call::new(CallKind::SyncDir, path), |files| files.sync_dir(path))
    }

    /// Cuts the power, and returns the file system of the next process. `seed` chooses the unsynced
    /// sectors, lengths and directory entries that are lost.
    #[must_use]
    pub fn crash(&self, seed: u64) -> Self {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::DiskCrash, 0, &[]);
        self.machine().files.crash_randomly(&mut draw);
        self.kill()
    }

    /// Ends the process, and returns the file system of the next one. Unsynced changes stay
    /// readable, until a crash loses them.
    #[must_use]
    pub fn kill(&self) -> Self {
        let mut machine = self.machine();
        machine.kill();
        Self { machine: self.machine.clone(), process: machine.process }
    }

    /// Returns false once the process that holds this handle has ended.
    pub(crate) fn is_alive(&self) -> bool {
        self.machine().process == self.process
    }

    pub(crate) fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().expect("no code of a guest runs under the lock")
    }

    fn open_file(&self, path: &str, create: bool) -> io::Result<File> {
        let kind = if create { CallKind::Create } else { CallKind::Open };
        let inode = self.call(Call::new(kind, path), |files| files.open(path, create))?;
        Ok(File(Arc::new(OpenFile { fs: self.clone(), inode })))
    }

    fn call<T>(
        &self,
        call: Call<'_>,
        action: impl FnOnce(&mut FileSystem) -> io::Result<T>,
    ) -> io::Result<T> {
        self.machine().call(self.process, &call, action)
    }
}

impl fmt::Debug for Fs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fs").field("process", &self.process).finish_non_exhaustive()
    }
}

impl File {
    /// Returns the length in bytes.
    pub fn len(&self) -> io::Result<u64> {
        let OpenFile { fs, inode } = &*self.0;
        let path = self.path();
        fs.call(Call::new(CallKind::Len, path), |files| files.len(*inode))
    }

    /// Returns true if the length is zero.
    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads into `buffer`, and returns the number of bytes. It is short only at the end of the file.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let OpenFile { fs, inode } = &*self.0;
        let path = self.path();
        let call = Call::new(CallKind::Read, format!("{path}: {} bytes at {offset}", buffer.len()));
        fs.call(call, |files| files.read(*inode, offset, buffer))
    }

    /// Fills `buffer`, or fails with [`ErrorKind::UnexpectedEof`].
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.read_at(buffer, offset)? < buffer.len() {
            let text = format!("`{}` ends before {} bytes at {offset}", self.path(), buffer.len());
            return Err(io::Error::new(ErrorKind::UnexpectedEof, text));
        }
        Ok(())
    }

    /// Returns the whole file.
    pub fn read_all(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len()? as usize];
        self.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Writes `data`, and extends the file if needed. A write that fails may have written a prefix.
    pub fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let OpenFile { fs, inode } = &*self.0;
        let path = self.path();
        let mut call = Call::new(CallKind::Write, format!("{path}: {} bytes at {offset}", data.len()));
        call.target = Target::Write { inode: *inode, offset, data };
        fs.call(call, |files| files.write(*inode, offset, data))
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        let OpenFile { fs, inode } = &*self.0;
        let path = self.path();
        fs.call(Call::new(CallKind::SetLen, format!("{path} to {len}")), |files| files.set_len(*inode, len))
    }

    /// Makes the data and the length durable. The name needs [`Fs::sync_dir`].
    pub fn sync(&self) -> io::Result<()> {
        let OpenFile { fs, inode } = &*self.0;
        let path = self.path();
        let mut call = Call::new(CallKind::Sync, path);
        call.target = Target::Sync(*inode);
        fs.call(call, |files| files.sync(*inode))
    }

    fn path(&self) -> String {
        self.0.fs.machine().files.path_of(self.0.inode).to_owned()
    }
}

/// A sync that takes time. It covers only the changes that existed at its start.
#[cfg(any(test, feature = "tokio"))]
pub(crate) struct PendingSync {
    change_count: u64,
}

#[cfg(any(test, feature = "tokio"))]
impl PendingSync {
    pub(crate) fn begin(fs: &Fs) -> Self {
        Self { change_count: fs.machine().files.change_count }
    }

    pub(crate) fn begin_on(file: &File) -> Self {
        Self::begin(&file.0.fs)
    }

    pub(crate) fn complete_directory(self, fs: &Fs, path: &str) -> io::Result<()> {
        fs.call(Call::new(CallKind::SyncDir, path), |files| files.sync_dir_before(path, self.change_count))
    }

    pub(crate) fn complete(self, file: &File) -> io::Result<()> {
        let OpenFile { fs, inode } = &*file.0;
        fs.call(Call::new(CallKind::Sync, file.path()), |files| files.sync_before(*inode, self.change_count))
    }

    /// Leaves some of the covered data readable, but never writes it.
    pub(crate) fn fail(self, file: &File, draw: &mut crate::random::Draw) {
        let OpenFile { fs, inode } = &*file.0;
        fs.machine().files.mark_clean(*inode, |serial| serial < self.change_count && draw.coin());
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        // The lock is poisoned only while a panic of the model unwinds, and a second would abort.
        if let Ok(mut machine) = self.fs.machine.lock()
            && machine.process == self.fs.process
        {
            machine.files.close(self.inode);
        }
    }
}
