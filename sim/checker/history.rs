//! Histories of invocations and responses in real-time order, and their JSON Lines parser.
//!
//! ```text
//! {"process":3,"type":"invoke","f":"cas","key":"r","value":[1,4]}
//! {"process":3,"type":"ok","f":"cas","key":"r","value":[1,4]}
//! ```

use std::collections::BTreeMap;

use super::json::{JsonError, Members, parse_object};
use super::value::Value;

/// The type of a history event.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EventKind {
    /// The operation was invoked.
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// One event of a history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Event {
    /// The client process.
    pub process: u64,
    /// The type of the event.
    pub kind: EventKind,
    /// The name of the operation in the model.
    pub f: String,
    /// The object, or [`Value::Null`] if there is only one.
    pub key: Value,
    /// The argument of an invocation, or the result of a response.
    pub value: Value,
    /// An optional timestamp. The order of the events is authoritative, and timestamps must agree
    /// with it.
    pub time: Option<u64>,
    /// The optional event index of a Jepsen history, which must also agree with that order.
    pub index: Option<u64>,
    /// The reason for a failure.
    pub error: Option<String>,
}

/// The outcome of an operation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum End {
    /// The operation took effect before its response.
    Ok {
        /// The position of the response among the events.
        at: u64,
        /// The result.
        value: Value,
    },
    /// The operation reported that it did not take effect.
    Fail {
        /// The position of the response among the events.
        at: u64,
        /// The reason, if given.
        error: Option<String>,
    },
    /// The operation may take effect at any time after its invocation, or never.
    Unknown,
}

/// An invocation paired with its outcome.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Operation {
    /// The client process.
    pub process: u64,
    /// The name of the operation in the model.
    pub f: String,
    /// The object.
    pub key: Value,
    /// The arguments.
    pub value: Value,
    /// The position of the invocation among the events.
    pub invoked: u64,
    /// The outcome.
    pub end: End,
}

/// An event that cannot follow the events before it.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum HistoryError {
    /// A process invoked an operation before its previous one ended.
    #[error(
        "process {process} invokes `{f}` while its `{open}` is in progress; a process can have only one operation at a time"
    )]
    Busy {
        /// The process.
        process: u64,
        /// The new operation.
        f: String,
        /// The operation in progress.
        open: String,
    },
    /// A response has no matching invocation.
    #[error("process {process} completes `{f}` without invoking it; an invoke event must come first")]
    NotOpen {
        /// The process.
        process: u64,
        /// The operation that the response names.
        f: String,
    },
}

/// A history, built event by event.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct History {
    operations: Vec<Operation>,
    open: BTreeMap<u64, usize>,
    events: u64,
    /// The source position of each event. Empty unless the history was parsed from text.
    spots: Vec<Spot>,
}

/// The position of an event in the source text.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Spot {
    /// Its line, counted from 1.
    pub line: usize,
    /// The column of the value of `f`, in characters from 1.
    pub f: usize,
    /// The column of the value of `value`, or 1 if that member is missing.
    pub value: usize,
}

impl History {
    /// Returns the operations in invocation order.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Returns the source position of event number `place`, if the history was parsed from text.
    pub fn spot(&self, place: u64) -> Option<Spot> {
        self.spots.get(place as usize).copied()
    }

    /// Appends an event.
    ///
    /// # Errors
    /// [`HistoryError`] if the event cannot follow the earlier ones. The history is then unchanged.
    pub fn push(&mut self, event: Event) -> Result<(), HistoryError> {
        let Event { process, kind, f, key, value, error, .. } = event;
        let open = self.open.get(&process).copied();
        let end = match kind {
            EventKind::Invoke => {
                if let Some(open) = open {
                    return Err(HistoryError::Busy { process, f, open: self.operations[open].f.clone() });
                }
                self.open.insert(process, self.operations.len());
                self.operations.push(Operation {
                    process,
                    f,
                    key,
                    value,
                    invoked: self.events,
                    end: End::Unknown,
                });
                self.events += 1;
                return Ok(());
            }
            EventKind::Ok => End::Ok { at: self.events, value },
            EventKind::Fail => End::Fail { at: self.events, error },
            EventKind::Info => End::Unknown,
        };
        match open {
            Some(open) if self.operations[open].f == f => self.operations[open].end = end,
            _ => return Err(HistoryError::NotOpen { process, f }),
        }
        self.open.remove(&process);
        self.events += 1;
        Ok(())
    }

    /// Records that `process` invokes `f` on `key`.
    ///
    /// # Errors
    /// If the process has an operation in progress.
    pub fn invoke(&mut self, process: u64, f: &str, key: Value, value: Value) -> Result<(), HistoryError> {
        let f = f.to_owned();
        self.push(Event {
            process,
            kind: EventKind::Invoke,
            f,
            key,
            value,
            time: None,
            index: None,
            error: None,
        })
    }

    /// Records the outcome of the current operation of `process`.
    ///
    /// # Errors
    /// If the process has no operation in progress.
    pub fn complete(&mut self, process: u64, kind: EventKind, value: Value) -> Result<(), HistoryError> {
        let f = self.open.get(&process).map(|open| self.operations[*open].f.clone()).unwrap_or_default();
        self.push(Event { process, kind, f, key: Value::Null, value, time: None, index: None, error: None })
    }

    /// Records that the current operation of `process` failed with `error`.
    ///
    /// # Errors
    /// If the process has no operation in progress.
    pub fn refuse(&mut self, process: u64, error: &str) -> Result<(), HistoryError> {
        let f = self.open.get(&process).map(|open| self.operations[*open].f.clone()).unwrap_or_default();
        let (key, value, error) = (Value::Null, Value::Null, Some(error.to_owned()));
        self.push(Event { process, kind: EventKind::Fail, f, key, value, time: None, index: None, error })
    }

    /// Parses JSON Lines. Skips empty lines and those of Jepsen's nemesis, which describe faults.
    ///
    /// # Errors
    /// [`ReadError`] with the line and column.
    pub fn read(text: &str) -> Result<Self, ReadError> {
        let mut history = Self::default();
        let mut order = Order::default();
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            let at = |error: JsonError| ReadError { line: index + 1, column: error.column, what: error.what };
            let members = parse_object(line).map_err(at)?;
            if members.get("process").is_some_and(|(_, process)| process.as_text() == Some("nemesis")) {
                continue;
            }
            let column = |name: &str| members.get(name).map_or(1, |(column, _)| *column);
            let spot = Spot { line: index + 1, f: column("f"), value: column("value") };
            let columns = [column("time"), column("index")];
            let event = event(members).map_err(at)?;
            order.follow(index + 1, &event, columns).map_err(at)?;
            let told =
                |error: HistoryError| ReadError { line: index + 1, column: 1, what: error.to_string() };
            history.push(event).map_err(told)?;
            history.spots.push(spot);
        }
        Ok(history)
    }
}

/// The latest `time` and `index`, each with its line. Events out of order would give a wrong
/// verdict.
#[derive(Default)]
struct Order {
    time: Option<(u64, usize)>,
    index: Option<(u64, usize)>,
}

impl Order {
    /// Checks that the event's `time` and `index` do not decrease. `columns` are their positions.
    fn follow(&mut self, line: usize, event: &Event, columns: [usize; 2]) -> Result<(), JsonError> {
        let told = [("time", event.time, &mut self.time), ("index", event.index, &mut self.index)];
        for ((name, found, latest), column) in told.into_iter().zip(columns) {
            let Some(found) = found else { continue };
            if let Some((before, other)) = latest.filter(|(before, _)| found < *before) {
                let what = format!(
                    "`{name}` is {found}, and line {other} has {before}; events must be in real-time order"
                );
                return Err(JsonError { column, what });
            }
            *latest = Some((found, line));
        }
        Ok(())
    }
}

/// An error in the text of a history, with its position.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("line {line}, column {column}: {what}")]
pub struct ReadError {
    /// Line, counted from 1.
    pub line: usize,
    /// Column, counted from 1 in characters.
    pub column: usize,
    /// Description of the error.
    pub what: String,
}

/// Converts the members of a JSON object into an event.
fn event(mut members: Members) -> Result<Event, JsonError> {
    for (name, (column, _)) in &members {
        if !MEMBERS.contains(&name.as_str()) {
            let what = format!("unknown member `{name}`; expected one of {}", MEMBERS.join(", "));
            return Err(JsonError { column: *column, what });
        }
    }
    let mut take = |name: &str| members.remove(name);
    let event = Event {
        process: number("process", take("process"))?.ok_or_else(|| missing("process"))?,
        kind: kind(take("type").ok_or_else(|| missing("type"))?)?,
        f: text("f", take("f"))?.ok_or_else(|| missing("f"))?,
        key: take("key").map(|(_, value)| value).unwrap_or_default(),
        value: take("value").map(|(_, value)| value).unwrap_or_default(),
        time: number("time", take("time"))?,
        index: number("index", take("index"))?,
        error: text("error", take("error"))?,
    };
    Ok(event)
}

fn missing(name: &str) -> JsonError {
    JsonError { column: 1, what: format!("the member `{name}` is missing") }
}

fn kind((column, value): (usize, Value)) -> Result<EventKind, JsonError> {
    match value.as_text() {
        Some("invoke") => Ok(EventKind::Invoke),
        Some("ok") => Ok(EventKind::Ok),
        Some("fail") => Ok(EventKind::Fail),
        Some("info") => Ok(EventKind::Info),
        _ => Err(JsonError {
            column,
            what: format!("`type` is {value}; expected one of invoke, ok, fail, info"),
        }),
    }
}

fn number(name: &str, member: Option<(usize, Value)>) -> Result<Option<u64>, JsonError> {
    let Some((column, value)) = member else { return Ok(None) };
    match value {
        Value::Null => Ok(None),
        value => value.as_u64().map(Some).ok_or_else(|| JsonError {
            column,
            what: format!("`{name}` is {value}; expected a non-negative integer"),
        }),
    }
}

fn text(name: &str, member: Option<(usize, Value)>) -> Result<Option<String>, JsonError> {
    let Some((column, value)) = member else { return Ok(None) };
    match value {
        Value::Null => Ok(None),
        Value::Text(text) => Ok(Some(text)),
        value => Err(JsonError { column, what: format!("`{name}` is {value}; expected a string") }),
    }
}

const MEMBERS: [&str; 8] = ["process", "type", "f", "key", "value", "time", "index", "error"];

#[cfg(test)]
mod tests {
    use super::{End, History};
    use crate::checker::value::Value;

    #[test]
    fn operations_are_put_together_from_their_events() {
        let text = r#"
{"process":1,"type":"invoke","f":"read","key":"r"}
{"process":2,"type":"invoke","f":"write","key":"r","value":4,"time":17}

{"process":1,"type":"ok","f":"read","key":"r","value":4}
{"process":2,"type":"info","f":"write","key":"r","value":4}
{"process":"nemesis","type":"info","f":"start","value":"cuts n1 off"}
{"process":3,"type":"invoke","f":"cas","key":"r","value":[1,2]}
{"process":3,"type":"fail","f":"cas","key":"r","value":[1,2],"error":"mismatch"}
"#;
        let history = History::read(text).expect("a history");
        let ends: Vec<&End> = history.operations().iter().map(|operation| &operation.end).collect();
        let fail = End::Fail { at: 5, error: Some("mismatch".to_owned()) };
        assert_eq!(ends, [&End::Ok { at: 2, value: Value::Int(4) }, &End::Unknown, &fail]);
    }

    #[test]
    fn an_invalid_history_is_reported_with_line_and_column() {
        let cases = [
            ("{\"process\":1,\"type\":\"invoke\"}", "line 1, column 1: the member `f` is missing"),
            ("\n{\"process\":-1}", "line 2, column 12: `process` is -1; expected a non-negative integer"),
            (
                "{\"process\":1,\"type\":\"maybe\",\"f\":\"read\"}",
                "line 1, column 21: `type` is \"maybe\"; expected one of invoke, ok, fail, info",
            ),
            (
                "{\"proces\":1}",
                "line 1, column 11: unknown member `proces`; expected one of process, type, f, key, value, time, index, error",
            ),
            (
                "{\"process\":1,\"type\":\"ok\",\"f\":\"read\"}",
                "line 1, column 1: process 1 completes `read` without invoking it; an invoke event must come first",
            ),
        ];
        let line = |kind, rest| format!("{{\"process\":1,\"type\":\"{kind}\",\"f\":\"read\",{rest}}}\n");
        let backwards = line("invoke", "\"time\":7,\"index\":0") + &line("ok", "\"time\":6,\"index\":1");
        let told = "line 2, column 44: `time` is 6, and line 1 has 7; events must be in real-time order";
        assert_eq!(History::read(&backwards).expect_err("backwards").to_string(), told);
        for (text, told) in cases {
            assert_eq!(History::read(text).expect_err(text).to_string(), told);
        }
        let twice = "{\"process\":1,\"type\":\"invoke\",\"f\":\"read\"}\n".repeat(2);
        let told = "line 2, column 1: process 1 invokes `read` while its `read` is in progress; a process can have only one operation at a time";
        assert_eq!(History::read(&twice).expect_err("busy").to_string(), told);
    }
}
