//! The lock of a data directory.
//!
//! The lock outlives a killed process, because its io_uring holds it until the last write has reached
//! the disk. That can take many seconds on a busy disk. So a process also locks the folder `journal`,
//! which no ring holds. A successor waits much longer if that second lock is free.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// Holds a directory's lock, which the kernel releases however the process ends.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    directory: File,
    /// Holds the lock that shows a live process.
    presence: Option<File>,
}

impl DirectoryLock {
    /// Locks `directory`. Returns `None` if another process keeps it.
    pub(super) fn acquire(directory: File, journal: &Path) -> io::Result<Option<Self>> {
        let mut lock = Self { directory, presence: None };
        let start = Instant::now();
        let mut has_warned = false;
        loop {
            match lock.directory.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(cause)) => return Err(cause),
            }
            if start.elapsed() >= EXIT_WAIT_MAX {
                if start.elapsed() >= WRITES_WAIT_MAX || !is_abandoned(journal)? {
                    return Ok(None);
                }
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        "waiting for the lock of the data directory, which an earlier process holds"
                    );
                }
            }
            thread::sleep(RETRY_EVERY);
        }
        lock.show_presence(journal)?;
        Ok(Some(lock))
    }

    /// Locks the folder `journal`, if it exists.
    pub(super) fn show_presence(&mut self, journal: &Path) -> io::Result<()> {
        self.presence = open_if_present(journal)?;
        self.presence.as_ref().map_or(Ok(()), File::lock_shared)
    }

    /// Returns the file that holds the directory's lock.
    #[cfg(all(feature = "io_uring", target_os = "linux"))]
    pub(super) fn file(&self) -> &File {
        &self.directory
    }
}

/// Returns true if the folder exists and no live process has locked it. Versions before 0.3.0 never do.
fn is_abandoned(journal: &Path) -> io::Result<bool> {
    let Some(folder) = open_if_present(journal)? else { return Ok(false) };
    match folder.try_lock() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(cause)) => Err(cause),
    }
}

fn open_if_present(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// The time for a killed process to exit. The kernel first frees its memory.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The time for its last writes to end.
const WRITES_WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_EVERY: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_outwaits_the_writes_of_a_killed_process() {
        let folder = tempfile::tempdir().unwrap();
        let journal = folder.path().join("journal");
        std::fs::create_dir(&journal).unwrap();
        let acquire = || DirectoryLock::acquire(File::open(folder.path()).unwrap(), &journal).unwrap();
        let first = acquire().unwrap();
        // Like a ring, a duplicate keeps the lock after its owner has gone.
        let ring = first.directory.try_clone().unwrap();
        drop(first);
        let writes = thread::spawn(move || {
            thread::sleep(EXIT_WAIT_MAX + Duration::from_secs(1));
            drop(ring);
        });
        assert!(acquire().is_some());
        writes.join().unwrap();
    }
}
