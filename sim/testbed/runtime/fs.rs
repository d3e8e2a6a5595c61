//! Async files: the calls of [`crate::files`], each of which takes simulated time.
//!
//! A call takes effect when it completes, so other tasks and a crash can come between two calls.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::node::{Output, SyncState, release, with_node};
use super::task::note;
use super::time::sleep;
use crate::files;

/// A node's file system. Until they are synced, a crash loses data, lengths and names independently.
#[derive(Clone, Debug)]
pub struct Fs(pub(super) files::Fs);

/// An open file of an [`Fs`]. It has no cursor: each call takes an offset.
#[derive(Clone, Debug)]
pub struct File {
    file: files::File,
    path: Arc<str>,
}

/// A flush of the node's disk. The world decides how long it takes and whether it fails.
struct Flush {
    token: u64,
}

impl Fs {
    /// Returns the same files for blocking code. Its calls take no time, and are not in the trace.
    pub fn blocking(&self) -> &files::Fs {
        &self.0
    }

    /// Opens an existing file for reading and writing.
    pub async fn open(&self, path: &str) -> io::Result<File> {
        sleep(CALL_TIME).await;
        Ok(File { file: self.0.open(path)?, path: path.into() })
    }

    /// Opens a file, or creates it empty. A new name is durable only after [`Self::sync_dir`].
    pub async fn open_or_create(&self, path: &str) -> io::Result<File> {
        begin_change(format!("opens or creates {path}")).await;
        Ok(File { file: self.0.open_or_create(path)?, path: path.into() })
    }

    /// Returns the sorted names in a directory.
    pub async fn list(&self, path: &str) -> io::Result<Vec<String>> {
        sleep(CALL_TIME).await;
        self.0.list(path)
    }

    /// Creates a directory, whose parent must exist.
    pub async fn create_dir(&self, path: &str) -> io::Result<()> {
        begin_change(format!("creates the directory {path}")).await;
        self.0.create_dir(path)
    }

    /// Renames a file atomically, and replaces any file at `to`.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        begin_change(format!("renames {from} to {to}")).await;
        self.0.rename(from, to)
    }

    /// Removes a file's name. Its open handles keep working.
    pub async fn remove(&self, path: &str) -> io::Result<()> {
        begin_change(format!("removes {path}")).await;
        self.0.remove(path)
    }

    /// Makes the creations, renames and removals in a directory durable.
    pub async fn sync_dir(&self, path: &str) -> io::Result<()> {
        Flush::begin().await?;
        note(format!("has synced the directory {path}"));
        self.0.sync_dir(path)
    }
}

impl File {
    /// Returns the length in bytes.
    pub async fn len(&self) -> io::Result<u64> {
        sleep(CALL_TIME).await;
        self.file.len()
    }

    /// Returns true if the length is zero.
    pub async fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Reads into `buffer`, and returns the number of bytes. It is short only at the end of the file.
    pub async fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        sleep(CALL_TIME).await;
        self.file.read_at(buffer, offset)
    }

    /// Returns the whole file.
    pub async fn read_all(&self) -> io::Result<Vec<u8>> {
        sleep(CALL_TIME).await;
        self.file.read_all()
    }

    /// Writes `data`, and extends the file if needed.
    pub async fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let checksum = crc32c::crc32c(data);
        begin_change(format!(
            "writes {} bytes at {offset} of {} (crc {checksum:08x})",
            data.len(),
            self.path
        ))
        .await;
        self.file.write_all_at(data, offset)
    }

    /// Truncates the file, or extends it with zeros.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        begin_change(format!("sets the length of {} to {len}", self.path)).await;
        self.file.set_len(len)
    }

    /// Makes the data and the length durable. The name needs [`Fs::sync_dir`].
    pub async fn sync(&self) -> io::Result<()> {
        Flush::begin().await?;
        note(format!("has synced {}", self.path));
        self.file.sync()
    }
}

impl Flush {
    fn begin() -> Self {
        with_node(|node| {
            let token = node.new_id();
            node.syncs.insert(token, SyncState::InFlight(None));
            node.emit(Output::Sync(token));
            Self { token }
        })
    }
}

impl Future for Flush {
    type Output = io::Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let waiting = SyncState::InFlight(Some(context.waker().clone()));
        match with_node(|node| node.syncs.insert(self.token, waiting)).expect("a sync stays on its node") {
            SyncState::InFlight(_) => Poll::Pending,
            SyncState::Complete(result) => Poll::Ready(result),
        }
    }
}

impl Drop for Flush {
    fn drop(&mut self) {
        release(|node| drop(node.syncs.remove(&self.token)));
    }
}

/// Waits for the time of a call, and records the change that the caller then makes.
async fn begin_change(description: String) {
    sleep(CALL_TIME).await;
    note(description);
}

/// The time of a call that reaches only the page cache.
const CALL_TIME: Duration = Duration::from_micros(50);
