//! Wakes the node's thread from other threads, through a descriptor that its event loop watches.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;

use crate::platform::Signal;

/// A wake-up signal. Clones share it.
#[derive(Clone, Debug)]
pub struct Wake(Arc<Signal>);

impl Wake {
    /// Creates a signal.
    ///
    /// # Errors
    ///
    /// Fails if the process has run out of file descriptors.
    pub fn new() -> io::Result<Self> {
        Ok(Self(Arc::new(Signal::new()?)))
    }

    /// Wakes the waiting thread. If none is waiting, the next wait returns immediately.
    pub(super) fn wake(&self) {
        self.0.raise();
    }

    /// Prepares for the next wake-up. An event loop calls this after each event, before it looks
    /// for work.
    pub(super) fn rearm(&self) -> io::Result<()> {
        self.0.rearm()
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
        self.0.clear()
    }
}

impl AsFd for Wake {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl AsRawFd for Wake {
    fn as_raw_fd(&self) -> RawFd {
        self.as_fd().as_raw_fd()
    }
}
