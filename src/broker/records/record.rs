//! The encoding of one record and its headers.

use chronon_core::types::Blob;
use chronon_db::events::RecordParts;

use crate::units::{signed, u64_of};

/// A record that borrows from its batch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Record<'a> {
    /// In milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Headers<'a>,
}

/// Valid encoded headers, with their count. Names may repeat, and values may be null.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Headers<'a>(pub(super) &'a [u8]);

type Header<'a> = (&'a [u8], Option<&'a [u8]>);

impl<'a> Record<'a> {
    /// Decodes the record at the front of `input`, and advances past it. Also returns its offset delta.
    pub(crate) fn take(input: &mut &'a [u8], base_timestamp: i64) -> Option<(i64, Self)> {
        let (_attributes, mut rest) = take_bytes(input)??.split_first()?;
        let timestamp = base_timestamp.wrapping_add(take_varint(&mut rest)?);
        let delta = take_varint(&mut rest)?;
        let key = take_bytes(&mut rest)?;
        let value = take_bytes(&mut rest)?;
        Some((delta, Self { timestamp, key, value, headers: Headers::parse(rest)? }))
    }

    /// Returns all that an event keeps of the record beside its payload.
    pub(crate) fn parts(&self) -> RecordParts {
        RecordParts {
            timestamp: self.timestamp,
            key: self.key.map(|key| key.to_vec().into()),
            has_value: self.value.is_some(),
            headers: self.headers.0.to_vec().into(),
        }
    }

    /// Reverses [`Self::parts`], with an empty value. Returns `None` if the headers are malformed.
    pub(crate) fn from_parts(parts: &'a RecordParts) -> Option<Self> {
        Some(Self {
            timestamp: parts.timestamp,
            key: parts.key.as_ref().map(Blob::as_slice),
            value: parts.has_value.then_some(&[][..]),
            headers: Headers::parse(parts.headers.as_slice())?,
        })
    }

    /// Returns an upper bound on the encoded size.
    pub(crate) fn bytes_max(&self) -> usize {
        self.text_bytes() + 26
    }

    fn text_bytes(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + self.headers.0.len()
    }

    pub(crate) fn put(&self, delta: i64, base_timestamp: i64, out: &mut Vec<u8>) {
        let elapsed = self.timestamp.wrapping_sub(base_timestamp);
        let numbers = [elapsed, delta, length(self.key), length(self.value)].map(varint_bytes);
        put_varint(1 + numbers.iter().sum::<i64>() + signed(u64_of(self.text_bytes())), out);
        out.push(0);
        put_varint(elapsed, out);
        put_varint(delta, out);
        put_bytes(self.key, out);
        put_bytes(self.value, out);
        out.extend_from_slice(self.headers.0);
    }
}

impl<'a> Headers<'a> {
    pub const NONE: Self = Self(&[0]);

    /// Encodes headers into `buffer`.
    pub fn encode(headers: &[Header<'_>], buffer: &'a mut Vec<u8>) -> Self {
        buffer.clear();
        put_varint(signed(u64_of(headers.len())), buffer);
        for (name, value) in headers {
            put_bytes(Some(name), buffer);
            put_bytes(*value, buffer);
        }
        Self(buffer)
    }

    pub fn iter(self) -> impl Iterator<Item = Header<'a>> {
        let mut rest = self.0;
        (0..take_varint(&mut rest).unwrap_or(0)).map_while(move |_| take_header(&mut rest))
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes;
        for _ in 0..u32::try_from(take_varint(&mut rest)?).ok()? {
            take_header(&mut rest)?;
        }
        rest.is_empty().then_some(Self(bytes))
    }
}

fn take_header<'a>(input: &mut &'a [u8]) -> Option<Header<'a>> {
    Some((take_bytes(input)??, take_bytes(input)?))
}

/// Decodes a byte string. The inner `None` is a null.
fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match take_varint(input)? {
        -1 => Some(None),
        length => input.split_off(..usize::try_from(length).ok()?).map(Some),
    }
}

/// Decodes a zigzag varint.
fn take_varint(input: &mut &[u8]) -> Option<i64> {
    let mut value = 0_u64;
    let mut shift = 0;
    while shift < 64 {
        let byte = *input.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            // Clients read 32-bit fields with at most five bytes, so padding could make a log unreadable.
            return (byte > 0 || shift < 35)
                .then_some((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
        }
        shift += 7;
    }
    None
}

fn put_bytes(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    put_varint(length(bytes), out);
    out.extend_from_slice(bytes.unwrap_or_default());
}

fn put_varint(value: i64, out: &mut Vec<u8>) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

fn varint_bytes(value: i64) -> i64 {
    i64::from((zigzag(value) | 1).ilog2() / 7 + 1)
}

fn zigzag(value: i64) -> u64 {
    (value << 1 ^ value >> 63).cast_unsigned()
}

fn length(bytes: Option<&[u8]>) -> i64 {
    bytes.map_or(-1, |bytes| signed(u64_of(bytes.len())))
}
