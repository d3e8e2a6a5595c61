//! Memory of long flushes, used again when the disk is done with it.
//!
//! A device takes memory that lies together in few pieces. What was in use for long lies so; what the allocator has just
//! got from the system is often scattered, and has to be cleared first.

use alloc::vec::Vec;

use bytes::Bytes;

/// Long flushes that are durable, to be written over when nobody else holds them any more.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct FlushBuffers(Vec<Bytes>);

impl FlushBuffers {
    /// An empty buffer for a flush of so many bytes; `longest` is what a flush rarely exceeds.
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

    /// The disk is done with a flush. Of these so many are kept at most.
    pub(in crate::engine) fn put_back(&mut self, flush: Bytes, most: usize) {
        if flush.len() >= LONG_BYTES {
            self.0.push(flush);
            self.0.drain(..self.0.len().saturating_sub(most));
        }
    }
}

/// From here on it matters how the memory lies.
const LONG_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;

    use super::{FlushBuffers, LONG_BYTES};

    #[test]
    fn memory_is_used_again_only_when_nobody_else_holds_it_and_little_is_kept() {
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
