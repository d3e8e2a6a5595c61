//! A deterministic simulator that runs a cluster of real [`chronon_core::node::Node`]s in one
//! thread, injects faults and checks invariants. One seed determines the whole run.
//!
//! # Test your own application
//!
//! The short way is [`app`]: one pure function, a command generator and an invariant. For full
//! control:
//!
//! 1. Implement [`chronon_core::kernel::ChrApplication`].
//! 2. Implement [`workload::Workload`], which generates client requests and checks the final state.
//!    Its page has a complete test.
//! 3. Run seeds with [`run::Simulation`]. Each [`run::Report`] names the failure, if any.
//! 4. Call [`cli::main_of`] to give your program the commands of `chronon-sim`: `swarm` prints a
//!    replay command for each failure, `shrink` reduces it to a small [`scenario`], and `explain`
//!    prints its timeline.
//!
//! `examples/seats.rs` in the repository does all four.
//!
//! To test a protocol of your own instead of an application, see [`process`]. It comes from the crate
//! `chronon-testbed`, which builds without the database.
//!
//! # Modules
//!
//! | Purpose | Modules |
//! |---|---|
//! | Describe a run | [`config`], [`faults`], [`scenario`] |
//! | Execute it | [`run`], [`world`], [`workload`], [`standard`] (the built-in applications) |
//! | Simulate disks, network and clocks | [`env`](mod@env), [`random`], [`time`] |
//! | Check it | [`oracle`] (invariants), [`checker`] (linearizability), [`panics`] |
//! | Record it | [`record`]: trace, counters, coverage marks |
//! | Search many runs | [`search`]: swarms, forks, exhaustive crashes, shrinking, mutants |
//! | Present a failure | [`report`]: text explanation, HTML report |
//! | Command line | [`cli`], [`units`] |

#[cfg(feature = "unit-tests")]
#[macro_use]
extern crate chronon_units;

pub mod app;
mod broker;
pub mod cli;
pub mod config;
pub mod env;
pub mod faults;
#[cfg(test)]
mod forgetful;
pub mod oracle;
pub mod panics;
pub mod record;
mod recording;
pub mod report;
pub mod run;
pub mod scenario;
pub mod search;
pub mod standard;
pub mod units;
mod words;
pub mod workload;
pub mod world;

#[cfg(feature = "unit-tests")]
use chronon_core::UnitTest;
#[doc(inline)]
pub use chronon_testbed::{checker, process, random, time};
