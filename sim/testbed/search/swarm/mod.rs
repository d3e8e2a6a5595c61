//! Swarms: many seeds run in parallel, with their results stored, summarized and merged.
//!
//! ```text
//! Seeds -> workers -> RunRecord -> Verdicts, Junit
//!                       |    ^
//!                   results.jsonl -> merge
//! ```
//!
//! Summaries are built only from records, so a resumed or sharded swarm gets the same summary as an
//! uninterrupted one.

mod command;
mod header;
mod junit;
mod known;
mod merge;
mod ranges;
mod record;
mod seeds;
mod verdicts;
mod workers;

pub use command::{Campaign, SwarmOptions};
pub use header::{Header, RESULTS, shard_text};
pub use junit::Junit;
pub use known::KnownFailure;
pub use merge::{Coverage, Merge, merge};
pub use ranges::Ranges;
pub use record::{Failed, RunRecord};
pub use seeds::Seeds;
pub use verdicts::{Failures, Verdicts};
pub use workers::{Event, Schedule, run_seeds};
