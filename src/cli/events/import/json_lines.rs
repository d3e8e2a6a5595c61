//! Reads one line of JSON Lines. Its fields are those of an event in the HTTP API.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::row::{Column, Row, quoted};

/// The fields of an object, in order. Values stay text, so a payload is stored as it was written.
struct Fields<'a>(Vec<(String, &'a RawValue)>);

pub(super) fn row(line: &str) -> Result<Row, String> {
    if depth(line) > DEPTH_MAX {
        return Err(format!("the JSON is nested more than {DEPTH_MAX} levels deep"));
    }
    // Files that were joined have a byte-order mark at each start.
    let Fields(fields) = parse(line.trim_start_matches('\u{feff}').trim_end())?;
    let mut row = Row::default();
    let mut seen = Vec::new();
    for (name, value) in fields {
        if name.eq_ignore_ascii_case("meta") {
            for (key, value) in parse::<Option<Fields<'_>>>(value.get())?.map_or_else(Vec::new, |meta| meta.0)
            {
                row.meta.extend(scalar(&key, value)?.map(|value| (key, value)));
            }
            continue;
        }
        let column = Column::named(&name).or_else(|| Column::of_rule(&name)).or_else(|| Column::named(&format!("job.{name}"))).ok_or_else(|| {
            format!(
                "the field {} is unknown; the fields are id, at, in, cron, every, zone, payload, payload_base64, key, ttl, priority, flow and meta",
                quoted(&name)
            )
        })?;
        if seen.contains(&column) {
            return Err(format!("the field {} is given twice", quoted(&name)));
        }
        if column == Column::Payload && !value.get().starts_with(['"', 'n']) {
            row.set_json(value.get())?;
        } else {
            row.set(&column, scalar(&name, value)?.unwrap_or_default())?;
        }
        seen.push(column);
    }
    Ok(row)
}

/// Returns a string, number or boolean as text, and `None` for null.
fn scalar(name: &str, value: &RawValue) -> Result<Option<String>, String> {
    match value.get().as_bytes().first() {
        Some(b'"') => parse(value.get()).map(Some),
        Some(b'n') => Ok(None),
        Some(b'{' | b'[') => Err(format!("{} must be a string", quoted(name))),
        _ => Ok(Some(value.get().to_owned())),
    }
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, String> {
    serde_json::from_str(json).map_err(|error| {
        let mut why = error.to_string().replace(" at line 1 column ", " at column ");
        chronon_wire::limits::shorten(&mut why, 200);
        format!("invalid JSON: {why}; each line must be one whole object")
    })
}

/// Returns the deepest nesting of arrays and objects.
fn depth(json: &str) -> usize {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_in_string,
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => (depth, deepest) = (depth + 1, deepest.max(depth + 1)),
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            if self.0.len() == FIELDS_MAX {
                return Err(A::Error::custom(format_args!("an object has more than {FIELDS_MAX} fields")));
            }
            self.0.push(field);
        }
        Ok(self)
    }
}

const DEPTH_MAX: usize = 64;
/// The fields of a row, and those of its `meta`.
const FIELDS_MAX: usize = 256;
