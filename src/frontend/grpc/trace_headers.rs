//! Copies the W3C Trace Context of a request's headers into the events that it publishes.
//!
//! Libraries add these headers unasked. A context that is malformed, or for which an event has no room,
//! is therefore left out, and the event is still accepted.

use axum::http::HeaderMap;
use chronon_broker::trace_context::{TRACEPARENT, TRACESTATE, bounded_state, is_parent};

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
}
