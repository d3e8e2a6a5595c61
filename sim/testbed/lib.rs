//! Deterministic simulation testing for your own code. One seed determines a whole run, with its
//! faults. A failing run is shrunk to a small, editable file, explained and drawn.
//!
//! This crate does not depend on Chronon's database. `chronon-sim` simulates the database with it.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Test a sans-IO protocol | [`process`] |
//! | Test async code | `runtime`, with the feature `tokio` |
//! | Test a storage engine | [`store`], [`files`] |
//! | Check a history | [`checker`] |
//! | Building blocks | [`random`], [`time`], [`panics`], [`units`], [`exit`] |
//!
//! Modules that this documentation hides are shared with `chronon-sim`, and are unstable.

// Lets the tests compile an example as a module.
#[cfg(test)]
extern crate self as chronon_testbed;
#[cfg(feature = "unit-tests")]
#[macro_use]
extern crate chronon_units;

// This comes first, because its macros replace `println!` and `eprintln!` in all later modules.
#[doc(hidden)]
#[macro_use]
pub mod terminal;

#[doc(hidden)]
pub mod agenda;
#[doc(hidden)]
pub mod check;
pub mod checker;
#[doc(hidden)]
pub mod commands;
#[doc(hidden)]
pub mod dialect;
pub mod env;
#[cfg(feature = "exec")]
#[doc(hidden)]
pub mod exec;
pub mod exit;
pub mod files;
#[doc(hidden)]
pub mod input;
#[doc(hidden)]
pub mod page;
pub mod panics;
pub mod process;
pub mod random;
#[cfg(any(test, feature = "tokio"))]
pub mod runtime;
#[doc(hidden)]
pub mod search;
pub mod store;
pub mod time;
pub mod units;

pub use commands::{Swarm, SwarmReport};

/// A unit test that `chronon-units` has registered. This crate cannot use the core's type.
#[cfg(feature = "unit-tests")]
#[doc(hidden)]
pub struct UnitTest {
    pub path: &'static str,
    pub function: fn(),
    /// Part of the message with which the test must panic.
    pub expected_panic: Option<&'static str>,
}

#[cfg(feature = "unit-tests")]
inventory::collect!(UnitTest);
