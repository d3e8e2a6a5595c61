//! Parses JSON events: one object after another, as in JSON Lines, or one array of objects.
//!
//! Leading zeros in numbers and form feeds between tokens are accepted, although JSON forbids them.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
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
        let end = end_of_object(text, offset)?;
        let event = &text[offset..end];
        match record(event, offset) {
            Ok(record) => sink(record)?,
            Err(_) => sink(record(&normalized(event), offset)?)?,
        }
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

/// Returns the offset after the object that starts at `start`. If it has no end, returns the end of
/// its first line, so that the parser reports the error there and not in a later event.
fn end_of_object(text: &str, start: usize) -> Result<usize, Flaw> {
    if !text[start..].starts_with('{') {
        return Err(Flaw::new(start, "expected `{`, the start of an event"));
    }
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    let mut line_end = None;
    for (offset, byte) in (start..).zip(text[start..].bytes().take(EVENT_BYTES_MAX)) {
        match byte {
            b'\n' if in_string => return Ok(offset),
            b'\n' => line_end = line_end.or(Some(offset)),
            _ if in_string => {
                in_string = escaped || byte != b'"';
                escaped = !escaped && byte == b'\\';
            }
            b'"' => in_string = true,
            b'{' => depth += 1,
            b'}' if depth == 1 => return Ok(offset + 1),
            b'}' => depth -= 1,
            _ => {}
        }
    }
    let text_end = (text.len() - start <= EVENT_BYTES_MAX).then_some(text.len());
    line_end.or(text_end).ok_or_else(|| Flaw::too_long(start))
}

/// Parses the object `event`, which starts at `offset` of the file.
fn record(event: &str, offset: usize) -> Result<Record<'_>, Flaw> {
    let mut parser = serde_json::Deserializer::from_str(event);
    let raw = parser.deserialize_map(EventVisitor).map_err(|error| flaw(&error, event, offset))?;
    let members = raw.into_iter().map(|(name, text)| {
        // A raw value is a slice of the event, so its address locates it.
        let offset = offset + (text.as_ptr().addr() - event.as_ptr().addr());
        let parse =
            |text: &str| ValueVisitor { depth: 1 }.deserialize(&mut serde_json::Deserializer::from_str(text));
        // serde_json takes `-0` for a fraction.
        let value = parse(text).or_else(|_| parse(&normalized(text)));
        (name, Member { offset, text, value: value.map_err(|error| flaw(&error, text, offset)) })
    });
    Ok(Record { offset, members: members.collect() })
}

/// Converts an error in `part`, which starts at `offset` of the file.
fn flaw(error: &serde_json::Error, part: &str, offset: usize) -> Flaw {
    // serde_json counts bytes, and appends a position that the caller reports itself.
    let lines: usize = part.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let text = error.to_string();
    let what = text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what);
    Flaw::new(offset + lines + error.column().saturating_sub(1), what)
}

/// Rewrites form feeds as spaces and integers in canonical form (`007`, `-0`). Offsets do not move.
fn normalized(event: &str) -> String {
    let is_in_number = |c: char| c.is_ascii_digit() || "-+.eE".contains(c);
    let (mut text, mut rest) = (String::with_capacity(event.len()), event);
    let (mut in_string, mut escaped) = (false, false);
    while let Some(c) = rest.chars().next() {
        let mut length = c.len_utf8();
        if in_string {
            in_string = escaped || c != '"';
            escaped = !escaped && c == '\\';
            text.push(c);
        } else if c == '-' || c.is_ascii_digit() {
            length = rest.find(|c| !is_in_number(c)).unwrap_or(rest.len());
            match rest[..length].parse::<i64>() {
                Ok(number) => {
                    let digits = number.to_string();
                    text.push_str(&digits);
                    text.extend(std::iter::repeat_n(' ', length - digits.len()));
                }
                Err(_) => text.push_str(&rest[..length]),
            }
        } else {
            in_string = c == '"';
            text.push(if c == '\u{c}' { ' ' } else { c });
        }
        rest = &rest[length..];
    }
    text
}

/// Visitor for the object of an event. It returns the source text of each member.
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

    fn visit_f64<E: Error>(self, _number: f64) -> Result<Value, E> {
        Err(E::custom(NOT_AN_INTEGER))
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
