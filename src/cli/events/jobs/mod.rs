//! The commands and flags that treat events as jobs.

pub(super) mod cancel;
pub(super) mod filter;
pub(super) mod limits;
pub(super) mod options;
pub(super) mod outcome;
