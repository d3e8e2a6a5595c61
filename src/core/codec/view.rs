//! A reader and a writer for fixed little-endian layouts, such as the headers of entries, flushes
//! and frames.

use alloc::vec::Vec;

use bytes::Bytes;

/// The error for input that ends in the middle of a field.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("bytes end before the field does")]
pub struct Truncated;

/// Reads fixed-width little-endian fields from the front of a slice.
#[derive(Clone, Debug)]
pub struct ByteReader<'a> {
    rest: &'a [u8],
}

impl<'a> ByteReader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// [`Truncated`] if fewer are left.
    #[inline]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Truncated> {
        let (head, tail) = self.rest.split_at_checked(count).ok_or(Truncated)?;
        self.rest = tail;
        Ok(head)
    }

    /// Reads the next `N` bytes as an array.
    ///
    /// # Errors
    /// [`Truncated`] if fewer are left.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Truncated> {
        let (head, tail) = self.rest.split_first_chunk::<N>().ok_or(Truncated)?;
        self.rest = tail;
        Ok(*head)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// [`Truncated`] if none is left.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, Truncated> {
        Ok(u8::from_le_bytes(self.array()?))
    }

    /// Reads a little-endian u32.
    ///
    /// # Errors
    /// [`Truncated`] if fewer than four bytes are left.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, Truncated> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    /// Reads a little-endian u64.
    ///
    /// # Errors
    /// [`Truncated`] if fewer than eight bytes are left.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, Truncated> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    /// Reads a little-endian u128.
    ///
    /// # Errors
    /// [`Truncated`] if fewer than sixteen bytes are left.
    #[inline]
    pub fn u128(&mut self) -> Result<u128, Truncated> {
        Ok(u128::from_le_bytes(self.array()?))
    }
}

/// Appends fixed-width little-endian fields to a buffer.
#[derive(Debug, Default)]
pub struct ByteWriter {
    bytes: Vec<u8>,
    /// Offset of the first written byte. Anything before it is alignment padding.
    start: usize,
}

impl ByteWriter {
    /// Creates a writer with a capacity of `capacity` bytes.
    #[inline]
    pub fn with_capacity(capacity: usize) -> Self {
        Self { bytes: Vec::with_capacity(capacity), start: 0 }
    }

    /// Creates a writer whose data starts at a memory address that is a multiple of `block`, so
    /// that direct I/O needs no copy. The alignment holds for up to `capacity` bytes.
    pub fn aligned(capacity: usize, block: usize) -> Self {
        Self::aligned_in(Vec::new(), capacity, block)
    }

    /// Creates a writer like [`Self::aligned`], reusing the empty vector `bytes` if it is large
    /// enough.
    pub fn aligned_in(mut bytes: Vec<u8>, capacity: usize, block: usize) -> Self {
        bytes.reserve(capacity + block);
        let start = bytes.as_ptr().align_offset(block).min(block);
        bytes.truncate(start);
        let padding = start - bytes.len();
        let mut writer = Self { bytes, start };
        writer.zeros(padding);
        writer
    }

    /// Appends `bytes` as they are.
    #[inline]
    pub fn put(&mut self, bytes: &[u8]) -> &mut Self {
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// Appends one byte.
    #[inline]
    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.put(&value.to_le_bytes())
    }

    /// Appends a little-endian u32.
    #[inline]
    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.put(&value.to_le_bytes())
    }

    /// Appends a little-endian u64.
    #[inline]
    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.put(&value.to_le_bytes())
    }

    /// Appends a little-endian u128.
    #[inline]
    pub fn u128(&mut self, value: u128) -> &mut Self {
        self.put(&value.to_le_bytes())
    }

    /// Appends `count` zeros.
    pub fn zeros(&mut self, count: usize) -> &mut Self {
        // In a debug build, `resize` writes single bytes, which takes a tenth of a simulation's time.
        static ZEROS: [u8; 4096] = [0; 4096];
        self.bytes.reserve(count);
        for _ in 0..count / ZEROS.len() {
            self.put(&ZEROS);
        }
        self.put(&ZEROS[..count % ZEROS.len()])
    }

    /// Returns the bytes written so far.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Returns the bytes written so far, mutably.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..]
    }

    /// Pads with zeros to the next multiple of `block` bytes.
    pub fn pad_to(&mut self, block: usize) -> &mut Self {
        let length = self.as_slice().len();
        self.zeros(length.next_multiple_of(block) - length)
    }

    /// Returns the written bytes.
    #[inline]
    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.drain(..self.start);
        self.bytes
    }

    /// Returns the written bytes without moving them, which preserves their alignment.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from(self.bytes).slice(self.start..)
    }
}
