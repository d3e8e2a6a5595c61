//! Errors in scenario and mutant files, reported with line and column.

use std::ops::Range;

use chronon_testbed::input::abridged;

/// An error message and the byte range of the file that it refers to, if any.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Located {
    span: Option<Range<usize>>,
    what: String,
}

impl Located {
    pub(crate) fn at(span: Range<usize>, what: String) -> Self {
        Self { span: Some(span), what }
    }

    pub(crate) fn nowhere(what: String) -> Self {
        Self { span: None, what }
    }

    /// Converts a TOML syntax or schema error. Adds a hint if an unknown key resembles a known one.
    pub(crate) fn of_toml(error: &toml::de::Error, text: &str) -> Self {
        let lookalike = error.span().and_then(|span| chronon_text::toml_lookalike(text, span.start));
        if let Some((offset, what)) = lookalike {
            return Self { span: Some(offset..offset), what };
        }
        let message = error.message();
        if let Some(what) = wrong_kind_count(message, text) {
            return Self { span: error.span(), what };
        }
        let what = match near_miss(message) {
            Some(known) => format!("{message}; did you mean `{known}`?"),
            None if message == "invalid type: map, expected a sequence" => {
                "expected an array of tables; write the heading in double brackets, such as [[fault]]"
                    .to_owned()
            }
            None => message.to_owned(),
        };
        Self { span: error.span(), what }
    }

    /// Formats the error as `FILE:LINE:COLUMN: message`, followed by the source line and a caret.
    pub(crate) fn show(&self, file: &str, text: &str) -> String {
        let what = abridged(&self.what);
        let Some(span) = &self.span else { return format!("{file}: {what}") };
        let start = span.start.min(text.len());
        let before = text.get(..start).unwrap_or(text);
        let line = before.matches('\n').count() + 1;
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let column = before[line_start..].chars().count() + 1;
        let source = text[line_start..].lines().next().unwrap_or("");
        let skipped = column.saturating_sub(SHOWN_CHARS_MAX / 2);
        let shown: String = source.chars().skip(skipped).take(SHOWN_CHARS_MAX).collect();
        let caret = column - skipped;
        format!("{file}:{line}:{column}: {what}\n  {shown}\n  {:>caret$}", "^")
    }
}

/// Describes the first `[[fault]]` or `[[change]]` that does not have exactly one kind. The
/// parser's own message names neither the table nor the kinds.
fn wrong_kind_count(message: &str, text: &str) -> Option<String> {
    let file: toml::Table = message.starts_with("wanted exactly 1 element").then(|| text.parse().ok())??;
    ["fault", "change"].into_iter().find_map(|table| {
        let mut all = file.get(table)?.as_array()?.iter().filter_map(toml::Value::as_table);
        let wrong = all.find(|one| one.len() != 1)?;
        let kinds: Vec<String> = wrong.keys().map(|kind| format!("`{kind}`")).collect();
        let found = if kinds.is_empty() { "no kind".to_owned() } else { kinds.join(" and ") };
        Some(format!("a [[{table}]] has {found}, but needs exactly one kind; see `chronon-sim list --keys`"))
    })
}

/// Returns the known key closest to the unknown one. Both are taken from serde's message.
fn near_miss(message: &str) -> Option<String> {
    let rest = message.strip_prefix("unknown field ").or_else(|| message.strip_prefix("unknown variant "))?;
    let mut words = rest.split('`').skip(1).step_by(2);
    let unknown = words.next().filter(|unknown| unknown.len() <= SHOWN_CHARS_MAX)?;
    words
        .map(|known| (distance(unknown, known), known))
        .min()
        .filter(|(distance, known)| *distance <= (known.len() / 3).max(1))
        .map(|(_, known)| known.to_owned())
}

/// Returns the edit distance between two strings (Levenshtein 1966).
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, to) in b.iter().enumerate() {
            let changed = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(row[j] + 1).min(row[j + 1] + 1);
        }
    }
    row[b.len()]
}

/// The most characters of a source line that an error shows.
const SHOWN_CHARS_MAX: usize = 240;

#[cfg(test)]
mod tests {
    use super::{distance, near_miss};

    #[test]
    fn distance_counts_edits() {
        assert_eq!(distance("nods", "nodes"), 1);
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "ab"), 2);
    }

    #[test]
    fn a_hint_is_given_for_near_misses_only() {
        let message = "unknown field `nods`, expected one of `nodes`, `atomic_unit`";
        assert_eq!(near_miss(message).as_deref(), Some("nodes"));
        assert_eq!(near_miss("unknown field `zzz`, expected `nodes` or `wires`"), None);
        assert_eq!(near_miss("invalid type"), None);
    }
}
