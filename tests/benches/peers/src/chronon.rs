//! The benchmark driver for three full Chronon nodes, run through [`Node::step`].
//!
//! Registered clients send numbered commands. All three nodes hash and chain entries, encode
//! flushes for an instant disk, keep sessions and hash outcomes. Messages are passed as values, so
//! the receiver does not verify their hashes again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use chronon_core::consensus::{GroupMessage, Limits, Timeouts, VsrMessage};
use chronon_core::engine::{DiskDone, DiskOp, DiskOutcome, EngineConfig, FileId, Identity, format};
use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::{
    Answer, Node, NodeConfig, NodeEffect, NodeInput, PeerMessage, Reply, Request, Role, Route,
};
use chronon_core::types::{Blob, NodeId};

use crate::system::{Load, NS_A_COMMAND, System};
use crate::tally::{CLUSTER, Client, GROUP, Tally, at, founding};

/// Three nodes, and a client for each command of a window.
pub struct Chronon {
    load: Load,
    nodes: Vec<Node<Tally>>,
    disks: Vec<InstantDisk>,
    inboxes: Vec<VecDeque<NodeInput>>,
    now_ns: u64,
    primary: usize,
    clients: Vec<Client>,
    replies: Vec<Reply>,
    effects: Vec<NodeEffect>,
    sent: u64,
    messages: u64,
    /// The profiler, if enabled. It is off while throughput is measured.
    probe: Option<Probe>,
}

/// A profile of the work done for the commands.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    /// Total nanoseconds and number of steps, by kind of step.
    pub steps: BTreeMap<&'static str, (u64, u64)>,
    /// The number of steps omitted because they took longer than [`STEP_NS_MAX`].
    pub left_out: u64,
    /// The length of each hashed piece: an entry's payload and header once, the header of each
    /// flush, and an entry's outcomes on each node.
    pub hashed: Vec<usize>,
    digest_bytes: usize,
    /// The checksummed length of each flush header.
    pub checked: Vec<usize>,
    /// The number of disk operations.
    pub disk_ops: u64,
    /// The total size of all flushes, in bytes.
    pub flushed_bytes: u64,
}

impl Chronon {
    /// Returns a cluster with an elected primary and registered clients.
    pub fn new(load: Load) -> Self {
        let mut cluster = Self {
            load,
            nodes: Vec::new(),
            disks: Vec::new(),
            inboxes: Vec::new(),
            now_ns: 0,
            primary: 0,
            clients: Vec::new(),
            replies: Vec::new(),
            effects: Vec::new(),
            sent: 0,
            messages: 0,
            probe: None,
        };
        for (seed, node) in (1..).zip(founding().voters) {
            let identity = Identity { cluster: CLUSTER, node, groups: vec![founding()] };
            let mut disk = InstantDisk::default();
            for op in format(&identity).expect("the identity is right") {
                disk.run(op);
            }
            cluster.nodes.push(Node::new(node_config(node, load), Tally, [seed; 32]));
            cluster.disks.push(disk);
            cluster.inboxes.push(VecDeque::new());
        }
        cluster.primary = cluster.elect();
        cluster.register();
        cluster
    }

    /// Starts profiling.
    pub fn look(&mut self) {
        let digest_bytes = DIGEST_BYTES + self.load.batch * DIGEST_COMMAND_BYTES;
        self.probe = Some(Probe { digest_bytes, ..Probe::default() });
    }

    /// Stops profiling and returns the profile.
    pub fn seen(&mut self) -> Probe {
        self.probe.take().unwrap_or_default()
    }

    fn elect(&mut self) -> usize {
        for _ in 0..START_MS_MAX {
            self.now_ns += 1_000_000;
            self.run();
            let leads = |node: &Node<Tally>| {
                node.group_status(GROUP).is_some_and(|status| status.role == Role::Primary)
            };
            if let Some(primary) = self.nodes.iter().position(leads) {
                return primary;
            }
        }
        panic!("no primary after {START_MS_MAX} ms");
    }

    fn register(&mut self) {
        Client::ids(self.load).for_each(|id| self.ask(Command::register(id)));
        self.run();
        for reply in std::mem::take(&mut self.replies) {
            let Answer::Committed { outcome, .. } = &reply.answer else { panic!("not committed: {reply}") };
            self.clients.push(Client::registered(reply.client, outcome));
        }
        assert_eq!(self.clients.len(), self.load.window, "every registration is answered");
    }

    fn ask(&mut self, command: Command) {
        self.sent += 1;
        let (route, request) = (Route(self.sent), Request { group: GROUP, command });
        self.inboxes[self.primary].push_back(NodeInput::Client { route, request });
    }

    /// Steps the nodes until no input is left and no timer is due.
    fn run(&mut self) {
        while (0..3).map(|index| self.burst(index)).fold(false, |any, busy| any | busy) {}
    }

    /// Gives a node all its inputs and then any due timeout, as the server does, until it is idle.
    /// Returns true if it did any work.
    fn burst(&mut self, index: usize) -> bool {
        let mut busy = false;
        loop {
            while let Some(input) = self.inboxes[index].pop_front() {
                self.step(index, input);
                busy = true;
            }
            if self.nodes[index].deadline().is_none_or(|at| at.as_nanos() > self.now_ns) {
                return busy;
            }
            self.step(index, NodeInput::Timeout);
            busy = true;
        }
    }

    fn step(&mut self, index: usize, input: NodeInput) {
        let (now, mut effects) = (at(self.now_ns), std::mem::take(&mut self.effects));
        match &mut self.probe {
            None => self.nodes[index].handle(now, input, &mut effects),
            Some(probe) => {
                let about = about(index == self.primary, &input);
                let began = Instant::now();
                self.nodes[index].handle(now, input, &mut effects);
                let took = began.elapsed().as_nanos() as u64;
                probe.took(about, took);
                probe.look_at(&effects);
            }
        }
        for effect in effects.drain(..) {
            self.take_effect(index, effect);
        }
        self.effects = effects;
    }

    fn take_effect(&mut self, index: usize, effect: NodeEffect) {
        match effect {
            NodeEffect::Send { to, message } => {
                self.messages += 1;
                let from = NodeId::new(index as u64 + 1);
                self.inboxes[to.get() as usize - 1].push_back(NodeInput::Message { from, message });
            }
            NodeEffect::Disk(op) => {
                let done = self.disks[index].run(op);
                self.inboxes[index].push_back(NodeInput::Disk(done));
            }
            NodeEffect::Reply { reply, .. } => self.replies.push(reply),
            NodeEffect::AdminReply { .. }
            | NodeEffect::Answer { .. }
            | NodeEffect::Execute { .. }
            | NodeEffect::Worked { .. }
            | NodeEffect::Found { .. }
            | NodeEffect::Meet { .. } => {
                panic!("unexpected effect: {effect}")
            }
            NodeEffect::Halt(reason) => panic!("node {} halted: {reason}", index + 1),
        }
    }
}

impl System for Chronon {
    fn round(&mut self) -> usize {
        self.now_ns += self.load.window as u64 * NS_A_COMMAND;
        for index in 0..self.clients.len() {
            let command = self.clients[index].next(self.sent);
            self.ask(command);
        }
        self.run();
        let answered = self.replies.len();
        for (client, reply) in self.clients.iter().zip(self.replies.drain(..)) {
            let done = matches!(reply.answer, Answer::Committed { outcome: Outcome::Done(_), .. });
            assert!(done && client.asked(reply.client, reply.number), "not the outcome: {reply}");
        }
        answered
    }

    fn messages(&self) -> u64 {
        self.messages
    }
}

impl Probe {
    fn took(&mut self, about: &'static str, ns: u64) {
        if ns > STEP_NS_MAX {
            self.left_out += 1;
            return;
        }
        let about = self.steps.entry(about).or_default();
        (about.0, about.1) = (about.0 + ns, about.1 + 1);
    }

    fn look_at(&mut self, effects: &[NodeEffect]) {
        for effect in effects {
            match effect {
                NodeEffect::Disk(op) => {
                    self.disk_ops += 1;
                    self.look_at_write(op);
                }
                NodeEffect::Send {
                    to,
                    message:
                        PeerMessage::Group { body: GroupMessage::Vsr(VsrMessage::Prepare { entry, .. }), .. },
                } => {
                    self.hashed.push(self.digest_bytes);
                    // Both backups receive the entry, but it is hashed only once.
                    if to.get() == 3 {
                        self.hashed.extend([
                            entry.payload().len(),
                            ENTRY_HEADER_HASHED_BYTES,
                            self.digest_bytes,
                        ]);
                    }
                }
                _ => {}
            }
        }
    }

    /// Reads the lengths from the header of a flush.
    fn look_at_write(&mut self, op: &DiskOp) {
        let DiskOp::Write { file: FileId::Segment(_), data, .. } = op else { return };
        let bytes = data.joined();
        let field =
            |at: usize| bytes[at..].first_chunk().map_or(0, |field| u32::from_le_bytes(*field) as usize);
        if bytes.starts_with(b"CHRNFLSH") {
            self.flushed_bytes += bytes.len() as u64;
            self.hashed.push(FLUSH_HASHED_BYTES);
            self.checked.push(field(116) - FLUSH_CHECKED_FROM);
        }
    }
}

/// Returns the label of a step in the profile.
fn about(is_primary: bool, input: &NodeInput) -> &'static str {
    match (is_primary, input) {
        (true, NodeInput::Client { .. }) => "primary: receive a request",
        (true, NodeInput::Timeout) => "primary: build an entry, encode it for disk",
        (true, NodeInput::Disk(_)) => "primary: disk completion",
        (true, _) => "primary: receive an ack; commit, apply, reply",
        (false, NodeInput::Timeout) => "backups: encode entries for disk",
        (false, NodeInput::Disk(_)) => "backups: disk completion, acknowledge",
        (false, _) => "backups: receive an entry; apply the previous one",
    }
}

/// A disk with no latency. It stores the files that are read back, and discards the journal.
#[derive(Default)]
struct InstantDisk(BTreeMap<FileId, Vec<u8>>);

impl InstantDisk {
    fn run(&mut self, op: DiskOp) -> DiskDone {
        let id = op.id();
        let outcome = match op {
            DiskOp::Barrier { .. }
            | DiskOp::Allocate { file: FileId::Segment(_) | FileId::Reserve, .. }
            | DiskOp::Write { file: FileId::Segment(_), .. } => DiskOutcome::Done,
            DiskOp::Allocate { file, bytes, .. } => {
                self.0.insert(file, vec![0; bytes as usize]);
                DiskOutcome::Done
            }
            DiskOp::Put { file, data, .. } => {
                self.0.insert(file, data.as_slice().to_vec());
                DiskOutcome::Done
            }
            DiskOp::Write { file, offset, data, .. } => match self.0.get_mut(&file) {
                Some(held) => {
                    held[offset as usize..][..data.bytes()].copy_from_slice(&data.joined());
                    DiskOutcome::Done
                }
                None => DiskOutcome::Missing,
            },
            DiskOp::Read { file: file @ FileId::Segment(_), .. } => panic!("{file} is not kept"),
            DiskOp::Read { file, offset, bytes, .. } => match self.0.get(&file) {
                Some(held) => {
                    DiskOutcome::Read(Blob::from(held[offset as usize..][..bytes as usize].to_vec()))
                }
                None => DiskOutcome::Missing,
            },
        };
        DiskDone { id, outcome }
    }
}

fn node_config(node: NodeId, load: Load) -> NodeConfig {
    NodeConfig {
        cluster: CLUSTER,
        node,
        // The journal is discarded, so it cannot be scrubbed.
        engine: EngineConfig { scrub_bytes_per_second: 0, ..EngineConfig::default() },
        limits: Limits { batch_commands_max: load.batch as u32, ..Limits::default() },
        timeouts: Timeouts::default(),
    }
}

/// A longer step was most likely preempted. Only the few that truncate the log really take longer.
pub const STEP_NS_MAX: u64 = 100_000;
const START_MS_MAX: u32 = 10_000;
/// The hashed part of an entry's 176-byte header.
const ENTRY_HEADER_HASHED_BYTES: usize = 144;
/// The bytes that the executor's digest covers for each entry. The next constant is for each
/// command with an empty reply.
const DIGEST_BYTES: usize = 40;
const DIGEST_COMMAND_BYTES: usize = 9;
/// The bytes that a flush's hash covers. The next constant is the offset at which its header
/// checksum starts.
const FLUSH_HASHED_BYTES: usize = 64;
const FLUSH_CHECKED_FROM: usize = 112;
