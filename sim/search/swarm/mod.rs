//! Swarms: many seeds run in parallel, with their results stored, summarized and merged.
//!
//! ```text
//! Seeds -> swarm -> Report -> Record -> Summary
//!                              |  ^
//!                          results.jsonl
//! ```
//!
//! A [`Record`] is all that is retained of a run, and one line of a results file. Summaries are
//! built only from records, so a resumed or sharded swarm gets the same summary as an uninterrupted
//! one.

mod forking;
mod merge;
pub(crate) mod record;
mod results;
mod summary;

pub(crate) use forking::Forking;
pub(crate) use merge::merge;
pub use record::Record;
pub use results::{Header, Past, open, read};
pub use summary::Summary;

#[cfg(test)]
mod tests;
