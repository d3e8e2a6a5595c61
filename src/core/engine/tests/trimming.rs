//! Tests of a resting journal: the cut of its start, and the frontier at its end.

use super::archive::archiving;
use super::*;
use crate::types::slices::Slicer;
use crate::types::usize_of;

const SEGMENT_BYTES: u64 = 512 << 10;
const WINDOW_BYTES: u64 = SEGMENT_BYTES / 8;

fn large_config() -> EngineConfig {
    EngineConfig { segment_bytes: SEGMENT_BYTES, flush_bytes_max: 128 << 10, ..config() }
}

/// An engine that trims whenever it is idle, on a disk that completes writes of the manifest last.
struct Resting {
    bench: Harness,
    head: EntryHeader,
    now: Monotonic,
    /// The last op of the snapshot, and the last one that is durable.
    saved: u64,
    durable: u64,
}

impl Resting {
    fn new() -> Self {
        let (mut bench, _) = Harness::open_with(large_config(), archiving(100));
        bench.engine.set_slicer(GROUP, Slicer { cut: |_, _| Vec::new(), narrow: |_, _| () });
        bench.engine.trim_after(Some(Nanos::default()));
        let head = identity().groups[0].genesis();
        Self { bench, head, now: Monotonic::default(), saved: 0, durable: 0 }
    }

    /// Completes `queue` and all that follows. After each write, a boot must find every durable entry.
    fn complete(&mut self, mut queue: Vec<DiskOp>) {
        loop {
            let out = &mut DiskOut { ops: &mut queue, marks: &mut NoMarks };
            self.bench.engine.flush(self.now, out);
            self.bench.engine.lift_frontier(out).unwrap();
            if queue.is_empty() {
                return;
            }
            let is_flush = |op: &DiskOp| matches!(op, DiskOp::Write { file: FileId::Segment(_), .. });
            let flush = queue.iter().position(is_flush);
            let operations = match flush {
                Some(at) if matches!(queue.get(at + 1), Some(DiskOp::Barrier { .. })) => at..at + 2,
                _ => 0..1,
            };
            for op in queue.drain(operations).collect::<Vec<_>>() {
                let done = self.bench.disk.run(op);
                let out = &mut DiskOut { ops: &mut queue, marks: &mut NoMarks };
                if let Some(EngineEvent::Durable(_)) = self.bench.engine.on_done(self.now, done, out).unwrap()
                {
                    self.durable = self.head.op().get();
                }
            }
            let (found, _) = self.boot();
            let lost = (self.saved + 1..=self.durable).find(|op| !found.contains(op));
            assert_eq!(lost, None, "a boot finds {found:?}");
        }
    }

    fn append(&mut self, bytes: usize) {
        let entry = follow_with(&self.head, 1, bytes);
        self.head = *entry.header();
        self.bench.append(Record::Entry(entry));
        self.complete(Vec::new());
        assert_eq!(self.durable, self.head.op().get(), "no flush waits for ever");
    }

    fn rest(&mut self) {
        for _ in 0..4 {
            self.now = self.now.after(Nanos::from_secs(1));
            let mut ops = Vec::new();
            self.bench
                .engine
                .keep_space(self.now, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks })
                .unwrap();
            self.complete(ops);
        }
    }

    /// Saves a snapshot of all entries, and releases them.
    fn release(&mut self) {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        let mut body = SnapshotBody::new(4096);
        body.put(b"state");
        self.bench.engine.save_snapshot(GROUP, self.head.op(), body, out);
        self.complete(ops);
        self.saved = self.head.op().get();
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        self.bench.engine.set_floors([(GROUP, self.head.op())].into_iter(), out).unwrap();
        self.complete(ops);
    }

    /// Boots from a copy of the disk. Returns the ops that it finds, and the bytes that it reads of the journal.
    fn boot(&self) -> (Vec<u64>, u64) {
        let mut copy =
            Harness { engine: Engine::new(large_config()), ..Harness::unopened(self.bench.disk.clone()) };
        let mut queue = Vec::new();
        copy.engine.start(CLUSTER, NODE, 2, &mut DiskOut { ops: &mut queue, marks: &mut NoMarks });
        let mut read_bytes = 0;
        let mut count = |op: &DiskOp, done| {
            if let DiskOp::Read { file: FileId::Segment(_), bytes, .. } = op {
                read_bytes += u64::from(*bytes);
            }
            done
        };
        let opened = copy.drain_with_faults(queue, &mut count).unwrap().unwrap();
        (ops(&opened), read_bytes)
    }
}

#[test]
fn a_boot_after_a_rest_reads_only_the_window() {
    // The journal ends early in its file, just before the file's end, and in a later file.
    for count in [2, 8, 14] {
        let mut node = Resting::new();
        node.rest();
        (0..count).for_each(|_| node.append(50_000));
        assert!(node.boot().1 > 2 * SEGMENT_BYTES);
        node.rest();
        assert_eq!(node.boot().0.len(), count, "a cut alone frees nothing");
        node.release();
        node.append(10);
        assert!(node.boot().0.contains(&node.saved), "the flush after the cut could still look torn");
        node.rest();
        let (found, read_bytes) = node.boot();
        assert_eq!(found, [node.durable]);
        let windows = if count == 8 { 4 } else { 2 };
        assert!(read_bytes <= windows * WINDOW_BYTES + 4096, "{read_bytes} bytes after {count} entries");
    }
}

#[test]
fn no_flush_passes_a_recorded_frontier() {
    let mut node = Resting::new();
    for bytes in [100_000, 10, 40_000, 20_000, 120_000, 30_000, 100_000, 10, 100_000] {
        node.rest();
        node.release();
        node.rest();
        assert!(node.boot().1 < 2 * SEGMENT_BYTES, "the manifest has a frontier");
        node.append(bytes);
        node.append(bytes);
    }
}

#[test]
fn a_trimmed_journal_stays_as_it_is() {
    let mut node = Resting::new();
    node.append(100_000);
    node.rest();
    node.release();
    node.append(10);
    // After 10 s the engine also truncates unused files.
    (0..3).for_each(|_| node.rest());
    let before = node.bench.disk.0.clone();
    node.rest();
    assert!(node.bench.disk.0 == before);
}

#[test]
fn the_scrub_reads_both_sides_of_a_cut() {
    let mut node = Resting::new();
    node.append(60_000);
    node.rest();
    node.append(10);
    node.append(10);
    node.rest();
    let inspection = inspect(|file| {
        let bytes = node.bench.disk.0.get(&file)?.clone().into();
        Some(ReadFile { bytes, unreadable: Vec::new() })
    });
    let flushes = inspection.unwrap().flushes;
    for flush in flushes.iter().filter(|flush| !flush.records.is_empty()).take(2) {
        let file = node.bench.disk.0.get_mut(&segment(flush.slot)).unwrap();
        file[usize_of(flush.offset) + 20] ^= 1;
    }
    node.bench.scrub(|_, done| done);
    assert_eq!(node.bench.corrupt, [1, 2].map(|op| RecordName::Entry(GROUP, Op::new(op))));
}
