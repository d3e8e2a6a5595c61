//! The state that the gRPC services share: the gateway's components and the node that they run on.

use std::sync::Arc;

use chronon_gateway::consuming::Consuming;
use chronon_gateway::drain::DrainSignal;
use chronon_gateway::payloads::Payloads;
use chronon_gateway::publishing::Publishing;
use chronon_gateway::pulling::Pulling;
use chronon_gateway::settling::Settling;
use chronon_gateway::slots::Slots;
use chronon_gateway::topics::Topics;
use chronon_server::disk::usage::DiskUsage;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::open_files::ConnectionLimits;
use chronon_server::poster::Poster;
use chronon_server::status_cell::StatusCell;

/// The parts of a node that its gateway uses.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    /// The node's latest status report.
    pub status: StatusCell,
    /// The disk usage of its data directory.
    pub disk: DiskUsage,
    /// The metrics that the gateway updates.
    pub metrics: GatewayMetrics,
    /// The connection limits.
    pub room: ConnectionLimits,
}

/// The state shared by all gRPC services.
#[derive(Debug)]
pub(crate) struct Gateway {
    pub(super) metrics: GatewayMetrics,
    pub(super) draining: DrainSignal,
    pub(super) status: StatusCell,
    pub(super) disk: DiskUsage,
    pub(super) topics: Arc<Topics>,
    pub(super) publishing: Arc<Publishing>,
    pub(super) payloads: Arc<Payloads>,
    pub(super) settling: Arc<Settling>,
    pub(super) consuming: Arc<Consuming>,
    pub(super) pulling: Arc<Pulling>,
    pub(super) poster: Arc<Poster>,
    /// The limit on consumer-group members, counted once per partition.
    pub(super) members: Slots,
    /// The limit on `WatchEvent` streams.
    pub(super) watching: Slots,
}

impl Gateway {
    pub(super) fn new(
        topics: Topics,
        poster: Poster,
        NodeHandle { status, disk, metrics, .. }: NodeHandle,
        draining: DrainSignal,
    ) -> Self {
        let topics = Arc::new(topics);
        let payloads = Arc::new(Payloads::new(Arc::clone(&topics)));
        let settling = Settling::new(Arc::clone(&topics));
        let consuming = Arc::new(Consuming {
            topics: Arc::clone(&topics),
            payloads: Arc::clone(&payloads),
            settling: Arc::clone(&settling),
            metrics: metrics.clone(),
            status: status.clone(),
            draining: draining.clone(),
        });
        let pulling =
            Pulling::new(Arc::clone(&topics), Arc::clone(&payloads), Arc::clone(&settling), metrics.clone());
        Self {
            metrics,
            draining,
            pulling: Arc::new(pulling),
            poster: Arc::new(poster),
            status,
            disk,
            publishing: Arc::new(Publishing::new(Arc::clone(&topics))),
            topics,
            payloads,
            settling,
            consuming,
            members: Slots::new("members of consumer groups", MEMBERS_MAX),
            watching: Slots::new("watchers of events", WATCHERS_MAX),
        }
    }
}

/// Maximum number of consumer-group members per gateway, counted once per partition. Each holds a
/// long poll at the node, which has room for more than this.
const MEMBERS_MAX: usize = 10_000;
/// Maximum number of event watchers per gateway.
const WATCHERS_MAX: usize = 1000;
