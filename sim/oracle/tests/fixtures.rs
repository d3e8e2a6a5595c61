//! Fixtures shared by the tests of the replication and storage oracles.

use bytes::Bytes;
use chronon_core::engine::{DiskDone, DiskOp, EngineConfig, FileId, Identity, format};
use chronon_core::kernel::Command;
use chronon_core::node::{Limits, Node, NodeConfig, NodeEffect, NodeInput, Phase, Request, Route, Timeouts};
use chronon_core::types::{
    Blob, ClientId, ClusterId, Entry, EntryKind, GroupId, GroupInit, Monotonic, NodeId, Now, Timestamp, View,
    Wall,
};

use crate::env::disk::{DiskModel, SimDisk};
use crate::oracle::decode::journal::CommandId;
use crate::oracle::storage::shadow::Broken;
use crate::random::Randomness;
use crate::time::WorldTime;

pub(super) const FILE: FileId = FileId::Segment(0);

pub(super) fn init(voters: u64) -> GroupInit {
    let voters = (1..=voters).map(NodeId::new).collect();
    let cluster = ClusterId::new(7);
    let group = GroupId::new(0);
    GroupInit { cluster, group, kind: "register".to_owned(), voters, sessions_max: 2, archive: None }
}

/// Returns the journal writes of a real single-voter node that boots and executes a few commands.
pub(super) fn real_writes() -> Vec<(u64, Bytes)> {
    let identity = Identity { cluster: ClusterId::new(7), node: NodeId::new(1), groups: vec![init(1)] };
    let limits = Limits { batch_bytes_max: 8 << 10, command_bytes_max: 4 << 10, ..Limits::default() };
    let engine =
        EngineConfig { segment_bytes: 1 << 20, flush_bytes_max: 64 << 10, ..EngineConfig::default() };
    let cluster = identity.cluster;
    let timeouts = Timeouts::default();
    let config = NodeConfig { cluster, node: identity.node, engine, limits, timeouts };
    let mut node = Node::new(config, chronon_db::builtin::Builtin, [3; 32]);
    let mut disk = empty_disk();
    let mut writes = Vec::new();
    for op in format(&identity).expect("the identity is right") {
        run(&mut disk, op, &mut writes);
    }
    let mut asked = 0;
    for ms in 0..400 {
        let now = Now {
            monotonic: Monotonic::from_nanos(ms * 1_000_000),
            wall: Wall::from_nanos(ms * 1_000_000 + 5),
        };
        let mut inputs = vec![NodeInput::Timeout];
        if node.status().phase == Phase::Running && asked < 6 && ms % 20 == 0 {
            let command =
                Command { body: Blob::from(vec![1; 300]), ..Command::register(ClientId::new(asked)) };
            asked += 1;
            inputs.push(NodeInput::Client {
                route: Route(ms),
                request: Request { group: GroupId::new(0), command },
            });
        }
        while let Some(input) = inputs.pop() {
            let mut effects = Vec::new();
            node.handle(now, input, &mut effects);
            for effect in effects {
                if let NodeEffect::Disk(op) = effect {
                    inputs.insert(0, NodeInput::Disk(run(&mut disk, op, &mut writes)));
                }
            }
        }
    }
    assert_eq!(asked, 6, "the node never ran");
    writes
}

pub(super) fn run(disk: &mut SimDisk, op: DiskOp, writes: &mut Vec<(u64, Bytes)>) -> DiskDone {
    if let DiskOp::Write { file: FILE, offset, data, .. } = &op {
        writes.push((*offset, data.joined()));
    }
    let id = op.id();
    disk.submit(WorldTime::ZERO, op);
    disk.complete(id).expect("the operation is in flight")
}

pub(super) fn empty_disk() -> SimDisk {
    SimDisk::new(1, DiskModel::default(), Randomness::new(1, 0))
}

/// Returns the first `count` entries of a group's log.
pub(super) fn chain(init: &GroupInit, count: u64, view: u64) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut parent = init.genesis();
    for number in 1..=count {
        let time = Timestamp::from_nanos(number + 10 * view);
        let entry = Entry::next(&parent, EntryKind::Wakeup, View::new(view), time, Bytes::new());
        parent = *entry.header();
        entries.push(entry);
    }
    entries
}

pub(super) fn name<T>(judged: Result<T, Broken>) -> &'static str {
    match judged {
        Ok(_) => "held",
        Err(broken) => broken.invariant,
    }
}

pub(super) fn command(client: u128, session: u64, number: u64) -> CommandId {
    CommandId { client, session, number }
}
