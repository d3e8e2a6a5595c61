//! Pairs each response with its invocation, and checks that the two describe one operation.

use std::collections::BTreeMap;

use super::events::Placed;
use super::record::excerpt;
use crate::checker::history::{Event, EventKind, History, Operation, ReadError};
use crate::checker::value::Value;

/// Builds the history. Also returns the first `ok` that reports another argument than was invoked.
pub(super) fn pair(
    events: Vec<Placed>,
    names: BTreeMap<u64, String>,
) -> Result<(History, Option<ReadError>), ReadError> {
    let mut history = History::with_names(names);
    let mut altered = None;
    for placed in events {
        let event = &placed.event;
        let process = placed.event.process;
        let at = |what| ReadError { line: placed.spot.line, column: placed.column, what };
        if let Some(open) = history.open_operation(process).filter(|_| event.kind != EventKind::Invoke) {
            let contrast = |found: String, invoked: String| {
                let line = history.spot(open.invoked).map_or(0, |spot| spot.line);
                let process = history.process_label(process);
                format!("process {process} completes {found}, but line {line} invoked {invoked}")
            };
            if event.f != open.f {
                return Err(at(contrast(
                    format!("`{}`", excerpt(&event.f)),
                    format!("`{}`", excerpt(&open.f)),
                )));
            }
            if event.key != Value::Null && event.key != open.key {
                return Err(at(contrast(on_key(&event.f, &event.key), on_key(&open.f, &open.key))));
            }
            if altered.is_none() && alters_argument(event, open) {
                let [found, invoked] =
                    [&event.value, &open.value].map(|value| format!("{} {}", open.f, excerpt(value)));
                altered = Some(placed.wrong_value(contrast(found, invoked)));
            }
        }
        if let Err(error) = history.push_at(placed.event, placed.spot) {
            return Err(at(history.naming(process, &error)));
        }
    }
    Ok((history, altered))
}

fn on_key(f: &str, key: &Value) -> String {
    match key {
        Value::Null => format!("`{}` without a key", excerpt(f)),
        key => format!("`{}` on key {}", excerpt(f), excerpt(key)),
    }
}

/// Returns true if `response` has a value that looks like an argument, but is not the invoked one.
fn alters_argument(response: &Event, invocation: &Operation) -> bool {
    let found = &response.value;
    let invoked = &invocation.value;
    response.kind == EventKind::Ok
        && matches!(response.f.as_str(), "write" | "cas" | "put" | "enqueue" | "transfer")
        && found != invoked
        && (*invoked == Value::Null || std::mem::discriminant(found) == std::mem::discriminant(invoked))
}
