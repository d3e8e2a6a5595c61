//! Propagates W3C Trace Context (level 1), which an event carries as `traceparent` in its meta.
//! Events of a sampled trace are logged with its ids, and webhooks receive the context as headers.

use chronon_core::codec::wire::EncodeDerive as Encode;
use chronon_db::events::{EventData, EventRef};

/// An event of a sampled trace.
#[derive(Clone, Debug, Eq, PartialEq, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Traced {
    pub trace_id: String,
    /// The span that the event was published in.
    pub parent_id: String,
    pub message_id: String,
    /// The `tracestate`, which may be empty.
    pub state: String,
}

impl Traced {
    /// Returns `None` if the event has no trace context or the trace is not sampled.
    pub(crate) fn of(event: &EventRef<'_>) -> Option<Self> {
        let parent = event.meta.iter().find(|(key, _)| *key == TRACEPARENT)?;
        let (trace_id, parent_id) = sampled(parent.1)?;
        let message_id = event.message_id.to_owned();
        let state = event.meta.iter().find(|(key, _)| *key == TRACESTATE);
        let state = state.map_or("", |(_, state)| bounded_state(state)).to_owned();
        Some(Self { trace_id: trace_id.to_owned(), parent_id: parent_id.to_owned(), message_id, state })
    }
}

/// Returns the headers that propagate an event's trace context, sampled or not.
pub(crate) fn headers(event: &EventData) -> impl Iterator<Item = (&'static str, &str)> {
    let handed_on = |name| event.meta.iter().find(move |(key, _)| key == name);
    [TRACEPARENT, TRACESTATE].into_iter().filter_map(move |name| Some((name, handed_on(name)?.1.as_str())))
}

/// Returns true if `text` is a well-formed `traceparent`, sampled or not.
pub fn is_parent(text: &str) -> bool {
    text.len() <= HEADER_BYTES_MAX && parse_parent(text).is_some()
}

/// Drops entries from the end of a `tracestate` until it fits the limit.
pub fn bounded_state(mut state: &str) -> &str {
    while state.len() > HEADER_BYTES_MAX {
        state = state.rsplit_once(',').map_or("", |(kept, _)| kept);
    }
    state
}

/// Returns the trace id and parent id of a `traceparent`, unless it is malformed or not sampled.
fn sampled(text: &str) -> Option<(&str, &str)> {
    let (trace_id, parent_id, flags) = parse_parent(text)?;
    (flags & SAMPLED != 0).then_some((trace_id, parent_id))
}

/// Returns the trace id, the parent id and the flags.
fn parse_parent(text: &str) -> Option<(&str, &str, u8)> {
    let mut fields = text.split('-');
    let mut field = |length: usize| {
        let is_lower_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        fields.next().filter(|field| field.len() == length && field.bytes().all(is_lower_hex))
    };
    let version = field(2)?;
    let trace_id = field(32)?;
    let parent_id = field(16)?;
    let flags = field(2)?;
    let is_nothing = |id: &str| id.bytes().all(|byte| byte == b'0');
    // Future versions may add fields after the flags.
    let is_well_formed = version != "ff" && (version != "00" || fields.next().is_none());
    let flags = u8::from_str_radix(flags, 16).ok()?;
    let counts = is_well_formed && !is_nothing(trace_id) && !is_nothing(parent_id);
    counts.then_some((trace_id, parent_id, flags))
}

pub const TRACEPARENT: &str = "traceparent";
pub const TRACESTATE: &str = "tracestate";
/// The length of a `tracestate` that W3C Trace Context asks every system to pass on.
const HEADER_BYTES_MAX: usize = 512;
/// The `sampled` bit of the trace flags.
const SAMPLED: u8 = 1;

#[cfg(test)]
mod tests {
    use super::sampled;

    #[test]
    fn only_a_sampled_context_is_recognized_as_sampled() {
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        let parent = "00f067aa0ba902b7";
        let with = |version: &str, rest: &str| format!("{version}-{trace}-{parent}-{rest}");
        for text in [with("00", "01"), with("00", "03"), with("01", "01"), with("cc", "01-what-comes-later")]
        {
            assert_eq!(sampled(&text), Some((trace, parent)), "{text}");
        }
        let zeros = "0".repeat(32);
        let malformed = [
            with("00", "00"),
            with("00", "02"),
            with("ff", "01"),
            with("00", "01-more"),
            with("00", "1"),
            with("0", "01"),
            with("00", "0g"),
            with("00", "01").to_uppercase(),
            format!("00-{zeros}-{parent}-01"),
            format!("00-{trace}-{}-01", &zeros[..16]),
            format!("00-{trace}-{parent}"),
            String::new(),
        ];
        for text in malformed {
            assert_eq!(sampled(&text), None, "{text}");
        }
    }
}
