//! The cluster of a drill: real nodes with a few consensus groups, on disks that lose nothing.

use chronon_broker::io::NodeReply;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::perfect_disk::PerfectDisk;
use chronon_core::engine::{self, EngineConfig, Identity};
use chronon_core::kernel::Command;
use chronon_core::node::{
    Answer, Limits, Node, NodeConfig, NodeEffect, NodeInput, PeerMessage, RepairAnswer, RepairRequest, Reply,
    Request, Route, Timeouts,
};
use chronon_core::types::{
    ClientId, EntryHeader, GroupId, GroupInit, Monotonic, Nanos, NodeId, Now, Op, Protocol, RequestNumber,
    SessionId, Wall,
};
use chronon_db::builtin::Builtin;

use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND};
use crate::workload::scripted::{START_NS, lone_group};

pub(super) struct Cluster {
    pub draw: Draw,
    /// The first of the groups.
    pub init: GroupInit,
    pub groups: Vec<GroupInit>,
    /// A lost machine is removed.
    pub machines: SortedMap<NodeId, Machine>,
    /// The share of messages that is lost, in percent.
    pub loss_percent: u64,
    /// The replicas that get no message of their groups, and send none.
    pub isolated: SortedSet<(NodeId, GroupId)>,
    /// The answers on all routes but 0, which is the drill's own.
    pub replies: Vec<(Route, NodeReply)>,
    /// The span by which a development node has advanced both of its clocks. Its broker adds that by itself.
    pub ahead_ns: u64,
    now_ns: u64,
    /// The messages in flight, each with its sender and receiver.
    messages: Vec<(NodeId, NodeId, PeerMessage)>,
    /// The last client that has asked to register, and the header of its entry once that has committed.
    write: (ClientId, Option<EntryHeader>),
}

pub(super) struct Machine {
    pub node: Node<Builtin>,
    pub is_cut_off: bool,
    pub clock_error_ns: i64,
    disk: PerfectDisk,
}

impl Cluster {
    /// Draws the protocols of groups of these kinds, and one of these numbers of voters.
    pub(super) fn new(seed: u64, sizes: &[u64], kinds: &[&str]) -> Self {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Operator, 0, &[]);
        let voters: Vec<NodeId> = (1..=*draw.pick(sizes)).map(NodeId::new).collect();
        let groups = Vec::from_iter((1..).zip(kinds).map(|(id, kind)| GroupInit {
            group: GroupId::new(id),
            voters: voters.clone(),
            sessions_max: SESSIONS_MAX,
            ..lone_group(kind)
        }));
        let init = groups[0].clone();
        let protocols =
            groups.iter().map(|init| (init.group, *draw.pick(&[Protocol::Vsr, Protocol::Raft]))).collect();
        let mut machines = SortedMap::new();
        for &id in &init.voters {
            let mut disk = PerfectDisk::default();
            let identity = Identity { cluster: init.cluster, node: id, groups: groups.clone() };
            for op in engine::format_with(&identity, &protocols).expect("the group is valid") {
                disk.run(op);
            }
            machines.insert(
                id,
                Machine { node: boot(&init, id, &mut draw), is_cut_off: false, clock_error_ns: 0, disk },
            );
        }
        Self {
            draw,
            init,
            groups,
            machines,
            loss_percent: 0,
            isolated: SortedSet::new(),
            replies: Vec::new(),
            ahead_ns: 0,
            now_ns: 0,
            messages: Vec::new(),
            write: (ClientId::new(0), None),
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn any_node(&mut self) -> NodeId {
        let nodes = self.nodes();
        *self.draw.pick(&nodes)
    }

    pub(super) fn machine(&mut self, id: NodeId) -> &mut Machine {
        self.machines.get_mut(&id).expect("the machine is not lost")
    }

    pub(super) fn true_time_ns(&self) -> u64 {
        START_NS + self.now_ns
    }

    /// Returns the clocks of a machine.
    pub(super) fn clocks(&self, id: NodeId) -> Now {
        let wall_ns = self.true_time_ns().saturating_add_signed(self.machines[&id].clock_error_ns);
        Now { monotonic: Monotonic::from_nanos(self.now_ns), wall: Wall::from_nanos(wall_ns) }
    }

    pub(super) fn is_linked(&self, from: NodeId, to: NodeId) -> bool {
        let is_on_network = |id| self.machines.get(&id).is_some_and(|machine| !machine.is_cut_off);
        from == to || (is_on_network(from) && is_on_network(to))
    }

    pub(super) fn restart(&mut self, id: NodeId) {
        self.machine(id).node = boot(&self.init, id, &mut self.draw);
        self.step(id, NodeInput::Timeout);
    }

    pub(super) fn run_for(&mut self, span_ns: u64) {
        for _ in 0..span_ns.div_ceil(TICK_NS) {
            self.now_ns += TICK_NS;
            for (from, to, message) in std::mem::take(&mut self.messages) {
                let is_isolated = matches!(&message, PeerMessage::Group { group, .. }
                    if [from, to].iter().any(|node| self.isolated.contains(&(*node, *group))));
                if self.is_linked(from, to) && !is_isolated && self.draw.below(100) >= self.loss_percent {
                    self.step(to, NodeInput::Message { from, message });
                }
            }
            for id in self.nodes() {
                if self.machines[&id]
                    .node
                    .deadline()
                    .is_some_and(|at| at.as_nanos() <= self.now_ns + self.ahead_ns)
                {
                    self.step(id, NodeInput::Timeout);
                }
            }
        }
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
        let deadline_ns = self.now_ns + timeout_ns;
        while self.write.1.is_none() && self.now_ns < deadline_ns {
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
        self.step(id, NodeInput::Query { route: Route(0), query: request.to_query(0) })
            .expect("a node answers at once")
    }

    /// Returns the headers of the entries that a node knows to be committed.
    pub(super) fn committed(&self, id: NodeId) -> Vec<EntryHeader> {
        let entry = |op| self.machines[&id].node.committed_entry(self.init.group, Op::new(op));
        (1..).map_while(entry).map(|entry| *entry.header()).collect()
    }

    /// Steps a node until its disk is idle. Returns its answer to a repair request.
    pub(super) fn step(&mut self, id: NodeId, input: NodeInput) -> Option<RepairAnswer> {
        let clocks = self.machines.contains_key(&id).then(|| self.clocks(id))?;
        let now = Now {
            monotonic: Monotonic::from_nanos(clocks.monotonic.as_nanos() + self.ahead_ns),
            wall: Wall::from_nanos(clocks.wall.as_nanos() + self.ahead_ns),
        };
        let Machine { node, disk, .. } = self.machines.get_mut(&id)?;
        let mut effects = Vec::new();
        let mut repair_answer = None;
        node.handle(now, input, &mut effects);
        while !effects.is_empty() {
            for effect in std::mem::take(&mut effects) {
                match effect {
                    NodeEffect::Disk(op) => node.handle(now, NodeInput::Disk(disk.run(op)), &mut effects),
                    NodeEffect::Send { to, message } => self.messages.push((id, to, message)),
                    NodeEffect::Answer { route: Route(0), answer, .. } => repair_answer = answer.to_repair(),
                    NodeEffect::Reply { route: Route(0), reply } => {
                        if let Answer::Committed { op, .. } = reply.answer
                            && reply.client == self.write.0
                        {
                            self.write.1 = node.committed_entry(reply.group, op).map(|entry| *entry.header());
                        }
                    }
                    NodeEffect::Halt(reason) => panic!("node {id} of a drill halts: {reason}"),
                    NodeEffect::AdminReply { route: Route(0), .. }
                    | NodeEffect::Execute { .. }
                    | NodeEffect::Worked { .. }
                    | NodeEffect::Meet { .. } => {}
                    NodeEffect::Answer { route, answer, .. } => {
                        self.replies.push((route, NodeReply::Query(answer)))
                    }
                    NodeEffect::Found { route, found } => {
                        self.replies.push((route, NodeReply::LookUp(found)))
                    }
                    NodeEffect::Reply { route, reply: Reply { answer, .. } }
                    | NodeEffect::AdminReply { route, answer, .. } => {
                        self.replies.push((route, NodeReply::Answer(answer)))
                    }
                }
            }
        }
        repair_answer
    }
}

fn boot(init: &GroupInit, node: NodeId, draw: &mut Draw) -> Node<Builtin> {
    let config = NodeConfig {
        cluster: init.cluster,
        node,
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
    };
    Node::new(config, Builtin, std::array::from_fn(|_| draw.word() as u8)).trusting_founders(true)
}

/// The time after which a node follows a small jump of its clock.
pub(super) const LEAP_NS: u64 = SECOND;
/// It covers the lifetime of a clock sample, and several elections.
pub(super) const RECOVERY_NS: u64 = 30 * SECOND;
pub(super) const TICK_NS: u64 = 10 * MILLISECOND;
/// Five brokers fill their pools.
const SESSIONS_MAX: u32 = 128;
pub(super) const COMMAND_BYTES_MAX: usize = 4096;
