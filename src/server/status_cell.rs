//! The latest status report of a node, shared between its threads.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use chronon_broker::io::{HistorySettings, LocalStatus};
use chronon_core::node::Role;

use chronon_core::types::{Assignment, GroupId, NodeId};

use chronon_wire::status::readiness::{Readiness, Routing};
use chronon_wire::status::{ConsensusReport, EndpointReport, StatusReport};

use crate::clock::since_boot;
use crate::dev_clock::DevClock;
use crate::net::gate::OPEN_PEER_PORT;
use crate::net::local::LocalQueue;
use crate::net::rights::Rights;
use crate::net::tls::TlsMode;
use crate::object_store::ObjectStore;
use crate::recorder::{Queues, Recorder};
use crate::traces::SpanQueue;

/// The latest status report, readable from any thread.
#[derive(Clone, Debug, Default)]
pub struct StatusCell {
    report: Arc<Mutex<(StatusReport, ConsensusReport)>>,
    probe: Arc<Mutex<Probe>>,
    endpoints: Arc<Mutex<Vec<EndpointReport>>>,
    for_broker: Arc<Mutex<LocalStatus>>,
    assigned: Arc<Mutex<Option<Assigned>>>,
    are_archives_held: Arc<AtomicBool>,
    spans: Arc<OnceLock<SpanQueue>>,
    queue: Arc<LocalQueue>,
    rights: Rights,
    history: Arc<OnceLock<(ObjectStore, HistorySettings)>>,
    history_warning: Arc<Mutex<Option<String>>>,
    recording: Option<Arc<Queues>>,
    dev_clock: Arc<DevClock>,
    /// While a clock jump waits for an operator, the start of the system's boot by the node's time.
    held_boot_time: Arc<Mutex<Option<Duration>>>,
}

/// The state behind the readiness probes.
#[derive(Debug, Default)]
struct Probe {
    readiness: Readiness,
    /// The time of the first report.
    origin: Option<Instant>,
    /// `None` on a node without a broker.
    can_route: Option<bool>,
}

/// An assignment on its way from the broker to the node, with the peer addresses of all nodes.
type Assigned = (Assignment, BTreeMap<NodeId, String>);

impl StatusCell {
    /// Returns a cell whose node and broker are recorded by `recorder`. It serves one of each.
    pub fn recorded_by(recorder: &Recorder) -> Self {
        Self { recording: Some(recorder.queues()), ..Self::default() }
    }

    pub(crate) fn recording(&self) -> Option<Arc<Queues>> {
        self.recording.clone()
    }

    /// Returns the advance of the clock that the node and its broker share.
    pub fn dev_clock(&self) -> &Arc<DevClock> {
        &self.dev_clock
    }

    /// Returns the machine's time, without a jump that waits for an operator.
    pub fn wall_time(&self) -> SystemTime {
        let held = *self.held_boot_time.lock().unwrap_or_else(PoisonError::into_inner);
        held.map_or_else(SystemTime::now, |booted_at| SystemTime::UNIX_EPOCH + booted_at + since_boot())
    }

    /// Returns true if a time was held before.
    pub(crate) fn hold_time(&self, booted_at: Option<Duration>) -> bool {
        std::mem::replace(&mut *self.held_boot_time.lock().unwrap_or_else(PoisonError::into_inner), booted_at)
            .is_some()
    }

    /// Returns true if the node is the primary of `group`.
    pub fn leads(&self, group: GroupId) -> bool {
        let (report, _) = &*self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.groups.iter().any(|report| report.group == group.get() && report.is(Role::Primary))
    }

    /// Returns the node's state as its broker takes it.
    pub(crate) fn for_broker(&self, nodes: Vec<NodeId>) -> LocalStatus {
        LocalStatus { nodes, ..self.for_broker.lock().unwrap_or_else(PoisonError::into_inner).clone() }
    }

    /// Returns the queue between the node and its broker, which find each other through this cell.
    pub(crate) fn local_queue(&self) -> Arc<LocalQueue> {
        Arc::clone(&self.queue)
    }

    pub(crate) fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Gives the broker object storage for settled events. Call it before the broker starts.
    pub fn keep_history_in(&self, store: ObjectStore, settings: HistorySettings) {
        self.history.get_or_init(|| (store, settings));
    }

    pub(crate) fn history(&self) -> Option<&(ObjectStore, HistorySettings)> {
        self.history.get()
    }

    pub(crate) fn set_history_warning(&self, warning: Option<String>) {
        *self.history_warning.lock().unwrap_or_else(PoisonError::into_inner) = warning;
    }

    pub(crate) fn history_warning(&self) -> Option<String> {
        self.history_warning.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns true if access control is on, or was when the node last knew.
    pub fn is_protected(&self) -> bool {
        self.rights.is_protected()
    }

    /// Checks the holder of a node's certificate.
    ///
    /// # Errors
    /// The reason, if that node is no member of the cluster.
    pub fn check_member(&self, node: NodeId) -> Result<(), String> {
        self.rights.members.check(node)
    }

    /// Returns the warnings about the node's ports while access control is on. The report may be older
    /// than that, so it is not enough.
    pub fn security_warnings(&self) -> Vec<String> {
        let (_, consensus) = self.get_with_consensus();
        let mut warnings = consensus.security().warnings.clone();
        warnings.retain(|warning| warning != OPEN_PEER_PORT);
        let history_warning = self.history_warning();
        warnings.retain(|warning| Some(warning) != history_warning.as_ref());
        if consensus.security().node_tls.as_deref() != Some(TlsMode::Require.name()) {
            warnings.push(OPEN_PEER_PORT.to_owned());
        }
        warnings
    }

    pub(super) fn set_for_broker(&self, status: LocalStatus) {
        *self.for_broker.lock().unwrap_or_else(PoisonError::into_inner) = status;
    }

    pub(crate) fn assign(&self, assigned: Assigned) {
        *self.assigned.lock().unwrap_or_else(PoisonError::into_inner) = Some(assigned);
    }

    pub(super) fn take_assigned(&self) -> Option<Assigned> {
        self.assigned.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// While `is_held`, the node keeps unreferenced archive chunks, unless its disk is full.
    pub(crate) fn hold_archives(&self, is_held: bool) {
        self.are_archives_held.store(is_held, Ordering::Relaxed);
    }

    pub(super) fn are_archives_held(&self) -> bool {
        self.are_archives_held.load(Ordering::Relaxed)
    }

    /// Has the broker queue its spans. A node has at most one exporter.
    pub fn export_spans_to(&self, queue: SpanQueue) {
        self.spans.get_or_init(|| queue);
    }

    pub(crate) fn spans(&self) -> Option<&SpanQueue> {
        self.spans.get()
    }

    /// Returns true if a load balancer should send clients to the node.
    pub fn is_ready(&self) -> bool {
        self.probe.lock().unwrap_or_else(PoisonError::into_inner).readiness.is_ready()
    }

    pub(crate) fn set_can_route(&self, can_route: bool) {
        self.probe.lock().unwrap_or_else(PoisonError::into_inner).can_route = Some(can_route);
    }

    /// The latest report.
    pub fn get(&self) -> StatusReport {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    /// Returns the latest report, with the consensus report of the same moment.
    pub fn get_with_consensus(&self) -> (StatusReport, ConsensusReport) {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the status of the gateway's webhook endpoints.
    pub(super) fn endpoints(&self) -> Vec<EndpointReport> {
        self.endpoints.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Publishes the status of the gateway's webhook endpoints.
    pub(crate) fn set_endpoints(&self, endpoints: Vec<EndpointReport>) {
        *self.endpoints.lock().unwrap_or_else(PoisonError::into_inner) = endpoints;
    }

    /// Replaces the report.
    pub(super) fn set(&self, report: StatusReport, consensus: ConsensusReport) {
        let is_placed = self.for_broker.lock().unwrap_or_else(PoisonError::into_inner).assignment > 0;
        // The lock is held until the report is replaced, so no reader sees a verdict before its report.
        let mut probe = self.probe.lock().unwrap_or_else(PoisonError::into_inner);
        let routing = match probe.can_route.filter(|_| is_placed) {
            None => Routing::Unplaced,
            Some(true) => Routing::Possible,
            Some(false) => Routing::Impossible,
        };
        let now = probe.origin.get_or_insert_with(Instant::now).elapsed();
        let was_ready = probe.readiness.is_ready();
        probe.readiness.observe(now, &report, routing);
        *self.report.lock().unwrap_or_else(PoisonError::into_inner) = (report, consensus);
        drop(probe);
        if self.is_ready() != was_ready {
            tracing::info!(ready = !was_ready, "readiness has changed");
        }
    }
}
