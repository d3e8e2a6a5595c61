//! A testbed for storage engines: transactions on [simulated files](crate::files), with crashes and
//! I/O errors at any call.
//!
//! Implement [`Store`], and call [`main`] to give your program the testbed's commands and `exhaust`.
//! [`Testbed`] runs the same simulations from a test. `docs/simulator/storage-engines.md` is the guide.

mod cli;
mod exhaust;
mod explain;
mod guest;
mod images;
mod invariant;
mod oracle;
mod page;
mod report;
mod run;
mod scenario;
mod shrink;
mod testbed;

pub use crate::files::{File, Fs};
pub use crate::process::InvalidInput;
pub use cli::{main, main_with};
pub use exhaust::{ExhaustLimits, Exhausted};
pub use guest::{Boot, Store, StoreResult, Write};
pub use report::{Failure, Report};
pub use scenario::Scenario;
pub use testbed::Testbed;

#[cfg(test)]
mod tests;
