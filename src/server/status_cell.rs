//! The latest status report of a node, shared between its threads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use chronon_core::node::PinnedArchive;
use chronon_core::types::GroupId;

use chronon_wire::status::{AHEAD_TOLD, CutOff, EndpointReport, OverlongReport, StatusReport};

/// The latest status report, readable from any thread.
#[derive(Clone, Debug, Default)]
pub struct StatusCell {
    report: Arc<Mutex<StatusReport>>,
    endpoints: Arc<Mutex<Vec<EndpointReport>>>,
    pinned: Arc<Mutex<BTreeMap<GroupId, PinnedArchive>>>,
    holds: Arc<HoldCount>,
}

/// Each [`ArchiveHold`] owns a clone of this `Arc`, so its strong count tells how many exist.
#[derive(Debug, Default)]
struct HoldCount(Arc<()>);

/// Keeps this node from dropping unreferenced chunks while it exists, unless the disk is full.
#[derive(Debug)]
#[must_use]
pub struct ArchiveHold {
    _count: Arc<()>,
}

impl StatusCell {
    /// Returns true if the node is the primary of `group`.
    pub fn leads(&self, group: GroupId) -> bool {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.groups.iter().any(|report| report.group == group.get() && report.role == "primary")
    }

    /// Returns true if the node runs but does not participate: it is not a cluster member, or its
    /// disk was rolled back.
    pub fn is_outside(&self) -> bool {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let is_outside =
            !report.groups.is_empty() && report.groups.iter().all(|group| group.role == "outside");
        is_outside || report.amnesia.is_some()
    }

    /// Returns true if this machine's clock agrees with the cluster's time.
    pub fn tells_time(&self) -> bool {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        !report.clock_leaps && !report.is_outvoted() && !report.lacks_clock() && report.ahead() < AHEAD_TOLD
    }

    /// Returns [`StatusReport::cut_off`] of the latest report.
    pub fn cut_off(&self) -> Option<CutOff> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).cut_off()
    }

    /// Returns the excess of a group's archive, if the node is the group's primary.
    pub fn overlong(&self, group: GroupId) -> Option<OverlongReport> {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let led = report.groups.iter().find(|known| known.group == group.get() && known.role == "primary");
        led?.overlong
    }

    /// The part of a group's archive that only references keep, if the node leads the group.
    pub fn pinned_archive(&self, group: GroupId) -> Option<PinnedArchive> {
        self.pinned.lock().unwrap_or_else(PoisonError::into_inner).get(&group).cloned()
    }

    pub(super) fn set_pinned_archives(&self, pinned: BTreeMap<GroupId, PinnedArchive>) {
        *self.pinned.lock().unwrap_or_else(PoisonError::into_inner) = pinned;
    }

    /// Holds the archives for a reader that uses log positions long after it has learned them.
    pub fn hold_archives(&self) -> ArchiveHold {
        ArchiveHold { _count: Arc::clone(&self.holds.0) }
    }

    pub(super) fn are_archives_held(&self) -> bool {
        Arc::strong_count(&self.holds.0) > 1
    }

    /// The latest report.
    pub fn get(&self) -> StatusReport {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the status of the gateway's webhook endpoints.
    pub(super) fn endpoints(&self) -> Vec<EndpointReport> {
        self.endpoints.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Publishes the status of the gateway's webhook endpoints.
    pub fn set_endpoints(&self, endpoints: Vec<EndpointReport>) {
        *self.endpoints.lock().unwrap_or_else(PoisonError::into_inner) = endpoints;
    }

    /// Replaces the report.
    pub(super) fn set(&self, report: StatusReport) {
        *self.report.lock().unwrap_or_else(PoisonError::into_inner) = report;
    }
}
