//! The released descriptions of a run, which divide a [`RunConfig`] into two parts.

use std::num::{NonZeroU32, NonZeroU64};
use std::ops::{Deref, DerefMut};

use chronon_core::codec::frame::ProtocolVersion;
use chronon_core::engine::EngineConfig;
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use chronon_core::types::{GroupId, GroupInit, NodeId, Protocol, Protocols};

use super::faults::{Fault, StagedFault, merge, timed_of};
use crate::config::{
    Ahead, Asks, BrokerSetup, ClientModel, ClockModel, EventsModel, Fork, Habits, OperatorModel,
    PlacementSetup, RunConfig, TopicModel,
};
use crate::env::disk::DiskModel;
use crate::env::net::NetModel;
use crate::env::sink::SinkModel;
use crate::faults::changes::Change;

/// The cluster, clients, environment and timed faults of one run. A [`Setup`] adds the rest.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WorldConfig {
    /// The seed of all random draws.
    pub seed: u64,
    /// The nodes, ascending.
    pub nodes: Vec<NodeId>,
    /// The groups, ascending.
    pub groups: Vec<GroupInit>,
    /// The storage engine settings of every node.
    pub engine: EngineConfig,
    /// The limits of every node.
    pub limits: Limits,
    /// The timeouts of every node.
    pub timeouts: Timeouts,
    /// The behaviour of every disk.
    pub disk: DiskModel,
    /// The behaviour of every network link.
    pub net: NetModel,
    /// The behaviour of the external systems that receive side effects.
    pub sinks: SinkModel,
    /// The behaviour of the operator who handles dead-lettered side effects.
    pub operator: OperatorModel,
    /// The workload of event partitions.
    pub events: EventsModel,
    /// The drift and offset of the nodes' clocks.
    pub clocks: ClockModel,
    /// The behaviour of clients.
    pub clients: ClientModel,
    /// The client sessions, ascending.
    pub asking: Vec<Asks>,
    /// True if messages between nodes are encoded and decoded, instead of passed as values.
    pub bytes_on_the_wire: bool,
    /// The highest protocol version that nodes support at the start.
    pub protocol: ProtocolVersion,
    /// The length of the fault phase, which the healing phase follows.
    pub faults_ns: u64,
    /// Clients continue in the healing phase until this many operations are acknowledged.
    pub operations_min: u64,
    /// The time limit for the healing phase to reach `operations_min` and converge.
    pub heal_ns: u64,
    /// The faults, ordered by start time.
    pub plan: Vec<Fault>,
    /// The membership changes and leadership transfers, ordered by due time.
    pub changes: Vec<Change>,
    /// True if corruption may destroy every copy of an entry and of the metadata that names it. The
    /// run may then end in a stall or with halted nodes, provided that they report the cause.
    pub beyond_budget: bool,
    /// Maximum number of disks that may be wiped or rolled back. For a second one, the scenario
    /// must keep running the nodes that can detect both losses, because no other node could.
    pub disks_lost_max: u32,
    /// The step limit. A run that exceeds it fails, because it is probably looping.
    pub steps_max: u64,
    /// The points at which the run switches to another branch, ascending.
    pub forks: Vec<Fork>,
}

/// The complete description of one run. Dereferences to its [`WorldConfig`].
///
/// Functions that start a run also accept a `WorldConfig`, and use defaults for the other fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Setup {
    /// The cluster, its clients, its environment and its timed faults.
    pub world: WorldConfig,
    /// The brokers and their users. Only the built-in applications can have them.
    pub broker: Option<BrokerSetup>,
    /// The faults that unfold in several steps, ordered by start time.
    pub staged: Vec<StagedFault>,
    /// The inconvenient behaviour of clients, workers and sinks.
    pub habits: Habits,
    /// The configuration of topics and consumer groups.
    pub topics: TopicModel,
    /// The consensus protocol of each group.
    pub consensus: Protocols,
    /// Number of applied entries after which a Raft group takes a snapshot.
    pub snapshot_threshold: Option<NonZeroU64>,
    /// True if the peers of a killed process see its connections close.
    pub close_on_kill: bool,
    /// Mean time between spurious resets of connections between nodes, or 0 for none.
    pub reset_every_ns: u64,
    /// Number of writes a second beyond which a node's disk stalls.
    pub disk_writes_max: Option<NonZeroU32>,
    /// The gap that nodes keep between small flushes even if their disks never stall.
    pub flush_gap_ns: u64,
    /// The rows that a node keeps in memory before it moves some to runs.
    pub hot_rows: Option<NonZeroU32>,
}

impl WorldConfig {
    /// Draws the configuration of `seed`, for a workload that runs on groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    pub fn of_seed(seed: u64, kinds: &[&str]) -> Self {
        Self::of(&RunConfig::base_of_seed(seed, kinds))
    }

    /// Returns the configuration that `node` starts with.
    pub fn node(&self, node: NodeId) -> NodeConfig {
        self.to_run().node(node)
    }

    /// Returns the clients that have a session, ascending.
    pub fn client_ids(&self) -> Vec<u32> {
        self.to_run().client_ids()
    }

    /// Returns the nodes that host a replica of the group, ascending: its initial voters and all
    /// nodes that join later.
    pub fn hosts(&self, init: &GroupInit) -> Vec<NodeId> {
        self.to_run().hosts(init)
    }

    /// Returns the groups that `node` hosts a replica of.
    pub fn hosted_by(&self, node: NodeId) -> impl Iterator<Item = &GroupInit> {
        self.groups.iter().filter(move |init| self.hosts(init).contains(&node))
    }

    /// Returns the changes planned for `group`, in order.
    pub fn changes_of(&self, group: GroupId) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(move |change| change.group == group)
    }

    /// Returns true if the membership of `group` changes during the run.
    pub fn changes_members_of(&self, group: GroupId) -> bool {
        self.to_run().changes_members_of(group)
    }

    /// Checks that each change is valid after the changes before it.
    ///
    /// # Errors
    /// The index of the first invalid change, and the reason.
    pub fn check_changes(&self) -> Result<(), (usize, String)> {
        self.to_run().check_changes()
    }

    /// Returns the faults that `branch` of the seed draws for this cluster.
    pub fn plan_of_branch(&self, branch: u64) -> Vec<Fault> {
        timed_of(&self.to_run().plan_of_branch(branch))
    }

    /// Adds `fork`, drops any fork that is not earlier, and chooses the later faults according to
    /// `ahead`.
    pub fn fork(&mut self, fork: Fork, ahead: Ahead) {
        let mut run = self.to_run();
        run.fork(fork, ahead);
        *self = Self::of(&run);
    }

    /// Returns the run with only the faults whose index in the plan `keeps` accepts.
    #[must_use]
    pub fn with_faults(&self, keeps: impl Fn(usize) -> bool) -> Self {
        Self::of(&self.to_run().with_faults(keeps))
    }

    /// Returns the run without `client`, or `None` if no session would remain.
    pub fn without_client(&self, client: u32) -> Option<Self> {
        self.to_run().without_client(client).as_ref().map(Self::of)
    }

    /// Returns the run with only the sessions that `keeps` accepts, or `None` if none would remain.
    ///
    /// Clients without a session are removed from link faults, and `operations_min` shrinks in
    /// proportion.
    pub fn asked_by(&self, keeps: impl Fn(&Asks) -> bool) -> Option<Self> {
        self.to_run().asked_by(keeps).as_ref().map(Self::of)
    }

    /// Returns the run without `group`, or `None` if no other group has a session.
    pub fn without_group(&self, group: GroupId) -> Option<Self> {
        self.to_run().without_group(group).as_ref().map(Self::of)
    }

    /// Returns the run without `node`, or `None` if nothing would remain. The node leaves every
    /// group, and a group whose only voter it was is removed.
    pub fn without_node(&self, node: NodeId) -> Option<Self> {
        self.to_run().without_node(node).as_ref().map(Self::of)
    }

    pub(crate) fn of(run: &RunConfig) -> Self {
        Self {
            plan: timed_of(&run.plan),
            seed: run.seed,
            nodes: run.nodes.clone(),
            groups: run.groups.clone(),
            engine: run.engine,
            limits: run.limits,
            timeouts: run.timeouts,
            disk: run.disk,
            net: run.net,
            sinks: run.sinks,
            operator: run.operator,
            events: run.events,
            clocks: run.clocks,
            clients: run.clients,
            asking: run.asking.clone(),
            bytes_on_the_wire: run.bytes_on_the_wire,
            protocol: run.protocol,
            faults_ns: run.faults_ns,
            operations_min: run.operations_min,
            heal_ns: run.heal_ns,
            changes: run.changes.clone(),
            beyond_budget: run.beyond_budget,
            disks_lost_max: run.disks_lost_max,
            steps_max: run.steps_max,
            forks: run.forks.clone(),
        }
    }

    pub(crate) fn to_run(&self) -> RunConfig {
        self.overlay(RunConfig::default())
    }

    /// Returns `run` with these settings and timed faults in place of its own.
    pub(crate) fn overlay(&self, mut run: RunConfig) -> RunConfig {
        run.plan.retain(|fault| fault.what.is_staged());
        RunConfig {
            plan: merge(&self.plan, run.plan),
            seed: self.seed,
            nodes: self.nodes.clone(),
            groups: self.groups.clone(),
            engine: self.engine,
            limits: self.limits,
            timeouts: self.timeouts,
            disk: self.disk,
            net: self.net,
            sinks: self.sinks,
            operator: self.operator,
            events: self.events,
            clocks: self.clocks,
            clients: self.clients,
            asking: self.asking.clone(),
            bytes_on_the_wire: self.bytes_on_the_wire,
            protocol: self.protocol,
            faults_ns: self.faults_ns,
            operations_min: self.operations_min,
            heal_ns: self.heal_ns,
            changes: self.changes.clone(),
            beyond_budget: self.beyond_budget,
            disks_lost_max: self.disks_lost_max,
            steps_max: self.steps_max,
            forks: self.forks.clone(),
            ..run
        }
    }
}

impl Setup {
    /// Draws the run of `seed`, for a workload that runs on groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    pub fn of_seed(seed: u64, kinds: &[&str]) -> Self {
        Self::of(&RunConfig::of_seed(seed, kinds))
    }

    /// Returns the number of faults. Those of `plan` are numbered first, then those of `staged`.
    pub fn fault_count(&self) -> usize {
        self.plan.len() + self.staged.len()
    }

    /// Returns the placement of the brokers' groups, if the run has one.
    pub fn placement(&self) -> Option<&PlacementSetup> {
        self.broker.as_ref()?.placement.as_ref()
    }

    /// Returns this run with `world` in place of its own.
    #[must_use]
    pub fn with_world(&self, world: WorldConfig) -> Self {
        let mut changed = self.clone();
        changed.world = world;
        changed
    }

    /// Returns the run with only the faults whose number `keeps` accepts: see [`Self::fault_count`].
    #[must_use]
    pub fn with_faults(&self, keeps: impl Fn(usize) -> bool) -> Self {
        let mut smaller = self.with_world(self.world.with_faults(&keeps));
        let mut places = self.plan.len()..;
        smaller.staged.retain(|_| places.next().is_some_and(&keeps));
        smaller
    }

    /// Returns this run with all its groups under `protocol`.
    #[must_use]
    pub fn under(self, protocol: Protocol) -> Self {
        Self::of(&self.to_run().under(protocol))
    }

    /// Returns the protocol of all groups, or `None` if they differ.
    pub fn common_consensus(&self) -> Option<Protocol> {
        self.to_run().common_consensus()
    }

    /// Like [`WorldConfig::fork`], and also chooses the later staged faults.
    pub fn fork(&mut self, fork: Fork, ahead: Ahead) {
        let mut run = self.to_run();
        run.fork(fork, ahead);
        *self = Self::of(&run);
    }

    /// Like [`WorldConfig::without_client`].
    pub fn without_client(&self, client: u32) -> Option<Self> {
        self.to_run().without_client(client).as_ref().map(Self::of)
    }

    /// Like [`WorldConfig::asked_by`].
    pub fn asked_by(&self, keeps: impl Fn(&Asks) -> bool) -> Option<Self> {
        self.to_run().asked_by(keeps).as_ref().map(Self::of)
    }

    /// Like [`WorldConfig::without_group`].
    pub fn without_group(&self, group: GroupId) -> Option<Self> {
        self.to_run().without_group(group).as_ref().map(Self::of)
    }

    /// Like [`WorldConfig::without_node`].
    pub fn without_node(&self, node: NodeId) -> Option<Self> {
        self.to_run().without_node(node).as_ref().map(Self::of)
    }

    pub(crate) fn of(run: &RunConfig) -> Self {
        Self {
            world: WorldConfig::of(run),
            staged: run.plan.iter().filter_map(StagedFault::of).collect(),
            broker: run.broker.clone(),
            habits: run.habits,
            topics: run.topics,
            consensus: run.consensus.clone(),
            snapshot_threshold: run.snapshot_threshold,
            close_on_kill: run.close_on_kill,
            reset_every_ns: run.reset_every_ns,
            disk_writes_max: run.disk_writes_max,
            flush_gap_ns: run.flush_gap_ns,
            hot_rows: run.hot_rows,
        }
    }

    pub(crate) fn to_run(&self) -> RunConfig {
        self.world.overlay(RunConfig {
            plan: self.staged.iter().map(StagedFault::planned).collect(),
            broker: self.broker.clone(),
            habits: self.habits,
            topics: self.topics,
            consensus: self.consensus.clone(),
            snapshot_threshold: self.snapshot_threshold,
            close_on_kill: self.close_on_kill,
            reset_every_ns: self.reset_every_ns,
            disk_writes_max: self.disk_writes_max,
            flush_gap_ns: self.flush_gap_ns,
            hot_rows: self.hot_rows,
            ..RunConfig::default()
        })
    }
}

impl From<WorldConfig> for Setup {
    fn from(world: WorldConfig) -> Self {
        Self { world, ..Self::of(&RunConfig::default()) }
    }
}

impl From<&WorldConfig> for Setup {
    fn from(world: &WorldConfig) -> Self {
        world.clone().into()
    }
}

impl From<&Self> for Setup {
    fn from(setup: &Self) -> Self {
        setup.clone()
    }
}

impl Deref for Setup {
    type Target = WorldConfig;

    fn deref(&self) -> &WorldConfig {
        &self.world
    }
}

impl DerefMut for Setup {
    fn deref_mut(&mut self) -> &mut WorldConfig {
        &mut self.world
    }
}
