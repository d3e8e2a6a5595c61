//! Which [`VirtualDisk`] a node's data directory is driven by.

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::Arc;

use chronon_core::engine::VirtualDisk;

use super::DataDirectory;
use super::io_uring_disk::IoUringDisk;
use super::sync_disk::SyncDisk;
use crate::wake::Wake;

/// A way to drive a disk.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Backend {
    /// [`IoUringDisk`].
    #[default]
    IoUring,
    /// [`SyncDisk`].
    Sync,
}

/// There is no io_uring for this process: the kernel is too old, or it is forbidden here, as in most containers.
#[derive(Debug, thiserror::Error)]
#[error("the kernel refuses io_uring: {0}")]
pub struct Refused(io::Error);

impl Backend {
    /// Every one and its word.
    pub const WORDS: [(Self, &'static str); 2] = [(Self::IoUring, "io_uring"), (Self::Sync, "sync")];

    /// Those of `asked` that the kernel lets this process have; the log names the others.
    ///
    /// # Errors
    /// [`Refused`] when that leaves none.
    pub fn granted(asked: &[Self]) -> Result<Vec<Self>, Refused> {
        let mut granted = asked.to_vec();
        if asked.contains(&Self::IoUring)
            && let Err(refused) = IoUringDisk::probe().map_err(Refused)
        {
            granted.retain(|backend| *backend != Self::IoUring);
            if granted.is_empty() {
                return Err(refused);
            }
            tracing::warn!("{refused}; it is left out");
        }
        Ok(granted)
    }

    /// Starts the disk of a locked directory, and no other in its place: for who measures or tests it. Completions wake through
    /// `wake`.
    ///
    /// # Errors
    /// When the kernel refuses io_uring, no thread can be started, or the disk cannot flush.
    pub fn start(self, directory: DataDirectory, wake: Wake) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| Err(io::Error::other(refused)))
    }

    /// The same for a node, which is to run anyhow: where the kernel refuses io_uring, the log says so and threads do the work.
    pub(crate) fn start_or_give_way(
        self,
        directory: DataDirectory,
        wake: Wake,
    ) -> io::Result<Box<dyn VirtualDisk>> {
        self.start_or(directory, wake, |refused| {
            tracing::warn!("{refused}; SyncDisk is used");
            Ok(())
        })
    }

    fn start_or(
        self,
        directory: DataDirectory,
        wake: Wake,
        give_way: impl FnOnce(Refused) -> io::Result<()>,
    ) -> io::Result<Box<dyn VirtualDisk>> {
        let directory = Arc::new(directory);
        let cannot =
            |what| move |error: io::Error| io::Error::new(error.kind(), format!("cannot {what}: {error}"));
        // A barrier covers what this process writes; what the last one wrote is covered here.
        directory.flush_device().map_err(cannot("flush what was written before"))?;
        directory.remove_unfinished().map_err(cannot("remove unfinished files"))?;
        if self == Self::IoUring {
            match IoUringDisk::start(Arc::clone(&directory), wake.clone()) {
                Ok(disk) => return Ok(self.started(disk)),
                Err(error) => give_way(Refused(error))?,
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
        f.write_str(known.expect("every one has a word").1)
    }
}

impl FromStr for Backend {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::WORDS.into_iter().find(|(_, word)| *word == text);
        known.map(|(backend, _)| backend).ok_or_else(|| format!("`{text}` is no disk: io_uring and sync are"))
    }
}

#[cfg(test)]
mod tests;
