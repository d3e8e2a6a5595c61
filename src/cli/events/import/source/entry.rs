//! The entries of a Redis stream, and their conversion to rows.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail};
use redis::Value;

use crate::events::import::row::{Column, Row, quoted};

pub(super) struct Entry {
    pub id: EntryId,
    /// Names and values in turn. It is empty if the entry was deleted.
    fields: Vec<Vec<u8>>,
}

/// A position in a stream. The default, `0-0`, is before every entry.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct EntryId {
    millis: u64,
    sequence: u64,
}

/// A reply of `XINFO`, which has names and values in turn.
pub(super) struct Info(BTreeMap<String, Value>);

impl EntryId {
    pub(super) fn read(reply: Value) -> anyhow::Result<Self> {
        let text = text(reply)?;
        let id = text.split_once('-').and_then(|(millis, sequence)| {
            Some(Self { millis: millis.parse().ok()?, sequence: sequence.parse().ok()? })
        });
        id.with_context(|| format!("Redis sent {} where an entry's id belongs", quoted(&text)))
    }

    /// Returns the time since the entry was added. It is zero for an id that cannot be that time,
    /// such as a producer's own counter.
    pub(super) fn age(self, now: SystemTime) -> Duration {
        if self.millis < CLOCK_MILLIS_MIN {
            return Duration::ZERO;
        }
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        since_epoch.saturating_sub(Duration::from_millis(self.millis))
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.millis, self.sequence)
    }
}

impl Info {
    pub(super) fn read(reply: Value) -> anyhow::Result<Self> {
        let mut parts = items(reply)?.into_iter();
        let mut fields = BTreeMap::new();
        while let Some((name, value)) = parts.next().zip(parts.next()) {
            fields.insert(text(name)?, value);
        }
        Ok(Self(fields))
    }

    /// Removes a value. A missing one is nil.
    pub(super) fn take(&mut self, name: &str) -> Value {
        self.0.remove(name).unwrap_or(Value::Nil)
    }

    pub(super) fn count(&self, name: &str) -> Option<u64> {
        match self.0.get(name) {
            Some(Value::Int(count)) => u64::try_from(*count).ok(),
            _ => None,
        }
    }
}

impl Entry {
    pub(super) fn list(reply: Value) -> anyhow::Result<Vec<Self>> {
        let mut entries = Vec::new();
        for entry in items(reply)? {
            let mut parts = items(entry)?.into_iter();
            // Redis 6.2 claims a deleted entry as nil, without its id.
            let Some(id) = parts.next() else { continue };
            let fields = items(parts.next().unwrap_or(Value::Nil))?.into_iter().map(bytes);
            entries.push(Self { id: EntryId::read(id)?, fields: fields.collect::<Result<_, _>>()? });
        }
        Ok(entries)
    }

    pub(super) fn deleted(id: EntryId) -> Self {
        Self { id, fields: Vec::new() }
    }

    /// Returns `None` for a deleted entry.
    pub(super) fn into_row(self, id_prefix: &str, age: Duration) -> Option<Result<Row, String>> {
        (!self.fields.is_empty()).then(|| {
            let mut row = row(self.fields)?;
            row.id = format!("{id_prefix}{}", self.id);
            row.age = age;
            Ok(row)
        })
    }
}

/// An entry with a field `payload` is read like a row of a file, and its other fields become meta.
/// Any other entry becomes a JSON object. If it has `at` or `in`, it is read like a row too.
fn row(mut fields: Vec<Vec<u8>>) -> Result<Row, String> {
    if fields.len() > 2 * FIELDS_MAX {
        return Err(format!("it has more than {FIELDS_MAX} fields"));
    }
    let payload = fields.as_chunks().0.iter().position(|[name, _]| name == b"payload");
    let payload = payload.and_then(|index| fields.drain(2 * index..2 * index + 2).next_back());
    let is_time = |name: &[u8]| {
        matches!(str::from_utf8(name).ok().and_then(Column::named), Some(Column::At | Column::In))
    };
    let has_time = fields.as_chunks().0.iter().any(|[name, _]| is_time(name));
    let mut row = Row::default();
    let mut object = serde_json::Map::new();
    for field in fields.as_chunks::<2>().0 {
        let (Ok(name), Ok(value)) = (str::from_utf8(&field[0]), str::from_utf8(&field[1])) else {
            let name = quoted(&String::from_utf8_lossy(&field[0]));
            return Err(format!("the field {name} is not UTF-8; only `payload` may be binary"));
        };
        if object.insert(name.to_owned(), value.into()).is_some() || name == "payload" {
            return Err(format!("the field {} is given twice", quoted(name)));
        }
        match Column::named(name) {
            _ if payload.is_none() && !has_time => {}
            None | Some(Column::Id | Column::Payload | Column::Base64) => {
                if payload.is_some() {
                    row.meta.push((name.to_owned(), value.to_owned()));
                }
            }
            Some(column) => row.set(&column, value.to_owned())?,
        }
    }
    match payload {
        Some(payload) => row.payload = payload,
        None => row.set_json(&serde_json::Value::Object(object).to_string())?,
    }
    Ok(row)
}

/// Returns the elements of an array. Nil has none.
pub(super) fn items(reply: Value) -> anyhow::Result<Vec<Value>> {
    match reply {
        Value::Array(items) => Ok(items),
        Value::Nil => Ok(Vec::new()),
        _ => bail!("Redis sent something else where an array belongs"),
    }
}

pub(super) fn text(reply: Value) -> anyhow::Result<String> {
    Ok(String::from_utf8(bytes(reply)?)?)
}

fn bytes(reply: Value) -> anyhow::Result<Vec<u8>> {
    match reply {
        Value::BulkString(bytes) => Ok(bytes),
        _ => bail!("Redis sent something else where a string belongs"),
    }
}

/// The start of 2017, before which Redis had no streams.
const CLOCK_MILLIS_MIN: u64 = 1_483_228_800_000;
const FIELDS_MAX: usize = 256;
