//! A small cluster of complete nodes on fault-free disks and links. The simulator tests faults.

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use crate::consensus::{GroupMessage, VsrMessage};
use crate::engine::perfect_disk::PerfectDisk;
use crate::engine::{DiskOp, EngineConfig, FileId, Identity, LookupResult, format};
use crate::kernel::{Attempt, ChrApplication, Command, Halt, Outcome};
use crate::node::{
    Answer, HaltReason, Limits, Node, NodeConfig, NodeEffect, NodeInput, PeerMessage, QueryAnswer, Reply,
    Request, Role, Route, Timeouts, WorkAnswer,
};
use crate::types::{
    Archiving, ClientId, ClusterId, GroupId, GroupInit, Monotonic, NodeId, Now, SessionId, Wall, u64_of,
    usize_of,
};

pub const CLUSTER: ClusterId = ClusterId::new(7);
pub const GROUP: GroupId = GroupId::new(0);

pub fn config(node: u64) -> NodeConfig {
    NodeConfig {
        cluster: CLUSTER,
        node: NodeId::new(node),
        engine: EngineConfig {
            segment_bytes: 64 << 10,
            flush_bytes_max: 16 << 10,
            ..EngineConfig::default()
        },
        limits: Limits { batch_bytes_max: 8 << 10, command_bytes_max: 4 << 10, ..Limits::default() },
        timeouts: Timeouts::default(),
    }
}

/// Formats a disk for each voter and each joining node.
pub fn formatted_disks(
    voters: &[NodeId],
    kind: &str,
    joining: &[NodeId],
    archive: Option<Archiving>,
) -> Vec<PerfectDisk> {
    let init = GroupInit {
        cluster: CLUSTER,
        group: GROUP,
        kind: kind.to_string(),
        voters: voters.to_vec(),
        sessions_max: 2,
        archive,
    };
    let formatted = |node: &NodeId| {
        let identity = Identity { cluster: CLUSTER, node: *node, groups: vec![init.clone()] };
        let mut disk = PerfectDisk::default();
        for op in format(&identity).expect("the identity is right") {
            disk.run(op);
        }
        disk
    };
    voters.iter().chain(joining).map(formatted).collect()
}

pub struct Cluster<A: ChrApplication> {
    application: A,
    now: Now,
    pub nodes: Vec<Option<Node<A>>>,
    pub disks: Vec<PerfectDisk>,
    inputs: VecDeque<(usize, NodeInput)>,
    pub replies: Vec<Reply>,
    found: Vec<LookupResult>,
    pub answers: Vec<(u64, QueryAnswer)>,
    pub attempts: Vec<(usize, Attempt)>,
    pub worked: Vec<(u64, WorkAnswer)>,
    /// The nodes that halted. While this is `None`, a halt fails the test.
    pub halts: Option<Vec<(usize, HaltReason)>>,
    /// A node that receives only read indexes, and the other messages that were sent to it.
    pub lagging: Option<(usize, Vec<NodeInput>)>,
    /// A node whose chunk writes wait, and those writes.
    pub held_chunks: Option<(usize, Vec<DiskOp>)>,
    starts: u8,
}

impl<A: ChrApplication + Copy> Cluster<A> {
    /// Creates a cluster with one group of this kind.
    pub fn of(application: A, kind: &str, count: u64) -> Self {
        Self::with_joining(application, kind, count, 0)
    }

    /// Like `of`, with `joining` more nodes that are not members yet.
    pub fn with_joining(application: A, kind: &str, count: u64, joining: u64) -> Self {
        let nodes = |from: u64, to: u64| (from..=to).map(NodeId::new).collect::<Vec<_>>();
        let voters = nodes(1, count);
        let joining = nodes(count + 1, count + joining);
        Self::on_disks(application, formatted_disks(&voters, kind, &joining, None))
    }

    pub fn on_disks(application: A, disks: Vec<PerfectDisk>) -> Self {
        let now = Now { monotonic: Monotonic::from_nanos(0), wall: Wall::from_nanos(1_000_000_000) };
        let nodes = disks.iter().map(|_| None).collect();
        let mut cluster = Self {
            application,
            now,
            nodes,
            disks,
            inputs: VecDeque::new(),
            replies: Vec::new(),
            found: Vec::new(),
            answers: Vec::new(),
            attempts: Vec::new(),
            worked: Vec::new(),
            halts: None,
            lagging: None,
            held_chunks: None,
            starts: 0,
        };
        for index in 0..cluster.nodes.len() {
            cluster.start(index);
        }
        cluster
    }

    pub fn start(&mut self, index: usize) {
        self.starts += 1;
        let config = config(u64_of(index) + 1);
        self.nodes[index] = Some(Node::new(config, self.application, [self.starts; 32]));
    }

    pub fn stop(&mut self, index: usize) {
        self.nodes[index] = None;
        self.inputs.retain(|(to, _)| *to != index);
    }

    pub fn step(&mut self, index: usize, input: NodeInput) {
        let Some(node) = &mut self.nodes[index] else { return };
        let mut effects = Vec::new();
        node.handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                NodeEffect::Send { to, message } => {
                    let from = NodeId::new(u64_of(index) + 1);
                    let is_index = matches!(
                        message,
                        PeerMessage::Group { body: GroupMessage::Vsr(VsrMessage::ReadIndex { .. }), .. }
                    );
                    let to = usize_of(to.get()) - 1;
                    let input = NodeInput::Message { from, message };
                    match &mut self.lagging {
                        Some((node, held)) if *node == to && !is_index => held.push(input),
                        _ => self.inputs.push_back((to, input)),
                    }
                }
                NodeEffect::Disk(op) => match &mut self.held_chunks {
                    Some((node, held)) if *node == index && matches!(op, DiskOp::Put { .. }) => held.push(op),
                    _ => self.inputs.push_back((index, NodeInput::Disk(self.disks[index].run(op)))),
                },
                NodeEffect::Reply { reply, .. } => self.replies.push(reply),
                NodeEffect::AdminReply { group, answer, .. } => {
                    self.replies.push(Reply::for_operator(group, answer))
                }
                NodeEffect::Found { found, .. } => self.found.push(found),
                NodeEffect::Answer { number, answer, .. } => self.answers.push((number, answer)),
                NodeEffect::Execute { attempt, .. } => self.attempts.push((index, attempt)),
                NodeEffect::Worked { number, answer, .. } => self.worked.push((number, answer)),
                NodeEffect::Meet { .. } => {}
                NodeEffect::Halt(reason) => match &mut self.halts {
                    Some(halts) => halts.push((index, reason)),
                    None => panic!("node {} halted: {reason}", index + 1),
                },
            }
        }
    }

    /// Runs for `ms` milliseconds.
    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            let ns = self.now.monotonic.as_nanos() + 1_000_000;
            self.now =
                Now { monotonic: Monotonic::from_nanos(ns), wall: Wall::from_nanos(1_000_000_000 + ns) };
            for round in 0.. {
                assert!(round < 10_000, "the nodes never become idle");
                if let Some((to, input)) = self.inputs.pop_front() {
                    self.step(to, input);
                    continue;
                }
                let due = |node: &Option<Node<A>>| {
                    node.as_ref().and_then(Node::deadline).is_some_and(|at| at <= self.now.monotonic)
                };
                match self.nodes.iter().position(due) {
                    Some(index) => self.step(index, NodeInput::Timeout),
                    None => break,
                }
            }
        }
    }

    /// Halts the group on a node, as a panic of the application does.
    pub fn halt_group(&mut self, index: usize, halt: Halt) {
        let mut effects = Vec::new();
        self.nodes[index].as_mut().expect("the node runs").halt_first_group(halt, &mut effects);
        for effect in effects {
            if let NodeEffect::Answer { number, answer, .. } = effect {
                self.answers.push((number, answer));
            }
        }
    }

    /// Flips a bit in the snapshot of a stopped node.
    pub fn corrupt_snapshot(&mut self, index: usize) {
        let files = self.disks[index].0.iter_mut();
        // A freed snapshot is an empty file.
        let is_one = |(file, bytes): &(&FileId, &mut Vec<u8>)| {
            matches!(file, FileId::Snapshot(_)) && !bytes.is_empty()
        };
        let rotted = files.filter(is_one).map(|(_, bytes)| bytes[200] ^= 1).count();
        assert!(rotted > 0, "one was saved");
    }

    pub fn primary(&self) -> Option<usize> {
        self.nodes.iter().position(|node| {
            node.as_ref().and_then(|n| n.group_status(GROUP)).is_some_and(|s| s.role == Role::Primary)
        })
    }

    /// Sends a command to the primary and returns the answer.
    pub fn ask(&mut self, command: Command) -> Answer {
        let primary = self.primary().expect("there is a primary");
        let request = Request { group: GROUP, command };
        self.replies.clear();
        self.step(primary, NodeInput::Client { route: Route(1), request });
        self.run(50);
        assert_eq!(self.replies.len(), 1, "one answer to one request");
        self.replies[0].answer.clone()
    }

    pub fn register(&mut self, client: u128) -> SessionId {
        match self.ask(Command::register(ClientId::new(client))) {
            Answer::Committed { outcome: Outcome::Registered { session }, .. } => session,
            other => panic!("not registered: {other}"),
        }
    }
}
