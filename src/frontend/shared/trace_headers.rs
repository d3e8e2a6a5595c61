//! Copies the W3C Trace Context of a request's headers into the events that it publishes.
//!
//! Libraries add these headers unasked. A context that is malformed, or for which an event has no room,
//! is therefore left out, and the event is still accepted.

use std::ops::Deref;

use axum::http::HeaderMap;
use chronon_broker::api::{TRANSACT_BYTES_MAX, Transact};
use chronon_broker::trace_context::{TRACEPARENT, TRACESTATE, bounded_state, is_parent};
use chronon_broker::validate::Draft;
use chronon_db::events::{EventData, META_BYTES_MAX};
use chronon_wire::limits::CONTENT_BYTES_MAX;

/// The trace context of a request, as meta entries. It is empty if the request has none.
#[derive(Debug, Default)]
pub(crate) struct TraceHeaders(Vec<(String, String)>);

impl TraceHeaders {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let values = |name: &str| -> Vec<&str> {
            headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect()
        };
        let mut entries = match values(TRACEPARENT)[..] {
            [parent] if is_parent(parent) => vec![(TRACEPARENT.to_owned(), parent.to_owned())],
            _ => return Self::default(),
        };
        let state = bounded_state(&values(TRACESTATE).join(",")).to_owned();
        if !state.is_empty() {
            entries.push((TRACESTATE.to_owned(), state));
        }
        Self(entries)
    }

    pub(crate) fn entries(&self) -> &[(String, String)] {
        &self.0
    }

    /// Adds the context to an event that has none of its own.
    pub(crate) fn add_to(&self, event: &mut EventData) {
        if self.applies_to(&Draft::of(event)) {
            event.meta.extend_from_slice(&self.0);
            event.meta.sort();
        }
    }

    /// Returns true if there is a context, and the event has room for it and none of its own.
    pub(crate) fn applies_to<Text: Deref<Target = str>>(&self, event: &Draft<'_, Text>) -> bool {
        if self.0.is_empty() || event.meta.iter().any(|(key, _)| matches!(&**key, TRACEPARENT | TRACESTATE)) {
            return false;
        }
        let has_meta_room = text_bytes(event.meta) + text_bytes(&self.0) <= META_BYTES_MAX as usize;
        has_meta_room && event.content_bytes() + self.encoded_bytes() <= CONTENT_BYTES_MAX
    }

    /// Like [`Self::add_to`], for an event with its topic.
    pub(crate) fn added(&self, (topic, mut event): (String, EventData)) -> (String, EventData) {
        self.add_to(&mut event);
        (topic, event)
    }

    pub(crate) fn add_to_transaction(&self, work: &mut Transact) {
        if work.bytes() + work.events.len() * self.encoded_bytes() <= TRANSACT_BYTES_MAX {
            for (_, event) in &mut work.events {
                self.add_to(event);
            }
        }
    }

    fn encoded_bytes(&self) -> usize {
        text_bytes(&self.0) + self.0.len() * ENTRY_OVERHEAD_BYTES
    }
}

fn text_bytes<Text: Deref<Target = str>>(meta: &[(Text, Text)]) -> usize {
    meta.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// The most that any limit counts for a meta entry beside its text.
const ENTRY_OVERHEAD_BYTES: usize = 16;
