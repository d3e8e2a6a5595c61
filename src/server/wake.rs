//! Wakes the node's thread from other threads, through an eventfd that its event loop watches.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;

use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use rustix::io::Errno;

/// A wake-up signal. Clones share it.
#[derive(Clone, Debug)]
pub struct Wake(Arc<OwnedFd>);

impl Wake {
    /// Creates a signal.
    ///
    /// # Errors
    ///
    /// Fails if the process has run out of file descriptors.
    pub fn new() -> io::Result<Self> {
        let counter = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self(Arc::new(counter)))
    }

    /// Wakes the waiting thread. If none is waiting, the next wait returns immediately.
    pub(super) fn wake(&self) {
        // The write fails only if the 64-bit counter overflows.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }

    /// Blocks until a wake-up has been signalled since the last wait. For threads without an event
    /// loop.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn wait(&self) -> io::Result<()> {
        let mut watched = [PollFd::new(&self.0, PollFlags::IN)];
        loop {
            match poll(&mut watched, None) {
                Ok(_) => break,
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        rustix::io::read(&self.0, &mut [0; 8])?;
        Ok(())
    }
}

impl AsFd for Wake {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl AsRawFd for Wake {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}
