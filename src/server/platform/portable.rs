//! The form of the platform calls for macOS and other Unix systems.

use std::fs::{File, OpenOptions};
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::ioctl_fionbio;
use rustix::time::ClockId;

/// A descriptor that any thread can make readable: a non-blocking pipe.
#[derive(Debug)]
pub(crate) struct Signal {
    reader: PipeReader,
    writer: PipeWriter,
}

impl Signal {
    pub(crate) fn new() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        ioctl_fionbio(&reader, true)?;
        ioctl_fionbio(&writer, true)?;
        Ok(Self { reader, writer })
    }

    /// Makes the descriptor readable. Never blocks.
    pub(crate) fn raise(&self) {
        // The write fails only if the pipe is full, and a full pipe is readable.
        let _ = (&self.writer).write_all(&[1]);
    }

    /// Consumes all signals raised so far.
    pub(crate) fn clear(&self) -> io::Result<()> {
        let mut signals = [0; 512];
        loop {
            match (&self.reader).read(&mut signals) {
                Ok(read) if read < signals.len() => return Ok(()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Prepares for the next edge-triggered event by emptying the pipe. A full pipe would accept no
    /// write, and so report no further event.
    pub(crate) fn rearm(&self) -> io::Result<()> {
        self.clear()
    }
}

impl AsFd for Signal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.reader.as_fd()
    }
}

/// Opens a file with `flags`. On macOS, `F_NOCACHE` keeps its transfers out of the page cache.
pub(crate) fn open_direct(options: &mut OpenOptions, flags: OFlags, path: &Path) -> io::Result<File> {
    let file = options.custom_flags(flags.bits().cast_signed()).open(path)?;
    #[cfg(target_vendor = "apple")]
    if let Err(error) = rustix::fs::fcntl_nocache(&file, true) {
        tracing::warn!(file = %path.display(), %error, "the filesystem refuses F_NOCACHE: falling back to the page cache");
    }
    Ok(file)
}

/// Leaves it to the kernel to notice that reads are random.
pub(crate) fn disable_read_ahead(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Makes the completed writes to an `O_DSYNC` file durable.
///
/// On macOS, `O_DSYNC` and `fsync` leave data in the drive's volatile cache, and only `F_FULLFSYNC`
/// flushes it. The standard library uses `F_FULLFSYNC` for both `sync_data` and `sync_all` there, so
/// this call and every other sync in the crate reach the medium.
pub(crate) fn flush_dsync_writes(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Leaves the system's retransmission timeout in place, because `TCP_USER_TIMEOUT` is not portable.
/// A link therefore takes longer to recover from a network partition.
pub(crate) fn set_unacknowledged_timeout(_stream: &impl AsFd, _timeout: Duration) -> io::Result<()> {
    Ok(())
}

/// Returns the soft limit on open files to request under the hard limit `hard`. `None` is
/// unlimited. macOS reports no hard limit, but may refuse a soft limit above `OPEN_MAX`.
pub(crate) fn open_files_max(hard: Option<u64>) -> Option<u64> {
    Some(hard.map_or(OPEN_MAX, |hard| hard.min(OPEN_MAX)))
}

/// Does nothing: huge pages are a Linux optimization.
pub(crate) fn request_huge_pages(_memory: &mut [MaybeUninit<u8>]) {}

/// Does nothing: huge pages are a Linux optimization.
pub(crate) fn collapse_pages(_start: *const u8, _length: usize) {}

/// A monotonic clock. On macOS it advances during sleep.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// No portable call names the system's current boot.
pub(crate) fn boot_id() -> Option<String> {
    None
}

/// The value of `OPEN_MAX` on macOS.
const OPEN_MAX: u64 = 10_240;

/// Returns `timeout` without waiting, because kqueue does not round its timeout.
pub(crate) fn wait_precisely(_selector: &impl AsFd, timeout: Duration) -> Duration {
    timeout
}

/// Returns `None`, because no portable call promises that later writes find space. The caller writes zeros.
#[cfg(not(target_os = "linux"))]
pub(crate) fn create_reserved(_path: &Path, _bytes: u64) -> io::Result<Option<File>> {
    Ok(None)
}
