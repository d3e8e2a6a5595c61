//! Commands that wait at a primary for an entry.

use alloc::collections::VecDeque;

use bytes::Bytes;

use crate::consensus::Limits;
use crate::kernel::{Batch, COMMAND_OVERHEAD_BYTES, Command};
use crate::types::{u64_of, usize_of};

/// Oldest first.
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

    /// What all of them take in batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The oldest commands as the payload of an entry: as many as a batch takes, and one at least if there is any.
    pub(super) fn take_batch(&mut self, limits: &Limits) -> Option<Bytes> {
        // They are measured first: the log keeps whatever room a batch was made with.
        let (mut commands, mut bytes) = (0, 0);
        for command in self.commands.iter().take(usize_of(u64::from(limits.batch_commands_max))) {
            let with_it = bytes + batched_bytes(command);
            if commands > 0 && u64_of(with_it) > u64::from(limits.batch_bytes_max) {
                break;
            }
            (commands, bytes) = (commands + 1, with_it);
        }
        (commands > 0).then(|| {
            self.bytes -= bytes;
            let mut batch = Batch::with_room(bytes);
            self.commands.drain(..commands).for_each(|command| batch.push(&command));
            batch.finish()
        })
    }

    pub(super) fn take_all(&mut self) -> VecDeque<Command> {
        core::mem::take(self).commands
    }
}

fn batched_bytes(command: &Command) -> usize {
    COMMAND_OVERHEAD_BYTES + command.body.as_slice().len()
}
