//! Selects and starts the [`VirtualDisk`] implementation of a data directory: io_uring or blocking
//! threads.

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::Arc;

use chronon_core::engine::VirtualDisk;

use super::DataDirectory;
#[cfg(all(feature = "io_uring", target_os = "linux"))]
use super::io_uring_disk::IoUringDisk;
use super::sync_disk::SyncDisk;
use crate::wake::Wake;

/// A disk backend.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Backend {
    /// `IoUringDisk`, the default. It needs Linux and the cargo feature `io_uring`.
    IoUring,
    /// [`SyncDisk`], the default in a build without io_uring.
    Sync,
}

/// The error that io_uring is unavailable: this build lacks it, or the kernel is too old or forbids
/// it, as most containers do.
#[derive(Debug, thiserror::Error)]
#[error("{reason}: {0}", reason = if HAS_IO_URING { "the kernel refuses io_uring" } else { "this build has no io_uring" })]
pub struct Refused(io::Error);

/// True if this build includes the io_uring backend.
pub const HAS_IO_URING: bool = cfg!(all(feature = "io_uring", target_os = "linux"));

impl Default for Backend {
    fn default() -> Self {
        if HAS_IO_URING { Self::IoUring } else { Self::Sync }
    }
}

impl Backend {
    /// Every backend with its name.
    pub const WORDS: [(Self, &'static str); 2] = [(Self::IoUring, "io_uring"), (Self::Sync, "sync")];

    /// Returns the backends among `asked` that this build and the kernel allow, and logs the others.
    ///
    /// # Errors
    ///
    /// [`Refused`] if none is left.
    pub fn granted(asked: &[Self]) -> Result<Vec<Self>, Refused> {
        let mut granted = asked.to_vec();
        if asked.contains(&Self::IoUring)
            && let Err(refused) = probe_io_uring().map_err(Refused)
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
    /// Fails if io_uring is unavailable, a thread cannot be started, or the disk cannot flush.
    pub fn start(self, directory: DataDirectory, wake: Wake) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| Err(io::Error::other(refused)))
    }

    /// Like [`Backend::start`], but logs a warning and falls back to [`SyncDisk`] if the kernel
    /// refuses io_uring. Asking for io_uring in a build without it remains an error.
    pub(crate) fn start_with_fallback(
        self,
        directory: DataDirectory,
        wake: Wake,
    ) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| {
            if !HAS_IO_URING {
                return Err(io::Error::other(refused));
            }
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
            match start_io_uring(Arc::clone(&directory), wake.clone()) {
                Ok(disk) => return Ok(self.started(disk)),
                Err(error) => fall_back(Refused(error))?,
            }
        }
        Ok(Self::Sync.started(Box::new(SyncDisk::start(directory, wake)?)))
    }

    fn started(self, disk: Box<dyn VirtualDisk>) -> Box<dyn VirtualDisk> {
        tracing::info!(disk = %self, "the data directory is open");
        disk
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

cfg_select! {
    all(feature = "io_uring", target_os = "linux") => {
        fn probe_io_uring() -> io::Result<()> {
            IoUringDisk::probe()
        }

        fn start_io_uring(directory: Arc<DataDirectory>, wake: Wake) -> io::Result<Box<dyn VirtualDisk>> {
            Ok(Box::new(IoUringDisk::start(directory, wake)?))
        }
    }
    _ => {
        fn probe_io_uring() -> io::Result<()> {
            Err(not_built())
        }

        fn start_io_uring(_: Arc<DataDirectory>, _: Wake) -> io::Result<Box<dyn VirtualDisk>> {
            Err(not_built())
        }

        fn not_built() -> io::Error {
            let remedy = "it needs Linux and the cargo feature `io_uring`; use `--disk sync`";
            io::Error::new(io::ErrorKind::Unsupported, remedy)
        }
    }
}

#[cfg(test)]
#[cfg(not(all(feature = "io_uring", target_os = "linux")))]
mod tests {
    use super::{Backend, DataDirectory, Wake};

    #[test]
    fn a_build_without_io_uring_defaults_to_sync_and_does_not_fall_back() {
        let granted = Backend::granted(&[Backend::IoUring, Backend::Sync]).unwrap();
        assert_eq!((Backend::default(), granted), (Backend::Sync, vec![Backend::Sync]));
        let folder = tempfile::tempdir().unwrap();
        let data = DataDirectory::create(folder.path()).unwrap();
        let error = Backend::IoUring.start_with_fallback(data, Wake::new().unwrap()).err().unwrap();
        assert!(error.to_string().starts_with("this build has no io_uring: it needs Linux"), "{error}");
    }
}
