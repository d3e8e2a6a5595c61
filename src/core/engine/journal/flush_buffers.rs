//! A pool of buffers for large flushes.
//!
//! Direct I/O is faster from physically contiguous memory. Long-lived buffers tend to be
//! contiguous, while memory fresh from the operating system is often scattered and must be zeroed
//! first.

use alloc::vec::Vec;

use bytes::Bytes;

/// The buffers of large, durable flushes. Each is reusable once no other reference to it remains.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct FlushBuffers(Vec<Bytes>);

impl FlushBuffers {
    /// Returns an empty buffer for a flush of `bytes` bytes. `longest` is a size that flushes
    /// rarely exceed.
    pub(in crate::engine) fn take(&mut self, bytes: usize, longest: usize) -> Vec<u8> {
        if bytes < LONG_BYTES {
            return Vec::new();
        }
        let used = self.0.iter().position(Bytes::is_unique).map(|index| self.0.swap_remove(index));
        match used.map(Bytes::try_into_mut) {
            Some(Ok(mut buffer)) => {
                buffer.clear();
                buffer.into()
            }
            Some(Err(_)) | None => Vec::with_capacity(longest.max(bytes)),
        }
    }

    /// Returns a completed flush's buffer to the pool, which retains at most `most`.
    pub(in crate::engine) fn put_back(&mut self, flush: Bytes, most: usize) {
        if flush.len() >= LONG_BYTES {
            self.0.push(flush);
            self.0.drain(..self.0.len().saturating_sub(most));
        }
    }
}

/// Minimum size of a pooled buffer. Contiguity does not matter below it.
const LONG_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;

    use super::{FlushBuffers, LONG_BYTES};

    #[test]
    fn buffers_are_reused_only_when_unshared_and_few_are_retained() {
        let mut buffers = FlushBuffers::default();
        let [held, free] = [7, 8].map(|byte| Bytes::from(vec![byte; LONG_BYTES]));
        let place = free.as_ptr();
        buffers.put_back(held.clone(), 2);
        buffers.put_back(free, 2);
        let again = buffers.take(LONG_BYTES, LONG_BYTES);
        assert_eq!((again.as_ptr(), again.len()), (place, 0));
        let other = buffers.take(LONG_BYTES, LONG_BYTES);
        assert_ne!(other.as_ptr(), held.as_ptr());
        assert_eq!(held[0], 7);
        for _ in 0..3 {
            buffers.put_back(held.clone(), 2);
        }
        assert_eq!(buffers.0.len(), 2);
        buffers.put_back(Bytes::from_static(b"short"), 2);
        assert_eq!(buffers.0.len(), 2);
    }
}
