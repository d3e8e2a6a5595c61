//! Property test: no well-formed message from a peer halts a node, however nonsensical it is.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::notation::messages;
use crate::consensus::{GroupMessage, VsrMessage};
use crate::demos::register::Registers;
use crate::engine::perfect_disk::PerfectDisk;
use crate::engine::{ChunkPiece, DiskDone, DiskOp, EngineConfig, Identity, SnapshotChunk, Witnessed, format};
use crate::node::{
    ChunkGone, Digests, Heartbeat, Lifecycle, Limits, Node, NodeConfig, NodeEffect, NodeInput, PeerMessage,
    Phase, RequestChunk, RequestSnapshot, Timeouts,
};
use crate::types::{
    Archiving, BootId, ClusterId, GroupId, GroupInit, Incarnation, Monotonic, NodeId, Now, Wall,
};

const CLUSTER: ClusterId = ClusterId::new(7);
const GROUP: GroupId = GroupId::new(0);

/// One of three voters, running alone on a fault-free disk.
struct Alone {
    node: Node<Registers>,
    ms: u64,
    disk: PerfectDisk,
    done: VecDeque<DiskDone>,
    /// The boot id in the node's last heartbeat.
    boot: BootId,
}

impl Alone {
    fn new(me: u64) -> Self {
        let voters = [1, 2, 3].map(NodeId::new).to_vec();
        let kind = String::from("register");
        let init = GroupInit {
            cluster: CLUSTER,
            group: GROUP,
            kind,
            voters,
            sessions_max: 2,
            archive: Some(Archiving { chunk_bytes: 1 << 10, chunks_max: 3 }),
        };
        let node = NodeId::new(me);
        let config = NodeConfig {
            cluster: CLUSTER,
            node,
            engine: EngineConfig {
                segment_bytes: 64 << 10,
                flush_bytes_max: 16 << 10,
                ..EngineConfig::default()
            },
            limits: Limits { batch_bytes_max: 8 << 10, command_bytes_max: 4 << 10, ..Limits::default() },
            timeouts: Timeouts::default(),
        };
        let disk = PerfectDisk::default();
        let done = VecDeque::new();
        let mut alone =
            Self { node: Node::new(config, Registers, [9; 32]), ms: 0, disk, done, boot: BootId::default() };
        for op in
            format(&Identity { cluster: CLUSTER, node, groups: vec![init] }).expect("the identity is right")
        {
            alone.disk(op);
        }
        alone.done.clear();
        while alone.node.status().phase == Phase::Recovering {
            alone.step(NodeInput::Timeout);
            alone.settle();
        }
        alone.continue_handshake(NodeId::new(me % 3 + 1));
        let takes_part = |lifecycle: &Lifecycle<Registers>| matches!(lifecycle, Lifecycle::Running(on) if !on.groups[0].awaits_handshake());
        assert!(takes_part(&alone.node.lifecycle), "the boot handshake completed");
        alone
    }

    /// Completes the boot handshake on behalf of `peer`.
    fn continue_handshake(&mut self, peer: NodeId) {
        let boot = |nonce| BootId { incarnation: Incarnation::new(1), nonce };
        let mut beat = Heartbeat {
            boot: boot(1),
            sequence: 1,
            heard_boot: BootId::default(),
            heard_sequence: 0,
            witnessed: Witnessed::default(),
            flush: 0,
            full: false,
            schema: Some(crate::kernel::Schema::FIRST),
            clock: Default::default(),
            groups: Vec::new(),
        };
        self.step(NodeInput::Message { from: peer, message: PeerMessage::Heartbeat(beat.clone()) });
        self.settle();
        beat.sequence = 2;
        beat.witnessed.boot = self.boot;
        self.step(NodeInput::Message { from: peer, message: PeerMessage::Heartbeat(beat) });
        self.settle();
    }

    fn step(&mut self, input: NodeInput) {
        let now = Now {
            monotonic: Monotonic::from_nanos(self.ms * 1_000_000),
            wall: Wall::from_nanos(1_000_000_000 + self.ms * 1_000_000),
        };
        let mut effects = Vec::new();
        self.node.handle(now, input, &mut effects);
        for effect in effects {
            match effect {
                NodeEffect::Disk(op) => self.disk(op),
                NodeEffect::Halt(reason) => panic!("no peer message may halt a node: {reason}"),
                NodeEffect::Send { message: PeerMessage::Heartbeat(beat), .. } => self.boot = beat.boot,
                NodeEffect::Send { .. }
                | NodeEffect::Reply { .. }
                | NodeEffect::AdminReply { .. }
                | NodeEffect::Answer { .. }
                | NodeEffect::Execute { .. }
                | NodeEffect::Worked { .. }
                | NodeEffect::Found { .. }
                | NodeEffect::Meet { .. } => {}
            }
        }
    }

    /// Delivers all pending disk completions.
    fn settle(&mut self) {
        while let Some(done) = self.done.pop_front() {
            self.step(NodeInput::Disk(done));
        }
    }

    fn disk(&mut self, op: DiskOp) {
        self.done.push_back(self.disk.run(op));
    }
}

/// Readdresses a message to the node's group. Keeps at most one entry, since two entries at one op
/// would contradict each other.
fn addressed(message: PeerMessage) -> PeerMessage {
    match message {
        PeerMessage::Group { mut body, .. } => {
            if let GroupMessage::Vsr(VsrMessage::Entries { entries, .. }) = &mut body {
                entries.truncate(1);
            }
            PeerMessage::Group { group: GROUP, body }
        }
        PeerMessage::Heartbeat(mut beat) => {
            for group in &mut beat.groups {
                group.group = GROUP;
            }
            PeerMessage::Heartbeat(beat)
        }
        PeerMessage::RequestSnapshot(ask) => {
            PeerMessage::RequestSnapshot(RequestSnapshot { group: GROUP, ..ask })
        }
        PeerMessage::SnapshotChunk(chunk) => {
            PeerMessage::SnapshotChunk(SnapshotChunk { group: GROUP, ..chunk })
        }
        PeerMessage::RequestChunk(ask) => PeerMessage::RequestChunk(RequestChunk { group: GROUP, ..ask }),
        PeerMessage::ChunkPiece(piece) => PeerMessage::ChunkPiece(ChunkPiece { group: GROUP, ..piece }),
        PeerMessage::ChunkGone(gone) => PeerMessage::ChunkGone(ChunkGone { group: GROUP, ..gone }),
        PeerMessage::Digests(digests) => PeerMessage::Digests(Digests { group: GROUP, ..digests }),
    }
}

proptest! {
    /// Sends only one message: two could contradict each other about a committed entry, which halts
    /// a node.
    #[test]
    fn no_single_message_halts_a_node(me in 1..4_u64, from in 0..5_u64, message in messages()) {
        let mut alone = Alone::new(me);
        alone.step(NodeInput::Message { from: NodeId::new(from), message: addressed(message) });
        for _ in 0..20 {
            alone.ms += 200;
            alone.step(NodeInput::Timeout);
            alone.settle();
        }
        prop_assert_eq!(alone.node.status().phase, Phase::Running);
    }
}
