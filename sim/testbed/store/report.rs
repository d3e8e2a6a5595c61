//! The result of a store's run.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::scenario::Action;
use crate::exit::{ALL_HELD, NOT_DETERMINISTIC};
use crate::files::event::{Damage, Event};
use crate::process::line_of;

/// The result of a run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// The failure, or `None` if the run passed.
    pub failure: Option<Failure>,
    /// Number of commits that succeeded.
    pub acknowledged: u64,
    /// The ignored invariant whose violation left no way to go on.
    pub(super) cut_short_by: Option<&'static str>,
    pub(super) operations: Vec<Operation>,
}

/// The reason why a run failed.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Failure {
    /// The name of an invariant, such as `Durable`, or a word such as `panic`.
    pub kind: &'static str,
    /// The exit status of the commands.
    pub exit: u8,
    /// The observation, as a sentence.
    pub what: String,
    pub(super) position: Position,
    pub(super) promise: Option<&'static str>,
    /// The file and line of a panic, or the start of an error's text. It tells bugs apart.
    pub(super) site: String,
}

/// The place of an operation in its scenario. Steps count from 1.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Position {
    /// The opening or closing that a step needs first.
    Before(usize),
    Step(usize),
    /// The reopening that ends every run.
    End,
}

/// An operation of the store, with its calls and its fault.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Operation {
    pub(super) position: Position,
    pub(super) action: Action,
    pub(super) events: Vec<Event>,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Outcome {
    Succeeded,
    Failed(String),
    Panicked {
        message: String,
        site: String,
    },
    /// The process ended first, so nobody saw the result.
    Interrupted,
}

impl Report {
    /// Returns the exit status for this run.
    pub fn exit_code(&self) -> u8 {
        self.failure.as_ref().map_or(ALL_HELD, |failure| failure.exit)
    }

    /// Returns the trace: each operation, followed by its calls and faults.
    pub fn trace(&self) -> impl Iterator<Item = String> {
        self.operations.iter().flat_map(|operation| {
            let mut lines = vec![operation.to_string()];
            for event in &operation.events {
                lines.push(line_of(&format!("  {event}")));
                if let Event::Fault { damage, .. } = event {
                    lines.extend(damage.lines().map(|(line, _)| line_of(&format!("    {line}"))));
                }
            }
            lines
        })
    }

    pub(super) fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.operations.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the operation of the step at `index`, if the run reached it.
    pub(super) fn operation(&self, index: usize) -> Option<&Operation> {
        self.operations.iter().find(|operation| operation.position == Position::Step(index + 1))
    }

    /// Fails this run if `again`, a second run of its scenario, differs from it.
    pub(super) fn compared_with(mut self, again: &Self) -> Self {
        if self.operations == again.operations && self.failure == again.failure {
            return self;
        }
        let what = match self.trace().zip(again.trace()).find(|(line, other)| line != other) {
            Some((line, other)) => {
                format!("two runs differ. One has: {}. The other: {}", line.trim(), other.trim())
            }
            None => {
                format!("two runs end differently. One has: {}. The other: {}", self.ending(), again.ending())
            }
        };
        let differing = self.operations.iter().zip(&again.operations).find(|(one, other)| one != other);
        let position = differing.map_or(Position::End, |(operation, _)| operation.position);
        self.failure = Some(Failure::new("not deterministic", NOT_DETERMINISTIC, position, what));
        self
    }

    fn ending(&self) -> String {
        self.failure.as_ref().map_or("it passes".to_owned(), Failure::to_string)
    }
}

impl Failure {
    pub(super) fn new(kind: &'static str, exit: u8, position: Position, what: String) -> Self {
        Self { kind, exit, what, position, promise: None, site: String::new() }
    }

    /// Returns true if both failures violate the same invariant, with the same error or panic.
    pub fn is_like(&self, other: &Self) -> bool {
        self.kind == other.kind && self.site == other.site
    }
}

impl Operation {
    /// Returns the damage of the fault that struck, if one did. Only that of a crash has changes.
    pub(super) fn damage(&self) -> Option<&Damage> {
        self.events.iter().find_map(|event| match event {
            Event::Fault { damage, .. } => Some(damage),
            Event::Call { .. } => None,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.position, self.kind, self.what)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Before(step) => write!(f, "the start of step {step}"),
            Self::Step(step) => write!(f, "step {step}"),
            Self::End => f.write_str("the end"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ", self.position, self.action)?;
        match &self.outcome {
            Outcome::Succeeded => f.write_str("succeeds"),
            Outcome::Failed(error) => write!(f, "fails: {error}"),
            Outcome::Panicked { message, .. } => f.write_str(message),
            Outcome::Interrupted => f.write_str("is interrupted"),
        }
    }
}
