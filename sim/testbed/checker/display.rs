//! Builds the text that describes an object's state, such as a queue's contents, in a report of a
//! linearizability violation.
//!
//! Models know values only by number, so the text has placeholders that the caller fills in.

use std::fmt;

/// The display text of a state. Models know values only by number, so the caller that assigned the
/// numbers substitutes the names with [`Shown::named`].
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Shown(Vec<Part>);

#[derive(Clone, Debug, Eq, PartialEq)]
enum Part {
    Text(String),
    Value(u32),
}

impl Shown {
    /// Creates literal text.
    pub fn text(text: impl Into<String>) -> Self {
        Self(vec![Part::Text(text.into())])
    }

    /// Creates a placeholder for the value with this number.
    pub fn value(number: u32) -> Self {
        Self(vec![Part::Value(number)])
    }

    /// Appends `next`.
    pub fn then(mut self, next: Self) -> Self {
        self.0.extend(next.0);
        self
    }

    /// Joins `parts` with commas, between `begin` and `end`.
    pub fn listed(begin: &str, parts: impl IntoIterator<Item = Self>, end: &str) -> Self {
        let mut list = Self::text(begin);
        for (place, part) in parts.into_iter().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            list = list.then(Self::text(comma)).then(part);
        }
        list.then(Self::text(end))
    }

    /// Replaces each placeholder with the name of its value.
    pub fn named(self, name: impl Fn(u32) -> String) -> Self {
        let named = |part| match part {
            Part::Value(number) => Part::Text(name(number)),
            Part::Text(text) => Part::Text(text),
        };
        Self(self.0.into_iter().map(named).collect())
    }
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(text),
            Part::Value(number) => write!(f, "{number}"),
        })
    }
}
