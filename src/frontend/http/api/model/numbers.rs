//! Whole numbers in forms that JavaScript reads exactly. Its numbers hold only 53 bits.

use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize, Serializer};
#[cfg(test)]
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};

use super::string_schema;

/// An id or a position, which needs all 64 bits.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Uint64(pub u64);

/// A count or a limit. Other front ends can set a limit beyond [`EXACT_MAX`], which reads as that.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Count(pub u64);

/// Reads a number or a string of digits.
struct Whole;

string_schema!(
    Uint64,
    "A 64-bit number, as a string of digits. A request may also give a JSON number below 2^53.",
    pattern(Some("^[0-9]{1,20}$"))
);

#[cfg(test)]
impl utoipa::PartialSchema for Count {
    fn schema() -> RefOr<Schema> {
        let integer = ObjectBuilder::new().schema_type(Type::Integer);
        integer.minimum(Some(0)).maximum(Some(EXACT_MAX)).description(Some("A count or a limit.")).into()
    }
}

#[cfg(test)]
impl utoipa::ToSchema for Count {}

impl Serialize for Uint64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl Serialize for Count {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0.min(EXACT_MAX))
    }
}

impl<'de> Deserialize<'de> for Uint64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Whole).map(Self)
    }
}

impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_u64(Whole).map(Self)
    }
}

impl Visitor<'_> for Whole {
    type Value = u64;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a whole number that is not negative")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
        if number > EXACT_MAX {
            return Err(E::custom(format!(
                "{number} is above {EXACT_MAX}, the largest exact number in JSON"
            )));
        }
        Ok(number)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        text.parse().map_err(|_| E::invalid_value(serde::de::Unexpected::Str(text), &self))
    }
}

const EXACT_MAX: u64 = (1 << 53) - 1;

#[cfg(test)]
mod tests {
    use serde_json::{from_str, to_string};

    use super::{Count, Uint64};

    #[test]
    fn no_json_number_is_beyond_53_bits() {
        assert_eq!(from_str::<Uint64>(&to_string(&Uint64(u64::MAX)).unwrap()).unwrap(), Uint64(u64::MAX));
        assert_eq!(from_str::<Uint64>("7").unwrap(), Uint64(7));
        assert_eq!(to_string(&Count(u64::MAX)).unwrap(), "9007199254740991");
        for refused in ["9007199254740992", "-1", "1.5", "\"x\""] {
            assert!(from_str::<Uint64>(refused).is_err() && from_str::<Count>(refused).is_err(), "{refused}");
        }
    }
}
