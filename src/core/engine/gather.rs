//! A gather list for vectored writes: bytes that are contiguous on disk but not in memory.

use alloc::vec::Vec;
use core::{fmt, iter};

use bytes::Bytes;

use crate::codec::wire::{self, Writer as _, enc, error};
use crate::types::Blob;
use crate::types::notation::{Notation, NotationError, Scanner};

/// A sequence of buffers, as `pwritev` takes them. Two lists are equal if their concatenated bytes
/// are.
#[derive(Clone, Debug, Default)]
pub struct Gather {
    /// The first buffer. Most writes have only one, so their list needs no allocation.
    first: Bytes,
    rest: Vec<Bytes>,
}

impl Gather {
    /// Iterates over the buffers in order.
    pub fn pieces(&self) -> impl Iterator<Item = &Bytes> {
        iter::once(&self.first).chain(&self.rest)
    }

    /// Returns the total length.
    pub fn bytes(&self) -> usize {
        self.pieces().map(Bytes::len).sum()
    }

    /// Returns the data if it is a single buffer.
    pub fn whole(&self) -> Option<&Bytes> {
        self.rest.is_empty().then_some(&self.first)
    }

    /// Returns the data as one buffer, copying if there are several.
    pub fn joined(&self) -> Bytes {
        let copy = || self.pieces().map(|piece| &piece[..]).collect::<Vec<_>>().concat().into();
        self.whole().cloned().unwrap_or_else(copy)
    }
}

/// Skips empty buffers.
impl FromIterator<Bytes> for Gather {
    fn from_iter<I: IntoIterator<Item = Bytes>>(pieces: I) -> Self {
        let mut pieces = pieces.into_iter().filter(|piece| !piece.is_empty());
        Self { first: pieces.next().unwrap_or_default(), rest: pieces.collect() }
    }
}

impl From<Bytes> for Gather {
    fn from(first: Bytes) -> Self {
        Self { first, rest: Vec::new() }
    }
}

impl From<Blob> for Gather {
    fn from(Blob(bytes): Blob) -> Self {
        bytes.into()
    }
}

impl From<Vec<u8>> for Gather {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl PartialEq for Gather {
    fn eq(&self, other: &Self) -> bool {
        self.joined() == other.joined()
    }
}

impl Eq for Gather {}

/// Encodes like a [`Blob`] of the concatenated bytes.
impl wire::Encode for Gather {
    fn encode<E: enc::Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        wire::Encode::encode(&self.bytes(), encoder)?;
        self.pieces().try_for_each(|piece| encoder.writer().write(piece))
    }
}

impl Notation for Gather {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Blob(self.joined()).show(f)
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        Blob::scan(scanner).map(Self::from)
    }
}
