//! The released types and functions that cannot grow, as adapters. Other modules re-export them at
//! their public paths.
//!
//! The simulator works on [`RunConfig`](crate::config::RunConfig) and its one list of faults. An adapter
//! converts its arguments, calls the working function, and converts the result.

pub(crate) mod config;
pub(crate) mod faults;
pub(crate) mod report;
pub(crate) mod scenario;
pub(crate) mod search;
mod simulation;
#[cfg(test)]
mod tests;
