//! Draws a linearizability violation as text: one lane per process, with operations as intervals on
//! a shared time axis.

use std::fmt::Write;

use super::history::{End, FINAL_READ, History, Operation};
use super::named::Violation;
use super::value::Value;
use crate::units::plural;

/// Some operations on a time axis that has one column for each of their invocations and responses.
pub(crate) struct Lanes {
    /// The bars by process, and then in invocation order.
    pub(crate) bars: Vec<Bar>,
    pub(crate) columns: usize,
    /// The number of earlier operations that did not fit.
    pub(crate) omitted: usize,
}

/// The columns of one operation.
pub(crate) struct Bar {
    /// The index in the history.
    pub(crate) index: usize,
    pub(crate) start: usize,
    /// `None` if the operation counts as unanswered.
    pub(crate) end: Option<usize>,
}

impl Lanes {
    /// Lays out the last `bars_max` of the operations at `indexes`. `end` gives the position of an
    /// operation's response.
    pub(crate) fn new(
        history: &History,
        indexes: &[usize],
        bars_max: usize,
        end: &dyn Fn(usize) -> Option<u64>,
    ) -> Self {
        let invoked = |index: usize| history.operations()[index].invoked;
        let omitted = indexes.len().saturating_sub(bars_max);
        let mut indexes = indexes.to_vec();
        indexes.sort_by_key(|index| end(*index).unwrap_or(invoked(*index)));
        indexes.drain(..omitted);
        indexes.sort_by_key(|index| (history.operations()[*index].process, *index));
        let mut places: Vec<u64> = indexes.iter().map(|index| invoked(*index)).collect();
        places.extend(indexes.iter().filter_map(|index| end(*index)));
        places.sort();
        let column = |place: u64| places.partition_point(|other| *other < place);
        let bar = |index| Bar { index, start: column(invoked(index)), end: end(index).map(column) };
        Self { bars: indexes.into_iter().map(bar).collect(), columns: places.len(), omitted }
    }

    pub(crate) fn of_violation(history: &History, violation: &Violation, bars_max: usize) -> Self {
        let evidence = &violation.evidence;
        let failure = history.operations()[evidence.failed].answered().unwrap_or(u64::MAX);
        Self::new(history, &evidence.operations, bars_max, &|index| {
            let operation = &history.operations()[index];
            let is_open = evidence.since.is_some_and(|since| operation.invoked < since);
            // A response after the failing one is irrelevant to the violation.
            operation.answered().filter(|at| index == evidence.failed || !is_open && *at <= failure)
        })
    }
}

/// Draws the last 20 operations of a violation, with ANSI colours if `colours` is true.
///
/// The axis has one column for each invocation and response of these operations, in order. An
/// operation that counts as unanswered extends to the right edge.
pub fn picture(history: &History, violation: &Violation, colours: bool) -> String {
    let Lanes { bars, columns, omitted } = Lanes::of_violation(history, violation, OPERATIONS_SHOWN);
    let width = (AXIS / columns.max(1)).clamp(2, 8);
    let operation = |bar: &Bar| &history.operations()[bar.index];
    let name = |bar: &Bar| format!("process {}", history.process_label(operation(bar).process));
    let margin = bars.iter().map(|bar| name(bar).chars().count()).max().unwrap_or(0);
    let mut text = String::new();
    if omitted > 0 {
        let _ = writeln!(text, "  not drawn: {}", plural(omitted, "earlier operation"));
    }
    for lane in bars.chunk_by(|left, right| operation(left).process == operation(right).process) {
        for (number, bar) in lane.iter().enumerate() {
            let label = if number == 0 { name(bar) } else { String::new() };
            let from = bar.start * width;
            let to = bar.end.unwrap_or(columns) * width;
            let last = if bar.end.is_some() { '|' } else { '>' };
            let interval = format!("{:from$}|{}{last}", "", "-".repeat(to.saturating_sub(from + 1)));
            let failed = bar.index == violation.evidence.failed;
            let mark = if failed { "   <== nothing explains this" } else { "" };
            let description = abridged(tell(operation(bar)), OPERATION_CHARS_MAX);
            let line = format!("{interval:<pad$}  {description}{mark}", pad = columns * width + 2);
            let line = chronon_text::escape_line(&line).into_owned();
            let line = if failed && colours { format!("{RED}{line}{PLAIN}") } else { line };
            let _ = writeln!(text, "  {label:<margin$}  {line}");
        }
    }
    text
}

/// Formats an operation with its result.
pub fn tell(operation: &Operation) -> String {
    let Operation { f, value, end, .. } = operation;
    let asked = if *value == Value::Null { f.clone() } else { format!("{f} {value}") };
    // Omit a result that only repeats the argument, but show the null result of a read.
    let looks = matches!(f.as_str(), "read" | FINAL_READ | "get" | "dequeue");
    match end {
        End::Ok { value: answer, .. } if answer == value && !looks => format!("{asked}: ok"),
        End::Ok { value: answer, .. } => format!("{asked} -> {answer}"),
        End::Fail { error, .. } => format!("{asked}: {}", error.as_deref().unwrap_or("failed")),
        End::Unknown => format!("{asked}: no answer"),
    }
}

/// Replaces the middle of `text` with dots if it has more than `chars_max` characters.
pub(crate) fn abridged(text: impl Into<String>, chars_max: usize) -> String {
    let text = text.into();
    let length = text.chars().count();
    if length <= chars_max {
        return text;
    }
    let kept = chars_max.saturating_sub(3) / 2;
    text.chars().take(kept).chain("...".chars()).chain(text.chars().skip(length - kept)).collect()
}

pub(super) const OPERATIONS_SHOWN: usize = 20;
pub(crate) const OPERATION_CHARS_MAX: usize = 100;
/// The target width of the axis, in columns.
const AXIS: usize = 60;
const RED: &str = "\u{1b}[1;31m";
const PLAIN: &str = "\u{1b}[0m";

#[cfg(test)]
mod tests {
    use super::picture;
    use crate::checker::{History, Limits, Verdict, check};

    #[test]
    fn a_stale_read_is_drawn_with_its_evidence() {
        let lines = r#"{"process":1,"type":"invoke","f":"write","value":7}
{"process":1,"type":"ok","f":"write","value":7}
{"process":3,"type":"invoke","f":"write","value":9}
{"process":2,"type":"invoke","f":"read"}
{"process":2,"type":"ok","f":"read","value":null}
"#;
        let history = History::read(lines).expect("a history");
        let verdict = check("cas-register", &history, Limits::default()).expect("a verdict");
        let Verdict::Violation(violation) = verdict else { panic!("{verdict:?}") };
        let expected = "  process 1  |-------|                           write 7: ok\n  \
                          process 2                  |-------|           read -> null   <== nothing explains this\n";
        assert_eq!(picture(&history, &violation, false), expected);
        assert!(picture(&history, &violation, true).contains("\u{1b}[1;31m"));
    }
}
