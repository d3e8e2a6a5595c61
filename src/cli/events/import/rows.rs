//! Tells JSON Lines from CSV by the first line, and reads the rows of either.

use anyhow::ensure;

use super::csv::Table;
use super::json_lines;
use super::lines::{Line, Lines, NOT_UNICODE};
use super::row::Row;

pub(super) struct Rows {
    lines: Lines,
    format: Format,
}

enum Format {
    Csv(Box<Table>),
    /// Holds the first line until it is read.
    JsonLines(Option<Line>),
}

impl Rows {
    pub(super) fn new(mut lines: Lines) -> anyhow::Result<Self> {
        let format = match lines.next_filled()? {
            Some(line) if !line.text.trim_start().starts_with('{') => {
                let compact: String = line.text.split_whitespace().take(2).collect();
                ensure!(
                    compact != "[" && !compact.starts_with("[{"),
                    "this is a JSON array; write one object a line, as `jq -c '.[]'` does"
                );
                Format::Csv(Box::new(Table::find(line, &mut lines)?))
            }
            first => Format::JsonLines(first),
        };
        Ok(Self { lines, format })
    }

    /// Returns warnings about the file as a whole.
    pub(super) fn notes(&self) -> Vec<String> {
        match &self.format {
            Format::Csv(table) => table.notes(),
            Format::JsonLines(_) => Vec::new(),
        }
    }

    /// Returns the next row or the reason to refuse it, with the number of its first line. After an
    /// outer error, the rest of the input cannot be read.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<(u64, Result<Row, String>)>> {
        let line = match &mut self.format {
            Format::Csv(table) => return table.next(&mut self.lines),
            Format::JsonLines(first @ Some(_)) => first.take(),
            Format::JsonLines(None) => self.lines.next_filled()?,
        };
        Ok(line.map(|Line { number, text, is_valid }| {
            (number, if is_valid { json_lines::row(&text) } else { Err(NOT_UNICODE.to_owned()) })
        }))
    }

    pub(super) fn is_drained(&self) -> bool {
        self.lines.is_drained()
    }
}
