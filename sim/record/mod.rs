//! Records of a run: its trace, its counters and its coverage marks.

pub mod marks;
pub mod tally;
pub mod trace;
