//! Tests that the scrub finds corruption in a running engine and tolerates a single bad read.

use super::*;
use crate::engine::SnapshotBody;
use crate::engine::disk::DiskOutcome;
use crate::engine::manifest::{COPY_BYTES, Manifest, PLACES, damaged_copies, places};
use crate::types::{Blob, NoMarks, u64_of};

fn running(entries: u64) -> Bench {
    let (mut bench, _) = Bench::open(formatted()).expect("it opens");
    bench.write_entries(entries);
    bench
}

fn flip(bench: &mut Bench, file: FileId, at: usize) {
    bench.disk.0.get_mut(&file).expect("the file exists")[at] ^= 1;
}

fn entry(op: u64) -> RecordName {
    RecordName::Entry(GROUP, Op::new(op))
}

#[test]
fn a_rotten_payload_and_a_rotten_head_are_found_and_named_once() {
    let mut bench = running(5);
    bench.scrub(|_, done| done);
    assert_eq!(bench.rotten, [], "everything is as it was written");
    flip(&mut bench, segment(0), BLOCK_BYTES + FIRST_PAYLOAD + 200);
    flip(&mut bench, segment(0), 2 * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.rotten, [entry(2), entry(3)]);
    bench.scrub(|_, done| done);
    assert_eq!(bench.rotten.len(), 2, "it is told once");
}

#[test]
fn the_last_flush_of_a_sealed_segment_is_named_from_memory() {
    let mut bench = running(20);
    let blocks = bench.disk.0[&segment(0)].chunks(BLOCK_BYTES);
    let last = blocks.take_while(|block| block.starts_with(b"CHRNFLSH")).count() - 1;
    flip(&mut bench, segment(0), last * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.rotten, [entry(crate::types::u64_of(last) + 1)]);
}

#[test]
fn what_is_not_durable_yet_or_followed_by_nothing_is_left_alone() {
    let mut bench = running(3);
    flip(&mut bench, segment(0), 2 * BLOCK_BYTES + 50);
    bench.scrub(|_, done| done);
    assert_eq!(bench.rotten, [], "nothing that is durable names it yet");
}

#[test]
fn a_read_that_lies_once_is_not_believed_and_one_that_fails_for_good_is() {
    let mut bench = running(5);
    // Only one block is unreadable, so its neighbours must be read separately.
    let is_bad = |op: &DiskOp| match op {
        DiskOp::Read { file: FileId::Segment(0), offset, bytes, .. } => {
            (*offset..offset + u64::from(*bytes)).contains(&8192)
        }
        _ => false,
    };
    let mut lies = 1;
    bench.scrub(|op, mut done| {
        if let (DiskOp::Read { file: FileId::Segment(0), .. }, DiskOutcome::Read(bytes)) =
            (op, &mut done.outcome)
            && lies > 0
        {
            lies -= 1;
            *bytes = Blob::from(vec![0; bytes.as_slice().len()]);
        }
        done
    });
    assert_eq!((lies, bench.rotten.as_slice()), (0, &[][..]));
    bench.scrub(|op, done| DiskDone {
        outcome: if is_bad(op) { DiskOutcome::Failed } else { done.outcome },
        ..done
    });
    assert_eq!(bench.rotten, [entry(3)]);
}

#[test]
fn a_copy_of_the_manifest_that_rots_is_written_again() {
    for place in 0..PLACES {
        let mut bench = running(1);
        flip(&mut bench, FileId::Manifest, place * COPY_BYTES + 30);
        assert_eq!(damaged_copies(&bench.disk.0[&FileId::Manifest]), [u64_of(place * COPY_BYTES)]);
        bench.scrub(|_, done| done);
        let copies: Vec<&[u8]> = bench.disk.0[&FileId::Manifest].chunks(COPY_BYTES).collect();
        assert!(copies.iter().all(|copy| *copy == copies[0]), "all copies are equal again");
        assert_eq!(bench.rotten, []);
    }
}

#[test]
fn no_rot_of_the_manifest_brings_an_older_version_back() {
    let file = running(1).disk.0[&FileId::Manifest].clone();
    let open = |file: &[u8]| Manifest::open(&places(&Bytes::from(file.to_vec())), &mut NoMarks).ok();
    let in_force = open(&file).expect("it is whole");
    for rotten in 0..1_u32 << PLACES {
        let mut file = file.clone();
        (0..PLACES)
            .filter(|place| rotten >> place & 1 == 1)
            .for_each(|place| file[place * COPY_BYTES + 60] ^= 1);
        assert_eq!(open(&file).as_ref(), (rotten.count_ones() <= 6).then_some(&in_force), "{rotten:08b}");
    }
}

#[test]
fn a_snapshot_that_rots_is_wanted_again() {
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
    assert_eq!(bench.engine.pins().expect("a snapshot is wanted").snapshots, [GROUP]);
    let mut ops = Vec::new();
    let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
    bench.engine.save_snapshot(GROUP, Op::new(3), body, out);
    bench.drain(ops).expect("the disk is perfect");
    assert!(!bench.engine.is_snapshot_rotten(GROUP));
    bench.scrub(|_, done| done);
    assert_eq!(bench.engine.pins(), None, "the new one is whole");
}

#[test]
fn two_rotten_heads_in_a_row_are_told_by_the_ordinals_that_they_held() {
    let mut bench = running(6);
    for flush in [2, 3] {
        flip(&mut bench, segment(0), flush * BLOCK_BYTES + 50);
    }
    bench.scrub(|_, done| done);
    // The next flush identifies the second corrupt flush. Nothing identifies the first.
    assert_eq!(bench.rotten, [entry(4)]);
    assert_eq!(bench.nameless, [(Ordinal::new(2), Ordinal::new(3))]);
    bench.scrub(|_, done| done);
    assert_eq!((bench.rotten.len(), bench.nameless.len()), (1, 1), "it is told once");
}
