//! Decodes a query string into a struct of strings, numbers, booleans and enums.
//!
//! `form_urlencoded` parses it. `serde_urlencoded` would refuse `True`, and not name the parameter of an
//! invalid value.

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;

use serde::de::value::{Error, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};

use super::path::unescape;
use crate::http::api::problem::{Code, Problem};

/// The parameters that have not been decoded.
struct Parameters<'a> {
    rest: form_urlencoded::Parse<'a>,
    /// The name and the value of the one that is being decoded.
    current: Option<(Cow<'a, str>, Cow<'a, str>)>,
}

/// A value, which becomes the type that its field asks for.
struct Text(String);

pub(crate) fn decode<T: DeserializeOwned>(query: &str) -> Result<T, Problem> {
    check_escapes(query)?;
    let mut parameters = Parameters { rest: form_urlencoded::parse(query.as_bytes()), current: None };
    T::deserialize(serde::de::value::MapAccessDeserializer::new(&mut parameters))
        .map_err(|error| problem(parameters.current, &error))
}

fn problem(current: Option<(Cow<'_, str>, Cow<'_, str>)>, error: &Error) -> Problem {
    let why = error
        .to_string()
        .replacen(" field", " query parameter", 1)
        .replace("there are no fields", "this route takes none");
    match current {
        Some((name, _)) => Problem::invalid(&name, why),
        None => Problem::new(Code::Invalid, why),
    }
}

/// Refuses a stray `%` and invalid UTF-8. The parser would guess, and so name another topic or event.
fn check_escapes(query: &str) -> Result<(), Problem> {
    for pair in query.split('&').filter(|pair| pair.contains('%')) {
        if let Err(why) = unescape(pair) {
            let (name, _) = form_urlencoded::parse(pair.as_bytes()).next().unwrap_or_default();
            return Err(Problem::invalid(&name, why));
        }
    }
    Ok(())
}

impl<'de> MapAccess<'de> for Parameters<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        self.current = self.rest.next();
        let Some((name, _)) = &self.current else { return Ok(None) };
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(Text(self.current.as_ref().map_or("", |(_, value)| value).to_owned()))
    }
}

impl Text {
    fn parse<T: FromStr>(&self, expected: impl Display) -> Result<T, Error> {
        self.0.parse().map_err(|_| Error::custom(format!("{:?} is not {expected}", self.0)))
    }
}

impl<'de> Deserializer<'de> for Text {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Python writes `True`.
        visitor.visit_bool(Self(self.0.to_ascii_lowercase()).parse("true or false")?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u32(self.parse(format_args!("a whole number from 0 to {}", u32::MAX))?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.parse("a number")?)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(StrDeserializer::new(&self.0))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u64 f32 char str string bytes byte_buf unit unit_struct newtype_struct seq
        tuple tuple_struct map struct identifier ignored_any
    }
}
