//! Tests of mapped chunk files: loans, reads of single items, and the census after a boot.

use core::ops::Range;

use super::archive::archiving;
use super::*;
use crate::engine::archive::archive_file;
use crate::engine::chunk_files::ChunkFiles;
use crate::engine::disk::DiskOutcome;
use crate::types::slices::{ExcerptRoom, ItemPlace, ItemRun, Slice, Slicer};

const ITEM_BYTES: u32 = 1000;
const ITEMS: u32 = 12;

fn cut(_: &Bytes, _: Range<u32>) -> Vec<Slice> {
    let slice = |item| Slice {
        index: 0,
        items: item..item + 1,
        kind: 0,
        data: item * ITEM_BYTES..(item + 1) * ITEM_BYTES,
        side: 0..0,
    };
    (0..ITEMS).map(slice).collect()
}

/// Returns an engine with one chunk, which borrows its only payload.
fn lending() -> Harness {
    let (mut bench, _) = Harness::open(archiving(100)).unwrap();
    bench.engine.set_slicer(GROUP, Slicer { cut, narrow: |_, _| () });
    bench.tick(1, &mut |_, done| done);
    let entry = follow_with(&identity().groups[0].genesis(), 1, (ITEMS * ITEM_BYTES).try_into().unwrap());
    bench.append(Record::Entry(entry.clone()));
    bench.flush();
    bench.seal(&[vec![(*entry.header(), Some(entry.payload().clone()))]]);
    assert!(bench.files().table.has_loans());
    bench
}

impl Harness {
    fn tick(&mut self, second: u64, faults: &mut impl FnMut(&DiskOp, DiskDone) -> DiskDone) {
        let mut ops = Vec::new();
        let now = Monotonic::from_nanos(second * 1_000_000_000);
        self.engine.keep_space(now, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks }).unwrap();
        self.drain_with_faults(ops, faults).unwrap();
    }

    fn files(&mut self) -> &mut ChunkFiles {
        let EnginePhase::Running(running) = &mut self.engine.phase else { panic!("it runs") };
        &mut running.files
    }

    fn only_chunk(&self) -> u64 {
        (0..2).find(|number| self.disk.0.contains_key(&archive_file(GROUP, *number))).unwrap()
    }
}

#[test]
fn only_the_slice_of_an_item_may_come_from_a_cache() {
    let mut bench = lending();
    let run = ItemRun { first: ItemPlace { op: Op::new(1), index: 0, item: 5 }, count: 1 };
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    bench.engine.read_excerpts(1, GROUP, vec![run], ExcerptRoom::new(0), out);
    let mut reads = Vec::new();
    while let Some(op) = out.ops.pop() {
        let DiskOp::Read { id, file, bytes, .. } = op else { panic!("{op}") };
        reads.push((matches!(file, FileId::Segment(_)), bytes, bench.engine.is_cacheable(id)));
        bench.engine.on_done(Monotonic::default(), bench.disk.run(op), out).unwrap();
    }
    assert_eq!(reads, [(false, 4096, false), (false, 4096, false), (true, 4096, true)]);
    let (_, excerpts) = bench.engine.take_excerpts().unwrap();
    assert_eq!(excerpts[0].data.as_slice(), [7; 1000]);
}

#[test]
fn the_census_finds_the_loans_of_an_earlier_boot() {
    let (mut bench, _) = Harness::open(lending().disk).unwrap();
    bench.tick(1, &mut |_, done| done);
    assert!(bench.files().table.is_complete());
    assert!(bench.files().table.has_loans());
}

#[test]
fn a_reader_finds_its_chunk_while_the_census_keeps_its_pace() {
    const CHUNKS: u64 = 64;
    let slicer = Slicer { cut, narrow: |_, _| () };
    let (mut bench, _) = Harness::open(archiving(100)).unwrap();
    bench.engine.set_slicer(GROUP, slicer);
    bench.tick(1, &mut |_, done| done);
    let mut parent = identity().groups[0].genesis();
    for _ in 0..CHUNKS {
        let entry = follow_with(&parent, 1, (ITEMS * ITEM_BYTES).try_into().unwrap());
        parent = *entry.header();
        bench.seal(&[vec![(parent, Some(entry.into_payload()))]]);
    }
    for op in 1..=CHUNKS + 1 {
        let (mut bench, _) = Harness::open(bench.disk.clone()).unwrap();
        bench.engine.set_slicer(GROUP, slicer);
        let run = ItemRun { first: ItemPlace { op: Op::new(op), index: 0, item: 5 }, count: 1 };
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        bench.engine.read_excerpts(1, GROUP, vec![run], ExcerptRoom::new(0), out);
        let mut read_count = 0;
        let counting = &mut |_: &DiskOp, done| {
            read_count += 1;
            done
        };
        bench.drain_with_faults(ops, counting).unwrap();
        let (_, excerpts) = bench.engine.take_excerpts().unwrap();
        assert_eq!(excerpts.len(), usize::from(op <= CHUNKS), "op {op}");
        assert!(read_count <= 10, "{read_count} reads for op {op}");
    }
    let (mut bench, _) = Harness::open(bench.disk).unwrap();
    let heartbeats = (1..100).find(|second| {
        bench.tick(*second, &mut |_, done| done);
        bench.files().table.is_complete()
    });
    assert_eq!(heartbeats, Some(CHUNKS / u64_of(config().census_maps())));
}

#[test]
fn only_a_map_that_stays_corrupt_can_be_written_off() {
    for (seconds, has_read_errors, is_written_off) in
        [(5, false, false), (15, true, false), (15, false, true)]
    {
        let mut bench = lending();
        bench.corrupt_chunk(bench.only_chunk(), 100);
        let (mut bench, _) = Harness::open(bench.disk).unwrap();
        for second in 1..=seconds {
            bench.tick(second, &mut |op, done| match op {
                DiskOp::Read { file: FileId::Archive { .. }, .. } if has_read_errors => {
                    DiskDone { outcome: DiskOutcome::Failed, ..done }
                }
                _ => done,
            });
        }
        assert!(!bench.files().table.is_complete(), "a disk with space waits for a repair");
        bench.files().write_off_corrupt_maps();
        assert_eq!(bench.files().table.is_complete(), is_written_off);
    }
}
