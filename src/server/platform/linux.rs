//! The Linux form of the platform calls, for both glibc and musl.

use std::fs::{File, OpenOptions};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::fs::{FallocateFlags, OFlags};
use rustix::time::ClockId;

/// A descriptor that any thread can make readable: an eventfd.
#[derive(Debug)]
pub(crate) struct Signal(OwnedFd);

impl Signal {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Makes the descriptor readable. Never blocks.
    pub(crate) fn raise(&self) {
        // The write fails only if the 64-bit counter overflows.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }

    /// Consumes all signals raised so far. The descriptor must be readable.
    pub(crate) fn clear(&self) -> io::Result<()> {
        rustix::io::read(&self.0, &mut [0; 8])?;
        Ok(())
    }

    /// Prepares for the next edge-triggered event. That needs no system call here, because every
    /// write to an eventfd is a new edge.
    pub(crate) fn rearm(&self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Signal {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Waits for a short `timeout` or an event of `selector`, because epoll rounds its timeout up to a
/// millisecond. Returns the timeout with which the caller must then poll the selector.
pub(crate) fn wait_precisely(selector: &impl AsFd, timeout: Duration) -> Duration {
    const SHORT: Duration = Duration::from_millis(2);
    match Timespec::try_from(timeout) {
        Ok(precise) if !timeout.is_zero() && timeout <= SHORT => {
            let waited = poll(&mut [PollFd::new(selector, PollFlags::IN)], Some(&precise));
            waited.map_or(timeout, |_| Duration::ZERO)
        }
        _ => timeout,
    }
}

/// Opens a file with `flags` and `O_DIRECT`, or without `O_DIRECT` if the file system refuses it.
pub(crate) fn open_direct(options: &mut OpenOptions, flags: OFlags, path: &Path) -> io::Result<File> {
    match options.custom_flags((flags | OFlags::DIRECT).bits().cast_signed()).open(path) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            tracing::warn!(file = %path.display(), "the filesystem refuses O_DIRECT: falling back to the page cache");
            options.custom_flags(flags.bits().cast_signed()).open(path)
        }
        other => other,
    }
}

/// Makes each buffered read fetch only its own pages.
pub(crate) fn disable_read_ahead(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random)?)
}

/// Makes the completed writes to an `O_DSYNC` file durable. On Linux they already are.
pub(crate) fn flush_dsync_writes(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Sets `TCP_USER_TIMEOUT`, so that the connection fails if sent data stays unacknowledged.
pub(crate) fn set_unacknowledged_timeout(stream: &impl AsFd, timeout: Duration) -> io::Result<()> {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, timeout_ms)?)
}

/// Returns the soft limit on open files to request under the hard limit `hard`. `None` is
/// unlimited.
pub(crate) fn open_files_max(hard: Option<u64>) -> Option<u64> {
    hard
}

/// Requests huge pages for untouched memory that starts at a huge page. That means fewer page
/// faults, and fewer segments for the device.
#[expect(unsafe_code, reason = "the kernel is given an address")]
pub(crate) fn request_huge_pages(memory: &mut [MaybeUninit<u8>]) {
    // SAFETY: the call changes neither addresses nor contents. A failure has no effect.
    unsafe { libc::madvise(memory.as_mut_ptr().cast(), memory.len(), libc::MADV_HUGEPAGE) };
}

/// Asks the kernel to move the `length` bytes at `start` into huge pages.
#[expect(unsafe_code, reason = "the kernel is given an address")]
pub(crate) fn collapse_pages(start: *const u8, length: usize) {
    // SAFETY: `MADV_COLLAPSE` changes neither addresses nor contents, including those of
    // neighbouring memory. A failure has no effect.
    unsafe { libc::madvise(start.cast_mut().cast(), length, MADV_COLLAPSE) };
}

/// A monotonic clock that advances during suspend.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// Returns a name of the system's current boot, or `None` if `/proc` is not mounted.
pub(crate) fn boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned())
}

/// The `libc` crate defines this for glibc only.
const MADV_COLLAPSE: libc::c_int = 25;
#[cfg(target_env = "gnu")]
const _: () = assert!(MADV_COLLAPSE == libc::MADV_COLLAPSE);

/// Creates a file of zeros whose blocks are allocated and not written. Returns `None` if the file system cannot.
pub(crate) fn create_reserved(path: &Path, bytes: u64) -> io::Result<Option<File>> {
    let file = File::create(path)?;
    match rustix::io::retry_on_intr(|| rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)) {
        Ok(()) => Ok(Some(file)),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
