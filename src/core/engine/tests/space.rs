//! Tests that a full disk stops neither recovery nor the journal.

use super::*;
use crate::engine::SnapshotBody;
use crate::engine::disk::DiskOutcome;

/// Fails every allocation that needs space, as a full disk would.
fn full(op: &DiskOp, done: DiskDone) -> DiskDone {
    match op {
        DiskOp::Allocate { id, bytes: 1.., .. } => DiskDone { id: *id, outcome: DiskOutcome::Full },
        _ => done,
    }
}

/// Opens a full disk. A failed allocation leaves its file unchanged.
fn open_full(disk: PerfectDisk) -> Result<(Harness, Opened), EngineError> {
    let mut bench = Harness::unopened(disk);
    let mut ops = Vec::new();
    bench.engine.start(CLUSTER, NODE, 1, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
    let opened = bench.drain_full(ops)?;
    Ok((bench, opened.expect("recovery completes or returns an error")))
}

impl Harness {
    fn drain_full(&mut self, ops: Vec<DiskOp>) -> Result<Option<Opened>, EngineError> {
        let kept = self.disk.0.clone();
        let mut allocated = Vec::new();
        let opened = self.drain_with_faults(ops, &mut |op, done| {
            if let DiskOp::Allocate { file, bytes: 1.., .. } = op {
                allocated.push(*file);
            }
            full(op, done)
        });
        for file in allocated {
            match kept.get(&file) {
                Some(bytes) => self.disk.0.insert(file, bytes.clone()),
                None => self.disk.0.remove(&file),
            };
        }
        opened
    }

    /// Appends entries on a full disk, one per flush, until the journal blocks for lack of a spare
    /// segment.
    fn fill(&mut self) {
        let mut entry = first_entry();
        for _ in 0..64 {
            self.append(Record::Entry(entry.clone()));
            entry = follow(&entry);
            let mut ops = Vec::new();
            self.engine.flush(Monotonic::default(), &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
            self.drain_full(ops).expect("a full disk does not stop the engine");
        }
        assert!(self.engine.is_full());
    }

    /// Runs the periodic space maintenance at this second on a full disk.
    fn wait_full(&mut self, second: u64) {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        let now = Monotonic::from_nanos(second * 1_000_000_000);
        self.engine.keep_space(now, out).expect("it goes on");
        self.drain_full(ops).expect("it goes on");
    }
}

#[test]
fn the_journal_resumes_after_its_recorded_end() {
    let mut disk = with_entries(2);
    let files = disk.0.len();
    // The first restart resumes in the rest of the last file, and the second in the empty file.
    for start in 2..=3 {
        let (mut bench, opened) = Harness::open(disk).expect("it opens");
        assert_eq!(ops(&opened).len(), 2, "boot {start}");
        assert_eq!(bench.disk.0.len(), files, "boot {start}");
        bench.append(Record::Truncation { group: GROUP, above: Op::new(2) });
        bench.flush();
        disk = bench.disk;
    }
    let first = &disk.0[&segment(0)];
    assert!(first[2 * BLOCK_BYTES..].starts_with(b"CHRNFLSH"), "the second boot continued in the first file");
}

#[test]
fn repeated_boots_need_no_space_even_with_a_full_journal() {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    bench.fill();
    let written = bench.durable.get();
    assert!((10..64).contains(&written), "{written} records fit what was there");
    let mut disk = bench.disk;
    for _ in 0..5 {
        let (bench, opened) = open_full(disk).expect("a boot needs no space");
        assert_eq!(crate::types::u64_of(ops(&opened).len()), written);
        disk = bench.disk;
    }
    // The journal resumes once there is space again.
    let (mut bench, _) = Harness::open(disk).expect("it opens");
    bench.append(Record::HardState { group: GROUP, state: Bytes::from_static(b"promise") });
    bench.flush();
    let (_, opened) = Harness::open(bench.disk).expect("it opens");
    assert!(opened.logs[&GROUP].hard_state.is_some());
}

#[test]
fn a_snapshot_without_space_is_abandoned_and_retried_with_the_reserve() {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    bench.write_entries(3);
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    bench.engine.keep_space(Monotonic::from_nanos(1), out).expect("there is space");
    bench.drain(ops).expect("there is space");
    assert_eq!(bench.disk.0[&FileId::Reserve].len(), 64 << 10, "as long as a segment");
    let save = |bench: &mut Harness| {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        let mut body = SnapshotBody::new(4096);
        body.put(b"state");
        bench.engine.save_snapshot(GROUP, Op::new(3), body, out);
        ops
    };
    let ops = save(&mut bench);
    bench.drain_full(ops).expect("a full disk does not stop the engine");
    assert!(bench.engine.is_full() && !bench.engine.can_save_snapshot());
    bench.wait_full(2);
    bench.wait_full(3);
    assert_eq!(bench.disk.0[&FileId::Reserve].len(), 0, "the reserve was released");
    assert!(bench.engine.can_save_snapshot());
    let ops = save(&mut bench);
    bench.drain(ops).expect("there is space");
    assert_eq!(bench.engine.saved(GROUP), Op::new(3));
    assert!(bench.engine.is_full(), "the disk counts as full until the reserve is restored");
    for second in 4..=5 {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        bench.engine.keep_space(Monotonic::from_nanos(second * 1_000_000_000), out).expect("there is space");
        bench.drain(ops).expect("there is space");
    }
    assert!(!bench.engine.is_full());
}

#[test]
fn a_first_boot_without_space_fails_with_a_clear_error() {
    let Err(EngineError::Storage(what)) = open_full(formatted()).map(|_| ()) else {
        panic!("a first boot without space must fail")
    };
    assert!(what.contains("no space is left for the first journal segment, of 65536 bytes"), "{what}");
}

#[test]
fn unreferenced_segments_are_freed_when_the_disk_is_full() {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    // An earlier process freed this file and died before reusing it.
    let nameless = segment(5);
    bench.disk.0.insert(nameless, vec![1; 64 << 10]);
    bench.fill();
    let written = bench.durable.get();
    for second in 2..=6 {
        bench.wait_full(second);
    }
    assert!(bench.disk.0[&nameless].is_empty(), "it takes no space any more");
    let (_, opened) = Harness::open(bench.disk).expect("it opens");
    assert_eq!(u64_of(ops(&opened).len()), written, "referenced segments are unchanged");
}

#[test]
fn a_full_disk_is_probed_periodically_and_the_reserve_is_released() {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    bench.engine.keep_space(Monotonic::from_nanos(1), out).expect("there is space");
    bench.drain(ops).expect("there is space");
    assert!(!bench.disk.0[&FileId::Reserve].is_empty());
    bench.fill();
    let mut tries = 0;
    let mut cuts = 0;
    for beat in 20..120 {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        bench.engine.keep_space(Monotonic::from_nanos(beat * 100_000_000), out).expect("it goes on");
        bench
            .drain_with_faults(ops, &mut |op, done| {
                tries +=
                    u64::from(matches!(op, DiskOp::Allocate { file: FileId::Segment(_), bytes: 1.., .. }));
                cuts += u64::from(matches!(op, DiskOp::Allocate { bytes: 0, .. }));
                full(op, done)
            })
            .expect("it goes on");
    }
    assert!((5..=15).contains(&tries), "{tries} tries in ten seconds");
    assert!(cuts < 20, "{cuts} cuts in ten seconds");
    assert!(bench.disk.0[&FileId::Reserve].is_empty(), "the reserve was released");
}
