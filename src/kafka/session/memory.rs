//! Charges a connection's requests and answers to the budget that all front ends share.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use chronon_frontend::shared::host::MemoryShare;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::errors::Close;

/// The memory of one connection.
pub(crate) struct Memory {
    share: MemoryShare,
    bytes: Cell<usize>,
    released: Notify,
}

/// A part of a connection's memory, returned on drop.
pub(crate) struct Lease {
    memory: Rc<Memory>,
    bytes: Cell<usize>,
}

impl Memory {
    pub(super) fn new(share: MemoryShare) -> Rc<Self> {
        Rc::new(Self { share, bytes: Cell::new(0), released: Notify::new() })
    }

    pub(crate) fn lease(self: &Rc<Self>) -> Lease {
        Lease { memory: Rc::clone(self), bytes: Cell::new(0) }
    }

    /// Waits until the connection may read another request ahead.
    pub(crate) async fn has_room(&self) {
        while self.bytes.get() > AHEAD_BYTES_MAX {
            self.released.notified().await;
        }
    }
}

impl Lease {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Waits for more memory. It gives up in the end, since all holders may be waiting for each other.
    pub(crate) async fn grow(&self, more: usize) -> Result<(), Close> {
        let memory = &self.memory;
        let started = Instant::now();
        while !memory.share.resize(memory.bytes.get() + more) {
            if started.elapsed() >= WAIT_MAX {
                return Err(Close::Overloaded(
                    "the memory for requests is used up; raise `buffer_memory`".to_owned(),
                ));
            }
            sleep(RETRY_INTERVAL).await;
        }
        memory.bytes.update(|bytes| bytes + more);
        self.bytes.update(|bytes| bytes + more);
        Ok(())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.memory.bytes.update(|bytes| bytes - self.bytes.get());
        let has_shrunk = self.memory.share.resize(self.memory.bytes.get());
        debug_assert!(has_shrunk);
        self.memory.released.notify_one();
    }
}

const AHEAD_BYTES_MAX: usize = 24 << 20;
const WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
