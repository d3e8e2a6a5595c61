//! A testbed for any sans-IO protocol: simulated disks, network and clocks, with injected faults.
//!
//! Implement [`Process`], and call [`main`] to give your program the commands `swarm`, `replay`,
//! `shrink` and `explain`. [`Testbed`] runs the same simulations from a test. The simulator checks
//! linearizability, panics, progress after healing, determinism and your own [`Invariant`]s.
//! `docs/simulator/your-protocol.md` is the guide.
//!
//! ```text
//! seed or file -> scenario -> world -> trace, history -> verdict -> shrink, explain, page
//! ```

mod cli;
mod explain;
mod guest;
mod io;
mod page;
mod scenario;
mod shrink;
mod testbed;
mod trace;
mod verdict;
mod world;

pub use crate::checker::Value;
pub use crate::random::Draw;
pub use cli::{main, main_with};
pub use guest::{Invariant, Process, Role, USUAL_FAULTS};
pub use io::{Boot, Call, DISK_BYTES, Effects, Input, Now};
pub use scenario::{InvalidInput, Scenario};
pub use shrink::Shrunk;
pub use testbed::Testbed;
pub use verdict::{Failure, Report};

#[cfg(test)]
mod tests;
