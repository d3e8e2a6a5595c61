//! The simulated world: real nodes with simulated disks, clocks, network and clients, all in one
//! thread.
//!
//! ```text
//! agenda -> World::step -> Node::step -> effects -> disk, net, clients -> agenda
//!                              |              |
//!                            trace         oracles
//! ```
//!
//! Each step processes one event from the agenda. A world can be cloned cheaply at any moment, and
//! both copies continue identically. A run has two phases: first the planned faults happen, then
//! all faults end and the cluster must converge.

mod alone;
mod brokers;
mod chronicle;
mod chunk_files;
mod clients;
mod execution;
mod faults;
mod fork;
mod founding;
mod links;
mod machine;
pub(crate) mod manual;
mod members;
mod nodes;
mod operator;
mod readers;
mod replan;
mod settle;
mod sinks;
mod taping;
mod workers;

use std::sync::Arc;

use bytes::Bytes;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::engine::{DiskOpId, FormatError, Identity, format_with};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{GroupStatus, NodeEffects, PeerMessage, Reply, Request, Route};
use chronon_core::types::{GroupId, GroupInit, Hash, NodeId, Protocols, View};

use brokers::{BrokerEvent, Brokers};
use chronon_testbed::agenda::Agenda;
use execution::Execution;
#[cfg(test)]
pub(crate) use execution::RESTORED_EVERY;
pub use faults::corruption_points::RotPoint;
pub use faults::crash_points::Before;
use faults::disk_loss::Losses;
use faults::scrubbing::Scrubbing;
pub use faults::skipped::Deviation;
use faults::staged::{StagedStep, Staging};
use machine::Machine;
use manual::Manual;
pub use members::IdleChange;
use members::Memberships;
use operator::AdminBatch;
use readers::Readers;
use sinks::{InboundResult, OutboundAttempt};
use workers::{WorkerStep, Workers};

use crate::config::{Asks, Setup};
use crate::env::net::SimNet;
use crate::env::sink::Sinks;
use crate::faults::message_replay::Echoes;
use crate::oracle::{Counts, Observed, Oracle, OracleSet, Violation};
use crate::random::{Purpose, Randomness};
use crate::record::chronicle::Chronicle;
use crate::record::marks::MarkCounts;
use crate::record::tally::Tally;
use crate::record::trace::{Entity, Trace};
use crate::record::waits::Waits;
use crate::time::{MILLISECOND, WorldTime};
use crate::words::Words;
use crate::workload::Workload;
use crate::workload::client::{Note, Session};

/// A node or broker that takes more steps than this at one instant is considered to be in a loop.
const STEPS_AT_ONE_MOMENT_MAX: u32 = 100_000;

/// The complete state of a simulated run.
#[derive(Clone)]
pub struct World<A: ChrApplication, W> {
    config: Arc<Setup>,
    nodes: Arc<[NodeId]>,
    /// The configuration's groups, then those that placement has founded, ascending.
    groups: Arc<Vec<GroupInit>>,
    protocols: Protocols,
    application: A,
    workload: W,
    randomness: Randomness,
    now: WorldTime,
    steps: u64,
    steps_now: u32,
    /// The disk operations that `LoansHold` has checked.
    loan_checks: u64,
    inspections: u64,
    /// For each group of the configuration.
    waits: Vec<Waits>,
    /// The checks of the mixes and drills.
    checks_alone: Counts,
    scrub_checks: u64,
    /// The time that the run may wait for the scrub, which does not count against its healing.
    scrubbing_ns: u64,
    agenda: Agenda<Item>,
    machines: Vec<Machine<A>>,
    net: SimNet,
    echoes: Echoes<Item>,
    sessions: Vec<Session>,
    session_timers: Vec<Option<WorldTime>>,
    operations: u64,
    oracles: OracleSet,
    /// One per group.
    executions: Vec<Execution<A>>,
    /// One per group.
    memberships: Vec<Memberships>,
    /// The time of the last epoch change. A new member needs time from then on to catch up.
    members_changed: WorldTime,
    /// The total number of ops that learners have archived, and the time of its last increase.
    copied: (u64, WorldTime),
    /// The number of acknowledged operations at the last convergence check, and the time of its
    /// last increase.
    acknowledged: (u64, WorldTime),
    /// True for each group whose halt an operator is handling.
    operators: Vec<bool>,
    trace: Trace,
    /// Kept only for a report.
    chronicle: Option<Box<Chronicle>>,
    tally: Tally,
    views: Vec<View>,
    stage: Stage,
    losses: Losses,
    staging: Staging,
    /// The plan indexes of the faults that are armed and wait for their trigger.
    awaited: SortedSet<usize>,
    deviations: Vec<Deviation>,
    /// Finished changes that had no effect.
    idle_changes: Vec<IdleChange>,
    stall: Option<String>,
    readers: Readers,
    sinks: Sinks,
    workers: Workers,
    brokers: Option<Brokers>,
    /// Only if a drill drives the world.
    manual: Option<Box<Manual>>,
    /// Number of the configuration's forks that have been taken.
    forked: usize,
    /// The first place in the agenda's insertion order that is reserved for faults.
    fault_order: u64,
    failure: Option<Failure>,
    // Buffers that steps reuse.
    effects: NodeEffects,
    changed: Vec<GroupStatus>,
    notes: Vec<Note>,
}

/// An event on the agenda. Large payloads are boxed to keep it cheap to move.
#[derive(Clone, Debug)]
enum Item {
    /// A node's deadline may have come.
    Timeout { machine: usize },
    /// A disk operation is due to complete.
    Disk { machine: usize, boot: u64, id: DiskOpId },
    /// A message between nodes arrives.
    Message { from: usize, to: usize, packet: Packet },
    /// A process learns that its connection to another node has closed.
    Close { from: usize, to: usize, boot: u64 },
    /// Connections between nodes are reset without a cause.
    Reset,
    /// A client's request arrives.
    Request { session: usize, to: usize, route: Route, request: Box<Request> },
    /// A reply arrives at a client.
    Reply { from: usize, session: usize, reply: Box<Reply> },
    /// A client's deadline may have come.
    Wake { session: usize },
    /// A process boots.
    Start { machine: usize },
    /// A fault of the plan begins.
    Fault(usize),
    /// A fault of the plan ends.
    FaultEnd(usize),
    /// A staged fault takes its next step.
    Staged(StagedStep),
    /// A process that is being upgraded is told again to drain, or is stopped.
    Install { fault: usize, ends_by: WorldTime },
    /// An attempt at a side effect reaches its sink.
    Attempt(Box<OutboundAttempt>),
    /// The result of an attempt returns to its node.
    AttemptEnded(Box<InboundResult>),
    /// An operator checks a halted group.
    Operator { group: usize },
    /// An operator activates the latest schema, if it is not active yet.
    Activation { group: usize },
    /// An operator requests a group's next membership change or leadership transfer.
    Change { group: usize },
    /// An operator lists a group's dead-lettered side effects.
    DeadLetterPoll { group: usize, look: u64 },
    /// An operator redrives or discards dead letters.
    AdminBatch(Box<AdminBatch>),
    /// A worker polls for side effects.
    WorkerPoll { group: usize, look: u64 },
    /// A worker takes its next step.
    Worker(Box<WorkerStep>),
    /// A reader looks up an entry.
    LookUp { machine: usize },
    /// Something happens to a broker or its users.
    Broker(Box<BrokerEvent>),
    /// The fault phase ends.
    Heal,
    /// The world checks whether it has converged.
    Check,
}

/// A message in flight.
#[derive(Clone, Debug)]
enum Packet {
    Value(Box<PeerMessage>),
    Bytes(Bytes),
}

/// The reason why a run failed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Failure {
    /// An invariant was violated.
    Violation(Violation),
    /// A node halted without a fault that justifies it.
    Halt {
        /// The node.
        node: NodeId,
        /// The reason that the node gave.
        reason: String,
    },
    /// A node keeps taking steps without simulated time advancing.
    Spins {
        /// The node.
        node: NodeId,
    },
    /// The run reached the configured step limit.
    OutOfSteps {
        /// The number of steps taken.
        steps: u64,
    },
}

/// The state of a run after a step.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Progress {
    /// The run continues.
    GoesOn,
    /// The run is over: it converged, or [`World::failure`] returns the cause of its failure.
    Over,
}

/// The stage of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// The planned faults are being injected.
    Faults,
    /// All faults have ended, and clients continue.
    GoingOn,
    /// Clients finish their pending requests.
    WindingDown,
    /// Each group gets one new request.
    Probing,
    /// The replicas are converging.
    Converging,
    /// The replicas have converged and answer the final reads. They must be equal again afterwards.
    Reading,
    /// A disk still has damage that its node has to find.
    Scrubbing(Scrubbing),
    /// The repairs have ended, and the replicas must be equal again.
    Closing,
    /// The run has ended.
    Over,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Creates a world with formatted disks and processes that are about to boot. `lines` enables
    /// trace lines.
    ///
    /// # Errors
    /// [`FormatError`] if the configuration describes an invalid cluster.
    pub(crate) fn of_run(
        config: Setup,
        application: A,
        mut workload: W,
        oracles: Vec<Box<dyn Oracle>>,
        lines: bool,
    ) -> Result<Self, FormatError> {
        workload.begin(&config);
        let randomness = Randomness::new(config.seed, 0);
        let nodes = config.nodes.last().map_or(0, |node| node.get() as usize);
        let clients = config.asking.last().map_or(0, |asks| asks.client as usize);
        let net = SimNet::new(nodes, clients, config.net, randomness).with_distances(&config.distances);
        let sinks = Sinks::new(config.sinks, config.habits.long_reply_ppm, randomness);
        let groups = config.groups.len();
        let words = Words::new(W::describe, &config.groups);
        let trace = Trace::new(&config.nodes, &config.client_ids(), lines).with_words(words.clone());
        let tally = Tally { beyond_budget: u64::from(config.beyond_budget), ..Tally::default() };
        let execution = |init| {
            Execution::new(application.clone(), workload.invariant(init), words.clone(), init, &config)
        };
        let executions = config.groups.iter().map(execution).collect();
        let memberships = config.groups.iter().map(Memberships::new).collect();
        let brokers = config.broker.as_ref().map(|setup| Brokers::new(setup, &config.groups, &config.nodes));
        let mut world = Self {
            nodes: config.nodes.iter().copied().collect(),
            groups: Arc::new(config.groups.clone()),
            protocols: config.consensus.clone(),
            config: Arc::new(config),
            application,
            workload,
            randomness,
            now: WorldTime::ZERO,
            steps: 0,
            steps_now: 0,
            loan_checks: 0,
            inspections: 0,
            waits: vec![Waits::default(); groups],
            checks_alone: Counts::default(),
            scrub_checks: 0,
            scrubbing_ns: 0,
            agenda: Agenda::default(),
            machines: Vec::new(),
            net,
            echoes: Echoes::default(),
            sessions: Vec::new(),
            session_timers: Vec::new(),
            operations: 0,
            oracles: OracleSet::new(oracles),
            executions,
            memberships,
            members_changed: WorldTime::ZERO,
            copied: (0, WorldTime::ZERO),
            acknowledged: (0, WorldTime::ZERO),
            operators: vec![false; groups],
            trace,
            chronicle: None,
            tally,
            views: vec![View::new(0); groups],
            losses: Losses::default(),
            staging: Staging::default(),
            awaited: SortedSet::new(),
            deviations: Vec::new(),
            idle_changes: Vec::new(),
            stall: None,
            readers: Readers::default(),
            sinks,
            workers: Workers::default(),
            brokers,
            manual: None,
            stage: Stage::Faults,
            forked: 0,
            fault_order: 0,
            failure: None,
            effects: Vec::new(),
            changed: Vec::new(),
            notes: Vec::new(),
        };
        world.populate()?;
        Ok(world)
    }

    /// Processes the next event on the agenda.
    pub fn step(&mut self) -> Progress {
        if self.failure.is_some() || self.stage == Stage::Over {
            return Progress::Over;
        }
        if self.forked < self.config.forks.len() {
            self.fork_when_due();
        }
        let Some((at, item)) = self.agenda.pop() else { return Progress::Over };
        if at > self.now {
            self.now = at;
            self.steps_now = 0;
        }
        self.happen(item);
        if let Some(violation) = self.oracles.first_found() {
            self.failure.get_or_insert(Failure::Violation(violation));
        }
        if self.steps >= self.config.steps_max {
            self.failure.get_or_insert(Failure::OutOfSteps { steps: self.steps });
        }
        if self.failure.is_some() { Progress::Over } else { Progress::GoesOn }
    }

    /// Steps until the run is over.
    pub fn run(&mut self) {
        while self.step() == Progress::GoesOn {}
    }

    /// Steps until the next event is at `end` or later, or the run is over.
    pub fn run_until(&mut self, end: WorldTime) {
        while self.agenda.next_at().is_some_and(|at| at < end) && self.step() == Progress::GoesOn {}
    }

    /// Returns true if no more events are scheduled for the current time.
    pub fn is_between_moments(&self) -> bool {
        self.agenda.next_at().is_none_or(|next| next > self.now)
    }

    /// Returns the simulated time.
    pub fn now(&self) -> WorldTime {
        self.now
    }

    /// Returns the number of steps that nodes have taken.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns the cause of the run's failure, if it has failed.
    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// Describes what never recovered, in a run that exceeded its fault budget.
    pub fn stall(&self) -> Option<&str> {
        self.stall.as_deref()
    }

    /// Returns the run's complete description.
    pub(crate) fn run_config(&self) -> &Setup {
        &self.config
    }

    /// Returns the hash of everything that has happened.
    pub fn trace_hash(&self) -> Hash {
        self.trace.hash()
    }

    /// Returns separate trace hashes for each node, each client and the world itself.
    pub fn trace_parts(&self) -> Vec<(Entity, Hash)> {
        self.trace.parts()
    }

    /// Records trace lines from now on.
    pub fn keep_lines(&mut self) {
        self.trace.keep_lines();
    }

    /// Returns the trace lines recorded since the last call.
    pub fn take_lines(&mut self) -> Vec<String> {
        self.trace.take_lines()
    }

    /// Returns the run's statistics.
    pub fn tally(&self) -> Tally {
        let (lost, duplicated) = self.net.losses_and_duplicates();
        let mut tally = Tally { lost, duplicated, echoed: self.echoes.count(), ..self.tally.clone() };
        self.oracles.tally(&mut tally);
        self.waits.iter().for_each(|waits| waits.tally(self.now, &mut tally));
        tally
    }

    /// Returns the number of checks made for each invariant.
    pub fn counts(&self) -> Counts {
        let mut counts = self.checks_alone.clone();
        self.oracles.count(&mut counts);
        counts.add("LoansHold", self.loan_checks);
        counts.add("InspectionTrue", self.inspections);
        counts.add("ScrubMends", self.scrub_checks);
        self.executions.iter().for_each(|execution| execution.count(&mut counts));
        counts.add("ConfigEqualsLog", self.memberships.iter().map(|known| known.compared).sum());
        self.brokers.iter().for_each(|brokers| brokers.count(&mut counts));
        counts.add("Heals", u64::from(self.stage == Stage::Over));
        counts.waive("Heals: beyond the fault budget", self.tally.stalled);
        counts.usage.features.extend(self.struck_features());
        counts
    }

    /// Returns the coverage marks that the nodes have reached.
    pub fn marks(&self) -> MarkCounts {
        let mut sum = MarkCounts::default();
        self.machines.iter().for_each(|machine| machine.add_marks(&mut sum));
        self.brokers.iter().for_each(|brokers| brokers.add_marks(&mut sum));
        sum
    }

    fn populate(&mut self) -> Result<(), FormatError> {
        let config = Arc::clone(&self.config);
        let begin = Observed::Begin {
            nodes: &self.nodes,
            groups: &config.groups,
            limits: &config.limits,
            timeouts: &config.timeouts,
        };
        self.oracles.see_protocols(&config.consensus);
        self.oracles.see(self.now, &begin);
        for (group, init) in config.groups.iter().enumerate() {
            if let Some(at) = self.workload.activates_at(init) {
                self.agenda.put(WorldTime::from_nanos(at), Item::Activation { group });
            }
            if let Some(change) = config.changes_of(init.group).next() {
                self.agenda.put(change.at, Item::Change { group });
            }
            self.agenda.put(WorldTime::ZERO, Item::WorkerPoll { group, look: 0 });
        }
        if config.operator.every_ns > 0 {
            let first = WorldTime::from_nanos(config.operator.every_ns);
            (0..config.groups.len())
                .for_each(|group| self.agenda.put(first, Item::DeadLetterPoll { group, look: 0 }));
        }
        for node in config.nodes.iter().copied() {
            let own = config.hosted_by(node).count();
            config.engine.validate(own)?;
            self.machines.push(Machine::new(&config, node, self.randomness));
            let index = self.machines.len() - 1;
            self.format(index)?;
            let start = self.randomness.draw(Purpose::Config, node.get(), &[]).below(50 * MILLISECOND);
            self.agenda.put(WorldTime::from_nanos(start), Item::Start { machine: index });
            if !config.has_ideal_log() {
                self.agenda.put(WorldTime::from_nanos(start), Item::LookUp { machine: index });
            }
        }
        for asks in &config.asking {
            let Asks { client, group } = *asks;
            let Some(group) = self.group_index(group) else {
                panic!("client {client} is configured for group {group}, which does not exist")
            };
            let init = &config.groups[group];
            let hosts = config.hosts(init);
            let session = Session::new(client, (group, init), hosts, &config.clients, self.randomness);
            self.sessions.push(session.with_habits(config.habits));
            self.session_timers.push(None);
            self.schedule_session(self.sessions.len() - 1);
        }
        if self.brokers.is_some() {
            self.put_broker_event(0, BrokerEvent::Tick);
        }
        self.schedule_reset();
        self.expect_faults();
        self.agenda.put(WorldTime::from_nanos(config.faults_ns), Item::Heal);
        Ok(())
    }

    /// Formats an empty disk as its node's data directory.
    fn format(&mut self, index: usize) -> Result<(), FormatError> {
        let config = Arc::clone(&self.config);
        let node = self.machines[index].node;
        let is_own = |init: &&GroupInit| self.is_placed(init.group) || config.hosts(init).contains(&node);
        let groups: Vec<GroupInit> = config.groups.iter().filter(is_own).cloned().collect();
        self.machines[index].stored = groups.iter().map(|init| init.group).collect();
        let identity = Identity { cluster: config.groups[0].cluster, node, groups };
        for op in format_with(&identity, &config.consensus)? {
            self.oracles.see(self.now, &Observed::DiskSubmitted { node, op: &op });
            let id = op.id();
            let disk = &mut self.machines[index].disk;
            disk.submit(self.now, op);
            if let Some(done) = disk.complete(id) {
                self.oracles.see(self.now, &Observed::DiskCompleted { node, done: &done });
            }
        }
        Ok(())
    }

    fn happen(&mut self, item: Item) {
        match item {
            Item::Timeout { machine } => self.timeout(machine),
            Item::Disk { machine, boot, id } => self.disk_due(machine, boot, id),
            Item::Message { from, to, packet } => self.message_arrives(from, to, packet),
            Item::Close { from, to, boot } => self.close_arrives(from, to, boot),
            Item::Reset => self.reset_connections(),
            Item::Request { session, to, route, request } => {
                self.request_arrives(session, to, route, *request)
            }
            Item::Reply { from, session, reply } => self.reply_arrives(from, session, *reply),
            Item::Wake { session } => self.session_timer(session),
            Item::Start { machine } => self.start(machine),
            Item::Fault(index) => self.fault_begins(index),
            Item::FaultEnd(index) => self.fault_ends(index),
            Item::Staged(step) => self.staged_step(step),
            Item::Install { fault, ends_by } => self.install(fault, ends_by),
            Item::Attempt(going) => self.attempt_arrives(*going),
            Item::AttemptEnded(coming) => self.attempt_ended(*coming),
            Item::Operator { group } => self.handle_halted_group(group),
            Item::Activation { group } => self.activate(group),
            Item::Change { group } => self.change_members(group),
            Item::DeadLetterPoll { group, look } => self.poll_dead_letters(group, look),
            Item::AdminBatch(orders) => self.order(&orders),
            Item::WorkerPoll { group, look } => self.poll_for_work(group, look),
            Item::Worker(step) => self.worker_steps(*step),
            Item::LookUp { machine } => self.periodic_lookup(machine),
            Item::Broker(event) => self.broker_event(*event),
            Item::Heal => self.heal(),
            Item::Check => self.check(),
        }
    }

    /// Returns the index of a node's machine.
    fn machine_of(&self, node: NodeId) -> usize {
        self.nodes.binary_search(&node).unwrap_or_else(|_| panic!("node {node} does not exist"))
    }

    fn machine(&self, node: NodeId) -> &Machine<A> {
        &self.machines[self.machine_of(node)]
    }

    fn machine_mut(&mut self, node: NodeId) -> &mut Machine<A> {
        let index = self.machine_of(node);
        &mut self.machines[index]
    }

    fn group_index(&self, group: GroupId) -> Option<usize> {
        self.groups.binary_search_by_key(&group, |init| init.group).ok()
    }
}

#[cfg(test)]
mod tests;
