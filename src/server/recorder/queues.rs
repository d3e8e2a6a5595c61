//! The state that the recorded threads share with the writer.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use chronon_broker::recording::{Batch, Ending, Machine, RecordRef};

/// The unwritten records of both state machines.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    node: Mutex<Batch>,
    broker: Mutex<Batch>,
    backlog_bytes_max: usize,
    /// Once this is set, no record is added.
    ending: OnceLock<Ending>,
    /// The number of times that the writer has emptied the queues.
    rounds: AtomicU64,
    has_writer_ended: AtomicBool,
}

impl Queues {
    pub(super) fn new(backlog_bytes_max: usize) -> Self {
        Self { backlog_bytes_max, ..Self::default() }
    }

    /// Adds a record, unless the recording has ended.
    pub(super) fn push(&self, machine: Machine, record: &RecordRef<'_>) {
        if self.ending().is_some() {
            return;
        }
        let mut batch = self.lock(machine);
        let ending = if batch.bytes() >= self.backlog_bytes_max {
            Some(Ending::Backlog)
        } else {
            batch.push(record).is_err().then_some(Ending::InputTooLong)
        };
        drop(batch);
        if let Some(ending) = ending {
            self.end(ending);
        }
    }

    /// Exchanges a machine's queue for the empty `batch`.
    pub(super) fn swap(&self, machine: Machine, batch: &mut Batch) {
        std::mem::swap(&mut *self.lock(machine), batch);
    }

    pub(super) fn ending(&self) -> Option<Ending> {
        self.ending.get().copied()
    }

    /// Ends the recording, and logs the reason if it is the first.
    pub(super) fn end(&self, ending: Ending) {
        let reason = match ending {
            _ if self.ending.set(ending).is_err() => return,
            Ending::Shutdown => return,
            Ending::SizeLimit => "it has reached its size limit (key `record_limit`)",
            Ending::Backlog => "its disk is too slow",
            Ending::WriteFailed => "a write has failed",
            Ending::InputTooLong => "an input is too long",
        };
        tracing::warn!("recording has stopped, because {reason}; the node goes on");
    }

    pub(super) fn finish_round(&self) {
        self.rounds.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn finish_writing(&self) {
        self.has_writer_ended.store(true, Ordering::SeqCst);
    }

    /// Waits until the queued records are written, for at most [`FLUSH_TIMEOUT`].
    pub(super) fn flush(&self) {
        // The current round may have emptied the queues already, so only the next one counts.
        let began = Instant::now();
        let target = self.rounds.load(Ordering::SeqCst) + 2;
        while !self.has_writer_ended.load(Ordering::SeqCst) && self.rounds.load(Ordering::SeqCst) < target {
            if began.elapsed() >= FLUSH_TIMEOUT {
                tracing::warn!("the recording may lack its last steps, because its disk is too slow");
                return;
            }
            thread::sleep(Duration::from_millis(1));
        }
    }

    fn lock(&self, machine: Machine) -> MutexGuard<'_, Batch> {
        let queue = match machine {
            Machine::Node => &self.node,
            Machine::Broker => &self.broker,
        };
        queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
