//! The broker's copy of the access state, and the time up to which it is known to be current.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::access::{ACCESS_SCHEMA, AccessState};

/// A copy of the catalog's access state.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessCopy {
    pub state: Arc<AccessState>,
    /// True once the catalog's schema allows access control. From then on the copy ages.
    pub is_active: bool,
    /// True if access control cannot be enabled before this node confirms a later placement map. The
    /// copy then does not age, so calls are served while the catalog has no quorum.
    pub is_unguarded: bool,
    /// The copy has every change that was committed before this time. `None` until the first read:
    /// the replica of a restarted node may lack the entries that enabled access control.
    pub current_at: Option<Duration>,
    /// The number of reads that have completed.
    pub reads: u64,
}

impl AccessCopy {
    /// Records a linearizable read that began at `started`.
    pub(crate) fn note_read(&mut self, started: Duration, state: &Arc<AccessState>, is_active: bool) {
        if state.revision() > self.state.revision() {
            self.state = Arc::clone(state);
        }
        self.is_active |= is_active;
        self.current_at = self.current_at.max(Some(started));
        self.reads += 1;
    }

    /// Records the schema of the local replica. Access control is enabled only after every member
    /// has applied the activation, so a copy stays current without reads while the schema is older.
    pub(crate) fn note_schema(&mut self, now: Duration, schema: u32) {
        self.is_active |= schema >= ACCESS_SCHEMA.0;
        if !self.is_active && self.current_at.is_some() {
            self.current_at = Some(now);
        }
    }

    /// Returns true if calls may be judged by this copy.
    pub(crate) fn is_usable(&self, now: Duration, age_max: Duration) -> bool {
        if self.is_unguarded && !self.state.is_enabled() && self.current_at.is_some() {
            return true;
        }
        self.current_at.is_some_and(|at| !self.is_active || now < at + age_max)
    }
}
