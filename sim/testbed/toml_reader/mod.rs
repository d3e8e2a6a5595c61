//! Reads TOML into serde types with the results and errors of `toml::from_str`, but with less code.
//!
//! `toml` parses the text. Its deserializer, however, compiles each struct's visitor for three kinds of
//! map, and each field's for several deserializers. This module has one of each. An enum may have only
//! newtype variants, and an integer at most 64 bits.

use std::ops::Range;
use std::{fmt, vec};

use serde::de::value::MapAccessDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, Error as _, Expected, Unexpected, Visitor,
};
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

/// Parses `text` as a `T`.
pub fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, toml::de::Error> {
    let table = DeTable::parse(text)?;
    let root = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
    T::deserialize(&Item::of(&root)).map_err(|error| error.into_toml(text))
}

/// A key or a value, with its place in the text.
#[derive(Clone)]
struct Item<'a> {
    span: Range<usize>,
    source: Source<'a>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Value(&'a DeValue<'a>),
    Key(&'a str),
    /// The start or end of a [`Spanned`].
    Offset(usize),
}

/// An item in serde's data model.
enum Content<'a> {
    Text(&'a str),
    Signed(i64),
    Unsigned(u64),
    Float(f64),
    Bool(bool),
    List(Items<'a>),
    Map(Items<'a>),
}

/// The elements of a list, or the alternating keys and values of a map.
struct Items<'a> {
    rest: vec::IntoIter<Item<'a>>,
    /// True if an error without a place gets that of its item, and false if it gets that of the whole.
    locates: bool,
}

/// A message and its place. The box keeps every visitor's results small.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.message)]
struct Error(Box<Problem>);

#[derive(Debug)]
struct Problem {
    message: String,
    span: Option<Range<usize>>,
}

impl<'a> Item<'a> {
    fn of(value: &'a Spanned<DeValue<'a>>) -> Self {
        Self { span: value.span(), source: Source::Value(value.get_ref()) }
    }

    /// Returns the content for a visitor that asks for a [`Spanned`] with these fields, or for anything else.
    fn content(
        &self,
        spanned_fields: &[&'static str],
        expected: &dyn Expected,
    ) -> Result<Content<'a>, Error> {
        use Source::{Key, Offset, Value};
        let map = |sources: &[Source<'a>]| {
            let items: Vec<_> =
                sources.iter().map(|&source| Self { span: self.span.clone(), source }).collect();
            Content::Map(Items { rest: items.into_iter(), locates: false })
        };
        if let [start, end, value] = *spanned_fields {
            let span = &self.span;
            return Ok(map(&[
                Key(start),
                Offset(span.start),
                Key(end),
                Offset(span.end),
                Key(value),
                self.source,
            ]));
        }
        Ok(match self.source {
            Key(text) => Content::Text(text),
            Offset(offset) => Content::Unsigned(offset as u64),
            Value(DeValue::String(text)) => Content::Text(text),
            Value(DeValue::Boolean(value)) => Content::Bool(*value),
            Value(DeValue::Integer(number)) => {
                integer(number.as_str(), number.radix(), expected).map_err(|error| self.locate(error))?
            }
            Value(DeValue::Float(number)) => match number.as_str().parse::<f64>() {
                Ok(float) if !float.is_infinite() || number.as_str().contains("inf") => Content::Float(float),
                _ => return Err(self.locate(Error::custom("floating-point number overflowed"))),
            },
            // No key takes a date, so its text is not needed.
            Value(DeValue::Datetime(_)) => map(&[Key(DATETIME), Key("")]),
            Value(DeValue::Array(values)) => {
                let items: Vec<_> = values.iter().map(Self::of).collect();
                Content::List(Items { rest: items.into_iter(), locates: false })
            }
            Value(DeValue::Table(table)) => Content::Map(Items::of_table(table)),
        })
    }

    /// Returns the one entry of a table that stands for a variant of an enum.
    fn variant(&self) -> Result<Items<'a>, Error> {
        let message = match self.source {
            Source::Value(DeValue::Table(table)) => match table.len() {
                0 => "wanted exactly 1 element, found 0 elements",
                1 => return Ok(Items::of_table(table)),
                _ => "wanted exactly 1 element, more than 1 element",
            },
            // A string names a variant and lacks its value.
            Source::Value(DeValue::String(_)) => {
                return Ok(Items { rest: vec![self.clone()].into_iter(), locates: true });
            }
            _ => "wanted string or table",
        };
        Err(self.locate(Error::custom(message)))
    }

    /// Gives `error` the place of this item, unless it has a more exact one.
    #[inline(never)]
    fn locate(&self, mut error: Error) -> Error {
        error.0.span.get_or_insert(self.span.clone());
        error
    }
}

fn integer<'a>(digits: &str, radix: u32, expected: &dyn Expected) -> Result<Content<'a>, Error> {
    let signed = i64::from_str_radix(digits, radix).map(Content::Signed);
    if let Ok(content) = signed.or(u64::from_str_radix(digits, radix).map(Content::Unsigned)) {
        return Ok(content);
    }
    let found = match (i128::from_str_radix(digits, radix), u128::from_str_radix(digits, radix)) {
        (Ok(number), _) => format!("integer `{number}` as i128"),
        (_, Ok(number)) => format!("integer `{number}` as u128"),
        _ => return Err(Error::custom("integer number overflowed")),
    };
    Err(Error::invalid_type(Unexpected::Other(&found), expected))
}

impl<'a> Deserializer<'a> for &Item<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", &[], visitor)
    }

    #[inline(never)]
    fn deserialize_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let is_spanned = serde_spanned::de::is_spanned(name);
        let result = match self.content(if is_spanned { fields } else { &[] }, &visitor)? {
            Content::Text(text) => visitor.visit_borrowed_str(text),
            Content::Signed(number) => visitor.visit_i64(number),
            Content::Unsigned(number) => visitor.visit_u64(number),
            Content::Float(number) => visitor.visit_f64(number),
            Content::Bool(value) => visitor.visit_bool(value),
            Content::List(items) => visitor.visit_seq(items),
            Content::Map(items) => visitor.visit_map(items),
        };
        result.map_err(|error| if is_spanned { error } else { self.locate(error) })
    }

    fn deserialize_identifier<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.content(&[], &visitor)? {
            Content::Text(text) => visitor.visit_str(text),
            _ => Err(Error::custom("expected a name")),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self).map_err(|error| self.locate(error))
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(MapAccessDeserializer::new(self.variant()?)).map_err(|error| self.locate(error))
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string bytes byte_buf
        unit unit_struct seq tuple tuple_struct map ignored_any
    }
}

impl<'a> Items<'a> {
    fn of_table(table: &'a DeTable<'a>) -> Self {
        let mut items = Vec::new();
        for (key, value) in table.iter() {
            items.push(Item { span: key.span(), source: Source::Key(key.get_ref()) });
            items.push(Item::of(value));
        }
        Self { rest: items.into_iter(), locates: true }
    }

    #[inline(never)]
    fn read<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let Some(item) = self.rest.next() else {
            return Err(Error::invalid_type(Unexpected::UnitVariant, &"newtype variant"));
        };
        seed.deserialize(&item).map_err(|error| if self.locates { item.locate(error) } else { error })
    }
}

impl<'a> de::SeqAccess<'a> for Items<'a> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if self.rest.as_slice().is_empty() { Ok(None) } else { self.read(seed).map(Some) }
    }
}

impl<'a> de::MapAccess<'a> for Items<'a> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.read(seed)
    }
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(Box::new(Problem { message: message.to_string(), span: None }))
    }
}

impl Error {
    /// Only `toml`'s deserializer can give its error a place, so this lets it fail there.
    fn into_toml(self, text: &str) -> toml::de::Error {
        let place = Spanned::new(self.0.span.clone().unwrap_or_default(), DeValue::Boolean(false));
        let Err(mut error) = ValueDeserializer::from(place).deserialize_option(self);
        error.set_input(Some(text));
        error
    }
}

impl<'a> Visitor<'a> for Error {
    type Value = std::convert::Infallible;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }

    fn visit_some<D: Deserializer<'a>>(self, _value: D) -> Result<Self::Value, D::Error> {
        Err(D::Error::custom(self))
    }
}

/// The key of the map as which `toml` presents a date or a time. Only errors show it.
const DATETIME: &str = "$__toml_private_datetime";

#[cfg(test)]
mod tests;
