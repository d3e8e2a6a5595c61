//! Decodes a query string into a struct of strings, numbers, booleans, enums, and lists of strings, whose
//! parameter is repeated.
//!
//! `form_urlencoded` parses it. `serde_urlencoded` would refuse `True`, and not name the parameter of an
//! invalid value.

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;

use serde::de::value::{Error, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};

use super::path::unescape;
use crate::http::api::problem::{Code, Problem};

/// The parameters that have not been decoded.
struct Parameters<'a> {
    rest: form_urlencoded::Parse<'a>,
    /// The name and the value of the one that is being decoded.
    current: Option<(Cow<'a, str>, Cow<'a, str>)>,
    /// The names of the lists, all of whose values have been decoded.
    listed: Vec<String>,
}

/// A value, which becomes the type that its field asks for.
struct Text<'p, 'a> {
    name: String,
    value: String,
    parameters: &'p mut Parameters<'a>,
}

pub(crate) fn decode<T: DeserializeOwned>(query: &str) -> Result<T, Problem> {
    check_escapes(query)?;
    let mut parameters =
        Parameters { rest: form_urlencoded::parse(query.as_bytes()), current: None, listed: Vec::new() };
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
        self.current = self.rest.find(|(name, _)| !self.listed.iter().any(|listed| listed == name));
        let Some((name, _)) = &self.current else { return Ok(None) };
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (name, value) = self.current.clone().unwrap_or_default();
        seed.deserialize(Text { name: name.into_owned(), value: value.into_owned(), parameters: self })
    }
}

impl Text<'_, '_> {
    fn parse<T: FromStr>(&self, expected: impl Display) -> Result<T, Error> {
        self.value.parse().map_err(|_| Error::custom(format!("{:?} is not {expected}", self.value)))
    }
}

impl<'de> Deserializer<'de> for Text<'_, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.value)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Python writes `True`.
        visitor.visit_bool(Self { value: self.value.to_ascii_lowercase(), ..self }.parse("true or false")?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u32(self.parse(format_args!("a whole number from 0 to {}", u32::MAX))?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.parse("a number")?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let further = self.parameters.rest.filter(|(name, _)| *name == self.name);
        let values =
            Vec::from_iter([self.value].into_iter().chain(further.map(|(_, value)| value.into_owned())));
        self.parameters.listed.push(self.name);
        visitor.visit_seq(SeqDeserializer::new(values.into_iter()))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(StrDeserializer::new(&self.value))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u64 f32 char str string bytes byte_buf unit unit_struct newtype_struct
        tuple tuple_struct map struct identifier ignored_any
    }
}
