//! Parses JSON events: one object after another, as in JSON Lines, or one array of objects.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::record::{DEPTH_MAX, EVENT_BYTES_MAX, Flaw, Member, NOT_AN_INTEGER, Record, Sink};
use crate::checker::value::Value;

/// Passes each object of `text` to `sink`.
pub(super) fn read(text: &str, sink: Sink<'_>) -> Result<(), Flaw> {
    let skip_space = |offset: usize| text.len() - text[offset..].trim_start().len();
    let start = skip_space(0);
    let is_array = text[start..].starts_with('[');
    let mut offset = skip_space(start + usize::from(is_array));
    while offset < text.len() && !(is_array && text[offset..].starts_with(']')) {
        let (record, end) = record(text, offset)?;
        sink(record)?;
        offset = skip_space(end);
        if is_array && text[offset..].starts_with(',') {
            offset = skip_space(offset + 1);
        } else if is_array && offset < text.len() && !text[offset..].starts_with(']') {
            return Err(Flaw::new(offset, "expected `,` or `]`"));
        }
    }
    match (is_array, offset < text.len()) {
        (true, false) => Err(Flaw::new(start, "this `[` is never closed; the file may be cut off")),
        (true, true) if skip_space(offset + 1) < text.len() => {
            Err(Flaw::new(skip_space(offset + 1), "text follows the array of events"))
        }
        _ => Ok(()),
    }
}

/// Parses a text that is exactly one value.
pub(super) fn value(text: &str) -> Option<Value> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let value = ValueVisitor { depth: 1 }.deserialize(&mut parser).ok()?;
    parser.end().is_ok().then_some(value)
}

/// Parses the event at `start`, and returns it with the offset after it.
fn record(file: &str, start: usize) -> Result<(Record<'_>, usize), Flaw> {
    if !file[start..].starts_with('{') {
        return Err(Flaw::new(start, "expected `{`, the start of an event"));
    }
    let limit = file.floor_char_boundary(start + EVENT_BYTES_MAX);
    let mut stream = serde_json::Deserializer::from_str(&file[start..limit]).into_iter();
    let Event(sources) = match stream.next().expect("an event starts here") {
        Ok(event) => event,
        Err(error) if error.is_eof() && limit < file.len() => return Err(Flaw::too_long(start)),
        Err(error) => {
            let mut flaw = flaw(&error, &file[start..], start);
            // A missing `}` shows only in the next event.
            if error.line() > 1 {
                let line = file[..start].split('\n').count();
                flaw.what += &format!(", in the event that starts on line {line}");
            }
            return Err(flaw);
        }
    };
    let members = sources.into_iter().map(|(name, text)| {
        // A raw value is a slice of the file, so its address locates it.
        let offset = text.as_ptr().addr() - file.as_ptr().addr();
        let value = ValueVisitor { depth: 1 }.deserialize(&mut serde_json::Deserializer::from_str(text));
        (name, Member { offset, text, value: value.map_err(|error| flaw(&error, text, offset)) })
    });
    Ok((Record { offset: start, members: members.collect() }, start + stream.byte_offset()))
}

/// Converts an error in `part`, which starts at `offset` of the file.
fn flaw(error: &serde_json::Error, part: &str, offset: usize) -> Flaw {
    // serde_json counts bytes, and appends a position that the caller reports itself.
    let lines: usize = part.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let text = error.to_string();
    let what = text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what);
    Flaw::new(offset + lines + error.column().saturating_sub(1), what)
}

/// The source text of each member of an event.
struct Event<'a>(BTreeMap<String, &'a str>);

impl<'de> Deserialize<'de> for Event<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(EventVisitor).map(Self)
    }
}

/// Unlike the visitor of a plain map, it refuses a duplicate key.
struct EventVisitor;

impl<'de> Visitor<'de> for EventVisitor {
    type Value = BTreeMap<String, &'de str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            if members.contains_key(&key) {
                return Err(duplicate(&key));
            }
            members.insert(key, map.next_value::<&RawValue>()?.get());
        }
        Ok(members)
    }
}

/// Visitor for a value inside `depth` lists and objects.
#[derive(Clone, Copy)]
struct ValueVisitor {
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for ValueVisitor {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        if self.depth > DEPTH_MAX {
            return Err(D::Error::custom(format_args!("more than {DEPTH_MAX} levels of lists and objects")));
        }
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        i64::try_from(number).map(Value::Int).map_err(|_| E::custom(NOT_AN_INTEGER))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        // serde_json takes `-0` for a fraction.
        if number == 0.0 && number.is_sign_negative() {
            Ok(Value::Int(0))
        } else {
            Err(E::custom(NOT_AN_INTEGER))
        }
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::from(text))
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<Value, S::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Self { depth: self.depth + 1 })? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Value, M::Error> {
        let mut members = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            if members.contains_key(&key) {
                return Err(duplicate(&key));
            }
            members.insert(key, map.next_value_seed(Self { depth: self.depth + 1 })?);
        }
        Ok(Value::Map(members))
    }
}

fn duplicate<E: Error>(key: &str) -> E {
    E::custom(format_args!("duplicate key {key:?}"))
}
