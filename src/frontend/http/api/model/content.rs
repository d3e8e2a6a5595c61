//! Payloads and meta, between JSON and the bytes of an event.
//!
//! A string is stored as its text. Any other JSON value is stored as it was written, with the meta
//! `content-type: application/json`, by which it reads back as a value.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chronon_core::types::Blob;
use chronon_db::events::{Due, EventData, EventName};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::http::api::decode::json;
use crate::http::api::problem::{Code, Problem, field_name};
use chronon_broker::api::UpdateSchedule;
use chronon_broker::validate::{self, Draft, Field, InvalidEvent, Origin};

pub(crate) type Meta = BTreeMap<String, String>;
/// Any JSON value, as its text.
pub(crate) type Raw = Box<RawValue>;

/// The fields of a request that say what an event holds.
pub(crate) struct Content {
    pub payload: Option<Raw>,
    pub payload_base64: Option<String>,
    pub key: Option<String>,
    pub meta: Option<Meta>,
}

/// The form of a payload: a `json` value, a string of `text`, or `base64` in `payload_base64`. As a
/// parameter it is the first form to try, in this order; the default is `json`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum Encoding {
    #[default]
    Json,
    Text,
    Base64,
}

/// A payload as a response shows it.
pub(crate) struct Shown {
    pub encoding: Encoding,
    pub payload: Option<Raw>,
    pub payload_base64: Option<String>,
}

/// Makes the ids that a request leaves out. Random ones take one draw for a whole batch.
#[derive(Default)]
pub(crate) struct Ids {
    idempotency_key: Option<String>,
    next_index: usize,
    last_random: Option<u128>,
}

impl Content {
    /// Adds the fields that are given to a change of a schedule.
    pub(crate) fn add_to(self, change: &mut UpdateSchedule) -> Result<(), Problem> {
        if self.payload.is_some() || self.payload_base64.is_some() {
            let (payload, is_json) = payload_bytes("payload", self.payload, self.payload_base64)?;
            change.payload = Some((Blob::from(payload), is_json.then(|| JSON.to_owned())));
        }
        validate::check_ordering_key(self.key.as_deref().unwrap_or_default())?;
        change.ordering_key = self.key;
        change.meta = self.meta.map(Vec::from_iter);
        validate::check_meta_keys(change.meta.as_deref().unwrap_or_default())?;
        Ok(())
    }

    /// Returns an event that is due at once.
    pub(crate) fn into_event(self, id: String) -> Result<EventData, Problem> {
        let (payload, is_json) = payload_bytes("payload", self.payload, self.payload_base64)?;
        let mut meta = self.meta.unwrap_or_default();
        if is_json && !meta.keys().any(|key| key.eq_ignore_ascii_case(CONTENT_TYPE)) {
            meta.insert(CONTENT_TYPE.to_owned(), JSON.to_owned());
        }
        let partition_key = meta.get("partition_key").cloned().unwrap_or_default();
        let event = EventData {
            name: EventName { partition_key, message_id: id },
            ordering_key: self.key.unwrap_or_default(),
            due: Due::In(0),
            expires: None,
            payload: Blob::from(payload),
            meta: meta.into_iter().collect(),
            allow_duplicate: false,
            fields: None,
        };
        Draft::of(&event).check(Origin::User)?;
        Ok(event)
    }
}

impl From<InvalidEvent> for Problem {
    fn from(error: InvalidEvent) -> Self {
        if error.field == Field::Content {
            return Self::new(Code::TooLarge, error.to_string());
        }
        Self::invalid(field_name(error.field), format_args!("it {}", error.cause))
    }
}

impl Shown {
    pub(crate) fn of(event: &EventData, first: Encoding) -> Self {
        Self::of_bytes(event.payload.as_slice(), is_marked_json(event), first)
    }

    pub(crate) fn of_bytes(bytes: &[u8], is_json: bool, first: Encoding) -> Self {
        let Some(text) = str::from_utf8(bytes).ok().filter(|text| first != Encoding::Base64 && is_text(text))
        else {
            return Self {
                encoding: Encoding::Base64,
                payload: None,
                payload_base64: Some(BASE64_STANDARD.encode(bytes)),
            };
        };
        let may_be_value = first == Encoding::Json && is_json && json::is_shallow(bytes);
        // A value that is a string stays text, so that publishing `payload` again gives the same bytes.
        let value = may_be_value.then(|| serde_json::from_str::<Raw>(text).ok()).flatten();
        let (encoding, payload) = match value.filter(|value| !value.get().starts_with('"')) {
            Some(value) => (Encoding::Json, value),
            None => (Encoding::Text, to_raw_value(text).expect("any string is JSON")),
        };
        Self { encoding, payload: Some(payload), payload_base64: None }
    }
}

impl Ids {
    /// With a key, the id of an event in a list is `KEY:INDEX`.
    pub(crate) fn of_list(idempotency_key: Option<String>) -> Self {
        Self { idempotency_key, ..Self::default() }
    }

    /// Returns the given id, or a new one.
    pub(crate) fn or_new(&mut self, given: Option<String>) -> Result<String, Problem> {
        let index = self.next_index;
        self.next_index += 1;
        if let Some(id) = given {
            return Ok(id);
        }
        if let Some(key) = &self.idempotency_key {
            return Ok(format!("{key}:{index}"));
        }
        let id = self
            .last_random
            .map_or_else(|| random().map(u128::from_be_bytes), |last| Ok(last.wrapping_add(1)))?;
        Ok(format!("{:032x}", self.last_random.insert(id)))
    }
}

/// Draws bytes from the operating system.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Problem> {
    let mut bytes = [0; N];
    let failed =
        |error| Problem::new(Code::Unavailable, format!("this node cannot draw random bytes: {error}"));
    getrandom::fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

/// Deserializes a field in which `null` is a value.
pub(crate) fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Raw>, D::Error> {
    Raw::deserialize(deserializer).map(Some)
}

/// Deserializes an id or a key. A number stands for its text as written, so nothing is rounded.
pub(crate) fn text_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let value = Raw::deserialize(deserializer)?;
    if value.get().starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return Ok(Some(value.get().to_owned()));
    }
    serde_json::from_str(value.get())
        .map_err(|_| D::Error::custom("it must be a string of Unicode or a number"))
}

/// Decodes `field` or its `_base64` twin. The flag is true for a JSON value other than a string.
pub(crate) fn payload_bytes(
    field: &str,
    value: Option<Raw>,
    base64: Option<String>,
) -> Result<(Vec<u8>, bool), Problem> {
    match (value, base64) {
        (Some(value), Some(_)) if value.get() != "null" => Err(Problem::invalid(
            field,
            format_args!("give either `{field}` or `{field}_base64`, and not both"),
        )),
        (_, Some(encoded)) => {
            let invalid =
                |why| Problem::invalid(&format!("{field}_base64"), format_args!("it is not base64: {why}"));
            Ok((BASE64_STANDARD.decode(encoded).map_err(invalid)?, false))
        }
        (Some(value), None) if value.get().starts_with('"') => {
            let text: String =
                serde_json::from_str(value.get()).map_err(|why| Problem::invalid(field, why))?;
            Ok((text.into_bytes(), false))
        }
        (Some(value), None) => Ok((Box::<str>::from(value).into_boxed_bytes().into_vec(), true)),
        (None, None) => Ok((Vec::new(), false)),
    }
}

/// JSON writes a control character in six bytes, so base64 is the form for a payload with many.
fn is_text(text: &str) -> bool {
    let controls = text.bytes().filter(|byte| *byte < b' ' && !byte.is_ascii_whitespace()).count();
    controls <= CONTROLS_FREE + text.len() / 8
}

fn is_marked_json(event: &EventData) -> bool {
    event.meta.iter().filter(|(key, _)| key.eq_ignore_ascii_case(CONTENT_TYPE)).any(|(_, value)| {
        let essence = value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        essence == JSON || essence.ends_with("+json")
    })
}

pub(crate) const CONTENT_TYPE: &str = "content-type";
pub(crate) const JSON: &str = "application/json";
const CONTROLS_FREE: usize = 64;

#[cfg(test)]
mod tests {
    use super::{Content, Encoding, Raw, Shown};

    fn read_back(payload: Option<&str>, base64: Option<&str>, first: Encoding) -> (Encoding, String) {
        let payload = payload.map(|text| serde_json::from_str::<Raw>(text).unwrap());
        let content = Content { payload, payload_base64: base64.map(str::to_owned), key: None, meta: None };
        let shown = Shown::of(&content.into_event("a".to_owned()).unwrap(), first);
        (shown.encoding, shown.payload.map(|raw| raw.get().to_owned()).or(shown.payload_base64).unwrap())
    }

    #[test]
    fn a_payload_reads_back_as_it_was_given() {
        for value in ["null", "12", "18446744073709551616", "1.10", r#"{"b": 1, "a": []}"#] {
            assert_eq!(read_back(Some(value), None, Encoding::Json), (Encoding::Json, value.to_owned()));
        }
        for string in [r#""""#, r#""12""#, r#""{}""#, r#""a\nü\u0000""#] {
            assert_eq!(read_back(Some(string), None, Encoding::Json), (Encoding::Text, string.to_owned()));
        }
        assert_eq!(read_back(None, Some("/wA="), Encoding::Json), (Encoding::Base64, "/wA=".to_owned()));
    }

    #[test]
    fn a_reader_may_ask_for_a_plainer_form_and_many_controls_force_one() {
        assert_eq!(read_back(Some("[1]"), None, Encoding::Text), (Encoding::Text, r#""[1]""#.to_owned()));
        assert_eq!(read_back(Some("[1]"), None, Encoding::Base64), (Encoding::Base64, "WzFd".to_owned()));
        assert_eq!(read_back(None, Some(&"A".repeat(400)), Encoding::Json).0, Encoding::Base64);
    }
}
