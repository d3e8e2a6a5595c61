//! Optional fields as pairs of the meta: the form of schemas 1 and 2, and of backup format 1.
//!
//! Earlier versions let publishers write these keys, so a value may be invalid.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chronon_core::catalog::HEADERS_MAX;
use chronon_core::events::{
    CatchUp, EventData, RECORD_META_KEY, RecordParts, ScheduleOptions, ScheduleTerms,
};

use crate::records::Record;
use crate::units::signed;

/// Moves the optional fields that version 0.2.0 knows into the meta, and drops the others.
pub fn fold(event: &mut EventData) {
    event.take_field(|fields| &mut fields.origin);
    event.take_field(|fields| &mut fields.schedule_role);
    event.take_field(|fields| &mut fields.schedule_left_ms);
    event.take_field(|fields| &mut fields.schedule_copied_ms);
    event.take_field(|fields| &mut fields.schedule_early_due);
    event.take_field(|fields| &mut fields.schedule_anchor_ms);
    event.take_field(|fields| &mut fields.schedule_owner);
    event.take_field(|fields| &mut fields.job);
    event.take_field(|fields| &mut fields.webhook_terms);
    if let Some(headers) = event.take_field(|fields| &mut fields.webhook_headers) {
        let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        event.meta.insert(0, (HEADERS_KEY.to_owned(), lines.join("\n")));
    }
    if let Some(terms) = event.take_field(|fields| &mut fields.schedule_terms) {
        event.meta.insert(0, (TERMS_KEY.to_owned(), write_terms(terms)));
    }
    if let Some(parts) = event.take_field(|fields| &mut fields.kafka_record)
        && let Some(record) = Record::from_parts(&parts)
    {
        let mut bytes = Vec::new();
        record.put(0, 0, &mut bytes);
        event.meta.push((RECORD_META_KEY.to_owned(), BASE64.encode(bytes)));
    }
}

/// Reverses [`fold`].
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

fn write_terms(ScheduleTerms { options, from_ms, to_ms }: ScheduleTerms) -> String {
    let ScheduleOptions { start_ms, end_ms, count, jitter_ms, catch_up, grace_ms } = options;
    let numbers = [
        ("start", start_ms),
        ("end", end_ms),
        ("count", count.map(i64::from)),
        ("jitter", Some(signed(jitter_ms))),
        ("grace", grace_ms.map(signed)),
        ("from", from_ms),
        ("to", to_ms),
    ];
    let words = numbers.iter().filter_map(|(key, number)| Some(format!(" {key}={}", (*number)?)));
    format!("catch_up={}{}", catch_up.word(), words.collect::<String>())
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
