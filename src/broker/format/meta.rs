//! Reads optional fields that are pairs of the meta: the form of schemas 1 and 2, and of backup format 1.
//!
//! Earlier versions let publishers write these keys, so a value may be invalid.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_db::catalog::HEADERS_MAX;
use chronon_db::events::{CatchUp, EventData, RECORD_META_KEY, RecordParts, ScheduleTerms};

use crate::records::Record;

/// Moves such pairs out of the meta, into their fields.
#[inline]
pub fn unfold(event: &mut EventData) {
    if event.meta.iter().any(|(key, _)| key.starts_with('\0')) {
        unfold_pairs(event);
    }
}

/// Returns the terms that [`unfold`] has left in the meta, because it cannot read them.
pub(crate) fn unreadable_terms(event: &EventData) -> Option<&str> {
    event.meta.iter().find(|(key, _)| key == TERMS_KEY).map(|(_, text)| text.as_str())
}

pub(crate) fn remove_unreadable_terms(event: &mut EventData) {
    take_values(event, TERMS_KEY);
}

fn unfold_pairs(event: &mut EventData) {
    let texts = take_values(event, HEADERS_KEY);
    if !texts.is_empty() {
        event.fields_mut().webhook_headers = Some(read_headers(&texts.join("\n")));
    }
    if let Some(terms) = unreadable_terms(event).and_then(read_terms) {
        take_values(event, TERMS_KEY);
        event.fields_mut().schedule_terms = Some(terms);
    }
    // No version shows an invalid record to a consumer.
    if let Some(parts) = take_values(event, RECORD_META_KEY).first().and_then(|text| read_record(text)) {
        event.fields_mut().kafka_record = Some(parts);
    }
}

fn take_values(event: &mut EventData, wanted: &str) -> Vec<String> {
    event.meta.extract_if(.., |(key, _)| key == wanted).map(|(_, value)| value).collect()
}

fn read_headers(text: &str) -> Vec<(String, String)> {
    // One header beyond the limit keeps the list invalid, and bounds its stored size.
    let lines = text.splitn(HEADERS_MAX + 1, '\n');
    let pairs = lines.map(|line| line.split_once(':').unwrap_or((line, "")));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn read_record(text: &str) -> Option<RecordParts> {
    let bytes = BASE64.decode(text).ok()?;
    Record::take(&mut &bytes[..], 0).map(|(_, record)| record.parts())
}

fn read_terms(text: &str) -> Option<ScheduleTerms> {
    let mut terms = ScheduleTerms::default();
    for word in text.split(' ') {
        let (key, value) = word.split_once('=')?;
        match key {
            "catch_up" => terms.options.catch_up = CatchUp::of_word(value)?,
            "start" => terms.options.start_ms = Some(value.parse().ok()?),
            "end" => terms.options.end_ms = Some(value.parse().ok()?),
            "count" => terms.options.count = Some(value.parse().ok()?),
            "jitter" => terms.options.jitter_ms = value.parse().ok()?,
            "grace" => terms.options.grace_ms = Some(value.parse().ok()?),
            "from" => terms.from_ms = Some(value.parse().ok()?),
            "to" => terms.to_ms = Some(value.parse().ok()?),
            _ => return None,
        }
    }
    Some(terms)
}

pub(super) const HEADERS_KEY: &str = "\0chronon-headers";
const TERMS_KEY: &str = "\0chronon-schedule";
