//! The harness for the engine's tests, which run on an in-memory disk with injected faults.

mod archive;
mod chunk_files;
mod corruption;
mod holdings;
mod journal;
mod large_segments;
mod layouts;
mod scrub;
mod snapshots;
mod space;
mod trimming;

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::perfect_disk::PerfectDisk;
use super::*;
use crate::types::{
    Entry, EntryHeader, EntryKind, GroupInit, Monotonic, Nanos, NoMarks, Op, Timestamp, View, u64_of,
};

const CLUSTER: ClusterId = ClusterId::new(7);
const NODE: NodeId = NodeId::new(1);
const GROUP: GroupId = GroupId::new(3);

fn identity() -> Identity {
    let init = GroupInit {
        cluster: CLUSTER,
        group: GROUP,
        kind: "register".to_string(),
        voters: vec![NODE],
        sessions_max: 8,
        archive: None,
    };
    Identity { cluster: CLUSTER, node: NODE, groups: vec![init] }
}

fn config() -> EngineConfig {
    EngineConfig {
        segment_bytes: 64 << 10,
        segment_hurried_within: Nanos::default(),
        segment_calm_after: Nanos::from_secs(1),
        flush_bytes_max: 16 << 10,
        flushes_in_flight_max: 2,
        long_flush_bytes: 1 << 20,
        sealed_segments_target: 4,
        sealed_segments_max: 8,
        snapshot_chunk_bytes: 4 << 10,
        idle_mark_after: Nanos::from_millis(1),
        scrub_every: Nanos::from_millis(100),
        scrub_bytes_per_second: 64 << 20,
    }
}

fn formatted() -> PerfectDisk {
    let mut disk = PerfectDisk::default();
    for op in format(&identity()).expect("the identity is right") {
        disk.run(op);
    }
    disk
}

/// An engine on an in-memory disk, and the events that it has emitted.
struct Harness {
    engine: Engine,
    disk: PerfectDisk,
    durable: Ordinal,
    /// The corrupt records that the scrub found.
    corrupt: Vec<RecordName>,
    nameless: Vec<(Ordinal, Ordinal)>,
    /// The snapshot chunks read for peers.
    chunks: Vec<SnapshotChunk>,
    received: Vec<Bytes>,
    pieces: Vec<ChunkPiece>,
    /// The results of lookups.
    found: Vec<LookupResult>,
}

impl Harness {
    fn open(disk: PerfectDisk) -> Result<(Self, Opened), EngineError> {
        Self::open_as(disk, CLUSTER, NODE)
    }

    fn open_with(config: EngineConfig, disk: PerfectDisk) -> (Self, Opened) {
        Self { engine: Engine::new(config), ..Self::unopened(disk) }.start(CLUSTER, NODE).expect("it opens")
    }

    fn unopened(disk: PerfectDisk) -> Self {
        let (durable, corrupt, nameless, chunks, received, pieces, found) = Default::default();
        Self {
            engine: Engine::new(config()),
            disk,
            durable,
            corrupt,
            nameless,
            chunks,
            received,
            pieces,
            found,
        }
    }

    fn open_as(disk: PerfectDisk, cluster: ClusterId, node: NodeId) -> Result<(Self, Opened), EngineError> {
        Self::unopened(disk).start(cluster, node)
    }

    fn start(mut self, cluster: ClusterId, node: NodeId) -> Result<(Self, Opened), EngineError> {
        let mut ops = Vec::new();
        self.engine.start(cluster, node, 1, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
        let opened = self.drain(ops)?;
        Ok((self, opened.expect("a perfect disk completes everything")))
    }

    fn drain(&mut self, ops: Vec<DiskOp>) -> Result<Option<Opened>, EngineError> {
        self.drain_with_faults(ops, &mut |_, done| done)
    }

    fn drain_with_faults(
        &mut self,
        ops: Vec<DiskOp>,
        faults: &mut impl FnMut(&DiskOp, DiskDone) -> DiskDone,
    ) -> Result<Option<Opened>, EngineError> {
        let mut queue = VecDeque::from(ops);
        let mut opened = None;
        while let Some(op) = queue.pop_front() {
            let done = faults(&op, self.disk.run(op.clone()));
            let mut more = Vec::new();
            match self.engine.on_done(
                Monotonic::default(),
                done,
                &mut DiskOut { ops: &mut more, marks: &mut NoMarks },
            )? {
                Some(EngineEvent::Opened(found)) => opened = Some(found),
                Some(EngineEvent::Durable(through)) => self.durable = through,
                Some(EngineEvent::Rotten { records, nameless }) => {
                    self.corrupt.extend(records);
                    self.nameless.extend(nameless);
                }
                Some(EngineEvent::ChunkRead { chunk, .. }) => self.chunks.push(chunk),
                Some(EngineEvent::Received { body, .. }) => self.received.push(body),
                Some(EngineEvent::PieceRead { piece, .. }) => self.pieces.push(piece),
                Some(EngineEvent::Found { found, .. }) => self.found.push(found),
                Some(EngineEvent::Written) | None => {}
            }
            queue.extend(more);
        }
        Ok(opened)
    }

    fn append(&mut self, record: Record) -> Ordinal {
        self.engine.writer().expect("the engine is open").append(record)
    }

    fn flush(&mut self) {
        let mut ops = Vec::new();
        self.engine.flush(Monotonic::default(), &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
        self.drain(ops).expect("the disk is perfect");
    }

    /// Runs the scrub over all data. `faults` may alter each completion.
    fn scrub(&mut self, mut faults: impl FnMut(&DiskOp, DiskDone) -> DiskDone) {
        for pass in 1..=2 {
            let mut ops = Vec::new();
            let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
            self.engine.scrub(Monotonic::from_nanos(pass * 1_000_000_000), out);
            self.drain_with_faults(ops, &mut faults).expect("the injected faults are recoverable");
        }
    }

    /// Writes entries `1..=count`, one per flush, and returns the last.
    fn write_entries(&mut self, count: u64) -> Entry {
        let mut entry = first_entry();
        for op in 1..=count {
            if op > 1 {
                entry = follow(&entry);
            }
            let ordinal = self.append(Record::Entry(entry.clone()));
            self.flush();
            assert_eq!(self.durable, ordinal);
        }
        entry
    }
}

fn first_entry() -> Entry {
    let genesis = identity().groups[0].genesis();
    Entry::next(
        &genesis,
        EntryKind::Commands,
        View::new(1),
        Timestamp::from_nanos(1),
        Bytes::from_static(b"one"),
    )
}

fn follow(entry: &Entry) -> Entry {
    follow_with(entry.header(), 1, 4)
}

/// Builds the entry after `parent`, with a payload of `bytes` bytes.
fn follow_with(parent: &EntryHeader, view: u64, bytes: usize) -> Entry {
    let payload = Bytes::from(vec![7; bytes]);
    Entry::next(parent, EntryKind::Commands, View::new(view), parent.timestamp().next(), payload)
}

/// Returns the ops that recovery found intact.
fn ops(opened: &Opened) -> Vec<u64> {
    entries(opened, |entry| matches!(entry, RecoveredEntry::Whole(_)))
}

/// Returns the ops that recovery found faulty.
fn faulty(opened: &Opened) -> Vec<u64> {
    entries(opened, |entry| matches!(entry, RecoveredEntry::Faulty(_)))
}

fn entries(opened: &Opened, which: impl Fn(&RecoveredEntry) -> bool) -> Vec<u64> {
    let entries = opened.logs.get(&GROUP).into_iter().flat_map(|log| &log.entries);
    entries.filter(|(_, (_, entry))| which(entry)).map(|(op, _)| op.get()).collect()
}

fn segment(slot: u32) -> FileId {
    FileId::Segment(slot)
}

/// A disk with entries 1 to `count`, each in a flush of one block.
fn with_entries(count: u64) -> PerfectDisk {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    bench.write_entries(count);
    bench.disk
}

/// The payload's offset in the first flush: the fixed head and one directory line. Later flushes
/// have a second line.
const FIRST_PAYLOAD: usize = 136 + 200;
