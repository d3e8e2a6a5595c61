//! Unstable: tagged optional fields, which let a stored value or a message grow.
//!
//! A field is a tag of one byte, a length of four, and that many bytes. Tags ascend, so a list of
//! fields has one encoding. A reader may skip an unknown odd tag. An unknown even tag changes the
//! meaning of the value, so the reader fails.

use alloc::format;
use alloc::vec::Vec;

use super::{CodecError, decode, encode_to, wire};

/// The fields that remain to be read.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
    last_tag: Option<u8>,
}

/// Appends a field. The caller writes the tags in ascending order.
///
/// # Panics
/// If the value takes 4 GiB or more.
pub fn put<T: wire::Encode>(out: &mut Vec<u8>, tag: u8, value: &T) {
    out.extend_from_slice(&[tag, 0, 0, 0, 0]);
    let start = out.len();
    encode_to(value, out);
    let length = u32::try_from(out.len() - start).expect("a field is shorter than a body");
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
}

impl<'a> Fields<'a> {
    /// Reads the fields that fill `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, last_tag: None }
    }

    /// Decodes a field, if it is present. The caller asks for the tags in ascending order.
    pub fn take<T: wire::Decode<()>>(&mut self, tag: u8) -> Result<Option<T>, CodecError> {
        self.take_bytes(tag)?.map(decode).transpose()
    }

    /// Like [`Self::take`], but it borrows the encoded value.
    #[inline]
    pub fn take_bytes(&mut self, tag: u8) -> Result<Option<&'a [u8]>, CodecError> {
        while self.rest.first().is_some_and(|next| *next < tag) {
            self.skip()?;
        }
        if self.rest.first() == Some(&tag) { Ok(Some(self.read()?.1)) } else { Ok(None) }
    }

    /// Checks that all further fields may be skipped.
    #[inline]
    pub fn finish(mut self) -> Result<(), CodecError> {
        while !self.rest.is_empty() {
            self.skip()?;
        }
        Ok(())
    }

    /// Returns the size of the fields that have not been read.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.rest.len()
    }

    fn skip(&mut self) -> Result<(), CodecError> {
        let (tag, _) = self.read()?;
        if tag.is_multiple_of(2) {
            return Err(CodecError::Malformed(format!("field {tag} is unknown to this version")));
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(u8, &'a [u8]), CodecError> {
        let truncated = || CodecError::Malformed("a field ends early".into());
        let (&[tag, length @ ..], rest) = self.rest.split_first_chunk::<5>().ok_or_else(truncated)?;
        if Some(tag) <= self.last_tag {
            return Err(CodecError::Malformed(format!("field {tag} is out of order")));
        }
        let length = usize::try_from(u32::from_le_bytes(length)).map_err(|_| truncated())?;
        let (value, rest) = rest.split_at_checked(length).ok_or_else(truncated)?;
        self.rest = rest;
        self.last_tag = Some(tag);
        Ok((tag, value))
    }
}

#[cfg(test)]
mod tests {
    use super::{CodecError, Fields, Vec, put};

    /// Reads as a version that knows only field 2.
    fn read(bytes: &[u8]) -> Result<Option<u8>, CodecError> {
        let mut fields = Fields::new(bytes);
        let value = fields.take(2)?;
        fields.finish()?;
        Ok(value)
    }

    #[test]
    fn a_reader_accepts_exactly_the_whole_ascending_lists_without_an_unknown_even_tag() {
        for number in 0..216_u8 {
            let tags = [number / 36, number / 6 % 6, number % 6];
            let mut bytes = Vec::new();
            for tag in tags {
                put(&mut bytes, tag, &(tag + 10));
            }
            let is_valid = tags[0] < tags[1] && tags[1] < tags[2] && !tags.contains(&0) && !tags.contains(&4);
            assert_eq!(read(&bytes).ok(), is_valid.then(|| tags.contains(&2).then_some(12)), "{tags:?}");
            for cut in (0..bytes.len()).filter(|cut| cut % 6 != 0) {
                assert!(read(&bytes[..cut]).is_err(), "{tags:?} cut at {cut}");
            }
        }
    }
}
