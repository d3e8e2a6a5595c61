//! The configuration of one run: cluster, clients, environment and fault plan.
//!
//! A seed draws a configuration at random, and a scenario file states one.

mod brokers;
mod calm;
mod changes;
mod consensus;
mod cron;
mod enrolments;
mod features;
mod forks;
mod generator;
mod habits;
mod kafka;
mod node_changes;
mod placed_seeds;
mod placement;
mod runs;
mod searches;
mod seed;
mod shaping;
mod staged;

use std::num::{NonZeroU32, NonZeroU64};
use std::ops::Range;

use chronon_core::engine::EngineConfig;
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use chronon_core::types::{GroupId, GroupInit, Nanos, NodeId, Protocols};

use crate::env::disk::DiskModel;
use crate::env::net::{Distances, NetModel};
use crate::env::sink::SinkModel;
pub use crate::faults::build::Build;
use crate::faults::changes::Change;
use crate::faults::plan::kind::Fault;
use crate::time::{MILLISECOND, SECOND, WorldTime};
pub use brokers::{BrokerSetup, TimedPublish};
pub use calm::CalmTrial;
pub use cron::{Cron, SimZone};
pub(crate) use features::Feature;
pub use forks::Ahead;
pub use generator::GeneratorSetup;
pub use habits::{Habits, TopicModel};
pub(crate) use kafka::KAFKA_TOPICS;
pub use kafka::{KAFKA, KafkaUser};
pub(crate) use node_changes::NODE_CHANGES;
pub use node_changes::NodeStep;
pub use placed_seeds::PLACED;
pub use placement::{PlacementSetup, PlacementStep};
pub(crate) use searches::{Focus, Search};

/// Maximum number of nodes in a run without placement.
pub const NODES_MAX: u32 = 7;
/// Maximum number of groups in a run.
pub const GROUPS_MAX: u32 = 8;
/// Maximum number of clients in a run.
pub const CLIENTS_MAX: u32 = 512;

/// Minimum number of client operations that a seed must commit.
pub const OPERATIONS_MIN: u64 = 200;

/// One in this many seeds has a group of the workload's rare kind.
pub const RARE_KIND_EVERY: u64 = 8;

/// The seeds that always exceed their fault budget. About one in twenty other seeds does.
pub const BEYOND_BUDGET: Range<u64> = 0xbad0_0000_0000_0000..0xbad1_0000_0000_0000;
/// The seeds that grow to 30 nodes and 160 groups, and have a topic of 1,000 partitions.
pub const LARGE: Range<u64> = 0xb160_0000_0000_0000..0xb161_0000_0000_0000;

/// A command limit large enough that some payloads are written without being copied.
pub(crate) const LONG_COMMAND_BYTES: u32 = 13 << 10;

/// The cluster, clients, environment and faults of one run. [`Simulation`](crate::run::Simulation) draws one
/// from a seed, and runs it.
///
/// A new setting needs a line in each of these places:
///
/// | Place | Purpose |
/// |---|---|
/// | `Default` | Its default, which must leave existing scenarios unchanged |
/// | `seed.rs`: `drawn` | Its draw for a seed |
/// | `scenario`: the function of its table | Its key in scenario files |
/// | `search/shrink/candidates.rs`: `resets` | Its removal from a failing run |
/// | `search/edit.rs` | Its adjustment when a node, group or client is removed, if it names one |
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Setup {
    /// The seed of all random draws.
    pub(crate) seed: u64,
    /// The nodes, ascending.
    pub(crate) nodes: Vec<NodeId>,
    /// The groups, ascending.
    pub(crate) groups: Vec<GroupInit>,
    /// The storage engine settings of every node.
    pub(crate) engine: EngineConfig,
    /// The limits of every node.
    pub(crate) limits: Limits,
    /// The timeouts of every node.
    pub(crate) timeouts: Timeouts,
    /// The behaviour of every disk.
    pub(crate) disk: DiskModel,
    /// The behaviour of every network link.
    pub(crate) net: NetModel,
    /// The delays between nodes that are far apart.
    pub(crate) distances: Distances,
    /// The behaviour of the external systems that receive side effects.
    pub(crate) sinks: SinkModel,
    /// The behaviour of the operator who handles dead-lettered side effects.
    pub(crate) operator: OperatorModel,
    /// The workload of event partitions.
    pub(crate) events: EventsModel,
    /// The drift and offset of the nodes' clocks.
    pub(crate) clocks: ClockModel,
    /// The behaviour of clients.
    pub(crate) clients: ClientModel,
    /// The client sessions, ascending.
    pub(crate) asking: Vec<Asks>,
    /// True if messages between nodes are encoded and decoded, instead of passed as values.
    pub(crate) bytes_on_the_wire: bool,
    /// The build that all nodes run at the start.
    pub(crate) build: Build,
    /// The length of the fault phase, which the healing phase follows.
    pub(crate) faults_ns: u64,
    /// Clients continue in the healing phase until this many operations are acknowledged.
    pub(crate) operations_min: u64,
    /// The time limit for the healing phase to reach `operations_min` and converge.
    pub(crate) heal_ns: u64,
    /// The faults, ordered by start time.
    pub(crate) plan: Vec<Fault>,
    /// The membership changes and leadership transfers, ordered by due time.
    pub(crate) changes: Vec<Change>,
    /// True if corruption may destroy every copy of an entry and of the metadata that names it. The
    /// run may then end in a stall or with halted nodes, provided that they report the cause.
    pub(crate) beyond_budget: bool,
    /// Maximum number of disks that may be wiped or rolled back. For a second one, the scenario
    /// must keep running the nodes that can detect both losses, because no other node could.
    pub(crate) disks_lost_max: u32,
    /// The step limit. A run that exceeds it fails, because it is probably looping.
    pub(crate) steps_max: u64,
    /// The points at which the run switches to another branch, ascending.
    pub(crate) forks: Vec<Fork>,
    /// The brokers and their users. Only the built-in applications can have them.
    pub(crate) broker: Option<BrokerSetup>,
    /// The inconvenient behaviour of clients, workers and sinks.
    pub(crate) habits: Habits,
    /// The configuration of topics and consumer groups.
    pub(crate) topics: TopicModel,
    /// The consensus protocol of each group.
    pub(crate) consensus: Protocols,
    /// Number of applied entries after which a Raft group takes a snapshot.
    pub(crate) snapshot_threshold: Option<NonZeroU64>,
    /// True if the peers of a killed process see its connections close.
    pub(crate) close_on_kill: bool,
    /// Mean time between spurious resets of connections between nodes, or 0 for none.
    pub(crate) reset_every_ns: u64,
    /// Number of writes a second beyond which a node's disk stalls.
    pub(crate) disk_writes_max: Option<NonZeroU32>,
    /// The gap that nodes keep between small flushes even if their disks never stall.
    pub(crate) flush_gap_ns: u64,
    /// The rows that a node keeps in memory before it moves some to runs.
    pub(crate) hot_rows: Option<NonZeroU32>,
    /// The dense histories of commands that the event database and the coordinator each run at the end, without a cluster.
    pub(crate) mixes: u32,
    /// The rounds of staged disasters that follow, each on a small cluster of its own.
    pub(crate) drills: u32,
}

impl Setup {
    /// Returns the configuration that `node` starts with.
    pub(crate) fn node(&self, node: NodeId) -> NodeConfig {
        NodeConfig {
            cluster: self.groups[0].cluster,
            node,
            engine: self.engine,
            limits: self.limits,
            timeouts: self.timeouts,
        }
    }

    /// Returns the clients that have a session, ascending.
    pub(crate) fn client_ids(&self) -> Vec<u32> {
        let mut clients: Vec<u32> = self.asking.iter().map(|asks| asks.client).collect();
        clients.dedup();
        clients
    }

    /// Resets the settings that only groups of `kind` use, unless such a group exists.
    pub(crate) fn forget_unused(&mut self, kind: &str) {
        match kind {
            _ if self.groups.iter().any(|init| init.kind == kind) => {}
            "post" => self.sinks = SinkModel::default(),
            "events" => self.events = EventsModel::default(),
            _ => {}
        }
    }

    /// Returns true if some group is of `kind`.
    pub(crate) fn has_kind(&self, kind: &str) -> bool {
        self.groups.iter().any(|init| init.kind == kind)
    }

    /// Returns the timed faults with their indexes in the plan.
    pub(crate) fn timed_faults(&self) -> impl DoubleEndedIterator<Item = (usize, &Fault)> {
        self.plan.iter().enumerate().filter(|(_, fault)| !fault.what.is_staged())
    }

    /// Returns the timed faults and then the staged ones, with their indexes in the plan. Files and
    /// reports list them in this order, and the faults of one instant begin in it.
    pub(crate) fn listed_faults(&self) -> impl Iterator<Item = (usize, &Fault)> {
        self.timed_faults().chain(self.plan.iter().enumerate().filter(|(_, fault)| fault.what.is_staged()))
    }

    /// Returns the number by which traces and reports know the fault at `index` of the plan. They count
    /// timed and staged faults separately.
    pub(crate) fn fault_number(&self, index: usize) -> usize {
        let is_staged = self.plan[index].what.is_staged();
        self.plan[..index].iter().filter(|fault| fault.what.is_staged() == is_staged).count()
    }

    pub(crate) fn has_ideal_log(&self) -> bool {
        self.broker.as_ref().is_some_and(|broker| broker.has_ideal_log)
    }

    /// Returns the placement of the brokers' groups, if the run has one.
    pub(crate) fn placement(&self) -> Option<&PlacementSetup> {
        self.broker.as_ref()?.placement.as_ref()
    }
}

/// The defaults of a scenario file, without nodes, groups, sessions or a length.
impl Default for Setup {
    fn default() -> Self {
        Self {
            seed: 1,
            nodes: Vec::new(),
            groups: Vec::new(),
            engine: EngineConfig {
                segment_bytes: 1 << 20,
                // Segments this small always fill quickly, so large-segment mode is turned off.
                segment_hurried_within: Nanos::default(),
                flush_bytes_max: 128 << 10,
                ..EngineConfig::default()
            },
            limits: Limits {
                batch_bytes_max: 32 << 10,
                command_bytes_max: 8 << 10,
                repair_bytes_max: 32 << 10,
                ..Limits::default()
            },
            timeouts: Timeouts::default(),
            disk: DiskModel::default(),
            net: NetModel { delay_ns: 200_000, loss_ppm: 0, duplicate_ppm: 0 },
            distances: Distances::new(),
            sinks: SinkModel::default(),
            operator: OperatorModel::default(),
            events: EventsModel::default(),
            clocks: ClockModel::default(),
            clients: ClientModel {
                think_ns: 100 * MILLISECOND,
                resend_ns: 300 * MILLISECOND,
                give_up_ns: 20 * SECOND,
                repeat_ppm: 0,
                requests_max: u64::MAX,
            },
            asking: Vec::new(),
            bytes_on_the_wire: false,
            build: Build::Current,
            faults_ns: 0,
            operations_min: 0,
            heal_ns: 60 * SECOND,
            plan: Vec::new(),
            changes: Vec::new(),
            beyond_budget: false,
            disks_lost_max: 1,
            steps_max: 3_000_000,
            forks: Vec::new(),
            broker: None,
            habits: Habits::default(),
            topics: TopicModel::default(),
            consensus: Protocols::default(),
            snapshot_threshold: None,
            close_on_kill: false,
            reset_every_ns: 0,
            disk_writes_max: None,
            flush_gap_ns: 0,
            hot_rows: None,
            mixes: 0,
            drills: 0,
        }
    }
}

/// A point after which all random draws come from another branch of the seed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fork {
    /// The last instant before the switch.
    pub at: WorldTime,
    /// The new branch. Every run starts on branch 0.
    pub branch: u64,
}

/// The behaviour of an operator who handles dead-lettered side effects during the fault phase.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct OperatorModel {
    /// The interval between inspections. Zero disables the operator.
    pub every_ns: u64,
    /// The share of dead letters redriven per inspection, in parts per million.
    pub redrive_ppm: u32,
    /// The share of the remaining dead letters discarded per inspection, in parts per million.
    pub discard_ppm: u32,
}

/// The workload of event partitions. Each client publishes events and consumes its deliveries.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EventsModel {
    /// The share of requests that publish, in parts per million.
    pub publish_ppm: u32,
    /// Maximum number of events per publish.
    pub batch: u32,
    /// Maximum delay from accepting an event to its due time.
    pub delay_ns: u64,
    /// The share of events that reuse an earlier message id, in parts per million.
    pub again_ppm: u32,
    /// The share of events that every consumer fails to process, in parts per million.
    pub poison_ppm: u32,
    /// The share of events that expire some time after they are due, in parts per million.
    pub expires_ppm: u32,
    /// The share of requests that cancel or reschedule an event, in parts per million.
    pub change_ppm: u32,
    /// The share of reschedules to a time in the past, in parts per million.
    pub past_ppm: u32,
    /// The share of requests with which a consumer leaves its group, in parts per million.
    pub leave_ppm: u32,
    /// The share of requests that pause, seek, alter or delete a consumer group, in parts per
    /// million.
    pub administer_ppm: u32,
    /// The share of clients that forward their deliveries to another topic, in parts per million.
    pub forward_ppm: u32,
    /// Number of requests that a session makes before it joins a consumer group.
    pub attach_after: u64,
    /// Number of requests that a session makes before it accepts deliveries. Until then it is a
    /// member without credits.
    pub credits_after: u64,
    /// Due times are rounded up to a multiple of this span, so that events are due together. Zero
    /// disables this.
    pub together_ns: u64,
    /// The time after which an unacknowledged delivery fails.
    pub ack_timeout_ns: u64,
}

impl Default for EventsModel {
    fn default() -> Self {
        Self {
            publish_ppm: 350_000,
            batch: 4,
            delay_ns: 3 * SECOND,
            again_ppm: 200_000,
            poison_ppm: 0,
            expires_ppm: 50_000,
            change_ppm: 80_000,
            past_ppm: 100_000,
            leave_ppm: 20_000,
            administer_ppm: 0,
            forward_ppm: 0,
            attach_after: 0,
            credits_after: 0,
            together_ns: 0,
            ack_timeout_ns: 900 * MILLISECOND,
        }
    }
}

/// The differences between the nodes' clocks.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ClockModel {
    /// Maximum drift in either direction, in parts per million.
    pub drift_ppm: u32,
    /// Maximum offset of a wall clock in either direction.
    pub offset_ns: u64,
}

/// The behaviour of clients.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClientModel {
    /// Typical time between a reply and the session's next request.
    pub think_ns: u64,
    /// Time before an unanswered request is resent to another node.
    pub resend_ns: u64,
    /// Time before a client abandons a request and starts again with a new client id.
    pub give_up_ns: u64,
    /// The share of answered requests that are sent again, in parts per million.
    pub repeat_ppm: u32,
    /// Maximum number of requests per session before the end of the run.
    pub requests_max: u64,
}

/// The session of one client in one group. A session has at most one request in flight.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Asks {
    /// The client, from 1.
    pub client: u32,
    /// The group that receives its requests.
    pub group: GroupId,
}

impl Asks {
    /// Returns a session for each of `clients` clients in each of `groups`.
    pub fn everything(clients: u32, groups: &[GroupInit]) -> Vec<Self> {
        let of = |client| groups.iter().map(move |init| Self { client, group: init.group });
        (1..=clients).flat_map(of).collect()
    }
}
