//! The cluster of a drill: a world with a few consensus groups, on disks that take no time.

use std::collections::VecDeque;

use chronon_broker::config::Config;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::engine::EngineConfig;
use chronon_core::kernel::Command;
use chronon_core::node::{
    Answer, Limits, Node, NodeEffect, NodeInput, RepairAnswer, RepairRequest, Request, Route, Timeouts,
};
use chronon_core::types::{
    ClientId, EntryHeader, GroupId, GroupInit, Nanos, NodeId, Op, Protocol, RequestNumber, SessionId,
};

use super::super::{Standard, StandardWorkload};
use crate::config::{BrokerSetup, Setup};
use crate::env::clock::SimClock;
use crate::env::disk::DiskModel;
use crate::random::{Draw, Purpose, Randomness};
use crate::record::marks::MarkCounts;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::workload::scripted::lone_group;
use crate::world::World;
use crate::world::manual::{Heard, Manual};

pub(super) struct Cluster {
    pub world: World<Standard, StandardWorkload>,
    pub draw: Draw,
    /// The first of the groups.
    pub init: GroupInit,
    pub groups: Vec<GroupInit>,
    /// The effects of the brokers that nobody has taken yet.
    pub of_brokers: VecDeque<Heard>,
    cut_off: SortedSet<NodeId>,
    loss_ppm: u32,
    clock_error_ns: i64,
    /// The last client that has asked to register, and the header of its entry once that has committed.
    write: (ClientId, Option<EntryHeader>),
    repair_answer: Option<RepairAnswer>,
}

impl Cluster {
    /// Starts a catalog on one of these numbers of nodes, without brokers.
    pub(super) fn new(seed: u64, sizes: &[u64]) -> Self {
        let (setup, draw) = Self::draw_setup(seed, sizes, &["catalog"]);
        Self::start(setup, draw, None)
    }

    /// Draws the protocols of groups of these kinds, and one of these numbers of voters.
    pub(super) fn draw_setup(seed: u64, sizes: &[u64], kinds: &[&str]) -> (Setup, Draw) {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Operator, 0, &[]);
        let nodes: Vec<NodeId> = (1..=*draw.pick(sizes)).map(NodeId::new).collect();
        let groups = Vec::from_iter((1..).zip(kinds).map(|(id, kind)| GroupInit {
            group: GroupId::new(id),
            voters: nodes.clone(),
            sessions_max: SESSIONS_MAX,
            ..lone_group(kind)
        }));
        let protocols = groups.iter().map(|init| (init.group, *draw.pick(&[Protocol::Vsr, Protocol::Raft])));
        let mut setup = Setup {
            seed,
            consensus: protocols.collect(),
            nodes,
            groups,
            engine: EngineConfig {
                segment_bytes: 512 << 10,
                flush_bytes_max: 64 << 10,
                long_flush_bytes: 32 << 10,
                snapshot_chunk_bytes: 16 << 10,
                segment_hurried_within: Nanos::default(),
                ..EngineConfig::default()
            },
            limits: Limits {
                batch_bytes_max: COMMAND_BYTES_MAX as u32,
                command_bytes_max: COMMAND_BYTES_MAX as u32,
                pipeline_entries_max: 8,
                ..Limits::default()
            },
            timeouts: Timeouts { clock_leap: Nanos::from_nanos(LEAP_NS), ..Timeouts::default() },
            // A restart then loses nothing that the drill has seen.
            disk: DiskModel {
                write_ns: 0,
                read_ns: 0,
                barrier_ns: 0,
                allocate_ns: 0,
                ..DiskModel::default()
            },
            steps_max: u64::MAX,
            ..Setup::default()
        };
        setup.net.delay_ns = DELAY_NS;
        (setup, draw)
    }

    /// Boots the nodes, and brokers with this configuration.
    pub(super) fn start(mut setup: Setup, draw: Draw, broker: Option<Config>) -> Self {
        let groups = setup.groups.clone();
        let ids = groups.iter().map(|init| init.group).collect();
        setup.broker = broker.is_some().then(|| BrokerSetup { groups: ids, ..BrokerSetup::default() });
        let mut manual = Manual::default();
        manual.broker = broker;
        let mut cluster = Self {
            world: World::by_hand(setup, Standard, StandardWorkload::default(), manual),
            draw,
            init: groups[0].clone(),
            groups,
            of_brokers: VecDeque::new(),
            cut_off: SortedSet::new(),
            loss_ppm: 0,
            clock_error_ns: 0,
            write: (ClientId::new(0), None),
            repair_answer: None,
        };
        cluster.run_for(0);
        cluster
    }

    /// Returns the nodes whose machines are not lost.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.init.voters.iter().copied().filter(|id| self.world.node(*id).is_some()).collect()
    }

    pub(super) fn any_node(&mut self) -> NodeId {
        let nodes = self.nodes();
        *self.draw.pick(&nodes)
    }

    pub(super) fn node(&self, id: NodeId) -> &Node<Standard, MarkCounts> {
        self.world.node(id).expect("the machine is not lost")
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Node<Standard, MarkCounts>> {
        self.init.voters.iter().filter_map(|id| self.world.node(*id))
    }

    pub(super) fn true_time_ns(&self) -> u64 {
        SimClock::new(0, 0, 0).now(self.world.now()).wall.as_nanos()
    }

    /// Gives all wall clocks this error.
    pub(super) fn set_clock_error(&mut self, error_ns: i64) {
        let jump_ns = error_ns - std::mem::replace(&mut self.clock_error_ns, error_ns);
        self.nodes().into_iter().for_each(|id| self.world.jump_clock(id, jump_ns));
    }

    pub(super) fn is_cut_off(&self, id: NodeId) -> bool {
        self.cut_off.contains(&id)
    }

    pub(super) fn set_cut_off(&mut self, id: NodeId, is_cut_off: bool) {
        self.cut_off.remove(&id);
        self.cut_off.extend(is_cut_off.then_some(id));
        self.world.set_links(&self.cut_off, self.loss_ppm);
    }

    pub(super) fn reconnect_all(&mut self) {
        self.cut_off.clear();
        self.world.set_links(&self.cut_off, self.loss_ppm);
    }

    pub(super) fn set_loss_percent(&mut self, percent: u32) {
        self.loss_ppm = percent * 10_000;
        self.world.set_links(&self.cut_off, self.loss_ppm);
    }

    pub(super) fn restart(&mut self, id: NodeId) {
        self.world.restart(id);
        self.run_for(0);
    }

    pub(super) fn run_for(&mut self, span_ns: u64) {
        let end = self.world.now().after(span_ns);
        while self.run_to_effect(end) {}
    }

    /// Runs until a broker has an effect. Returns false if `end` comes first.
    pub(super) fn run_to_effect(&mut self, end: WorldTime) -> bool {
        while let Some(heard) = self.world.listen(end) {
            match heard {
                Heard::Node(_, NodeEffect::Answer { answer, .. }) => self.repair_answer = answer.to_repair(),
                Heard::Node(id, NodeEffect::Reply { reply, .. }) => {
                    if let Answer::Committed { op, .. } = reply.answer
                        && reply.client == self.write.0
                    {
                        self.write.1 =
                            self.node(id).committed_entry(reply.group, op).map(|entry| *entry.header());
                    }
                }
                Heard::Node(..) => {}
                Heard::Broker(..) | Heard::Request(_) => {
                    self.of_brokers.push_back(heard);
                    return true;
                }
            }
        }
        false
    }

    /// Sends a new command to all nodes, until it commits or `timeout_ns` has passed. Returns its entry's header.
    pub(super) fn write(&mut self, timeout_ns: u64) -> Option<EntryHeader> {
        self.write = (ClientId::new(self.write.0.get() + 1), None);
        self.commit(Command::register(self.write.0), timeout_ns)
    }

    /// Like [`Self::write`], and then executes a command in the new session.
    pub(super) fn execute(&mut self, body: Vec<u8>, timeout_ns: u64) -> Option<EntryHeader> {
        let session = SessionId::new(self.write(timeout_ns)?.op().get());
        self.write.1 = None;
        let number = RequestNumber::default().next();
        self.commit(Command { client: self.write.0, session, number, body: body.into() }, timeout_ns)
    }

    fn commit(&mut self, command: Command, timeout_ns: u64) -> Option<EntryHeader> {
        let request = Request { group: self.init.group, command };
        let deadline = self.world.now().after(timeout_ns);
        while self.write.1.is_none() && self.world.now() < deadline {
            self.send_to_all(&NodeInput::Client { route: Route(0), request: request.clone() });
            self.run_for(timeout_ns.min(5 * TICK_NS));
        }
        self.write.1
    }

    pub(super) fn send_to_all(&mut self, input: &NodeInput) {
        for id in self.nodes() {
            self.step(id, input.clone());
        }
    }

    pub(super) fn repair(&mut self, id: NodeId, request: &RepairRequest) -> RepairAnswer {
        self.step(id, NodeInput::Query { route: Route(0), query: request.to_query(0) });
        self.repair_answer.take().expect("a node answers at once")
    }

    /// Returns the headers of the entries that a node knows to be committed.
    pub(super) fn committed(&self, id: NodeId) -> Vec<EntryHeader> {
        let entry = |op| self.node(id).committed_entry(self.init.group, Op::new(op));
        (1..).map_while(entry).map(|entry| *entry.header()).collect()
    }

    /// Steps a node until its disk is idle.
    pub(super) fn step(&mut self, id: NodeId, input: NodeInput) {
        self.world.tell_node(id, input);
        self.run_for(0);
    }
}

/// The time after which a node follows a small jump of its clock.
pub(super) const LEAP_NS: u64 = SECOND;
/// It covers the lifetime of a clock sample, and several elections.
pub(super) const RECOVERY_NS: u64 = 30 * SECOND;
/// The time between two looks of a drill at its cluster.
pub(super) const TICK_NS: u64 = 10 * MILLISECOND;
/// The usual time of a message. A commit takes about a tick, so a drill can stop amid one.
const DELAY_NS: u64 = 4 * MILLISECOND;
/// Five brokers fill their pools.
const SESSIONS_MAX: u32 = 128;
pub(super) const COMMAND_BYTES_MAX: usize = 4096;
