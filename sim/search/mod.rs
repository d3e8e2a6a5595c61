//! Searches over many runs: swarms, exhaustive crashes, forks, shrinking and mutants.

pub(crate) mod consensus_text;
pub mod edit;
pub mod exhaust;
pub mod forks;
pub(crate) mod in_order;
pub mod mutants;
pub mod results_file;
pub mod shrink;
pub mod swarm;
