//! The simulated driver: a cluster of real [`chronon_core::node::Node`]s in one thread, from one seed.
//!
//! # Attack an application of your own
//!
//! 1. Implement [`chronon_core::kernel::ChrApplication`].
//! 2. Say what its clients ask and what must hold in the end: a [`workload::Workload`]. That page has a whole test.
//! 3. [`run::Simulation`] runs the two under every fault there is, a seed at a time; a [`run::Report`] tells what broke.
//! 4. [`cli::main_of`] gives your program the commands of `chronon-sim`: `swarm` prints the line that replays a failure, `shrink` makes
//!    a small [`scenario`] of it, and `explain` tells its story.
//!
//! `examples/seats.rs` in the repository does all four.
//!
//! # The other modules
//!
//! | | |
//! |---|---|
//! | what a run is | [`config`], [`plan`] (its faults), [`changes`] (of members), [`scenario`] |
//! | the world | [`world`], [`disk`], [`net`], [`clock`], [`client`], [`sink`], [`random`] |
//! | the judges | [`oracle`], [`checker`], [`marks`] |
//! | many runs | [`swarm`], [`futures`], [`exhaust`], [`mutants`] |
//! | a run that failed | [`trace`], [`shrink`], [`explain`], [`picture`] |

pub mod checker;
pub mod cli;
pub mod config;
pub mod env;
pub mod faults;
#[cfg(test)]
mod forgetful;
mod former_paths;
pub mod oracle;
pub mod panics;
pub mod random;
pub mod record;
pub mod report;
pub mod run;
pub mod scenario;
pub mod search;
pub mod standard;
pub mod time;
pub mod units;
pub mod workload;
pub mod world;

pub use former_paths::*;
