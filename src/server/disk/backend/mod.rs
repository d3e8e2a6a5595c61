//! Selects and starts the [`VirtualDisk`] implementation of a data directory: io_uring or blocking
//! threads.

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::Arc;

use chronon_core::engine::VirtualDisk;

use super::DataDirectory;
use super::io_uring_disk::IoUringDisk;
use super::sync_disk::SyncDisk;
use crate::wake::Wake;

/// A disk backend.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Backend {
    /// [`IoUringDisk`].
    #[default]
    IoUring,
    /// [`SyncDisk`].
    Sync,
}

/// The error that io_uring is unavailable: the kernel is too old or forbids it, as most containers
/// do.
#[derive(Debug, thiserror::Error)]
#[error("the kernel refuses io_uring: {0}")]
pub struct Refused(io::Error);

impl Backend {
    /// Every backend with its name.
    pub const WORDS: [(Self, &'static str); 2] = [(Self::IoUring, "io_uring"), (Self::Sync, "sync")];

    /// Returns the backends among `asked` that the kernel allows, and logs the others.
    ///
    /// # Errors
    ///
    /// [`Refused`] if none is left.
    pub fn granted(asked: &[Self]) -> Result<Vec<Self>, Refused> {
        let mut granted = asked.to_vec();
        if asked.contains(&Self::IoUring)
            && let Err(refused) = IoUringDisk::probe().map_err(Refused)
        {
            granted.retain(|backend| *backend != Self::IoUring);
            if granted.is_empty() {
                return Err(refused);
            }
            tracing::warn!("{refused}; skipping the io_uring backend");
        }
        Ok(granted)
    }

    /// Starts exactly this backend on a locked directory, with no fallback, for benchmarks and
    /// tests. Completions signal `wake`.
    ///
    /// # Errors
    ///
    /// Fails if the kernel refuses io_uring, a thread cannot be started, or the disk cannot flush.
    pub fn start(self, directory: DataDirectory, wake: Wake) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| Err(io::Error::other(refused)))
    }

    /// Like [`Backend::start`], but logs a warning and falls back to [`SyncDisk`] if the kernel
    /// refuses io_uring.
    pub(crate) fn start_with_fallback(
        self,
        directory: DataDirectory,
        wake: Wake,
    ) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| {
            tracing::warn!("{refused}; falling back to blocking I/O (SyncDisk)");
            Ok(())
        })
    }

    fn start_or(
        self,
        directory: DataDirectory,
        wake: Wake,
        fall_back: impl FnOnce(Refused) -> io::Result<()>,
    ) -> io::Result<Box<dyn VirtualDisk>> {
        let directory = Arc::new(directory);
        let cannot =
            |what| move |error: io::Error| io::Error::new(error.kind(), format!("cannot {what}: {error}"));
        // A barrier covers only this process's writes, so flush those of the previous process here.
        directory.flush_device().map_err(cannot("flush the writes of the previous process"))?;
        directory.remove_unfinished().map_err(cannot("remove unfinished files"))?;
        if self == Self::IoUring {
            match IoUringDisk::start(Arc::clone(&directory), wake.clone()) {
                Ok(disk) => return Ok(self.started(disk)),
                Err(error) => fall_back(Refused(error))?,
            }
        }
        Ok(Self::Sync.started(SyncDisk::start(directory, wake)?))
    }

    fn started(self, disk: impl VirtualDisk + 'static) -> Box<dyn VirtualDisk> {
        tracing::info!(disk = %self, "the data directory is open");
        Box::new(disk)
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = Self::WORDS.into_iter().find(|(backend, _)| backend == self);
        f.write_str(known.expect("every backend has a name").1)
    }
}

impl FromStr for Backend {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::WORDS.into_iter().find(|(_, word)| *word == text);
        known
            .map(|(backend, _)| backend)
            .ok_or_else(|| format!("unknown disk backend `{text}`; use io_uring or sync"))
    }
}

#[cfg(test)]
mod tests;
