//! Unstable: the searches over many runs, for Chronon's cluster and for every kind of guest.
//!
//! A [`swarm`] finds a failure. [`shrink`] reduces it and [`needs`] explains it, both through
//! [`shrink::Subject`]. [`forks`] continues one run in many ways.

pub mod forks;
pub mod needs;
pub(crate) mod parallel;
pub mod results_file;
pub mod shrink;
pub mod swarm;
mod trials;
