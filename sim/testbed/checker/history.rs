//! Histories of invocations and responses in real-time order.
//!
//! ```text
//! {"process":3,"type":"invoke","f":"cas","key":"r","value":[1,4]}
//! {"process":3,"type":"ok","f":"cas","key":"r","value":[1,4]}
//! ```

use std::collections::BTreeMap;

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

impl Operation {
    /// Returns the position of the response among the events, unless the outcome is unknown.
    pub(crate) fn answered(&self) -> Option<u64> {
        match self.end {
            End::Ok { at, .. } | End::Fail { at, .. } => Some(at),
            End::Unknown => None,
        }
    }
}

/// The `f` of a read that follows the time which an eventually consistent system gets to converge.
pub(super) const FINAL_READ: &str = "final-read";

/// The error of a `cas` that found its register unset.
pub(crate) const NO_SUCH_KEY: &str = "mismatch (no such key)";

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
    /// The names of the processes that the text does not number.
    names: BTreeMap<u64, String>,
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
        let key = Value::Null;
        let value = Value::Null;
        let error = Some(error.to_owned());
        self.push(Event { process, kind: EventKind::Fail, f, key, value, time: None, index: None, error })
    }

    /// Appends an event that was read at `spot`.
    pub(super) fn push_at(&mut self, event: Event, spot: Spot) -> Result<(), HistoryError> {
        self.push(event)?;
        self.spots.push(spot);
        Ok(())
    }

    /// Creates an empty history in which the processes with these numbers have names.
    pub(super) fn with_names(names: BTreeMap<u64, String>) -> Self {
        Self { names, ..Self::default() }
    }

    /// Returns the operation that `process` has in progress.
    pub(super) fn open_operation(&self, process: u64) -> Option<&Operation> {
        self.open.get(&process).map(|index| &self.operations[*index])
    }

    /// Returns the name that the text gave to `process`, if it gave a name and not a number.
    pub fn process_name(&self, process: u64) -> Option<&str> {
        self.names.get(&process).map(String::as_str)
    }

    /// Returns the name or number of `process`, for a terminal.
    pub(crate) fn process_label(&self, process: u64) -> String {
        let name = self.process_name(process);
        name.map_or_else(|| process.to_string(), |name| chronon_text::escape_line(name).into_owned())
    }

    /// Returns the line of an operation's response, or else of its invocation.
    pub(crate) fn line_of(&self, index: usize) -> Option<usize> {
        let operation = &self.operations[index];
        self.spot(operation.answered().unwrap_or(operation.invoked)).map(|spot| spot.line)
    }

    /// Names the process of an operation, and its line if it has one.
    pub(crate) fn origin(&self, index: usize) -> String {
        let process = self.process_label(self.operations[index].process);
        match self.line_of(index) {
            Some(line) => format!("process {process}, line {line}"),
            None => format!("process {process}"),
        }
    }

    /// Returns `message` with the name of `process` in place of its number.
    pub(crate) fn naming(&self, process: u64, message: &impl ToString) -> String {
        let named = format!("process {}", self.process_label(process));
        message.to_string().replacen(&format!("process {process}"), &named, 1)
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
