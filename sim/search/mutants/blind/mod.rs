//! Blind mutation testing: mechanical mutants, drawn at random from the core, the database and the broker.
//!
//! The known bugs in `sim/mutants/` were written with the oracles in mind. A random draw
//! cannot be tuned to, so its score estimates how much of the code the simulator really checks.
//!
//! ```text
//! sites -> draw -> instrument -> one build -> baseline runs -> runs of each mutant -> verdicts
//! ```
//!
//! The baseline records which sites each seed and scenario reaches. Runs are deterministic, so only
//! those can find the mutant. See `docs/internals/simulator.md`.

mod campaign;
mod draw;
mod instrument;
mod runner;
mod sites;
mod tokens;
mod verdict;

pub(crate) use campaign::{Campaign, Entry, Observer, Plan};
pub(crate) use verdict::Score;

#[cfg(test)]
mod tests;
