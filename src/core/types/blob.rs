//! [`Blob`], a reference-counted byte string for messages. Cloning one does not copy the bytes.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::codec::wire::{self, Reader as _, de, enc, error};
use crate::types::notation::{Notation, NotationError, Scanner, scan_bytes, show_bytes};

/// A byte string with a wire encoding and a text notation.
#[derive(Clone, Debug, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct Blob(pub Bytes);

impl Blob {
    /// Returns the bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Bytes::from(bytes))
    }
}

impl wire::Encode for Blob {
    fn encode<E: enc::Encoder>(&self, encoder: &mut E) -> Result<(), error::EncodeError> {
        wire::Encode::encode(self.as_slice(), encoder)
    }
}

impl<C> wire::Decode<C> for Blob {
    fn decode<D: de::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, error::DecodeError> {
        let length: u64 = wire::Decode::decode(decoder)?;
        let length = usize::try_from(length).map_err(|_| error::DecodeError::OutsideUsizeRange(length))?;
        decoder.claim_bytes_read(length)?;
        let reader = decoder.reader();
        let Some(bytes) = reader.peek_read(length).map(Bytes::copy_from_slice) else {
            return Err(error::DecodeError::UnexpectedEnd { additional: length });
        };
        reader.consume(length);
        Ok(Self(bytes))
    }
}

wire::impl_borrow_decode!(Blob);

impl Notation for Blob {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        show_bytes(self.as_slice(), f)
    }
    fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
        scan_bytes(scanner).map(Self::from)
    }
}

notation_text!(Blob);
