//! Converts between records and events.
//!
//! The event of a record has an optional field with the exact key, headers and timestamp. The record
//! therefore survives archive compaction, forwarding and backups, which all copy events.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{Due, EventData, EventName, KEY_BYTES_MAX, MarkedRecord, OptionalFields};

use super::UNNAMED_PREFIX;
use super::produced::{DELAY_HEADER, DUE_HEADER, ID_HEADER, header_text, is_change_header, is_header};
use super::record::{Headers, Record};
use crate::units::usize_of;

/// Returns the event of a record. `unnamed` makes the message id of a record that has none.
pub(crate) fn event_of(
    record: &Record<'_>,
    mark: Option<&MarkedRecord>,
    unnamed: impl FnOnce() -> String,
) -> EventData {
    let mut fields = Box::<OptionalFields>::default();
    fields.kafka_record = Some(record.parts());
    let message_id = mark.and_then(|mark| mark.message_id.clone()).unwrap_or_else(unnamed);
    EventData {
        name: EventName { partition_key: String::new(), message_id },
        ordering_key: match (record.key, plain_key(record)) {
            (Some(key), None) => format!("key-{:016x}", chronon_db::events::ordering_hash(key)),
            (_, key) => key.unwrap_or_default().to_owned(),
        },
        due: mark.and_then(|mark| mark.due).unwrap_or(Due::In(0)),
        expires: None,
        payload: record.value.unwrap_or_default().to_vec().into(),
        meta: plain_meta(record),
        allow_duplicate: false,
        fields: Some(fields),
    }
}

/// Passes `read` the record that Kafka clients see for an event with this due time.
pub(crate) fn with_record<T>(event: &EventData, due_ms: i64, read: impl FnOnce(&Record<'_>) -> T) -> T {
    let payload = event.payload.as_slice();
    let mut buffer = Vec::new();
    if let Some(record) =
        event.fields.as_ref().and_then(|fields| Record::from_parts(fields.kafka_record.as_ref()?))
    {
        let value = Some(payload).filter(|payload| record.value.is_some() || !payload.is_empty());
        return read(&consumer_view(Record { value, ..record }, due_ms, &mut buffer));
    }
    // An application that copies the headers to its output would otherwise cancel or move a record there.
    let is_hidden = |name: &str| {
        name.starts_with('\0')
            || is_own(name.as_bytes())
            || is_change_header(name.as_bytes())
            || name == EVENT_ID_HEADER
    };
    let meta = event.meta.iter().filter(|(name, _)| !is_hidden(name));
    let pairs =
        meta.map(|(name, value)| (name.as_str(), value)).chain([(EVENT_ID_HEADER, &event.name.message_id)]);
    let headers: Vec<_> = pairs.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
    let key = [&event.ordering_key, &event.name.partition_key].into_iter().find(|key| !key.is_empty());
    let headers = Headers::encode(&headers, &mut buffer);
    read(&Record { timestamp: due_ms.max(0), key: key.map(String::as_bytes), value: Some(payload), headers })
}

/// Returns a record as consumers get it. Applications copy its headers to new records, which must be neither
/// delayed again nor dropped as duplicates. So a delay becomes the due time, and the id gets another name.
pub(crate) fn consumer_view<'a>(record: Record<'a>, due_ms: i64, buffer: &'a mut Vec<u8>) -> Record<'a> {
    if !record.headers.iter().any(|(name, _)| is_own(name)) {
        return record;
    }
    let text = due_ms.max(0).to_string();
    let mut timestamp = record.timestamp;
    let mut id = None;
    let mut headers = Vec::new();
    for (name, value) in record.headers.iter() {
        if is_timing(name) {
            timestamp = due_ms.max(0);
            headers.push((DUE_HEADER.as_bytes(), Some(text.as_bytes())));
        } else if is_header(name, ID_HEADER) {
            id = Some(header_text(value));
        } else {
            headers.push((name, value));
        }
    }
    if let Some(id) = id {
        // The record may have a copy of another's id.
        headers.retain(|(name, _)| !is_header(name, EVENT_ID_HEADER));
        headers.push((EVENT_ID_HEADER.as_bytes(), Some(id.as_bytes())));
    }
    Record { timestamp, headers: Headers::encode(&headers, buffer), ..record }
}

/// Returns true if the event is a record that its producer has given no id.
pub(crate) fn is_unnamed_record(event: &EventData) -> bool {
    let record = event.fields.as_ref().and_then(|fields| Record::from_parts(fields.kafka_record.as_ref()?));
    record.is_some_and(|record| !record.has_id()) && event.name.message_id.starts_with(UNNAMED_PREFIX)
}

/// Removes the record for a native consumer. If the event's fields cannot show the whole record,
/// [`RECORD_DETAILS_KEY`] takes its place.
pub(crate) fn reveal(event: &mut EventData) {
    let Some(parts) = event.take_field(|fields| &mut fields.kafka_record) else { return };
    let Some(record) = Record::from_parts(&parts) else { return };
    let has_plain_headers =
        record.headers.iter().filter(|(name, _)| !is_own(name)).count() == plain_meta(&record).len();
    if has_plain_headers && record.value.is_some() && record.key.is_some() == plain_key(&record).is_some() {
        return;
    }
    let json = |bytes: Option<&[u8]>| {
        bytes.map_or("null".to_owned(), |bytes| format!("\"{}\"", BASE64.encode(bytes)))
    };
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|(name, value)| format!("[{},{}]", json(Some(name)), json(value)))
        .collect();
    let key = json(record.key);
    let is_null = record.value.is_none();
    let headers = headers.join(",");
    event.meta.push((
        RECORD_DETAILS_KEY.to_owned(),
        format!(r#"{{"key":{key},"null_value":{is_null},"headers":[{headers}]}}"#),
    ));
}

fn plain_key<'a>(record: &Record<'a>) -> Option<&'a str> {
    str::from_utf8(record.key?).ok().filter(|key| (1..=usize_of(KEY_BYTES_MAX)).contains(&key.len()))
}

/// Returns the last value of each UTF-8 header, as far as they fit an event's meta.
fn plain_meta(record: &Record<'_>) -> Vec<(String, String)> {
    // In gRPC and in backups, the meta key `partition_key` is part of an event's name.
    let is_reserved = |name: &[u8]| is_own(name) || name.starts_with(&[0]) || name == b"partition_key";
    let others = record.headers.iter().filter(|(name, _)| !is_reserved(name));
    let texts: SortedMap<_, _> = others
        .filter_map(|(name, value)| Some((str::from_utf8(name).ok()?, str::from_utf8(value?).ok()?)))
        .collect();
    let mut room = PLAIN_BYTES_MAX;
    let fitting = texts.into_iter().filter(|(name, value)| {
        room.checked_sub(name.len() + value.len() + 16).map(|left| room = left).is_some()
    });
    fitting.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn is_timing(name: &[u8]) -> bool {
    is_header(name, DUE_HEADER) || is_header(name, DELAY_HEADER)
}

fn is_own(name: &[u8]) -> bool {
    is_timing(name) || is_header(name, ID_HEADER)
}

/// The meta key with the exact key, headers and nulls of a record, as JSON with base64 strings.
pub const RECORD_DETAILS_KEY: &str = "chronon-record";
/// The header in which consumers get a message id. Applications copy headers to their outputs, which
/// [`ID_HEADER`] would turn into duplicates.
pub const EVENT_ID_HEADER: &str = "chronon-event-id";
/// Leaves room within `META_BYTES_MAX` for the pairs that the broker adds.
const PLAIN_BYTES_MAX: usize = 60 << 10;
