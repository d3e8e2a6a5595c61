//! The broker's copy of the access state, and the time up to which it is known to be current.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::kernel::Schema;
use chronon_db::catalog::access::AccessState;
use chronon_db::model::Feature;

/// A copy of the catalog's access state.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessCopy {
    pub state: Arc<AccessState>,
    /// True once the catalog's schema allows access control.
    pub is_active: bool,
    pub usage: AccessUse,
    /// The last op at which the local replica is known to have had no access command.
    unused_at: Option<u64>,
    /// True if access control cannot be enabled before this node confirms a later placement map. The
    /// copy then does not age, so calls are served while the catalog has no quorum.
    pub is_unguarded: bool,
    /// The copy has every change that was committed before this time. `None` until the first read:
    /// the replica of a restarted node may lack the entries that enabled access control.
    pub current_at: Option<Duration>,
    /// The number of reads that have completed.
    pub reads: u64,
}

/// The evidence of access control in the local replica of the catalog.
///
/// Access control is enabled only after every member has applied an earlier access command. While the
/// local replica has none, the copy is thus current without a quorum.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum AccessUse {
    #[default]
    Unused,
    /// The replica has applied further entries, and has to be read.
    Unchecked,
    /// The catalog has schema 2, so a broker of version 0.2.0 may enable it without an earlier command.
    Unannounced,
    /// The node has left the catalog, so its replica gets no further command.
    Departed,
    /// This is final.
    Used,
}

impl AccessCopy {
    /// Records a linearizable read that began at `started`.
    pub(crate) fn note_read(&mut self, started: Duration, state: &Arc<AccessState>, is_active: bool) {
        if state.revision() > self.state.revision() {
            self.state = Arc::clone(state);
            self.usage = AccessUse::Used;
        }
        self.is_active |= is_active;
        self.current_at = self.current_at.max(Some(started));
        self.reads += 1;
    }

    /// Records the status of the local replica.
    pub(crate) fn note_replica(&mut self, now: Duration, schema: u32, applied: u64) {
        let schema = Schema(schema);
        self.is_active |= schema.has(Feature::AccessControl);
        if self.usage == AccessUse::Used {
            return;
        }
        if schema.has(Feature::AccessControl) && !schema.has(Feature::AnnouncedAccess) {
            self.usage = AccessUse::Unannounced;
        } else if !schema.has(Feature::AccessControl) || Some(applied) <= self.unused_at {
            self.usage = AccessUse::Unused;
            self.current_at = self.current_at.map(|_| now);
        } else {
            self.usage = AccessUse::Unchecked;
        }
    }

    /// Records that the node serves other groups, but has left the catalog, as in an unfinished replacement.
    pub(crate) fn note_departure(&mut self) {
        if self.usage != AccessUse::Used {
            self.usage = AccessUse::Departed;
        }
    }

    /// Records a read of the local replica that began at `started`, and found `revision` at `op`.
    pub(crate) fn note_local_read(&mut self, started: Duration, op: u64, revision: u64) {
        if revision > 0 {
            self.usage = AccessUse::Used;
        } else if !self.needs_quorum() {
            self.unused_at = Some(op);
            self.current_at = self.current_at.map(|at| at.max(started));
            self.reads += 1;
        }
    }

    /// Returns true if only linearizable reads keep the copy current.
    pub(crate) fn needs_quorum(&self) -> bool {
        matches!(self.usage, AccessUse::Unannounced | AccessUse::Departed | AccessUse::Used)
    }

    /// Returns true if the local replica has shown no sign of access control.
    pub(crate) fn seems_unused(&self) -> bool {
        !self.needs_quorum() && (!self.is_active || self.unused_at.is_some())
    }

    /// Returns true if calls may be judged by this copy.
    pub(crate) fn is_usable(&self, now: Duration, age_max: Duration) -> bool {
        if self.is_unguarded && !self.state.is_enabled() && self.current_at.is_some() {
            return true;
        }
        self.current_at.is_some_and(|at| self.usage == AccessUse::Unused || now < at + age_max)
    }
}
