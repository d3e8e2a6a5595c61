//! The values in the fields of a record of format 2.
//!
//! | Value | Bytes |
//! |---|---|
//! | A text or a payload | Itself |
//! | A list | Each element after its length as a `u32` |
//! | A struct or a pair | Tagged fields |
//! | Anything of a fixed size | As `codec` encodes it |
//!
//! The field of a value that is `None` or empty is left out. A decoder takes each length as a part of its
//! input, and never as an amount to allocate.

use chronon_core::codec::fields::Fields;
use chronon_core::codec::{self, CodecError};
use chronon_core::types::{Blob, Nanos, Protocol, Timestamp};
use chronon_db::events::{Due, EventStatus, Expires, Mode, OptionalFields, PastName, Start};

use crate::config::KeyHash;
use crate::units::{u32_of, usize_of};

/// The value of a field, or an element of a list.
pub(super) trait Value {
    fn write(&self, out: &mut Vec<u8>);

    /// Reads a value that fills `bytes`.
    fn read(bytes: &[u8]) -> Result<Self, CodecError>
    where
        Self: Sized;

    /// Returns the value that a missing field stands for, or `None` if the field is required.
    fn absent() -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Returns true for the value of [`Self::absent`].
    fn is_absent(&self) -> bool {
        false
    }
}

/// Makes a struct a [`Value`], given a tag for each field in ascending order. A field that is not listed
/// does not compile. The fields after `unstored` are read as their defaults.
macro_rules! tagged {
    ($type:ident { $($tag:literal: $field:ident),+ $(,)? } $(unstored { $($unstored:ident),+ })?) => {
        impl Value for $type {
            fn write(&self, out: &mut Vec<u8>) {
                put_fields(out, &[$(($tag, &self.$field)),+]);
            }

            fn read(bytes: &[u8]) -> Result<Self, CodecError> {
                let mut fields = Fields::new(bytes);
                let value = Self {
                    $($field: take(&mut fields, $tag)?,)+
                    $($($unstored: Default::default(),)+)?
                };
                fields.finish()?;
                Ok(value)
            }
        }
    };
}
pub(super) use tagged;

/// Appends fields, whose tags ascend.
pub(super) fn put_fields(out: &mut Vec<u8>, fields: &[(u8, &dyn Value)]) {
    for (tag, value) in fields {
        if !value.is_absent() {
            out.push(*tag);
            put_with_length(out, *value);
        }
    }
}

/// Reads a field. The caller asks for the tags in ascending order.
pub(super) fn take<T: Value>(fields: &mut Fields<'_>, tag: u8) -> Result<T, CodecError> {
    match fields.take_bytes(tag)? {
        Some(bytes) => T::read(bytes),
        None => T::absent().ok_or_else(|| missing(tag)),
    }
}

pub(super) fn text_of(bytes: &[u8]) -> Result<&str, CodecError> {
    std::str::from_utf8(bytes).map_err(|_| CodecError::Malformed("a text is not UTF-8".to_owned()))
}

macro_rules! fixed_size {
    ($($type:ty),+) => {$(
        impl Value for $type {
            fn write(&self, out: &mut Vec<u8>) {
                codec::encode_to(self, out);
            }

            fn read(bytes: &[u8]) -> Result<Self, CodecError> {
                codec::decode(bytes)
            }
        }
    )+};
}
fixed_size!(bool, u32, i32, u64, i64, u128, Nanos, Timestamp);
fixed_size!(Due, EventStatus, Expires, KeyHash, Mode, PastName, Protocol, Start);

impl Value for String {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        text_of(bytes).map(str::to_owned)
    }

    fn absent() -> Option<Self> {
        Some(Self::new())
    }

    fn is_absent(&self) -> bool {
        self.is_empty()
    }
}

impl Value for Blob {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_slice());
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        Ok(bytes.to_vec().into())
    }

    fn absent() -> Option<Self> {
        Some(Self::default())
    }

    fn is_absent(&self) -> bool {
        self.as_slice().is_empty()
    }
}

/// They have the same form as in the log, so a new one needs no change here.
impl Value for Box<OptionalFields> {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_bytes());
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        OptionalFields::from_bytes(bytes).map(Box::new)
    }
}

impl<T: Value> Value for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        match T::absent() {
            // `Some(None)` is a field without bytes.
            Some(inner) if bytes.is_empty() => Ok(Some(inner)),
            _ => T::read(bytes).map(Some),
        }
    }

    fn absent() -> Option<Self> {
        Some(None)
    }

    fn is_absent(&self) -> bool {
        self.is_none()
    }
}

impl<T: Value> Value for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        for element in self {
            put_with_length(out, element);
        }
    }

    fn read(mut bytes: &[u8]) -> Result<Self, CodecError> {
        let mut elements = Self::new();
        while !bytes.is_empty() {
            elements.push(T::read(take_element(&mut bytes, elements.len())?)?);
        }
        Ok(elements)
    }

    fn absent() -> Option<Self> {
        Some(Self::new())
    }

    fn is_absent(&self) -> bool {
        self.is_empty()
    }
}

impl<A: Value, B: Value> Value for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        put_fields(out, &[(2, &self.0), (4, &self.1)]);
    }

    fn read(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut fields = Fields::new(bytes);
        let pair = (take(&mut fields, 2)?, take(&mut fields, 4)?);
        fields.finish()?;
        Ok(pair)
    }
}

fn put_with_length(out: &mut Vec<u8>, value: &dyn Value) {
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    value.write(out);
    let length = u32_of(out.len() - start);
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
}

/// Splits the element with this index from the rest of a list.
fn take_element<'a>(list: &mut &'a [u8], index: usize) -> Result<&'a [u8], CodecError> {
    if index >= ELEMENTS_MAX {
        return Err(CodecError::Malformed(format!("a list has more than {ELEMENTS_MAX} elements")));
    }
    let truncated = || CodecError::Malformed("a list ends early".to_owned());
    let (length, rest) = list.split_first_chunk().ok_or_else(truncated)?;
    let (element, rest) =
        rest.split_at_checked(usize_of(u32::from_le_bytes(*length))).ok_or_else(truncated)?;
    *list = rest;
    Ok(element)
}

fn missing(tag: u8) -> CodecError {
    CodecError::Malformed(format!("field {tag} is missing"))
}

/// The limit of a list, as in a gRPC request. No element holds another list, so it bounds a record's memory.
pub(super) const ELEMENTS_MAX: usize = 65_536;
