//! The format of a datagram and of its reply.
//!
//! ```text
//! TOPIC [NAME=VALUE]...\n
//! PAYLOAD
//! ```
//!
//! The topic, names and values are percent-encoded. The payload is all bytes after the first line.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use chronon_core::types::{Blob, Hash};
use chronon_db::events::{Due, EventData, EventName, Expires};
use chronon_text::{Span, Time, TimeZone};
use percent_encoding::percent_decode_str;

use crate::shared::timestamps::unix_ms;
use chronon_broker::api::Credential;
use chronon_broker::validate::{Draft, Origin};
use chronon_server::metrics::DatagramDrop;

#[derive(Debug)]
pub(super) struct Datagram {
    pub topic: String,
    pub event: EventData,
    pub credential: Credential,
    /// Present if the sender wants a reply.
    pub tag: Option<Tag>,
}

/// The value of `reply`, as the sender wrote it.
#[derive(Debug)]
pub(super) struct Tag(String);

impl Datagram {
    /// Parses a datagram. An event without an id gets `new_id`.
    pub(super) fn parse(bytes: &[u8], new_id: u128, now: SystemTime) -> Result<Self, DatagramDrop> {
        if bytes.len() > DATAGRAM_BYTES_MAX {
            return Err(DatagramDrop::TooLarge);
        }
        let datagram = Self::read(bytes, new_id, now).ok_or(DatagramDrop::Malformed)?;
        if let Err(error) = Draft::of(&datagram.event).check(Origin::User) {
            tracing::debug!(%error, "a datagram has an invalid event");
            return Err(DatagramDrop::Malformed);
        }
        Ok(datagram)
    }

    fn read(bytes: &[u8], new_id: u128, now: SystemTime) -> Option<Self> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let mut words = str::from_utf8(parts.next()?).ok()?.split_ascii_whitespace();
        let topic = decode(words.next()?)?;
        let mut fields = BTreeMap::new();
        for word in words {
            let (name, value) = word.split_once('=')?;
            if fields.len() == FIELDS_MAX || fields.insert(decode(name)?, value).is_some() {
                return None;
            }
        }
        let tag = fields.remove("reply").map(|tag| Tag(tag.to_owned()));
        let mut fields: BTreeMap<String, String> =
            fields.into_iter().map(|(name, value)| Some((name, decode(value)?))).collect::<Option<_>>()?;
        let token = fields.remove("token");
        let credential =
            token.map_or(Credential::None, |token| Credential::Token(Hash::of(token.as_bytes())));
        let message_id = fields.remove("id").unwrap_or_else(|| format!("{new_id:032x}"));
        let ordering_key = fields.remove("key").unwrap_or_default();
        let partition_key = fields.get("meta.partition_key").cloned().unwrap_or_default();
        let due = match (fields.remove("in"), fields.remove("at")) {
            (Some(_), Some(_)) => return None,
            (Some(span), None) => {
                Due::In(millis(span.parse::<Span>().ok()?.length_from(now, &TimeZone::UTC).ok()?)?)
            }
            (None, Some(time)) => Due::At(unix_ms(time.parse::<Time>().ok()?.resolve_due(None).ok()?)),
            (None, None) => Due::In(0),
        };
        let expires = match fields.remove("ttl") {
            Some(span) => {
                Some(Expires::After(millis(span.parse::<Span>().ok()?.fixed()?).filter(|ms| *ms > 0)?))
            }
            None => None,
        };
        let meta =
            fields.into_iter().map(|(name, value)| Some((name.strip_prefix("meta.")?.to_owned(), value)));
        let meta = meta.collect::<Option<_>>()?;
        let name = EventName { partition_key, message_id };
        let payload = Blob::from(parts.next().unwrap_or_default().to_vec());
        let event = EventData {
            name,
            ordering_key,
            due,
            expires,
            payload,
            meta,
            allow_duplicate: false,
            fields: None,
        };
        Some(Self { topic, event, credential, tag })
    }
}

impl Tag {
    /// Returns the reply. It adds at most 5 bytes to the tag, and a datagram at least the 8 of
    /// `t reply=`, so the listener cannot amplify traffic.
    pub(super) fn reply(&self, is_duplicate: bool) -> String {
        format!("{} {}\n", if is_duplicate { "dup" } else { "ok" }, self.0)
    }
}

fn decode(text: &str) -> Option<String> {
    Some(percent_decode_str(text).decode_utf8().ok()?.into_owned())
}

fn millis(span: Duration) -> Option<u64> {
    i64::try_from(span.as_millis()).ok().map(i64::unsigned_abs)
}

pub(super) const DATAGRAM_BYTES_MAX: usize = 8 << 10;
const FIELDS_MAX: usize = 32;
