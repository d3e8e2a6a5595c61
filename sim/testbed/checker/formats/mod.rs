//! Reads histories in the formats that other tools write. `docs/simulator/check-a-history.md` describes them.
//!
//! ```text
//! bytes -> encoding -> json | edn | text_log -> Record -> events -> pairs -> pairing -> History
//! ```
//!
//! A file that has two readings with different verdicts is refused, with the line and the cause.

mod edn;
mod encoding;
mod events;
mod json;
mod pairing;
mod pairs;
mod record;
mod text_log;

use super::anomalies::Workload;
use super::history::{History, ReadError};
use super::value::Value;
use crate::units::plural;
use events::Events;
pub(crate) use pairs::Values;
pub(crate) use record::FILE_BYTES_MAX;
use record::{Flaw, Record};

/// The syntax of a history file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Format {
    Json,
    Edn,
    TextLog,
}

/// The choices that a file does not settle by itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOptions<'a> {
    /// The name of the model, which tells `[key, value]` pairs from plain values.
    pub(crate) model: &'a str,
    pub(crate) values: Values,
    /// True to trust the order of the events even where `time` decreases.
    pub(crate) ignore_time: bool,
    /// True if a `cas` that fails without an `error` has seen another value.
    pub(crate) failed_cas_is_mismatch: bool,
}

/// A history, and the decisions of the reader that its user should know.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) history: History,
    pub(crate) format: Format,
    pub(crate) notes: Vec<String>,
    pub(crate) disorder: Option<Disorder>,
}

/// The second reading of a file in which `time` decreases.
#[derive(Debug)]
pub(crate) struct Disorder {
    /// The first decrease.
    pub(crate) error: ReadError,
    /// The history in the order of `time`.
    pub(crate) by_time: History,
}

impl Reading {
    /// Returns the history, unless the file has two readings.
    fn unambiguous(self) -> Result<History, ReadError> {
        self.disorder.map_or(Ok(self.history), |disorder| Err(disorder.error))
    }
}

impl History {
    /// Parses JSON Lines, a JSON array, EDN or a Jepsen text log. Skips the events of Jepsen's
    /// nemesis, which describe faults. Values stay as they are written; see [`Self::read_for`].
    ///
    /// # Errors
    /// [`ReadError`] with the line and column.
    pub fn read(text: &str) -> Result<Self, ReadError> {
        let options = ReadOptions { values: Values::Plain, ..ReadOptions::for_model("") };
        read(text.as_bytes(), options)?.unambiguous()
    }

    /// Reads a file as `chronon-sim check --model MODEL` does. Unlike [`Self::read`], this accepts
    /// UTF-16 and recognizes values that are Jepsen's `[key, value]` pairs. Unlike the command, it
    /// refuses every file in which `time` decreases.
    ///
    /// # Errors
    /// [`ReadError`] with the line and column.
    pub fn read_for(model: &str, file: &[u8]) -> Result<Self, ReadError> {
        read(file, ReadOptions::for_model(model))?.unambiguous()
    }
}

impl<'a> ReadOptions<'a> {
    pub(crate) fn for_model(model: &'a str) -> Self {
        Self { model, values: Values::Auto, ignore_time: false, failed_cas_is_mismatch: false }
    }
}

impl Format {
    /// Returns the name in JSON output.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Edn => "edn",
            Self::TextLog => "text",
        }
    }

    /// Detects the format from the first tokens.
    fn of(text: &str) -> Self {
        let start = text.trim_start();
        let first = start.strip_prefix('[').map_or(start, str::trim_start);
        if let Some(inside) = first.strip_prefix('{') {
            let is_edn = inside.trim_start().starts_with([':', ';', ',', '#']);
            return if is_edn { Self::Edn } else { Self::Json };
        }
        let is_tag = first.strip_prefix('#').is_some_and(|tag| !tag.starts_with(char::is_whitespace));
        match first.chars().next() {
            None | Some(']') => Self::Json,
            Some(';' | '(') => Self::Edn,
            Some(_) if is_tag => Self::Edn,
            Some(_) => Self::TextLog,
        }
    }
}

/// Reads a history in any format.
pub(crate) fn read(file: &[u8], options: ReadOptions<'_>) -> Result<Reading, ReadError> {
    let text = &*encoding::decode(file)?;
    let format = Format::of(text);
    let mut events = Events::new(text, Workload::named(options.model), options.ignore_time);
    let mut add = |record: Record<'_>| events.add(record);
    let skipped = match format {
        Format::Json => json::read(text, &mut add).map(|()| 0),
        Format::Edn => edn::read(text, &mut add).map(|()| 0),
        Format::TextLog => text_log::read(text, &mut add),
    };
    let skipped = skipped.map_err(|flaw: Flaw| flaw.located(text))?;
    let decrease = events.disorder.take().map(|flaw| flaw.located(text));
    let (mut events, names) = events.finish();
    let mut notes = Vec::new();
    if skipped > 0 {
        notes.push(format!("skipped {} of the log without an operation", plural(skipped, "line")));
    }
    if pairs::split(&mut events, options.model, options.values)? && options.values == Values::Auto {
        notes.push("the values are [key, value] pairs, so each key is checked alone".to_owned());
    }
    if options.failed_cas_is_mismatch {
        events.iter_mut().for_each(events::Placed::take_failed_cas_for_mismatch);
    }
    let copy = decrease.map(|error| (error, events.clone(), names.clone()));
    let (history, altered) = pairing::pair(events, names)?;
    let disorder = match copy {
        Some((error, mut events, names)) => {
            events.sort_by_key(|placed| placed.instant);
            Some(Disorder { error, by_time: pairing::pair(events, names)?.0 })
        }
        None => None,
    };
    match altered {
        // In JSON the value of an `ok` is any result, such as a revision. In Jepsen's formats it
        // replaces the argument.
        Some(altered) if format == Format::Json => notes.push(format!("{altered}; the argument counts")),
        Some(altered) => return Err(ReadError { what: altered.what + "; they must agree", ..altered }),
        None => {}
    }
    Ok(Reading { history, format, notes, disorder })
}

/// Reads one value in JSON, or else in EDN.
pub(crate) fn value(text: &str) -> Result<Value, String> {
    let text = text.trim();
    let as_edn = || edn::member(text, 0).ok().filter(|member| member.text == text)?.value.ok();
    json::value(text)
        .or_else(as_edn)
        .ok_or_else(|| "expected one value in JSON or EDN, such as 0, '\"text\"' or '[1, 2]'".to_owned())
}

#[cfg(test)]
mod tests;
