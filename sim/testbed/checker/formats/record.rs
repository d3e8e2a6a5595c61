//! The output that all syntaxes share: records of named members, errors, and the limits of a file.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::checker::history::ReadError;
use crate::checker::value::Value;

/// One event as it is written. Offsets are bytes from the start of the text.
#[derive(Debug)]
pub(super) struct Record<'a> {
    pub(super) offset: usize,
    pub(super) members: BTreeMap<String, Member<'a>>,
}

/// The value of one member of a record.
#[derive(Debug)]
pub(super) struct Member<'a> {
    pub(super) offset: usize,
    /// The source text.
    pub(super) text: &'a str,
    /// An error if the text is well-formed but is no [`Value`], such as a fraction. It matters only
    /// if the checker uses the member.
    pub(super) value: Result<Value, Flaw>,
}

/// An error at a byte offset of the text.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Flaw {
    pub(super) offset: usize,
    pub(super) what: String,
}

/// The receiver of a parser's records.
pub(super) type Sink<'s> = &'s mut dyn FnMut(Record<'_>) -> Result<(), Flaw>;

/// Converts offsets to lines and columns. Ascending offsets take linear time in total.
pub(super) struct Locator<'a> {
    text: &'a str,
    offset: usize,
    line: usize,
    column: usize,
}

impl Flaw {
    pub(super) fn new(offset: usize, what: impl Into<String>) -> Self {
        Self { offset, what: what.into() }
    }

    pub(super) fn too_long(offset: usize) -> Self {
        Self::new(offset, format!("this event does not end within {} MiB", EVENT_BYTES_MAX >> 20))
    }

    pub(super) fn located(self, text: &str) -> ReadError {
        let (line, column) = Locator::new(text).locate(self.offset);
        ReadError { line, column, what: self.what }
    }
}

impl<'a> Locator<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, offset: 0, line: 1, column: 1 }
    }

    /// Returns the line and the column in characters, both from 1. `offset` must not decrease.
    pub(super) fn locate(&mut self, offset: usize) -> (usize, usize) {
        let offset = self.text.floor_char_boundary(offset);
        for c in self.text[self.offset..offset].chars() {
            (self.line, self.column) =
                if c == '\n' { (self.line + 1, 1) } else { (self.line, self.column + 1) };
        }
        self.offset = offset;
        (self.line, self.column)
    }
}

/// Formats a part of the file for a message, shortened if it is long.
pub(super) fn excerpt(part: impl Display) -> String {
    let text = part.to_string();
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

pub(crate) const FILE_BYTES_MAX: usize = 1 << 30;
pub(super) const EVENT_BYTES_MAX: usize = 16 << 20;
pub(super) const EVENTS_MAX: usize = 20_000_000;
/// Maximum nesting of collections inside an event. It bounds the parsers' recursion.
pub(super) const DEPTH_MAX: usize = 32;
pub(super) const NOT_AN_INTEGER: &str = "expected a signed 64-bit integer";
const EXCERPT_CHARS_MAX: usize = 80;
