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

mod causes;
mod cli;
mod explain;
mod guest;
mod history_check;
pub(crate) mod host;
mod io;
mod log;
mod marks;
mod page;
mod scenario;
mod settings;
mod shrink;
mod testbed;
mod trace;
mod verdict;
mod world;

pub use crate::checker::Value;
pub use crate::random::Draw;
pub use cli::{main, main_with};
pub use guest::{Invariant, Process, Role, USUAL_FAULTS};
pub use history_check::{Finding, HistoryCheck};
pub use io::{Boot, Call, DISK_BYTES, Effects, Input, Now};
pub use log::Log;
pub use marks::{buggify, sometimes};
pub use scenario::{InvalidInput, Scenario};
pub(crate) use scenario::{one_of, within};
pub use settings::{Links, Liveness, Settings};
pub use shrink::Shrunk;
pub use testbed::Testbed;
pub(crate) use trace::line_of;
pub use verdict::{Failure, MarkCount, Report};

#[cfg(test)]
mod tests;
