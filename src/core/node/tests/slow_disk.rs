//! Tests of one node with two groups and a slow disk: batching during a stall, and retries after
//! it.

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use super::config;
use crate::demos::register::Registers;
use crate::engine::perfect_disk::PerfectDisk;
use crate::engine::{DiskDone, DiskOp, DiskOutcome, Identity, format};
use crate::kernel::{COMMAND_OVERHEAD_BYTES, Command};
use crate::node::{GroupStatus, Node, NodeEffect, NodeInput, Request, Route};
use crate::types::{Archiving, ClientId, GroupId, GroupInit, Monotonic, Nanos, Now, Op, Wall};

const BUSY: GroupId = GroupId::new(1);
const QUIET: GroupId = GroupId::new(2);
/// Number of registrations that fill a long flush, and also a chunk.
const MANY: usize = 40;

struct Lone {
    node: Node<Registers>,
    disk: PerfectDisk,
    /// The pending disk operations.
    held: VecDeque<DiskOp>,
    ms: u64,
    clients: u128,
}

impl Lone {
    fn leading() -> Self {
        let mut config = config(1);
        let bytes = u32::try_from(MANY * COMMAND_OVERHEAD_BYTES).expect("they are few");
        config.engine.long_flush_bytes = bytes;
        let cluster = config.cluster;
        let node = config.node;
        let init = |group| GroupInit {
            cluster,
            group,
            kind: "register".to_string(),
            voters: vec![node],
            sessions_max: 1000,
            archive: Some(Archiving { chunk_bytes: bytes, chunks_max: 100 }),
        };
        let mut disk = PerfectDisk::default();
        let identity = Identity { cluster, node, groups: vec![init(BUSY), init(QUIET)] };
        for op in format(&identity).expect("the identity is right") {
            disk.run(op);
        }
        let mut lone = Self {
            node: Node::new(config, Registers, [1; 32]),
            disk,
            held: VecDeque::new(),
            ms: 0,
            clients: 0,
        };
        lone.run(1_000, |_| true);
        lone
    }

    fn step(&mut self, input: NodeInput) {
        let ns = self.ms * 1_000_000;
        let now = Now { monotonic: Monotonic::from_nanos(ns), wall: Wall::from_nanos(1_000_000_000 + ns) };
        let mut effects = Vec::new();
        self.node.handle(now, input, &mut effects);
        for effect in effects {
            if let NodeEffect::Disk(op) = effect {
                self.held.push_back(op);
            }
        }
    }

    /// Advances time by `ms`. The disk completes only the operations that `may` accepts.
    fn run(&mut self, ms: u64, may: impl Fn(&DiskOp) -> bool) {
        for _ in 0..ms {
            self.ms += 1;
            if self.node.deadline().is_some_and(|at| at.as_nanos() <= self.ms * 1_000_000) {
                self.step(NodeInput::Timeout);
            }
            while let Some(op) = self.held.iter().position(&may).and_then(|index| self.held.remove(index)) {
                let done = self.disk.run(op);
                self.step(NodeInput::Disk(done));
            }
        }
    }

    fn register(&mut self, group: GroupId, clients: usize) {
        for _ in 0..clients {
            self.clients += 1;
            let request = Request { group, command: Command::register(ClientId::new(self.clients)) };
            self.step(NodeInput::Client { route: Route(1), request });
        }
    }

    fn status(&self, group: GroupId) -> GroupStatus {
        self.node.group_status(group).expect("it has the group")
    }
}

#[test]
fn commands_wait_behind_a_flush_until_all_groups_fill_a_long_one() {
    let mut lone = Lone::leading();
    let before = [BUSY, QUIET].map(|group| lone.status(group).head.get());
    let mut prepared_after = |group, clients| {
        lone.register(group, clients);
        lone.run(2, |_| false);
        [lone.status(BUSY).head.get() - before[0], lone.status(QUIET).head.get() - before[1]]
    };
    assert_eq!(prepared_after(BUSY, 1), [1, 0]);
    assert_eq!(prepared_after(QUIET, 1), [1, 0]);
    assert_eq!(prepared_after(BUSY, MANY - 1), [1, 0]);
    assert_eq!(prepared_after(BUSY, 1), [2, 1]);
    assert_eq!(lone.held.iter().filter(|op| matches!(op, DiskOp::Barrier { .. })).count(), 2);
}

#[test]
fn a_gap_holds_a_few_commands_until_it_ends_but_not_many() {
    let mut lone = Lone::leading();
    lone.node = lone.node.with_flush_gap_min(Nanos::from_millis(2));
    let before = lone.status(QUIET).head.get();
    let mut prepared_after = |clients| {
        lone.register(QUIET, clients);
        lone.run(1, |_| true);
        lone.status(QUIET).head.get() - before
    };
    let many = (8 << 10) / COMMAND_OVERHEAD_BYTES + 1;
    assert_eq!([1, 1, 0, many].map(&mut prepared_after), [1, 1, 2, 3]);
}

#[test]
fn a_chunk_that_found_no_space_is_resealed_without_new_entries() {
    let mut lone = Lone::leading();
    lone.register(BUSY, MANY);
    lone.run(100, |op| !matches!(op, DiskOp::Put { .. }));
    let put = lone.held.pop_front().expect("a chunk write is in flight");
    lone.step(NodeInput::Disk(DiskDone { id: put.id(), outcome: DiskOutcome::Full }));
    let GroupStatus { applied, archived, .. } = lone.status(BUSY);
    assert_eq!(archived, Op::GENESIS);
    lone.run(5_000, |_| true);
    assert_eq!((lone.status(BUSY).applied, lone.status(BUSY).archived), (applied, applied));
}
