//! Tests of the journal under full load: large flushes overlap, and segments are large while the
//! load lasts.

use super::*;
use crate::engine::SnapshotBody;

const USUAL: usize = 64 << 10;
const LONG: usize = 4 * USUAL;

/// Returns a configuration with large-segment mode enabled. A normal segment holds 14 one-block
/// flushes.
pub(super) fn large_segment_config() -> EngineConfig {
    EngineConfig { segment_hurried_within: Nanos::from_millis(100), ..config() }
}

/// A journal that is appended to at a given rate and frees every segment that it can.
struct Paced {
    bench: Harness,
    last: EntryHeader,
    now: Monotonic,
    /// Allocations larger than this fail.
    room: u64,
}

impl Paced {
    fn new() -> Self {
        let (bench, _) = Harness::open_with(large_segment_config(), formatted());
        Self { bench, last: identity().groups[0].genesis(), now: Monotonic::default(), room: u64::MAX }
    }

    fn append(&mut self, entries: u32, apart_ms: u64) {
        for _ in 0..entries {
            self.now = self.now.after(Nanos::from_millis(apart_ms));
            let entry = follow_with(&self.last, 1, 4);
            self.last = *entry.header();
            let ordinal = self.bench.append(Record::Entry(entry));
            self.act(|engine, now, out| engine.flush(now, out));
            assert_eq!(self.bench.durable, ordinal, "a segment was ready");
            if self.bench.engine.pins().is_some() {
                let op = self.last.op();
                let mut body = SnapshotBody::new(config().snapshot_chunk_bytes);
                body.put(b"state");
                self.act(|engine, _, out| engine.save_snapshot(GROUP, op, body, out));
                self.act(|engine, _, out| {
                    engine.set_floors([(GROUP, op)].into_iter(), out).expect("it goes on")
                });
            }
            self.act(|engine, now, out| engine.keep_space(now, out).expect("it goes on"));
        }
    }

    fn act(&mut self, act: impl FnOnce(&mut Engine, Monotonic, &mut DiskOut<'_>)) {
        let mut ops = Vec::new();
        act(&mut self.bench.engine, self.now, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
        let room = self.room;
        let mut lacks_room = |op: &DiskOp, done| match op {
            DiskOp::Allocate { id, bytes, .. } if *bytes > room => {
                DiskDone { id: *id, outcome: DiskOutcome::Full }
            }
            _ => done,
        };
        let before: Vec<FileId> = self.bench.disk.0.keys().copied().collect();
        self.bench.drain_with_faults(ops, &mut lacks_room).expect("it goes on");
        // The test disk created those files anyway, so remove them.
        self.bench.disk.0.retain(|file, bytes| u64_of(bytes.len()) <= room || before.contains(file));
    }

    /// Returns the sizes of the non-empty segment files.
    fn files(&self) -> Vec<usize> {
        let segments = self.bench.disk.0.iter().filter(|(file, _)| matches!(file, FileId::Segment(_)));
        segments.map(|(_, bytes)| bytes.len()).filter(|bytes| *bytes > 0).collect()
    }
}

#[test]
fn segments_are_large_under_load_and_the_journal_does_not_grow() {
    let mut paced = Paced::new();
    let kept = u64::from(config().sealed_segments_target) * u64_of(USUAL);
    paced.append(200, 10);
    assert_eq!((paced.files(), paced.bench.engine.sealed_bytes()), (vec![USUAL; 7], kept));
    paced.append(500, 1);
    assert_eq!((paced.files(), paced.bench.engine.sealed_bytes()), (vec![LONG; 4], kept));
    // A rate between the two thresholds keeps the mode.
    paced.append(500, 10);
    assert_eq!(paced.files(), [LONG; 4]);
    paced.append(500, 50);
    assert_eq!((paced.files(), paced.bench.engine.sealed_bytes()), (vec![USUAL; 7], kept));
}

#[test]
fn a_restart_reads_both_segment_sizes_and_keeps_the_mode() {
    let mut paced = Paced::new();
    paced.append(60, 1);
    assert!(paced.files().contains(&USUAL) && paced.files().contains(&LONG));
    let (bench, opened) = Harness::open_with(large_segment_config(), core::mem::take(&mut paced.bench.disk));
    assert_eq!(ops(&opened), (1..=60).collect::<Vec<_>>());
    paced.bench = bench;
    paced.append(500, 10);
    assert_eq!(paced.files(), [LONG; 4]);
}

#[test]
fn a_disk_without_space_for_a_long_segment_is_not_full() {
    let mut paced = Paced::new();
    paced.append(200, 10);
    // Not even a normal segment fits, so the existing files are recycled.
    paced.room = 8 << 10;
    for _ in 0..200 {
        paced.append(1, 1);
        assert!(!paced.bench.engine.is_full());
    }
    assert_eq!(paced.files(), [USUAL; 7]);
    paced.room = u64::MAX;
    paced.append(200, 1);
    assert_eq!(paced.files(), [USUAL; 7], "the journal leaves the remaining space free");
}

#[test]
fn a_long_flush_waits_for_no_other_and_a_short_one_does() {
    let config = EngineConfig { flushes_in_flight_max: 1, long_flush_bytes: 100, ..config() };
    let (mut bench, _) = Harness::open_with(config, formatted());
    let mut last = identity().groups[0].genesis();
    let mut held = Vec::new();
    let mut goes = |bytes| {
        let entry = follow_with(&last, 1, bytes);
        last = *entry.header();
        bench.append(Record::Entry(entry));
        let before = held.len();
        bench.engine.flush(Monotonic::default(), &mut DiskOut { ops: &mut held, marks: &mut NoMarks });
        held.len() > before
    };
    assert_eq!([1, 60, 39, 1, 99].map(&mut goes), [true, false, false, true, false]);
    assert_eq!(
        [100; 7].map(&mut goes),
        [true, true, true, true, true, true, false],
        "eight flushes are in flight"
    );
    assert_eq!(bench.engine.flush_threshold(), None);
    bench.drain(held).expect("the disk is perfect");
    bench.flush();
    assert_eq!(ops(&Harness::open(bench.disk).expect("it opens").1), (1..=12).collect::<Vec<_>>());
}
