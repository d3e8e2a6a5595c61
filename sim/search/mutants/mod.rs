//! Mutation testing: checks that the simulator finds known bugs and does not flag harmless changes.
//!
//! A mutant is a file under `sim/mutants/` that describes text edits to the source. The edits are
//! applied to a copy of the source tree, which is then built. A swarm runs each mutant until an
//! oracle fails or the budget is spent. No mutant is ever part of a shipped binary.

pub(crate) mod blind;
mod directed;
mod exposed;
mod faults;
mod functions;
mod mutant;
mod process;
mod programs;
mod schemata;
mod score;
mod smallest;
mod tree;
mod trial;
mod verdict;

pub use mutant::Mutant;
pub use process::Ended;
pub use programs::Programs;
pub use score::Score;
pub use smallest::Shrinking;
pub use tree::Tree;
pub use trial::{Budget, Trial};
pub use verdict::{Exposed, Finding, MutantsHeader, Outcome, ShrunkRun, Smallest, Verdict};
