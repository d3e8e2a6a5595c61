//! The consumers of benchmarks.

pub(super) mod batched;
pub(super) mod member;
