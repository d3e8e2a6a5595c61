//! Reads CSV as spreadsheets save it. The header row reveals the delimiter.
//!
//! `csv_core` accepts any input, so a stray quote would silently join rows. This module refuses a
//! quoted cell unless it is written as RFC 4180 says.

use anyhow::{bail, ensure};
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

use super::lines::{Line, Lines, NOT_UNICODE, ROW_BYTES_MAX};
use super::row::{Column, Row, quoted};

pub(super) struct Table {
    reader: Reader,
    /// The name and the meaning of each column.
    columns: Vec<(String, Option<Column>)>,
    /// True if blanks surround the names, and so the cells too.
    is_padded: bool,
}

enum Split {
    Cells(Vec<String>),
    /// The text ends within a quoted cell.
    Open,
    Malformed(String),
}

impl Table {
    /// Finds the header among the first lines. The lines above it are a title.
    pub(super) fn find(first: Line, lines: &mut Lines) -> anyhow::Result<Self> {
        let mut readers = DELIMITERS.map(|delimiter| ReaderBuilder::new().delimiter(delimiter).build());
        let mut next = Some(first);
        let mut without_id = None;
        for _ in 0..=TITLE_LINES_MAX {
            let Some(line) = next else { break };
            ensure!(
                !line.text.starts_with("{\""),
                "line {} is JSON, but the lines above it are not; remove them",
                line.number
            );
            for reader in &mut readers {
                let Split::Cells(names) = split(reader, &line.text) else { continue };
                let known: Vec<Column> = columns_of(&names).flatten().collect();
                match (known.contains(&Column::Id), known.len()) {
                    (true, 2..) => return Self::new(std::mem::take(reader), &names, &line),
                    (true, _) | (false, 2..) => without_id = without_id.or(Some(line.number)),
                    _ => {}
                }
            }
            next = lines.next_filled()?;
        }
        let example = "name the columns as in `id,at,payload`; the id lets an import run again safely";
        match without_id {
            Some(line) => {
                bail!("line {line}: the header needs `id` and at least one more known column; {example}")
            }
            None => bail!("no header row was found in the first {TITLE_LINES_MAX} lines; {example}"),
        }
    }

    fn new(reader: Reader, names: &[String], line: &Line) -> anyhow::Result<Self> {
        let number = line.number;
        ensure!(line.is_valid, "line {number}: {NOT_UNICODE}");
        let width = names.iter().rposition(|name| !name.trim().is_empty()).map_or(0, |last| last + 1);
        let columns: Vec<_> =
            names[..width].iter().map(|name| name.trim().to_owned()).zip(columns_of(names)).collect();
        for (index, (name, column)) in columns.iter().enumerate() {
            let is_repeated = column.is_some() && columns[..index].iter().any(|(_, other)| other == column);
            ensure!(!is_repeated, "line {number}: there are two columns {}; remove one", quoted(name));
        }
        let is_ignored_rule =
            |(name, column): &&(String, Option<Column>)| column.is_none() && Column::of_rule(name).is_some();
        if let Some((name, _)) = columns.iter().find(is_ignored_rule) {
            bail!(
                "line {number}: the column {} cannot stand beside `at` or `in`; put events and recurring schedules \
                 into two files, or start its name with `meta.`",
                quoted(name)
            );
        }
        // A misspelled `at` would otherwise make every event due at once.
        if let Some((unknown, _)) = columns.iter().find(|(_, column)| column.is_none()) {
            let known = || columns.iter().filter_map(|(_, column)| column.as_ref());
            let has_payload = known().any(|column| matches!(column, Column::Payload | Column::Base64));
            for (name, is_present) in [("at", known().any(Column::is_timing)), ("payload", has_payload)] {
                ensure!(
                    is_present,
                    "line {number}: the column {} is unknown, and there is no column `{name}`; rename or remove it",
                    quoted(unknown)
                );
            }
        }
        let is_part_of_time = |name: &str| PARTS_OF_TIME.iter().any(|part| name.eq_ignore_ascii_case(part));
        if let Some((name, _)) = columns.iter().find(|(name, _)| is_part_of_time(name)) {
            bail!(
                "line {number}: the column {} would not count towards the due time; merge it into `at`, or start \
                 its name with `meta.`",
                quoted(name)
            );
        }
        Ok(Self { reader, columns, is_padded: names[1..width].iter().all(|name| name.starts_with(' ')) })
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let unknown = self.columns.iter().filter(|(name, column)| column.is_none() && !name.is_empty());
        let note = |name| {
            format!("the column {} is not imported; to keep it, start its name with `meta.`", quoted(name))
        };
        unknown.map(|(name, _)| note(name)).collect()
    }

    /// Returns the next row that is not empty, with the number of its first line.
    pub(super) fn next(&mut self, lines: &mut Lines) -> anyhow::Result<Option<(u64, Result<Row, String>)>> {
        while let Some(Line { number, mut text, mut is_valid }) = lines.next_filled()? {
            let cells = loop {
                match split(&mut self.reader, &text) {
                    Split::Cells(cells) => break Ok(cells),
                    Split::Malformed(why) => break Err(why),
                    Split::Open => is_valid &= extend(&mut text, number, lines)?,
                }
            };
            let row = match cells {
                Ok(cells) if cells.iter().all(|cell| cell.trim().is_empty()) => continue,
                Ok(_) if !is_valid => Err(NOT_UNICODE.to_owned()),
                Ok(cells) => self.row(cells),
                // The lines that the cell has taken may have been rows, and the next one may be text.
                Err(why) if text.trim_end().contains(['\n', '\r']) => bail!("line {number}: {why}"),
                Err(why) => Err(why),
            };
            return Ok(Some((number, row)));
        }
        Ok(None)
    }

    fn row(&self, cells: Vec<String>) -> Result<Row, String> {
        if let Some(extra) = cells.iter().skip(self.columns.len()).find(|cell| !cell.trim().is_empty()) {
            return Err(format!(
                "the cell {} is beyond the header's {} columns; put a cell that contains the delimiter in quotes",
                quoted(extra),
                self.columns.len()
            ));
        }
        let is_needed = |column: &Option<Column>| {
            matches!(column, Some(Column::At | Column::In | Column::Payload | Column::Base64))
        };
        if let Some((name, _)) = self.columns.iter().skip(cells.len()).find(|(_, column)| is_needed(column)) {
            return Err(format!("the row ends before the column {}", quoted(name)));
        }
        let mut row = Row::default();
        for ((_, column), cell) in self.columns.iter().zip(cells) {
            let cell = if self.is_padded { cell.trim().to_owned() } else { cell };
            if let Some(column) = column {
                row.set(column, cell)?;
            }
        }
        if row.is_bare() {
            return Err(
                "the row has neither a time nor a payload; remove it if it is a note or a total".to_owned()
            );
        }
        Ok(row)
    }
}

/// Returns the meaning of each name. A table with a time has no rules, so it may have a column `cron` of its own.
fn columns_of(names: &[String]) -> impl Iterator<Item = Option<Column>> {
    let has_time = names.iter().any(|name| matches!(Column::named(name), Some(Column::At | Column::In)));
    names.iter().map(move |name| Column::named(name).or_else(|| Column::of_rule(name).filter(|_| !has_time)))
}

/// Appends lines up to one that can close the open cell. Returns false if one has invalid bytes.
fn extend(text: &mut String, first: u64, lines: &mut Lines) -> anyhow::Result<bool> {
    let mut is_valid = true;
    loop {
        let Some(line) = lines.next()?.filter(|line| text.len() + line.text.len() <= ROW_BYTES_MAX) else {
            bail!(
                "line {first}: a quote is not closed before the end of the file, or within {ROW_BYTES_MAX} bytes"
            );
        };
        text.push_str(&line.text);
        is_valid &= line.is_valid;
        // Quotes within a cell come in pairs. Splitting again only now keeps the work linear.
        if line.text.split("\"\"").any(|part| part.contains('"')) {
            return Ok(is_valid);
        }
    }
}

fn split(reader: &mut Reader, text: &str) -> Split {
    reader.reset();
    let line = [text.as_bytes(), b"\n"].concat();
    let mut rest = &line[..];
    let mut cell = vec![0; line.len()];
    let mut cells = Vec::new();
    loop {
        let (result, read, written) = reader.read_field(rest, &mut cell);
        let ReadFieldResult::Field { record_end } = result else { return Split::Open };
        let raw = &rest[..read.saturating_sub(1)];
        let value = String::from_utf8_lossy(&cell[..written]);
        if raw.trim_ascii_start().starts_with(b"\"")
            && raw.trim_ascii_end() != format!("\"{}\"", value.replace('"', "\"\"")).as_bytes()
        {
            return Split::Malformed(format!(
                "cell {} has text or blanks outside its quotes; quote the whole cell, and double each quote in it",
                cells.len() + 1
            ));
        }
        if cells.len() < COLUMNS_MAX {
            cells.push(value.into_owned());
        } else if !value.is_empty() {
            return Split::Malformed(format!("the row has more than {COLUMNS_MAX} cells"));
        }
        if record_end {
            return Split::Cells(cells);
        }
        rest = &rest[read..];
    }
}

const DELIMITERS: [u8; 4] = *b",;\t|";
/// The number of lines with text that may precede the header.
const TITLE_LINES_MAX: usize = 20;
const COLUMNS_MAX: usize = 256;
/// Names of columns that suggest that `at` has only a part of the time.
const PARTS_OF_TIME: [&str; 3] = ["time", "date", "hour"];
