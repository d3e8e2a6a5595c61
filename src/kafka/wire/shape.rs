//! Walks a message by its shape, without allocating.
//!
//! `kafka-protocol` allocates by an array's count before it reads the elements, so a few bytes could
//! abort the node. It only ever gets a message in which this walk has found every element.

/// A field of a message. The decoder checks where null is allowed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    /// This many bytes of numbers, booleans and UUIDs.
    Fixed(usize),
    Text,
    Data,
    /// An array of structs.
    List(&'static [Field]),
    /// An array of plain values.
    Values(&'static Field),
    /// A field from this version on.
    Since(i16, &'static Field),
    /// A field up to and including this version.
    Until(i16, &'static Field),
}

/// A position in a message.
pub(super) struct Walk<'a> {
    pub rest: &'a [u8],
    pub version: i16,
    /// True if lengths are varints, and structs end in tagged fields.
    pub is_flexible: bool,
    /// The array elements and tagged fields so far.
    pub elements: usize,
}

pub(super) type Walked<T> = Result<T, &'static str>;

impl<'a> Walk<'a> {
    pub(super) fn new(rest: &'a [u8]) -> Self {
        Self { rest, version: 0, is_flexible: false, elements: 0 }
    }

    /// Passes one struct.
    pub(super) fn fields(&mut self, fields: &[Field]) -> Walked<()> {
        fields.iter().try_for_each(|field| self.field(field))?;
        let tags = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..self.note(tags)? {
            let _tag = self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
            // A tag that the decoder knows may hold tagged fields of its own, of two bytes each.
            self.note(size / 2)?;
        }
        Ok(())
    }

    /// Reads a string. Null is empty.
    pub(super) fn text(&mut self) -> Walked<&'a [u8]> {
        let length = if self.is_flexible { self.length()? } else { length_of(self.short()?.into())? };
        if length > TEXT_BYTES_MAX { Err("a string has more than 32767 bytes") } else { self.take(length) }
    }

    /// Reads the count of an array. Null is empty.
    pub(super) fn count(&mut self) -> Walked<usize> {
        self.length().and_then(|count| self.note(count))
    }

    pub(super) fn short(&mut self) -> Walked<i16> {
        self.chunk().map(i16::from_be_bytes)
    }

    pub(super) fn int(&mut self) -> Walked<i32> {
        self.chunk().map(i32::from_be_bytes)
    }

    fn field(&mut self, field: &Field) -> Walked<()> {
        match *field {
            Field::Fixed(bytes) => self.take(bytes).map(drop),
            Field::Text => self.text().map(drop),
            Field::Data => self.length().and_then(|bytes| self.take(bytes)).map(drop),
            Field::List(fields) => (0..self.count()?).try_for_each(|_| self.fields(fields)),
            Field::Values(value) => (0..self.count()?).try_for_each(|_| self.field(value)),
            Field::Since(first, field) if self.version >= first => self.field(field),
            Field::Until(last, field) if self.version <= last => self.field(field),
            Field::Since(..) | Field::Until(..) => Ok(()),
        }
    }

    fn length(&mut self) -> Walked<usize> {
        if self.is_flexible { Ok(self.varint()?.saturating_sub(1)) } else { length_of(self.int()?) }
    }

    fn note(&mut self, elements: usize) -> Walked<usize> {
        self.elements = self.elements.saturating_add(elements);
        if self.elements > ELEMENTS_MAX { Err("it has more than 32768 array elements") } else { Ok(elements) }
    }

    fn varint(&mut self) -> Walked<usize> {
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.chunk()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return i32::try_from(value).map_err(|_| LONG_VARINT).and_then(length_of);
            }
        }
        Err(LONG_VARINT)
    }

    fn chunk<const N: usize>(&mut self) -> Walked<[u8; N]> {
        self.take(N)?.first_chunk().copied().ok_or(TRUNCATED)
    }

    pub(super) fn take(&mut self, bytes: usize) -> Walked<&'a [u8]> {
        self.rest.split_off(..bytes).ok_or(TRUNCATED)
    }
}

fn length_of(number: i32) -> Walked<usize> {
    if number == -1 { Ok(0) } else { usize::try_from(number).map_err(|_| "a length is negative") }
}

/// The array elements and tagged fields of one request.
pub(super) const ELEMENTS_MAX: usize = 32_768;
const TEXT_BYTES_MAX: usize = 32_767;
const TRUNCATED: &str = "it ends in the middle of a field";
const LONG_VARINT: &str = "a varint has more than 31 bits";
