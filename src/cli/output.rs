//! Prints answers, errors and progress, and formats tables and counts in one style.
//!
//! Commands escape each one-line field with `escape_line`, so that it cannot forge a row. The
//! functions here are the last guard: no control character but newline and tab passes them.

use std::fmt;
use std::io::{self, Write as _};

use chronon_core::types::Blob;
use chronon_text::{escape_block, escape_line};
use clap::ValueEnum;
use clap::error::{ContextKind, ContextValue};
use comfy_table::{Table, presets};
use indicatif::{ProgressBar, ProgressStyle};

/// The output format of a command.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub(super) enum Format {
    #[default]
    Text,
    Json,
}

/// The result of a command, in both formats.
#[derive(Debug)]
pub(super) struct Answer {
    pub text: String,
    pub json: serde_json::Value,
}

#[cfg(feature = "lab")]
impl From<chronon_lab::report::Report> for Answer {
    fn from(report: chronon_lab::report::Report) -> Self {
        Self { text: report.text, json: report.json }
    }
}

/// Prints an answer on standard output. An empty list prints no text at all.
pub(super) fn print(format: Format, answer: &Answer) {
    if !write(format, answer) {
        std::process::exit(0);
    }
}

/// Prints an answer, and ends the process with `status` even if the reader has closed the pipe.
pub(super) fn print_and_exit(format: Format, answer: &Answer, status: i32) -> ! {
    write(format, answer);
    std::process::exit(status)
}

/// Returns false if the reader has closed the pipe, as `head` does.
fn write(format: Format, answer: &Answer) -> bool {
    let mut out = io::stdout().lock();
    let written = match format {
        Format::Text if answer.text.is_empty() && answer.json.is_array() => Ok(()),
        Format::Text => writeln!(out, "{}", escape_block(&answer.text)),
        // serde_json leaves DEL, C1 and bidi controls raw. Their escapes decode to the same text.
        Format::Json => writeln!(out, "{}", escape_block(&answer.json.to_string())),
    };
    match written {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => false,
        Err(error) => {
            eprintln!("error: cannot write to standard output: {error}");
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

/// Formats a table without borders, and escapes its cells.
pub(super) fn table<R: IntoIterator<Item: ToString>>(
    header: impl IntoIterator<Item = &'static str>,
    rows: impl IntoIterator<Item = R>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(Vec::from_iter(header));
    for row in rows {
        table
            .add_row(Vec::from_iter(row.into_iter().map(|cell| escape_line(&cell.to_string()).into_owned())));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

/// Formats a count with its noun, as in `1 event` or `2 deliveries`.
pub(super) fn counted(count: impl fmt::Display, noun: &str) -> String {
    match (count.to_string().as_str(), noun.strip_suffix("ry")) {
        ("1", _) => format!("1 {noun}"),
        (count, Some(stem)) => format!("{count} {stem}ries"),
        (count, None) => format!("{count} {noun}s"),
    }
}

/// Formats a value for display: UTF-8 as it is, anything else in hex.
pub(super) fn show(value: &Blob) -> String {
    text_or_hex(value.as_slice())
}

pub(super) fn text_or_hex(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
    }
}

/// Returns a counter for standard error. It shows only on a terminal, and disappears on drop.
pub(super) fn progress(label: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {human_pos} {msg} ({elapsed})");
    ProgressBar::new_spinner().with_style(style.expect("the template is valid")).with_message(label)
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

#[cfg(test)]
mod tests {
    use super::{counted, table};

    #[test]
    fn only_one_is_singular() {
        let counts =
            [counted(0, "event"), counted(1, "delivery"), counted(2, "delivery"), counted(11, "key")];
        assert_eq!(counts, ["0 events", "1 delivery", "2 deliveries", "11 keys"]);
    }

    #[test]
    fn a_table_is_aligned_and_a_cell_cannot_forge_a_row() {
        assert_eq!(table(["a", "b"], [["x\ny", "1"]]), "a     b\nx\\ny  1");
    }
}
