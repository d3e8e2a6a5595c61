//! Mistakes in the TOML files that people write, with their places and with suggestions.

use std::ops::Range;

use crate::input::abridged;

/// A message, and the bytes of the file that it refers to.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Mistake {
    span: Option<Range<usize>>,
    what: String,
}

/// The mistakes of one file, in its order.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Mistakes(Vec<Mistake>);

impl Mistake {
    pub fn at(span: Range<usize>, what: String) -> Self {
        Self { span: Some(span), what }
    }

    pub fn nowhere(what: String) -> Self {
        Self { span: None, what }
    }

    /// Converts an error of the TOML parser, or of serde.
    pub fn of_toml(error: &toml::de::Error, text: &str) -> Self {
        let lookalike = error.span().and_then(|span| chronon_text::toml_lookalike(text, span.start));
        if let Some((offset, what)) = lookalike {
            return Self::at(offset..offset, what);
        }
        let message = error.message();
        // Serde quotes the unknown name, and then the known ones.
        let mut names = message.split('`').skip(1).step_by(2);
        let what = match names.next() {
            Some(name) if message.starts_with("unknown field") => {
                unknown("key", name, &Vec::from_iter(names))
            }
            _ => message.to_owned(),
        };
        Self { span: error.span(), what }
    }

    /// Returns the place and the message, followed by the line of `text` and a caret. `file` may be empty.
    pub fn show(&self, file: &str, text: &str) -> String {
        let what = abridged(&self.what);
        let Some(span) = &self.span else {
            return if file.is_empty() { what } else { format!("{file}: {what}") };
        };
        let before = text.get(..span.start).unwrap_or(text);
        let line = before.matches('\n').count() + 1;
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let column = before[line_start..].chars().count() + 1;
        let source = text[line_start..].lines().next().unwrap_or("");
        let skipped = column.saturating_sub(SHOWN_CHARS_MAX / 2);
        let shown: String = source.chars().skip(skipped).take(SHOWN_CHARS_MAX).collect();
        let caret = column - skipped;
        let place = if file.is_empty() { format!("line {line}") } else { format!("{file}:{line}:{column}") };
        format!("{place}: {what}\n  {shown}\n  {:>caret$}", "^")
    }
}

impl Mistakes {
    pub(super) fn new(mut mistakes: Vec<Mistake>) -> Self {
        mistakes.sort_by_key(|mistake| mistake.span.as_ref().map_or(usize::MAX, |span| span.start));
        Self(mistakes)
    }

    /// Like [`Mistake::show`], for the first mistakes.
    pub fn show(&self, file: &str, text: &str) -> String {
        let mut shown = Vec::from_iter(self.0.iter().take(SHOWN_MAX).map(|mistake| mistake.show(file, text)));
        if self.0.len() > SHOWN_MAX {
            shown.push(format!("only the first {SHOWN_MAX} mistakes are shown"));
        }
        shown.join("\n")
    }
}

impl From<Mistake> for Mistakes {
    fn from(mistake: Mistake) -> Self {
        Self(vec![mistake])
    }
}

/// Returns the known name that `name` may be a misspelling of.
pub(super) fn near_miss<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    if name.len() > SHOWN_CHARS_MAX {
        return None;
    }
    let name = name.to_lowercase();
    let distances = known.iter().map(|known| (strsim::osa_distance(&name, &known.to_lowercase()), *known));
    let (distance, nearest) = distances.min()?;
    (distance <= (nearest.len() / 3).max(1)).then_some(nearest)
}

/// Returns the message for a `name` that is not among the `known` ones of a `noun`.
pub(super) fn unknown(noun: &str, name: &str, known: &[&str]) -> String {
    match near_miss(name, known) {
        Some(nearest) => suggestion(noun, name, &[nearest]),
        None if known.is_empty() => format!("unknown {noun} `{name}`; there are none"),
        None => format!("unknown {noun} `{name}`; expected one of {}", known.join(", ")),
    }
}

pub(super) fn suggestion(noun: &str, name: &str, likely: &[&str]) -> String {
    format!("unknown {noun} `{name}`; did you mean `{}`?", likely.join("` or `"))
}

pub(super) const SHOWN_MAX: usize = 20;
/// The most characters of a line of the file that a mistake shows.
const SHOWN_CHARS_MAX: usize = 240;
