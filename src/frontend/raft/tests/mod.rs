//! Tests of the transport, and the messages that they share.

mod messages;
mod network;

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::engine::{BLOCK_BYTES, SnapshotChunk, SnapshotName};
use chronon_core::types::{
    ClusterId, Entry, EntryKind, GroupId, GroupInit, Hash, NodeId, Op, Protocol, Timestamp, View,
};

use super::convert::Route;

const GROUP: GroupId = GroupId::new(3);
const TERM: View = View::new(5);
const ROUTE: Route = Route { cluster: ClusterId::new(7), from: NodeId::new(1), to: NodeId::new(2) };

fn init() -> GroupInit {
    let cluster = ROUTE.cluster;
    let voters = vec![ROUTE.from, ROUTE.to];
    GroupInit { cluster, group: GROUP, kind: "bank".to_owned(), voters, sessions_max: 1, archive: None }
}

/// Returns a log from op 1 on, with payloads of these sizes.
fn log(sizes: &[usize]) -> Vec<Entry> {
    let mut parent = init().genesis_under(Protocol::Raft);
    let next = |(time, size): (u64, &usize)| {
        let entry = Entry::next(
            &parent,
            EntryKind::Commands,
            TERM,
            Timestamp::from_nanos(time),
            vec![9; *size].into(),
        );
        parent = *entry.header();
        entry
    };
    (1..).zip(sizes).map(next).collect()
}

fn append(entries: &[Entry]) -> RaftMessage {
    let prev_op = entries[0].op().previous().unwrap();
    let prev_hash = entries[0].header().parent();
    let prev_term = View::new(4);
    let commit = Op::new(1);
    RaftMessage::AppendEntries {
        term: TERM,
        prev_op,
        prev_term,
        prev_hash,
        commit,
        entries: entries.to_vec(),
    }
}

fn accepted(term: View, entry: &Entry) -> RaftMessage {
    RaftMessage::AppendAccepted { term, op: entry.op(), hash: entry.hash() }
}

fn rejected(term: View, prev_op: u64) -> RaftMessage {
    RaftMessage::AppendRejected {
        term,
        prev_op: Op::new(prev_op),
        hint_op: Op::new(2),
        hint_term: View::new(3),
    }
}

fn pre_vote() -> RaftMessage {
    RaftMessage::PreVote { term: TERM, last_op: Op::new(8), last_term: View::new(4) }
}

/// Returns one of the three chunks of a snapshot, in the file format.
fn chunk(index: u32) -> SnapshotChunk {
    let payload = [6; BLOCK_BYTES - 128];
    let bytes = 3 * payload.len() as u64;
    let hash = Hash::of(&payload.repeat(3));
    let name = SnapshotName { op: Op::new(40), bytes, chunk_bytes: BLOCK_BYTES as u32, hash };
    let numbers = [GROUP.get(), index, payload.len() as u32].map(u32::to_le_bytes).concat();
    let head = [&b"CHRNSNAP"[..], hash.as_bytes(), &name.op.get().to_le_bytes(), &numbers, &[0; 36]].concat();
    let bytes = [&head[..], Hash::of_pieces(&[&head, &payload]).as_bytes(), &payload].concat().into();
    SnapshotChunk { group: GROUP, name, index, bytes }
}
