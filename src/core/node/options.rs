//! The options that a driver may give a node before its first step.

use core::num::NonZeroU64;

use super::Node;
use super::storage::pacer::Pacer;
use crate::kernel::runs::Tuning;
use crate::kernel::{ChrApplication, Guard};
use crate::types::{Marks, Nanos};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Makes the node catch its application's panics with `guard`. A panic then halts only the
    /// affected group.
    #[must_use]
    pub fn guarded(mut self, guard: Guard) -> Self {
        self.guard = guard;
        self
    }

    /// Makes each Raft group take a snapshot whenever it has applied `entries` more entries. It
    /// then retains at most that many earlier entries for lagging members. Without a threshold,
    /// only the journal's size triggers snapshots.
    #[must_use]
    pub fn with_snapshot_threshold(mut self, entries: NonZeroU64) -> Self {
        self.snapshot_threshold = Some(entries);
        self
    }

    /// Sets whether a schema may be activated without a founding member that this node has never
    /// heard. A new cluster then needs only a quorum. If that member later starts with an older
    /// build, its replica halts until it is upgraded. The default is false.
    #[must_use]
    pub fn trusting_founders(mut self, trusts: bool) -> Self {
        self.trusts_founders = trusts;
        self
    }

    /// Makes the node pace its flushes even on a disk that never stalls, with at least `gap`
    /// between the starts of small ones. A gap above 2 ms counts as 2 ms.
    #[must_use]
    pub fn with_flush_gap_min(mut self, gap: Nanos) -> Self {
        self.pacer = Pacer::with_gap_min(gap);
        self
    }

    /// Gives the node a budget of memory. The groups that it leads move rows [to disk](crate::kernel::runs) to stay
    /// within it, if their application can and they have an archive. Without a budget, they move none.
    pub fn set_memory(&mut self, bytes: u64) {
        self.set_run_tuning(Tuning::of_memory(bytes));
    }

    /// Like [`Self::set_memory`], with each size given.
    pub fn set_run_tuning(&mut self, tuning: Tuning) {
        self.run_tuning = tuning;
    }
}
