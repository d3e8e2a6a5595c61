//! Searches over many runs: swarms, exhaustive crashes, forks, shrinking and mutants.

pub mod edit;
pub mod exhaust;
pub mod forks;
pub mod mutants;
pub mod results_file;
pub mod shrink;
pub mod swarm;
