//! Fault plans and membership changes, drawn from a seed or read from a scenario.

pub(crate) mod build;
pub mod changes;
pub mod message_replay;
pub mod plan;
pub(crate) mod roles;
pub mod staged;

/// Returns the name and description of every kind of fault, timed or staged.
pub(crate) fn words() -> impl Iterator<Item = (&'static str, &'static str)> {
    plan::kind::TIMED_WORDS.into_iter().chain(plan::kind::STAGED_WORDS.iter().copied())
}
