//! Recognizes and splits the `[key, value]` pairs of Jepsen's independent keys and of Maelstrom.
//!
//! A list of two items may also be a plain value. The invocations decide: a plain read has no
//! argument, so `read [3 nil]` names a key.

use super::events::{Placed, observes, takes_no_argument};
use super::record::excerpt;
use crate::checker::history::{EventKind, ReadError};
use crate::checker::value::Value;

/// The meaning of the `value` members of a file.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(crate) enum Values {
    /// Decide by the invocations, and refuse an ambiguous file
    Auto,
    /// Each value is a [key, value] pair
    Pairs,
    /// Each value stands for itself
    Plain,
}

/// Moves the keys out of the values, if these are pairs. Returns true if they are.
pub(super) fn split(events: &mut [Placed], model: &str, values: Values) -> Result<bool, ReadError> {
    let reason = match values {
        Values::Plain => return Ok(false),
        Values::Pairs => "--values pairs is given".to_owned(),
        Values::Auto => match proof(events, model)? {
            Some(line) => format!("line {line} has one (--values plain turns pairs off)"),
            None => return Ok(false),
        },
    };
    for placed in events {
        let event = &mut placed.event;
        if event.key != Value::Null {
            let what = "this event has a `key`, so its value cannot be a [key, value] pair".to_owned();
            return Err(placed.wrong_value(what));
        }
        if let Value::List(items) = &mut event.value
            && let [key, value] = &mut items[..]
        {
            (event.key, event.value) = (std::mem::take(key), std::mem::take(value));
        } else if event.kind == EventKind::Invoke || event.kind == EventKind::Ok && observes(&event.f) {
            let what = format!(
                "`value` is {}; expected a [key, value] pair, because {reason}",
                excerpt(&event.value)
            );
            return Err(placed.wrong_value(what));
        }
    }
    Ok(true)
}

/// Returns the line of an event that shows that the values are pairs, or `None` if they are plain.
fn proof(events: &[Placed], model: &str) -> Result<Option<usize>, ReadError> {
    if events.iter().any(|placed| placed.event.key != Value::Null) {
        return Ok(None);
    }
    let invocations = || events.iter().filter(|placed| placed.event.kind == EventKind::Invoke);
    if model == "list-append" {
        // A transaction of two micro-operations is also a list of two, but it starts with a list.
        let has_key =
            |placed: &&Placed| matches!(pair(placed), Some([Value::Int(_) | Value::Text(_), Value::List(_)]));
        return Ok(invocations().find(has_key).map(|placed| placed.spot.line));
    }
    // The read of a log may name its offset, as in `[3 nil]`.
    let names_key = |placed: &&Placed| {
        model != "log" && takes_no_argument(&placed.event.f) && matches!(pair(placed), Some([_, Value::Null]))
    };
    if let Some(read) = invocations().find(names_key) {
        return Ok(Some(read.spot.line));
    }
    let fits = |placed: &Placed| {
        pair(placed)
            .is_some_and(|[_, value]| placed.event.f != "cas" || matches!(value.as_list(), Some([_, _])))
    };
    if !invocations().all(fits) {
        return Ok(None);
    }
    let is_proof = |placed: &&Placed| match (model, pair(placed)) {
        // These models have no other use for a list of two.
        ("kv-append" | "bank" | "mutex" | "counter", _) => true,
        // The register would hold only lists, so no plain `cas` could expect a number or a string.
        ("cas-register", Some([Value::Int(_) | Value::Text(_), _])) => placed.event.f == "cas",
        _ => false,
    };
    if let Some(placed) = invocations().find(is_proof) {
        return Ok(Some(placed.spot.line));
    }
    // Without an observation, both readings have the same verdict.
    let observation = invocations().find(|placed| !matches!(placed.event.f.as_str(), "write" | "enqueue"));
    observation.map_or(Ok(None), |placed| {
        let what = "every value is a list of two, which may be a [key, value] pair or a plain value; pass \
                    --values pairs or --values plain";
        Err(placed.wrong_value(what.to_owned()))
    })
}

fn pair(placed: &Placed) -> Option<&[Value; 2]> {
    placed.event.value.as_list()?.try_into().ok()
}
