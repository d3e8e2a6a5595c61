//! The entries of a Redis stream, and their conversion to rows.

use anyhow::bail;
use redis::Value;

use crate::events::import::row::{Column, Row, quoted};

pub(super) struct Entry {
    pub id: String,
    /// Names and values in turn. It is empty if the entry was deleted.
    fields: Vec<Vec<u8>>,
}

impl Entry {
    pub(super) fn list(reply: Value) -> anyhow::Result<Vec<Self>> {
        let mut entries = Vec::new();
        for entry in items(reply)? {
            let mut parts = items(entry)?.into_iter();
            // Redis 6.2 claims a deleted entry as nil, without its id.
            let Some(id) = parts.next() else { continue };
            let fields = items(parts.next().unwrap_or(Value::Nil))?.into_iter().map(bytes);
            entries.push(Self { id: text(id)?, fields: fields.collect::<Result<_, _>>()? });
        }
        Ok(entries)
    }

    pub(super) fn deleted(id: String) -> Self {
        Self { id, fields: Vec::new() }
    }

    /// Returns `None` for a deleted entry.
    pub(super) fn into_row(self, id_prefix: &str) -> Option<Result<Row, String>> {
        (!self.fields.is_empty()).then(|| {
            let mut row = row(self.fields)?;
            row.id = format!("{id_prefix}{}", self.id);
            Ok(row)
        })
    }
}

/// An entry with a field `payload` is read like a row of a file, and its other fields become meta.
/// Any other entry becomes a JSON object.
fn row(mut fields: Vec<Vec<u8>>) -> Result<Row, String> {
    if fields.len() > 2 * FIELDS_MAX {
        return Err(format!("it has more than {FIELDS_MAX} fields"));
    }
    let payload = fields.chunks_exact(2).position(|field| field[0] == b"payload");
    let payload = payload.and_then(|index| fields.drain(2 * index..2 * index + 2).next_back());
    let (mut row, mut object) = (Row::default(), serde_json::Map::new());
    for field in fields.chunks_exact(2) {
        let (Ok(name), Ok(value)) = (str::from_utf8(&field[0]), str::from_utf8(&field[1])) else {
            let name = quoted(&String::from_utf8_lossy(&field[0]));
            return Err(format!("the field {name} is not UTF-8; only `payload` may be binary"));
        };
        if object.insert(name.to_owned(), value.into()).is_some() || name == "payload" {
            return Err(format!("the field {} is given twice", quoted(name)));
        }
        match Column::named(name) {
            _ if payload.is_none() => {}
            None | Some(Column::Id | Column::Payload | Column::Base64) => {
                row.meta.push((name.to_owned(), value.to_owned()))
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

const FIELDS_MAX: usize = 256;
