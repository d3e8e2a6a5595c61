//! The compressed form of a command that restores Kafka records, which would otherwise lose their compression.
//!
//! ```text
//! body   COMPRESSED u32 | length of the tagged body u32 | that body in DEFLATE (RFC 1951)
//! ```

use alloc::vec::Vec;

use miniz_oxide::deflate::compress_to_vec;
use miniz_oxide::inflate::decompress_to_vec_with_limit;

use crate::format::tags;
use chronon_core::codec::{self, CodecError};
use chronon_core::types::{Blob, usize_of};

/// Unstable: a compressed body.
#[derive(Clone, Copy, Debug)]
pub struct Compressed<'a> {
    /// The size of the body after decompression.
    pub length: usize,
    stream: &'a [u8],
}

impl<'a> Compressed<'a> {
    /// Compresses a tagged body, unless that saves nothing.
    pub fn body(plain: Blob) -> Blob {
        let bytes = plain.as_slice();
        let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= LENGTH_MAX);
        let Some(length) = length.filter(|_| tags::strip(bytes, tags::TAGGED).is_some()) else {
            return plain;
        };
        let mut body = codec::encode(&(tags::COMPRESSED, length));
        body.extend(compress_to_vec(bytes, LEVEL));
        if body.len() < bytes.len() { body.into() } else { plain }
    }

    /// Returns `None` for any other body.
    pub fn of(body: &'a [u8]) -> Option<Self> {
        let (length, stream) = tags::split(tags::strip(body, tags::COMPRESSED)?)?;
        (length <= LENGTH_MAX).then_some(Self { length: usize_of(length.into()), stream })
    }

    /// Returns the tagged body.
    ///
    /// # Errors
    /// [`CodecError`] unless the stream holds a tagged body of the stated length.
    pub fn expand(self) -> Result<Vec<u8>, CodecError> {
        match decompress_to_vec_with_limit(self.stream, self.length) {
            Ok(body) if body.len() == self.length && tags::strip(&body, tags::TAGGED).is_some() => Ok(body),
            _ => Err(CodecError::Malformed("the compressed command is damaged".into())),
        }
    }
}

const LENGTH_MAX: u32 = 4 << 20;
/// The broker's thread compresses, so speed comes before size.
const LEVEL: u8 = 2;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_body_returns_whole_or_not_at_all(word: Vec<u8>, place: usize, flip: u8) {
            let plain = [&tags::TAGGED.to_le_bytes()[..], &word.repeat(20), &[0; 100]].concat();
            let mut body = Compressed::body(plain.clone().into()).as_slice().to_vec();
            prop_assert_eq!(Compressed::of(&body).unwrap().expand().unwrap(), plain);
            prop_assert!(Compressed::of(&body[..body.len() / 2]).is_none_or(|cut| cut.expand().is_err()));
            let place = place % body.len();
            body[place] ^= flip;
            if let Some(damaged) = Compressed::of(&body) && let Ok(expanded) = damaged.expand() {
                prop_assert_eq!(expanded.len(), damaged.length);
            }
        }
    }
}
