//! Async files: the calls of [`crate::files`], each of which takes simulated time.
//!
//! A call takes effect when it completes, so other tasks and a crash can come between two calls.
//! A call that has begun goes on if its future is dropped, as it does in `tokio::fs`.

use std::io;
use std::panic::Location;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::node::{Output, SyncState, release, with_node};
use super::task::note;
use super::time::sleep;
use crate::files::{self, PendingSync};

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

/// A call that becomes a task of its own if it is dropped before its end.
struct Uncancellable<F: Future + 'static>(Option<Pin<Box<F>>>);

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
        let file = self.change(format!("opens or creates {path}"), path, files::Fs::open_or_create).await?;
        Ok(File { file, path: path.into() })
    }

    /// Returns the sorted names in a directory.
    pub async fn list(&self, path: &str) -> io::Result<Vec<String>> {
        sleep(CALL_TIME).await;
        self.0.list(path)
    }

    /// Creates a directory, whose parent must exist.
    pub async fn create_dir(&self, path: &str) -> io::Result<()> {
        self.change(format!("creates the directory {path}"), path, files::Fs::create_dir).await
    }

    /// Renames a file atomically, and replaces any file at `to`.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let description = format!("renames {from} to {to}");
        let to = to.to_owned();
        self.change(description, from, move |fs, from| fs.rename(from, &to)).await
    }

    /// Removes a file's name. Its open handles keep working.
    pub async fn remove(&self, path: &str) -> io::Result<()> {
        self.change(format!("removes {path}"), path, files::Fs::remove).await
    }

    /// Makes the creations, renames and removals in a directory durable, if they preceded this call.
    pub async fn sync_dir(&self, path: &str) -> io::Result<()> {
        let fs = self.0.clone();
        let path = path.to_owned();
        Uncancellable::new(async move {
            let sync = PendingSync::begin(&fs);
            Flush::begin().await?;
            note(format!("has synced the directory {path}"));
            sync.complete_directory(&fs, &path)
        })
        .await
    }

    async fn change<T: 'static>(
        &self,
        description: String,
        path: &str,
        call: impl FnOnce(&files::Fs, &str) -> T + 'static,
    ) -> T {
        let fs = self.0.clone();
        let path = path.to_owned();
        change(description, move || call(&fs, &path)).await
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
        let description =
            format!("writes {} bytes at {offset} of {} (crc {checksum:08x})", data.len(), self.path);
        let file = self.file.clone();
        let data = data.to_vec();
        change(description, move || file.write_all_at(&data, offset)).await
    }

    /// Truncates the file, or extends it with zeros.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let file = self.file.clone();
        change(format!("sets the length of {} to {len}", self.path), move || file.set_len(len)).await
    }

    /// Makes the writes and lengths durable that were complete before this call. The name needs
    /// [`Fs::sync_dir`].
    ///
    /// # Errors
    /// Under the fault `io_error`. The data stays readable until a power loss, but a later sync need not
    /// make it durable.
    pub async fn sync(&self) -> io::Result<()> {
        let Self { file, path } = self.clone();
        Uncancellable::new(async move {
            let sync = PendingSync::begin_on(&file);
            if let Err(error) = Flush::begin().await {
                with_node(|node| sync.fail(&file, &mut node.sync_losses));
                return Err(error);
            }
            note(format!("has synced {path}"));
            sync.complete(&file)
        })
        .await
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

impl<F: Future> Uncancellable<F> {
    fn new(call: F) -> Self {
        Self(Some(Box::pin(call)))
    }
}

impl<F: Future> Future for Uncancellable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let output = ready!(self.0.as_mut().expect("a call ends once").as_mut().poll(context));
        self.0 = None;
        Poll::Ready(output)
    }
}

impl<F: Future> Drop for Uncancellable<F> {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            // The caller has given up on the result.
            let rest = Box::pin(async { drop(call.await) });
            release(|node| drop(node.scheduler.spawn(rest, Location::caller())));
        }
    }
}

/// Waits for the time of a call, records it, and makes it.
async fn change<T: 'static>(description: String, call: impl FnOnce() -> T + 'static) -> T {
    Uncancellable::new(async move {
        sleep(CALL_TIME).await;
        note(description);
        call()
    })
    .await
}

/// The time of a call that reaches only the page cache.
const CALL_TIME: Duration = Duration::from_micros(50);
