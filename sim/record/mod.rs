//! Records of a run: its trace, its counters, its coverage marks, and the chronicle for its reports.

pub(crate) mod chronicle;
pub mod marks;
pub mod tally;
pub mod trace;
pub(crate) mod usage;
pub(crate) mod waits;
