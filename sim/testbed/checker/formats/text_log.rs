//! Parses Jepsen's text formats: `history.txt`, and the logs that Porcupine's tests also use.
//!
//! ```text
//! 3  :invoke  :cas  [1 4]
//! INFO  jepsen.util - 3  :fail  :cas  [1 4]  timed out
//! ```
//!
//! A log also has the lines of other loggers, which are skipped. A damaged operation is an error,
//! because the history without it could have another verdict.

use std::collections::BTreeMap;

use super::edn;
use super::record::{EVENT_BYTES_MAX, Flaw, Member, Record, Sink};
use crate::checker::value::Value;

/// Passes each operation of `text` to `sink`. Returns the number of other lines.
pub(super) fn read(text: &str, sink: Sink<'_>) -> Result<usize, Flaw> {
    let offset_of = |part: &str| part.as_ptr().addr() - text.as_ptr().addr();
    let is_log = text.lines().any(|line| logged(line).is_some());
    let mut operations = 0;
    let mut skipped = 0;
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if line.len() > EVENT_BYTES_MAX {
            return Err(Flaw::too_long(offset_of(line)));
        }
        let message = logged(line);
        let part = message.unwrap_or(line).trim_start();
        if let Some(words) = head(part) {
            let up_to_end = &text[..offset_of(line) + line.len()];
            sink(record(up_to_end, words.map(|word| (offset_of(word), word)))?)?;
            operations += 1;
        } else if is_log && !is_damaged(line, message) {
            skipped += 1;
        } else {
            return Err(Flaw::new(
                offset_of(part),
                if is_log || operations > 0 { NO_EVENT } else { NO_FORMAT },
            ));
        }
    }
    if operations == 0 { Err(Flaw::new(0, NO_FORMAT)) } else { Ok(skipped) }
}

/// Returns the message of a line from one of the loggers that print operations.
fn logged(line: &str) -> Option<&str> {
    let (_, rest) = LOGGERS.iter().find_map(|logger| line.split_once(logger))?;
    [" - ", ": ", " ", "\t"].iter().find_map(|separator| rest.strip_prefix(separator))
}

/// Returns the process, the type and the function with which an operation starts.
fn head(message: &str) -> Option<[&str; 3]> {
    let mut words = message.split_whitespace();
    let [process, kind, f] = [words.next()?, words.next()?, words.next()?];
    TYPES.contains(&kind).then_some([process, kind, f])
}

/// Returns true if a line of a log is not an operation, but has the remains of one.
fn is_damaged(line: &str, message: Option<&str>) -> bool {
    let is_number = |word: &str| word.parse::<u64>().is_ok();
    let words = || line.split_whitespace();
    message.and_then(|message| message.split_whitespace().next()).is_some_and(is_number)
        || words().zip(words().skip(1)).any(|(process, kind)| is_number(process) && TYPES.contains(&kind))
}

/// Builds the record of the last line of `text`, whose first three words and their offsets are given.
fn record<'a>(text: &'a str, [process, kind, f]: [(usize, &'a str); 3]) -> Result<Record<'a>, Flaw> {
    let word = |(offset, text): (usize, &'a str)| Member {
        offset,
        text,
        value: Ok(text.parse().map_or_else(|_| Value::from(text), Value::Int)),
    };
    let mut members = BTreeMap::from(
        [("process", process), ("type", kind), ("f", f)].map(|(name, at)| (name.to_owned(), word(at))),
    );
    // The nemesis prints anything as its value.
    if process.1.trim_start_matches(':') != "nemesis" {
        let value = edn::member(text, f.0 + f.1.len())?;
        let rest = &text[value.offset + value.text.len()..];
        let error = (text.len() - rest.trim_start().len(), rest.trim_start());
        // Only a tab tells the error of an `ok` from the second half of a damaged value.
        if !rest.is_empty() && !rest.starts_with('\t') && matches!(kind.1, ":invoke" | ":ok") {
            return Err(Flaw::new(error.0, "text follows the value"));
        }
        members.insert("value".to_owned(), value);
        if !rest.is_empty() {
            members.insert("error".to_owned(), word(error));
        }
    }
    Ok(Record { offset: process.0, members })
}

const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];
const TYPES: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];
const NO_EVENT: &str = "expected an event such as `3 :invoke :write 7`";
const NO_FORMAT: &str = "unknown format; expected JSON objects, EDN maps, or the lines of a Jepsen log such as \
                         `3 :invoke :write 7`";
