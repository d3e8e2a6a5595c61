//! The point in a partition's log at which the model makes a check.

use chronon_core::kernel::Schema;
use chronon_core::types::Op;

/// A partition's current time and progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub now: u64,
    pub op: Op,
    /// Time up to which all timers have fired.
    pub woken: u64,
    /// Time of the previous audit.
    pub audited: u64,
    /// A lower bound on the active schema.
    pub schema: Schema,
}
