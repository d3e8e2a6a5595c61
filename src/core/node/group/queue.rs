//! The queue of client commands that wait on the primary to be batched into a log entry.

use alloc::collections::VecDeque;

use bytes::Bytes;

use crate::consensus::Limits;
use crate::kernel::{Batch, COMMAND_OVERHEAD_BYTES, Command};
use crate::types::{u64_of, usize_of};

/// A FIFO queue of commands that tracks their encoded size.
#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    commands: VecDeque<Command>,
    bytes: usize,
}

impl Queue {
    pub(super) fn push(&mut self, command: Command) {
        self.bytes += batched_bytes(&command);
        self.commands.push_back(command);
    }

    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Returns the encoded size of all queued commands.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Removes the oldest commands and encodes them as an entry's payload. Takes as many as the
    /// batch limits allow, but at least one. Returns `None` if the queue is empty.
    pub(super) fn take_batch(&mut self, limits: &Limits) -> Option<Bytes> {
        // Measure first: the log would retain any spare capacity of the buffer.
        let (count, bytes) = self.measure_batch(limits);
        (count > 0).then(|| {
            self.bytes -= bytes;
            let mut batch = Batch::with_room(bytes);
            self.commands.drain(..count).for_each(|command| batch.push(&command));
            batch.finish()
        })
    }

    /// Returns the number of commands in the next batch, and their size.
    fn measure_batch(&self, limits: &Limits) -> (usize, usize) {
        let mut count = 0;
        let mut bytes = 0;
        for command in self.commands.iter().take(usize_of(u64::from(limits.batch_commands_max))) {
            let with_it = bytes + batched_bytes(command);
            if count > 0 && u64_of(with_it) > u64::from(limits.batch_bytes_max) {
                break;
            }
            count += 1;
            bytes = with_it;
        }
        (count, bytes)
    }

    pub(super) fn take_all(&mut self) -> VecDeque<Command> {
        core::mem::take(self).commands
    }
}

fn batched_bytes(command: &Command) -> usize {
    COMMAND_OVERHEAD_BYTES + command.body.as_slice().len()
}
