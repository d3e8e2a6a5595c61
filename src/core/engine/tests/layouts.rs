//! Tests of the on-disk formats of flushes, manifests and newly formatted directories.

use alloc::string::String;

use proptest::prelude::*;

use super::*;
use crate::engine::journal::flush::{
    BuiltFlush, Directory, FlushPlan, Found, build, flush_bytes_bound, read_head,
};
use crate::engine::journal::log_writer::LogWriter;
use crate::engine::manifest::{AREA_BYTES, COPY_BYTES, Manifest, SegmentMeta, places};
use crate::types::{Archiving, CommitIndex, Hash, Protocol};

#[test]
fn foreign_and_unformatted_directories_are_refused_by_name() {
    let refused = |disk: PerfectDisk, cluster, node| match Harness::open_as(disk, cluster, node) {
        Err(EngineError::Storage(what)) => what,
        Err(other) => panic!("refused for another reason: {other}"),
        Ok(_) => panic!("the engine opened unexpectedly"),
    };
    assert!(refused(PerfectDisk::default(), CLUSTER, NODE).contains("never formatted"));
    assert!(refused(formatted(), CLUSTER, NodeId::new(2)).contains("belongs to node 1, not to 2"));
    assert!(refused(formatted(), ClusterId::new(8), NODE).contains("belongs to cluster"));
}

#[test]
fn formatting_refuses_impossible_groups() {
    let with = |change: fn(&mut Identity)| {
        let mut identity = identity();
        change(&mut identity);
        format(&identity).map(|_| ()).map_err(|error| error.to_string())
    };
    let refused = |change, part: &str| {
        let what: String = with(change).expect_err("formatting is refused");
        assert!(what.contains(part), "{what}");
    };
    refused(|i| i.groups[0].voters.clear(), "has 0 voters; 1 to 7 are allowed");
    refused(|i| i.groups[0].voters = vec![NODE, NODE], "ascending order");
    refused(|i| i.groups[0].sessions_max = 0, "sessions_max is 0");
    refused(|i| i.groups[0].cluster = ClusterId::new(1), "configured for another cluster");
    let archiving = |identity: &mut Identity, groups: u32| {
        let archive = Some(Archiving { chunk_bytes: 1 << 20, chunks_max: 1 });
        let init = GroupInit { archive, ..identity.groups[0].clone() };
        let of = |group| GroupInit { group: GroupId::new(group), ..init.clone() };
        identity.groups = (1..=groups).map(of).collect();
    };
    let mut many = identity();
    archiving(&mut many, 55);
    assert_eq!(format(&many).map(|_| ()), Ok(()));
    archiving(&mut many, 80);
    let what = format(&many).expect_err("the manifest could outgrow its limit").to_string();
    assert!(what.contains("80 groups are too many for one node"), "{what}");
    assert_eq!(with(|_| {}), Ok(()));
}

fn open(file: Vec<u8>) -> Result<Manifest, String> {
    Manifest::open(&places(&Bytes::from(file)), &mut NoMarks)
}

#[test]
fn the_longest_journal_leaves_room_in_the_manifest_for_a_boot() {
    let mut manifest = Manifest::first(identity());
    while manifest.body.has_room_for_segment() {
        manifest.body.segments.push(SegmentMeta { slot: 0, bytes: 0, generation: 0, from: 0, end: None });
    }
    assert!(manifest.body.segments.len() > 300);
    manifest.body.segments.iter_mut().for_each(|segment| segment.end = Some(1));
    manifest.body.segments.extend_from_within(..8);
    assert!(manifest.to_area().is_ok());
}

#[test]
fn the_manifest_opens_at_the_highest_sequence_with_two_equal_copies() {
    let older = Manifest::first(identity());
    let mut newer = older.clone();
    newer.sequence = 2;
    newer.body.boots.begin(9, 0);
    let file = |newer_area: Vec<u8>| {
        let mut file = newer_area;
        file.extend(older.to_area().expect("it fits"));
        file
    };
    let whole = newer.to_area().expect("it fits");
    assert_eq!(open(file(whole.clone())).as_ref(), Ok(&newer));
    let mut two_left = whole.clone();
    two_left[..2 * COPY_BYTES].fill(0);
    assert_eq!(open(file(two_left)).as_ref(), Ok(&newer));
    let mut one_left = whole;
    one_left[..3 * COPY_BYTES].fill(0);
    assert_eq!(open(file(one_left)).as_ref(), Ok(&older), "one stray copy decides nothing");
    assert!(open(vec![0; 2 * AREA_BYTES]).is_err());
}

#[test]
fn only_a_directory_with_a_raft_group_has_format_15() {
    for (protocol, version) in [(Protocol::Vsr, 14), (Protocol::Raft, 15)] {
        let mut manifest = Manifest::first(identity());
        manifest.body.protocols.set(GROUP, protocol);
        let area = manifest.to_area().expect("it fits");
        assert_eq!(area[8..12], [version, 0, 0, 0]);
        assert_eq!(open(area.repeat(2)), Ok(manifest));
    }
}

fn sample_flush() -> Vec<u8> {
    flush_of(first_entry())
}

fn long_flush(byte: u8) -> Vec<u8> {
    flush_of(entry_of(vec![byte; 5000]))
}

fn entry_of(payload: Vec<u8>) -> Entry {
    let parent = *first_entry().header();
    Entry::next(&parent, parent.kind(), parent.view(), parent.timestamp(), Bytes::from(payload))
}

fn flush_of(entry: Entry) -> Vec<u8> {
    let records = [(Ordinal::new(1), Record::Entry(entry)), (Ordinal::new(2), promise())];
    built(&records).data.joined().to_vec()
}

fn promise() -> Record {
    Record::HardState { group: GROUP, state: Bytes::from_static(b"promise") }
}

fn built(records: &[(Ordinal, Record)]) -> BuiltFlush {
    let plan = FlushPlan {
        generation: 5,
        at: 0,
        number: 9,
        previous: Hash::of(b"before"),
        barrier: 8,
        commits: &[(GROUP, CommitIndex::At(Op::new(0)))],
        records,
        previous_directory: &Directory::default(),
        long_payload_bytes: LONG_PAYLOAD_BYTES,
    };
    build(&plan, Vec::new())
}

const LONG_PAYLOAD_BYTES: usize = 2 * BLOCK_BYTES;

/// Generates payload lengths, many of them near a block boundary. `None` stands for a hard state.
fn lengths() -> impl Strategy<Value = Vec<Option<usize>>> {
    let near_a_block = (1..5_usize, 0..10_usize).prop_map(|(blocks, more)| blocks * BLOCK_BYTES + more - 5);
    let length = prop_oneof![0..5 * BLOCK_BYTES, near_a_block];
    proptest::collection::vec(proptest::option::weighted(0.9, length), 1..6)
}

#[test]
fn both_copies_of_a_hard_state_lie_in_different_blocks() {
    let bytes = sample_flush();
    let head = read_head(&bytes, 5, 0).expect("it was just built");
    let copies: Vec<_> = head.directory.iter().filter(|line| line.ordinal == Ordinal::new(2)).collect();
    assert_eq!(copies.len(), 2);
    let found: Vec<usize> =
        bytes.windows(7).enumerate().filter(|(_, w)| *w == b"promise").map(|(at, _)| at).collect();
    assert_eq!(found.len(), 2);
    assert_ne!(found[0] / BLOCK_BYTES, found[1] / BLOCK_BYTES);
    for corrupt in found {
        let mut bytes = bytes.clone();
        bytes[corrupt] ^= 1;
        let records = head.body(&Bytes::from(bytes)).records;
        let whole = records.iter().filter(|(_, found)| matches!(found, Found::Whole(_))).count();
        assert_eq!((records.len(), whole), (2, 2), "the record is read once, from the intact copy");
    }
}

#[test]
fn a_body_checksum_is_bound_to_its_body_and_head() {
    let whole = long_flush(1);
    let head = read_head(&whole, 5, 0).expect("it was just built");
    let summed = |bytes: Vec<u8>| head.summed_body(&Bytes::from(bytes)).map(|body| body.records);
    assert_eq!(summed(whole.clone()), Some(head.body(&Bytes::from(whole.clone())).records));
    assert_eq!(summed(long_flush(2)), None, "the body of another flush, with its checksum");
    let mut corrupt = whole.clone();
    corrupt[BLOCK_BYTES] ^= 1;
    assert_eq!(summed(corrupt), None);
    let mut without = whole;
    let body_end =
        without.windows(7).rposition(|window| window == b"promise").expect("the flush holds a hard state")
            + 7;
    without[body_end..].fill(0);
    assert_eq!(summed(without.clone()), None);
    assert!(head.body(&Bytes::from(without)).is_intact, "a flush needs none");
}

proptest! {
    #[test]
    fn long_payloads_are_written_without_copying_and_read_back(lengths in lengths()) {
        let mut writer = LogWriter::after(Ordinal::default());
        for (first, length) in (0..=u8::MAX).zip(&lengths) {
            let entry = |bytes| Record::Entry(entry_of((first..251).cycle().take(bytes).collect()));
            writer.append(length.map_or_else(promise, entry));
        }
        let measure = writer.measure(usize::MAX, LONG_PAYLOAD_BYTES);
        let records: Vec<_> = writer.take(measure.records).collect();
        let BuiltFlush { data, copied, .. } = built(&records);

        prop_assert!(data.pieces().all(|piece| piece.len().is_multiple_of(BLOCK_BYTES)));
        prop_assert!(data.bytes() <= flush_bytes_bound(1, measure.lines, measure.body, measure.doubled));
        prop_assert_eq!(copied.len() + measure.lent, data.bytes());
        let long = records.iter().filter_map(|(_, record)| record.long_payload(LONG_PAYLOAD_BYTES));
        let lent = data.pieces().filter(|piece| !copied.as_ptr_range().contains(&piece.as_ptr()));
        prop_assert!(lent.map(|piece| piece.as_ptr()).eq(long.map(|payload| payload.as_ptr())));

        let bytes = data.joined();
        let head = read_head(&bytes, 5, 0).expect("it was just built");
        let whole: Vec<_> = records.into_iter().map(|(ordinal, record)| (ordinal, Found::Whole(record))).collect();
        prop_assert_eq!(head.flush_bytes, bytes.len());
        prop_assert_eq!(&head.body(&bytes).records, &whole);
        if lengths.iter().all(|length| length.is_some_and(|bytes| bytes >= LONG_PAYLOAD_BYTES)) {
            prop_assert_eq!(head.summed_body(&bytes).map(|body| body.records), Some(whole));
        }
    }

    #[test]
    fn arbitrary_bytes_are_no_flush(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
        prop_assert!(read_head(&bytes, 5, 0).is_err());
    }

    #[test]
    fn a_flipped_bit_of_a_flush_is_noticed(at in 0_usize..4096, bit in 0_u8..8) {
        let mut bytes = sample_flush();
        // Skip the padding between the two copies of the hard state, which is not verified.
        let first_copy = bytes.windows(7).position(|window| window == b"promise").expect("the flush holds a hard state");
        bytes[at % (first_copy + 7)] ^= 1 << bit;
        let bytes = Bytes::from(bytes);
        prop_assert!(read_head(&bytes, 5, 0).map_or(true, |head| !head.body(&bytes).is_intact));
    }

    #[test]
    fn a_truncated_flush_is_no_flush(keep in 0_usize..8192) {
        let bytes = sample_flush();
        let body_end = bytes.windows(7).rposition(|window| window == b"promise").expect("the flush holds a hard state") + 7;
        let cut = Bytes::from(bytes).slice(..keep.min(body_end - 1));
        prop_assert!(read_head(&cut, 5, 0).map_or(true, |head| !head.body(&cut).is_intact));
    }
}
