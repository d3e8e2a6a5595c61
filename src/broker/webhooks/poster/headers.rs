//! Encodes an event's topic, ids and meta as the HTTP headers of a webhook request; see
//! `docs/guides/webhooks.md`.
//!
//! Every name and value is printable ASCII, and percent-decoding restores the text exactly. Text
//! that survives a header and decodes to itself is sent as it is.

use std::collections::BTreeMap;

use chronon_db::events::EventData;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::value::RawValue;

use crate::trace_context;

/// The headers that describe an event.
#[derive(Clone, Debug)]
pub(super) struct EventHeaders(Vec<(String, String)>);

impl EventHeaders {
    /// Returns the headers, or the reason why no HTTP request can hold them.
    pub(super) fn of(topic: &str, event: &EventData) -> Result<Self, String> {
        if event.meta.len() > META_KEYS_MAX {
            let count = event.meta.len();
            return Err(format!(
                "the event has {count} meta keys, and a webhook carries {META_KEYS_MAX} at most"
            ));
        }
        let mut headers = vec![
            ("Chronon-Topic".to_owned(), value(topic)),
            ("Chronon-Message-Id".to_owned(), value(&event.name.message_id)),
        ];
        if !event.ordering_key.is_empty() {
            headers.push(("Chronon-Ordering-Key".to_owned(), value(&event.ordering_key)));
        }
        let traced = trace_context::headers(event).filter_map(|(name, text)| Some((name, verbatim(text)?)));
        headers.extend(traced.map(|(name, text)| (name.to_owned(), text.to_owned())));
        headers.extend(meta(&event.meta));
        if let Some(bytes) = headers.iter().map(|(name, _)| name.len()).find(|bytes| *bytes > NAME_BYTES_MAX)
        {
            return Err(format!(
                "a meta key needs a header name of {bytes} bytes; the limit is {NAME_BYTES_MAX}"
            ));
        }
        Ok(Self(headers))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns a prefix for the reason of a failure if common servers refuse so many headers, and
    /// else an empty one. Such a server often answers a bare 400, or closes the connection.
    pub(super) fn size_hint(&self) -> String {
        let count = self.0.len();
        let bytes: usize = self.iter().map(|(name, value)| name.len() + value.len() + ": \r\n".len()).sum();
        if count <= USUAL_HEADERS_MAX && bytes <= USUAL_BYTES_MAX {
            return String::new();
        }
        format!("the event needs {count} headers of {bytes} bytes, which may exceed the receiver's limit: ")
    }
}

/// Returns the id of a post, for `webhook-id` and `Idempotency-Key`. `place` ends in hex digits.
///
/// A name that is not valid in an id is encoded and follows `-` instead of `:`, so that it cannot
/// equal the id of an endpoint whose name looks encoded.
pub(super) fn webhook_id(place: &str, endpoint: &str) -> String {
    // Standard Webhooks separates the signed fields with dots.
    if is_printable(endpoint) && !endpoint.contains('.') && !endpoint.ends_with(' ') {
        format!("{place}:{endpoint}")
    } else {
        format!("{place}-{}", utf8_percent_encode(endpoint, IN_ID))
    }
}

/// Returns the meta value `content-type` if a header can hold it, and else the type that the payload shows.
pub(super) fn content_type(event: &EventData) -> &str {
    let named = event.meta.iter().filter(|(key, _)| key.eq_ignore_ascii_case("content-type"));
    named.filter_map(|(_, text)| verbatim(text)).next().unwrap_or_else(|| type_of(event.payload.as_slice()))
}

/// A number or a word may be JSON by chance, so only an object or an array counts.
fn type_of(payload: &[u8]) -> &'static str {
    let is_json = matches!(payload.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<&RawValue>(payload).is_ok();
    if is_json { "application/json" } else { BYTES }
}

/// Returns a header for each key, and one that restores the capitals, which header names lose.
fn meta(meta: &[(String, String)]) -> Vec<(String, String)> {
    let mut spellings: BTreeMap<String, usize> = BTreeMap::new();
    for (key, _) in meta {
        *spellings.entry(key.to_ascii_lowercase()).or_default() += 1;
    }
    let mut headers = Vec::new();
    let mut capitalized = Vec::new();
    for (key, text) in meta {
        let is_plain = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let lower = key.to_ascii_lowercase();
        let name = if is_plain && spellings[&lower] == 1 {
            if *key != lower {
                capitalized.push(key.as_str());
            }
            key.clone()
        } else {
            key.bytes().map(name_byte).collect()
        };
        headers.push((format!("Chronon-Meta-{name}"), value(text)));
    }
    if !capitalized.is_empty() {
        headers.push(("Chronon-Key-Case".to_owned(), capitalized.join(",")));
    }
    headers
}

/// Encodes capitals too, so that the name survives a change of case.
fn name_byte(byte: u8) -> String {
    match byte {
        b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    }
}

fn value(text: &str) -> String {
    let decodes_to_itself = percent_decode_str(text).eq(text.bytes());
    if is_printable(text) && text.trim_matches(' ') == text && decodes_to_itself {
        text.to_owned()
    } else {
        utf8_percent_encode(text, IN_VALUE).to_string()
    }
}

/// Returns the text for a standard header, which no receiver would decode.
fn verbatim(text: &str) -> Option<&str> {
    Some(text.trim_ascii()).filter(|text| !text.is_empty() && is_printable(text))
}

fn is_printable(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// The content type of a body of unknown format.
const BYTES: &str = "application/octet-stream";
/// Includes `+`, which form decoders would turn into a space.
const IN_VALUE: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'+');
const IN_ID: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
/// Limits of the HTTP library: a request holds 24,576 headers, with names of 65,535 bytes.
const META_KEYS_MAX: usize = 24_000;
const NAME_BYTES_MAX: usize = 65_535;
/// Common servers take 100 headers and 8 KiB; the headers that every post has need some of that.
const USUAL_HEADERS_MAX: usize = 85;
const USUAL_BYTES_MAX: usize = 7 << 10;

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use chronon_core::types::{Blob, Prng};
    use chronon_db::events::{Due, EventData, EventName};
    use http::{HeaderMap, HeaderName, HeaderValue};
    use percent_encoding::percent_decode_str;

    use super::{BYTES, EventHeaders, META_KEYS_MAX, content_type, webhook_id};

    fn event<T: Into<String>>(id: &str, meta: impl IntoIterator<Item = (T, T)>) -> EventData {
        EventData {
            name: EventName { partition_key: String::new(), message_id: id.to_owned() },
            ordering_key: id.to_owned(),
            due: Due::In(0),
            expires: None,
            payload: Blob::from(vec![1]),
            meta: meta.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            allow_duplicate: false,
            fields: None,
        }
    }

    /// The headers as a receiver sees them: names in lower case, values trimmed.
    fn received(topic: &str, event: &EventData) -> BTreeMap<String, String> {
        let mut map = HeaderMap::new();
        for (name, value) in EventHeaders::of(topic, event).unwrap().iter() {
            let name = HeaderName::try_from(name).unwrap();
            let value = HeaderValue::try_from(value).unwrap();
            assert!(map.insert(&name, value).is_none(), "{name} comes twice");
        }
        map.iter()
            .map(|(name, value)| (name.to_string(), value.to_str().unwrap().trim().to_owned()))
            .collect()
    }

    fn decoded(text: &str) -> String {
        percent_decode_str(text).decode_utf8().unwrap().into_owned()
    }

    fn text(random: &mut Prng) -> String {
        const PIECES: [&str; 16] =
            ["a", "A", "4", "1", "%", "%41", "%2E", " ", "\t", "\n", "\0", "ö", "😀", ".", ",", ":"];
        (0..random.below(4)).map(|_| PIECES[usize::try_from(random.below(16)).unwrap()]).collect()
    }

    #[test]
    fn a_receiver_restores_every_text_exactly() {
        let mut random = Prng::from_key([7; 32]);
        for _ in 0..2000 {
            let topic = text(&mut random);
            let id = text(&mut random) + "x";
            let meta: BTreeMap<_, _> = (0..6).map(|_| (text(&mut random), text(&mut random))).collect();
            let got = received(&topic, &event(&id, meta.clone()));
            assert_eq!(decoded(&got["chronon-topic"]), topic);
            assert_eq!(decoded(&got["chronon-message-id"]), id);
            assert_eq!(decoded(&got["chronon-ordering-key"]), id);
            let cased = got.get("chronon-key-case").map_or("", String::as_str);
            let entry = |(name, value): (&String, &String)| {
                let name = name.strip_prefix("chronon-meta-")?;
                let key = cased.split(',').find(|key| key.eq_ignore_ascii_case(name)).unwrap_or(name);
                Some((decoded(key), decoded(value)))
            };
            assert_eq!(got.iter().filter_map(entry).collect::<BTreeMap<_, _>>(), meta, "{got:?}");
        }
    }

    #[test]
    fn plain_text_is_sent_as_it_is() {
        let meta = [("OrderId", "a b+c"), ("rate", "100% sure"), ("x_y.z", r#"{"a": "\n"}"#)];
        let got = received("my topic", &event("id/1", meta));
        assert_eq!((&*got["chronon-topic"], &*got["chronon-message-id"]), ("my topic", "id/1"));
        for (key, value) in meta {
            assert_eq!(got[&format!("chronon-meta-{}", key.to_lowercase())], value);
        }
    }

    #[test]
    fn standard_headers_are_passed_on_unchanged_or_left_to_the_meta_headers() {
        let good = event("a", [("Content-Type", " text/plain; x=%41\n"), ("tracestate", "a=%41")]);
        assert_eq!(content_type(&good), "text/plain; x=%41");
        assert_eq!(received("t", &good)["tracestate"], "a=%41");
        for bad in ["", "text/\r\nplain", "tëxt/plain"] {
            let event = event("a", [("content-type", bad), ("traceparent", bad)]);
            let got = received("t", &event);
            assert_eq!((content_type(&event), got.get("traceparent")), (BYTES, None));
            assert_eq!(decoded(&got["chronon-meta-content-type"]), bad);
        }
    }

    #[test]
    fn a_payload_without_a_type_is_json_only_if_it_is_a_whole_object_or_array() {
        for json in [r#" {"user": 7} "#, "[]"] {
            assert_eq!(super::type_of(json.as_bytes()), "application/json");
        }
        for other in [&b""[..], b"7", b"true", b"{user}", b"{} {}", b"[\"\xff\"]"] {
            assert_eq!(super::type_of(other), BYTES);
        }
    }

    #[test]
    fn meta_that_is_too_large_is_named_as_the_cause() {
        let keys = |count| event("a", (0..count).map(|key: usize| (format!("{key:x}"), String::new())));
        assert_eq!(received("t", &keys(META_KEYS_MAX)).len(), META_KEYS_MAX + 3);
        assert!(EventHeaders::of("t", &keys(META_KEYS_MAX + 1)).unwrap_err().contains("24001 meta keys"));
        let long = event("a", [("ö".repeat(20_000), String::new())]);
        assert!(EventHeaders::of("t", &long).unwrap_err().contains("header name"));
        let explained = |count| EventHeaders::of("t", &keys(count)).unwrap().size_hint() + "400";
        assert_eq!(explained(3), "400");
        assert!(explained(200).contains("203 headers"));
    }

    #[test]
    fn ids_are_valid_and_distinct_whatever_the_name_and_valid_ones_stay() {
        for name in ["billing", "my shop", "a%2Eb", "a:b"] {
            assert_eq!(webhook_id("1000:7:ff", name), format!("1000:7:ff:{name}"));
        }
        let mut random = Prng::from_key([8; 32]);
        let names: BTreeSet<String> = (0..5000).map(|_| text(&mut random)).collect();
        let ids: BTreeSet<String> = names.iter().map(|name| webhook_id("1000:7:ff", name)).collect();
        assert_eq!(ids.len(), names.len());
        for id in ids {
            assert!(super::is_printable(&id) && !id.contains('.') && id.trim() == id, "{id:?}");
        }
    }
}
