//! Prints answers, errors and progress, and formats tables and counts in one style.
//!
//! Commands escape each one-line field with `escape_line`, so that it cannot forge a row. The
//! functions here are the last guard: no control character but newline and tab passes them.

use std::fmt;
use std::io::{self, Write as _};

use chronon_text::{escape_block, escape_line};
use clap::error::{ContextKind, ContextValue};

use super::{Answer, Format};

pub(super) fn print(format: Format, answer: &Answer) {
    let mut out = io::stdout().lock();
    let written = match format {
        Format::Text => writeln!(out, "{}", escape_block(&answer.text)),
        // serde_json leaves DEL, C1 and bidi controls raw. Their escapes decode to the same text.
        Format::Json => writeln!(out, "{}", escape_block(&answer.json.to_string())),
    };
    match written {
        Ok(()) => {}
        // The reader has seen enough, as with `head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            eprintln!("error: nothing can be written to standard output: {error}");
            std::process::exit(1);
        }
    }
}

/// Prints an error and its causes on standard error, with control characters escaped.
pub fn print_error(error: &anyhow::Error) {
    eprintln!("error: {}", hanging(&format!("{error:#}")));
}

/// Prints one line of progress on standard error.
pub(super) fn note(line: fmt::Arguments<'_>) {
    eprintln!("{}", escape_line(&line.to_string()));
}

pub(super) fn warn(line: fmt::Arguments<'_>) {
    note(format_args!("warning: {line}"));
}

/// Escapes a payload that ends a row. Indents its further lines, so that none looks like a row.
pub(super) fn hanging(body: &str) -> String {
    escape_block(body).replace('\n', "\n    ")
}

/// Escapes each row and joins the rows with newlines.
pub(super) fn rows(rows: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    rows.into_iter().map(|row| escape_line(row.as_ref()).into_owned()).collect::<Vec<_>>().join("\n")
}

/// Escapes the cells of a table row.
pub(super) fn cells<const N: usize>(cells: [impl AsRef<str>; N]) -> [String; N] {
    cells.map(|cell| escape_line(cell.as_ref()).into_owned())
}

/// Ends the process as clap does after wrong usage, with the offending value escaped.
pub(super) fn exit_with_usage(mut error: clap::Error) -> ! {
    let values = error.context().filter_map(|(kind, value)| match value {
        ContextValue::String(text) if escape_line(text) != *text => {
            Some((kind, escape_line(text).into_owned()))
        }
        _ => None,
    });
    for (kind, escaped) in values.collect::<Vec<_>>() {
        error.insert(kind, ContextValue::String(escaped));
        // A tip would repeat the raw value.
        error.remove(ContextKind::Suggested);
    }
    error.exit()
}

impl Answer {
    /// Returns an answer whose text is escaped to a single line.
    pub(super) fn line(text: impl AsRef<str>, json: serde_json::Value) -> Self {
        Self { text: escape_line(text.as_ref()).into_owned(), json }
    }
}
