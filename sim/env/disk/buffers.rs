//! A pool of zeroed buffers for disk reads.
//!
//! A boot reads entire segments, which are mostly zeros. Clearing and faulting in fresh memory for
//! each read would take a quarter of a swarm's time.

use std::cell::RefCell;
use std::ops::Range;

use bytes::Bytes;

/// A buffer to be filled for one read.
#[derive(Debug)]
pub(super) struct ReadBuffer {
    /// All zeros, except in the `written` ranges.
    memory: Vec<u8>,
    written: Vec<Range<usize>>,
}

impl ReadBuffer {
    /// Returns a buffer of `bytes` zeros.
    pub(super) fn zeroed(bytes: usize) -> Self {
        let fits = |memory: &Vec<u8>| memory.len() == bytes;
        let kept = FREE.with_borrow_mut(|free| free.iter().rposition(fits).map(|index| free.remove(index)));
        Self { memory: kept.unwrap_or_else(|| vec![0; bytes]), written: Vec::new() }
    }

    /// Copies `data` to offset `at`.
    pub(super) fn write(&mut self, at: usize, data: &[u8]) {
        let range = at..at + data.len();
        self.memory[range.clone()].copy_from_slice(data);
        match self.written.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.written.push(range),
        }
    }

    /// Returns the contents. The memory goes back to the pool when the last slice is dropped.
    pub(super) fn finish(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for ReadBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory
    }
}

impl Drop for ReadBuffer {
    fn drop(&mut self) {
        if self.memory.len() < KEPT_BYTES_MIN {
            return;
        }
        for range in self.written.drain(..) {
            self.memory[range].fill(0);
        }
        let memory = std::mem::take(&mut self.memory);
        // The pool may already be destroyed during thread exit. The memory is then freed normally.
        let _gone = FREE.try_with(|free| {
            let mut free = free.borrow_mut();
            if free.len() >= FREE_MAX {
                // Sizes differ between runs, so the oldest buffer is the least likely to be reused.
                free.remove(0);
            }
            free.push(memory);
        });
    }
}

thread_local! {
    /// Free buffers. They hold only zeros, so reuse cannot affect a run.
    static FREE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// Smaller buffers are not worth pooling.
const KEPT_BYTES_MIN: usize = 64 << 10;

/// The most buffers that a thread pools.
const FREE_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::{KEPT_BYTES_MIN, ReadBuffer};

    #[test]
    fn a_reused_buffer_is_zeroed() {
        for round in 0..3 {
            let mut buffer = ReadBuffer::zeroed(KEPT_BYTES_MIN);
            assert_eq!(buffer.as_ref(), [0; KEPT_BYTES_MIN], "round {round}");
            buffer.write(10, &[1; 20]);
            buffer.write(30, &[2; 5]);
            buffer.write(4000, &[3; 96]);
            let bytes = buffer.finish();
            let slice = bytes.slice(25..40);
            drop(bytes);
            assert_eq!(slice[..], [1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 0, 0, 0, 0, 0]);
        }
    }
}
