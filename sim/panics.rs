//! Catches panics of the code under test, with their message and source location.

use chronon_core::kernel::Guard;
pub use chronon_testbed::panics::{Caught, catch};

/// The panic guard around the application code of a simulated node.
pub const GUARD: Guard = Guard::new(|run| catch(run).map_err(|caught| caught.message));
