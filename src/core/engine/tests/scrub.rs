//! Tests that the scrub finds corruption in a running engine and tolerates a single bad read.

use super::*;
use crate::engine::SnapshotBody;
use crate::engine::disk::DiskOutcome;
use crate::engine::manifest::{COPY_BYTES, Manifest, PLACES, damaged_copies, places};
use crate::types::{Blob, NoMarks, u64_of};

fn running(entries: u64) -> Harness {
    let (mut bench, _) = Harness::open(formatted()).expect("it opens");
    bench.write_entries(entries);
    bench
}

fn flip(bench: &mut Harness, file: FileId, at: usize) {
    bench.disk.0.get_mut(&file).expect("the file exists")[at] ^= 1;
}

fn entry(op: u64) -> RecordName {
    RecordName::Entry(GROUP, Op::new(op))
}

#[test]
fn a_corrupt_payload_and_a_corrupt_head_are_reported_once() {
    let mut bench = running(5);
    bench.scrub(|_, done| done);
    assert_eq!(bench.corrupt, [], "everything is as it was written");
    flip(&mut bench, segment(0), BLOCK_BYTES + FIRST_PAYLOAD + 200);
    flip(&mut bench, segment(0), 2 * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.corrupt, [entry(2), entry(3)]);
    bench.scrub(|_, done| done);
    assert_eq!(bench.corrupt.len(), 2, "each corruption is reported once");
}

#[test]
fn the_last_flush_of_a_sealed_segment_is_identified_from_memory() {
    let mut bench = running(20);
    let blocks = bench.disk.0[&segment(0)].chunks(BLOCK_BYTES);
    let last = blocks.take_while(|block| block.starts_with(b"CHRNFLSH")).count() - 1;
    flip(&mut bench, segment(0), last * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.corrupt, [entry(crate::types::u64_of(last) + 1)]);
}

#[test]
fn the_scrub_skips_flushes_that_are_not_durable_or_have_no_successor() {
    let mut bench = running(3);
    flip(&mut bench, segment(0), 2 * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.corrupt, [], "no durable flush refers to it yet");
}

#[test]
fn one_bad_read_is_ignored_and_a_permanent_failure_is_reported() {
    let mut bench = running(5);
    // Only one block is unreadable, so its neighbours must be read separately.
    let is_bad = |op: &DiskOp| match op {
        DiskOp::Read { file: FileId::Segment(0), offset, bytes, .. } => {
            (*offset..offset + u64::from(*bytes)).contains(&8192)
        }
        _ => false,
    };
    let mut faults = 1;
    bench.scrub(|op, mut done| {
        if let (DiskOp::Read { file: FileId::Segment(0), .. }, DiskOutcome::Read(bytes)) =
            (op, &mut done.outcome)
            && faults > 0
        {
            faults -= 1;
            *bytes = Blob::from(vec![0; bytes.as_slice().len()]);
        }
        done
    });
    assert_eq!((faults, bench.corrupt.as_slice()), (0, &[][..]));
    bench.scrub(|op, done| DiskDone {
        outcome: if is_bad(op) { DiskOutcome::Failed } else { done.outcome },
        ..done
    });
    assert_eq!(bench.corrupt, [entry(3)]);
}

#[test]
fn a_corrupt_manifest_copy_is_rewritten() {
    for place in 0..PLACES {
        let mut bench = running(1);
        flip(&mut bench, FileId::Manifest, place * COPY_BYTES + 30);
        assert_eq!(damaged_copies(&bench.disk.0[&FileId::Manifest]), [u64_of(place * COPY_BYTES)]);
        bench.scrub(|_, done| done);
        let copies: Vec<&[u8]> = bench.disk.0[&FileId::Manifest].chunks(COPY_BYTES).collect();
        assert!(copies.iter().all(|copy| *copy == copies[0]), "all copies are equal again");
        assert_eq!(bench.corrupt, []);
    }
}

#[test]
fn corruption_never_restores_an_older_manifest() {
    let file = running(1).disk.0[&FileId::Manifest].clone();
    let open = |file: &[u8]| Manifest::open(&places(&Bytes::from(file.to_vec())), &mut NoMarks).ok();
    let current = open(&file).expect("the manifest is intact");
    for corrupt in 0..1_u32 << PLACES {
        let mut file = file.clone();
        (0..PLACES)
            .filter(|place| corrupt >> place & 1 == 1)
            .for_each(|place| file[place * COPY_BYTES + 60] ^= 1);
        assert_eq!(open(&file).as_ref(), (corrupt.count_ones() <= 6).then_some(&current), "{corrupt:08b}");
    }
}

#[test]
fn a_corrupt_snapshot_is_replaced() {
    let mut bench = running(3);
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    let mut body = SnapshotBody::new(4096);
    body.put(&[5; 3 * BLOCK_BYTES]);
    bench.engine.save_snapshot(GROUP, Op::new(3), body.clone(), out);
    bench.drain(ops).expect("the disk is perfect");
    bench.scrub(|_, done| done);
    assert_eq!(bench.engine.pins(), None);
    flip(&mut bench, FileId::Snapshot(0), 2 * BLOCK_BYTES);
    bench.scrub(|_, done| done);
    assert!(bench.engine.is_snapshot_rotten(GROUP));
    assert_eq!(bench.engine.pins().expect("a snapshot is requested").snapshots, [GROUP]);
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    bench.engine.save_snapshot(GROUP, Op::new(3), body, out);
    bench.drain(ops).expect("the disk is perfect");
    assert!(!bench.engine.is_snapshot_rotten(GROUP));
    bench.scrub(|_, done| done);
    assert_eq!(bench.engine.pins(), None, "the new snapshot is intact");
}

#[test]
fn consecutive_corrupt_heads_are_reported_by_ordinal() {
    let mut bench = running(6);
    for flush in [2, 3] {
        flip(&mut bench, segment(0), flush * BLOCK_BYTES + 50);
    }
    bench.scrub(|_, done| done);
    // The next flush identifies the second corrupt flush. Nothing identifies the first.
    assert_eq!(bench.corrupt, [entry(4)]);
    assert_eq!(bench.nameless, [(Ordinal::new(2), Ordinal::new(3))]);
    bench.scrub(|_, done| done);
    assert_eq!((bench.corrupt.len(), bench.nameless.len()), (1, 1), "each corruption is reported once");
}
