//! Signals a running node to transfer leadership or to stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::wake::Wake;

/// A handle that stops a running node from any thread.
#[derive(Clone, Debug)]
pub struct Stop {
    signals: Arc<Signals>,
    wake: Wake,
}

#[derive(Debug, Default)]
struct Signals {
    leaves: AtomicBool,
    /// True once the node leads no group that has another voter.
    has_left: AtomicBool,
    stops: AtomicBool,
}

impl Stop {
    pub(super) fn new(wake: Wake) -> Self {
        Self { signals: Arc::default(), wake }
    }

    /// Makes the node transfer leadership of its groups, and waits up to `patience`. Returns true
    /// if the transfer completed. The node keeps running.
    pub fn leave(&self, patience: Duration) -> bool {
        self.signals.leaves.store(true, Ordering::Release);
        self.wake.wake();
        let began = Instant::now();
        while !self.signals.has_left.load(Ordering::Acquire) {
            if began.elapsed() >= patience {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        true
    }

    /// Stops the node abruptly, as a kill would. Everything that it has accepted is already on
    /// disk.
    pub fn stop(&self) {
        self.signals.stops.store(true, Ordering::Release);
        self.wake.wake();
    }

    pub(super) fn is_to_leave(&self) -> bool {
        self.signals.leaves.load(Ordering::Acquire)
    }

    pub(super) fn is_to_stop(&self) -> bool {
        self.signals.stops.load(Ordering::Acquire)
    }

    pub(super) fn has_left(&self) {
        self.signals.has_left.store(true, Ordering::Release);
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(2);
