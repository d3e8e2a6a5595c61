//! Tests of archives: the chunk format, verification, lookups, retention and transfer between
//! nodes.

use super::*;
use crate::engine::archive::{Sealed, archive_file, open};
use crate::types::{Archiving, usize_of};

const CHUNK_BYTES: u32 = 1 << 10;

/// Formats a disk for a group whose archive retains `chunks_max` chunks.
pub(super) fn archiving(chunks_max: u32) -> PerfectDisk {
    let mut identity = identity();
    identity.groups[0].archive = Some(Archiving { chunk_bytes: CHUNK_BYTES, chunks_max });
    let mut disk = PerfectDisk::default();
    for op in format(&identity).expect("the identity is right") {
        disk.run(op);
    }
    disk
}

fn bench(disk: PerfectDisk) -> Harness {
    Harness::open(disk).expect("it opens").0
}

/// Builds a log of `count` entries of varying size, 10 ns apart.
fn log(count: u64) -> Vec<Entry> {
    let mut parent = identity().groups[0].genesis();
    let entry = |op: u64| {
        let bytes = usize_of(op % 7 * 60);
        let payload: Bytes = (0..bytes).map(|at| u8::try_from(at % 251).expect("below 251")).collect();
        let time = Timestamp::from_nanos(op * 10);
        let entry = Entry::next(&parent, EntryKind::Commands, View::new(1), time, payload);
        parent = *entry.header();
        entry
    };
    (1..=count).map(entry).collect()
}

/// Splits a log into full chunks.
fn chunks(log: &[Entry]) -> Vec<Vec<Sealed>> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for entry in log {
        chunk.push((*entry.header(), Some(entry.payload().clone())));
        bytes += archived_bytes(entry.header());
        if bytes >= u64::from(CHUNK_BYTES) {
            chunks.push(core::mem::take(&mut chunk));
            bytes = 0;
        }
    }
    chunks
}

impl Harness {
    pub(super) fn act<T>(&mut self, act: impl FnOnce(&mut Engine, &mut DiskOut<'_>) -> T) -> T {
        let mut ops = Vec::new();
        let result = act(&mut self.engine, &mut DiskOut { ops: &mut ops, marks: &mut NoMarks });
        self.drain(ops).expect("the disk is perfect");
        result
    }

    /// Seals these chunks, first reading the previous head if necessary.
    pub(super) fn seal(&mut self, chunks: &[Vec<Sealed>]) {
        for chunk in chunks {
            if !self.act(|engine, out| engine.archive_ready(GROUP, out)) {
                assert!(self.act(|engine, out| engine.archive_ready(GROUP, out)), "the head was read");
            }
            self.act(|engine, out| engine.seal_chunk(GROUP, chunk, out));
        }
    }

    fn look_up(&mut self, at: At) -> LookupResult {
        assert!(self.engine.archive_reaches(GROUP, at), "{at} is archived");
        assert!(self.act(|engine, out| engine.look_up(1, GROUP, at.into(), out)));
        self.found.pop().expect("a perfect disk answers at once")
    }

    /// Reads an entire chunk as a peer would receive it.
    fn file(&mut self, number: u64) -> Bytes {
        let length = self.disk.0[&archive_file(GROUP, number)].len();
        let mut file = Vec::new();
        for offset in (0..length).step_by(BLOCK_BYTES) {
            let piece = (number, u64_of(offset), 4096);
            self.act(|engine, out| engine.read_piece(NodeId::new(2), GROUP, piece, out));
            let piece = self.pieces.pop().expect("it is there");
            assert_eq!((piece.number, piece.offset), (number, u64_of(offset)));
            file.extend_from_slice(piece.bytes.as_slice());
        }
        assert_eq!(Engine::chunk_length(GROUP, number, &file), Some(u64_of(length)));
        Bytes::from(file)
    }

    fn take_file(&mut self, file: &Bytes, skips: bool) -> bool {
        self.act(|engine, out| engine.take_chunk_file(GROUP, file, skips, out))
    }

    fn corrupt(&self) -> Option<(GroupId, u64)> {
        self.engine.rotten_chunk_behind((GROUP, 0))
    }

    /// Returns the numbers of the chunks whose files take space.
    fn stored_chunks(&self) -> Vec<u64> {
        let stored = self.disk.0.iter().filter_map(|(file, bytes)| match file {
            FileId::Archive { number, .. } if !bytes.is_empty() => Some(*number),
            _ => None,
        });
        stored.collect()
    }

    /// Flips a bit of a chunk on disk.
    pub(super) fn corrupt_chunk(&mut self, number: u64, at: usize) {
        self.disk.0.get_mut(&archive_file(GROUP, number)).expect("it is there")[at] ^= 1;
    }
}

#[test]
fn every_entry_is_found_by_op_and_time_even_after_a_restart() {
    let log = log(200);
    let chunks = chunks(&log);
    assert!(chunks.len() > 40, "{} chunks", chunks.len());
    let mut bench = bench(archiving(1000));
    let (before, after) = chunks.split_at(23);
    bench.seal(before);
    bench = self::bench(bench.disk);
    bench.seal(after);
    let archived = bench.engine.archived(GROUP);
    assert_eq!(Some(archived), chunks.last().and_then(|chunk| chunk.last()).map(|(header, _)| header.op()));
    for entry in log.iter().take_while(|entry| entry.op() <= archived) {
        let op = entry.op();
        assert_eq!(bench.look_up(At::Op(op)), LookupResult::Entries(vec![entry.clone()]), "op {op}");
        for earlier in [0, 1, 9] {
            let at = At::Time(Timestamp::from_nanos(op.get() * 10 - earlier));
            assert_eq!(bench.look_up(at), LookupResult::Entries(vec![entry.clone()]), "{at}");
        }
    }
    assert!(!bench.engine.archive_reaches(GROUP, At::Op(archived.next())));
}

#[test]
fn sealing_is_deterministic_and_invalid_chunks_are_rejected() {
    let chunks = chunks(&log(30));
    let mut one = bench(archiving(1000));
    let mut other = bench(archiving(2));
    one.seal(&chunks);
    other.seal(&chunks[..2]);
    other = bench(other.disk);
    other.seal(&chunks[2..]);
    let newest = u64_of(chunks.len());
    let file = one.file(newest);
    assert_eq!(file, other.file(newest));

    assert!(open(GROUP, &file).is_some());
    assert_eq!(open(GroupId::new(9), &file), None, "of another group");
    assert_eq!(open(GROUP, &file.slice(..file.len() - 1)), None, "it is cut short");
    for at in 0..file.len() {
        let mut flipped = file.to_vec();
        flipped[at] ^= 4;
        assert_eq!(open(GROUP, &Bytes::from(flipped)), None, "a bit is flipped at {at}");
    }
}

#[test]
fn the_number_of_retained_chunks_is_bounded() {
    let log = log(60);
    let chunks = chunks(&log);
    let mut bench = bench(archiving(3));
    bench.seal(&chunks);
    let newest = u64_of(chunks.len());
    assert_eq!(bench.engine.first_chunk(GROUP), Some(newest - 2));
    assert_eq!(bench.stored_chunks(), [newest - 2, newest - 1, newest], "older ones take no space");
    assert_eq!(bench.look_up(At::Op(Op::new(1))), LookupResult::Gone);
    let first_kept = chunks[chunks.len() - 3][0].0.op();
    let kept = &log[usize_of(first_kept.get()) - 1];
    assert_eq!(bench.look_up(At::Op(first_kept)), LookupResult::Entries(vec![kept.clone()]));
    let below = first_kept.previous().expect("there are older ones");
    assert_eq!(bench.look_up(At::Op(below)), LookupResult::Gone);
}

#[test]
fn a_corrupt_chunk_is_reported_and_repaired_from_a_peer() {
    let log = log(60);
    let chunks = chunks(&log);
    let mut peer = bench(archiving(1000));
    peer.seal(&chunks);
    // Corrupt the head, the index and an entry in turn.
    for at in [60, 4100, 5000] {
        let mut bench = bench(archiving(1000));
        bench.seal(&chunks);
        let number = 3;
        bench.corrupt_chunk(number, at);
        let op = chunks[2].last().expect("chunks have entries").0.op();
        if at < 5000 {
            assert_eq!(bench.look_up(At::Op(op)), LookupResult::Unreadable);
        } else {
            bench.scrub(|_, done| done);
        }
        assert_eq!(bench.corrupt(), Some((GROUP, number)));
        let other = peer.file(4);
        assert!(!bench.take_file(&other, false), "this is not the corrupt chunk");
        let other = peer.file(number);
        let mut damaged = other.to_vec();
        damaged[at] ^= 1;
        assert!(!bench.take_file(&Bytes::from(damaged), false));
        assert!(bench.take_file(&other, false));
        assert_eq!(bench.corrupt(), None);
        assert_eq!(
            bench.look_up(At::Op(op)),
            LookupResult::Entries(vec![log[usize_of(op.get()) - 1].clone()])
        );
    }
}

#[test]
fn fetched_chunks_arrive_in_order_and_skip_only_what_the_peer_dropped() {
    let log = log(60);
    let chunks = chunks(&log);
    let mut peer = bench(archiving(3));
    peer.seal(&chunks[..2]);
    let mut bench = bench(archiving(3));
    let first = peer.file(1);
    let second = peer.file(2);
    assert!(!bench.take_file(&second, false), "the first one is missing");
    assert!(bench.take_file(&first, false));
    assert!(bench.take_file(&second, false));
    assert_eq!(bench.engine.next_chunk(GROUP), 3);
    peer.seal(&chunks[2..]);
    let oldest = peer.engine.first_chunk(GROUP).expect("there are some");
    let file = peer.file(oldest);
    assert!(!bench.take_file(&file, false));
    assert!(bench.take_file(&file, true), "peers have no earlier ones");
    assert_eq!(bench.engine.first_chunk(GROUP), Some(oldest));
    assert_eq!(bench.look_up(At::Op(Op::new(1))), LookupResult::Gone);
    // The chunks that it seals from here on match the peer's.
    bench.seal(&chunks[usize_of(oldest)..]);
    let newest = u64_of(chunks.len());
    assert_eq!(bench.file(newest), peer.file(newest));
}

#[test]
fn a_lost_payload_leaves_a_hole_and_keeps_the_chunk_identity() {
    let log = log(30);
    let whole = chunks(&log);
    let mut holed = whole.clone();
    let lost = holed[1].iter().position(|(header, _)| header.payload_bytes() > 0).expect("not all are empty");
    let (header, payload) = &mut holed[1][lost];
    *payload = None;
    let op = header.op();
    let (mut bench, mut peer) = (bench(archiving(1000)), bench(archiving(1000)));
    bench.seal(&holed);
    peer.seal(&whole);
    let newest = u64_of(whole.len());
    assert_eq!(bench.file(newest), peer.file(newest), "later chunks match the peer's");
    assert_eq!(bench.look_up(At::Op(op)), LookupResult::Unreadable);
    assert_eq!(bench.corrupt(), Some((GROUP, 2)));
    let file = peer.file(2);
    assert!(bench.take_file(&file, false));
    assert_eq!(bench.look_up(At::Op(op)), LookupResult::Entries(vec![log[usize_of(op.get()) - 1].clone()]));
}

#[test]
fn a_corrupt_head_blocks_the_next_chunk() {
    let chunks = chunks(&log(30));
    let mut peer = bench(archiving(1000));
    peer.seal(&chunks);
    let mut bench = bench(archiving(1000));
    bench.seal(&chunks[..3]);
    bench.corrupt_chunk(3, 200);
    bench = self::bench(bench.disk);
    for _ in 0..3 {
        assert!(
            !bench.act(|engine, out| engine.archive_ready(GROUP, out)),
            "the head of the previous chunk is unknown"
        );
    }
    assert_eq!(bench.corrupt(), Some((GROUP, 3)));
    let file = peer.file(3);
    assert!(bench.take_file(&file, false));
    bench.seal(&chunks[3..]);
    let newest = u64_of(chunks.len());
    assert_eq!(bench.file(newest), peer.file(newest));
}

#[test]
fn chunks_never_recorded_in_a_manifest_are_dropped_too() {
    let chunks = chunks(&log(60));
    let mut bench = bench(archiving(1));
    bench.seal(&chunks[..1]);
    // Hold back the manifest for the second chunk while the next two are sealed.
    let mut held = Vec::new();
    for chunk in &chunks[1..4] {
        let mut ops = Vec::new();
        let out = &mut DiskOut { ops: &mut ops, marks: &mut NoMarks };
        assert!(bench.engine.archive_ready(GROUP, out));
        bench.engine.seal_chunk(GROUP, chunk, out);
        for op in ops {
            let done = bench.disk.run(op);
            let out = &mut DiskOut { ops: &mut held, marks: &mut NoMarks };
            bench.engine.on_done(Monotonic::default(), done, out).expect("the disk is perfect");
        }
    }
    assert!(!bench.act(|engine, out| engine.archive_ready(GROUP, out)), "the manifest must catch up first");
    bench.drain(held).expect("the disk is perfect");
    bench.act(|engine, out| engine.keep_space(Monotonic::default(), out)).expect("the disk is perfect");
    bench.seal(&chunks[4..]);
    assert_eq!(bench.stored_chunks(), [u64_of(chunks.len())], "only the newest is kept");
}

#[test]
fn a_boot_removes_an_archive_skipped_just_before_a_crash() {
    let chunks = chunks(&log(200));
    let newest = u64_of(chunks.len());
    let mut peer = bench(archiving(1));
    peer.seal(&chunks);
    let mut bench = bench(archiving(1000));
    bench.seal(&chunks[..20]);
    let before = bench.disk.clone();
    assert!(bench.take_file(&peer.file(newest), true));
    // Simulate a crash after the manifest update, before any old file is removed.
    bench.disk.0.extend(before.0.into_iter().filter(|(file, _)| matches!(file, FileId::Archive { .. })));
    bench = self::bench(bench.disk);
    bench.act(|engine, out| engine.keep_space(Monotonic::default(), out)).expect("the disk is perfect");
    assert_eq!(bench.stored_chunks(), [newest]);
}

/// Returns an engine in large-segment mode, and the unsubmitted writes of these chunks.
fn sealing_at_once(chunks: &[Vec<Sealed>]) -> (Harness, Vec<DiskOp>) {
    let (mut bench, _) = Harness::open_with(super::large_segments::large_segment_config(), archiving(1000));
    bench.write_entries(40);
    let mut puts = Vec::new();
    for chunk in chunks {
        let out = &mut DiskOut { ops: &mut puts, marks: &mut NoMarks };
        assert!(bench.engine.archive_ready(GROUP, out));
        bench.engine.seal_chunk(GROUP, chunk, out);
        assert_eq!(bench.engine.sealing(GROUP), last_op(chunk));
    }
    assert_eq!(puts.len(), chunks.len());
    (bench, puts)
}

fn last_op(chunk: &[Sealed]) -> Op {
    chunk.last().expect("a chunk has entries").0.op()
}

#[test]
fn concurrent_chunk_writes_behave_like_sequential_ones() {
    let chunks = chunks(&log(60));
    let (mut concurrent, puts) = sealing_at_once(&chunks[..3]);
    assert!(!concurrent.engine.can_write_chunk(), "a repair waits for all pending writes");
    for (put, reaches) in [(2, Op::GENESIS), (0, last_op(&chunks[0])), (1, last_op(&chunks[2]))] {
        concurrent.drain(vec![puts[put].clone()]).expect("the disk is perfect");
        assert_eq!((concurrent.engine.sealed(GROUP), concurrent.engine.archived(GROUP)), (reaches, reaches));
    }
    let mut calm = bench(archiving(1000));
    calm.seal(&chunks[..3]);
    assert!((1..=3).all(|number| concurrent.file(number) == calm.file(number)));
}

#[test]
fn fetched_chunks_overlap_unless_they_skip() {
    let chunks = chunks(&log(60));
    let mut peer = bench(archiving(1000));
    peer.seal(&chunks[..4]);
    let mut joiner = bench(archiving(1000));
    let mut puts = Vec::new();
    for (number, is_taken) in [(1, true), (2, true), (2, false), (4, false)] {
        let out = &mut DiskOut { ops: &mut puts, marks: &mut NoMarks };
        assert_eq!(
            joiner.engine.take_chunk_file(GROUP, &peer.file(number), true, out),
            is_taken,
            "chunk {number}"
        );
    }
    assert_eq!((joiner.engine.next_chunk(GROUP), joiner.engine.coming_chunk(GROUP)), (1, 3));
    for (put, reaches) in [(1, Op::GENESIS), (0, last_op(&chunks[1]))] {
        joiner.drain(vec![puts[put].clone()]).expect("the disk is perfect");
        assert_eq!(joiner.engine.archived(GROUP), reaches);
    }
    joiner.seal(&chunks[2..4]);
    assert!((1..=4).all(|number| joiner.file(number) == peer.file(number)));
}

#[test]
fn writes_after_an_out_of_space_chunk_are_abandoned() {
    let chunks = chunks(&log(60));
    let (mut bench, puts) = sealing_at_once(&chunks[..4]);
    bench.drain(vec![puts[0].clone(), puts[2].clone()]).expect("the disk is perfect");
    let full = DiskDone { id: puts[1].id(), outcome: DiskOutcome::Full };
    bench.act(|engine, out| engine.on_done(Monotonic::default(), full, out)).expect("it goes on");
    let try_again = |bench: &mut Harness, second: u64| {
        let now = Monotonic::from_nanos(second * 1_000_000_000);
        bench.act(|engine, out| engine.keep_space(now, out)).expect("the disk is perfect");
    };
    try_again(&mut bench, 1);
    assert_eq!(bench.engine.sealing(GROUP), last_op(&chunks[0]));
    for _ in 0..2 {
        assert!(
            !bench.act(|engine, out| engine.archive_ready(GROUP, out)),
            "the fourth chunk is being written"
        );
    }
    bench.drain(vec![puts[3].clone()]).expect("the disk is perfect");
    try_again(&mut bench, 2);
    assert_eq!(bench.engine.archived(GROUP), last_op(&chunks[0]));

    bench.seal(&chunks[1..6]);
    for op in 1..=last_op(&chunks[5]).get() {
        assert!(matches!(bench.look_up(At::Op(Op::new(op))), LookupResult::Entries(_)), "op {op}");
    }
}

#[test]
fn referenced_chunks_are_retained_beyond_the_archive_limit() {
    let log = log(400);
    let chunks = chunks(&log);
    let last_of = |number: usize| chunks[number - 1].last().expect("a chunk has entries").0.op();
    let mut bench = bench(archiving(4));
    bench.engine.need_log(GROUP, Some(last_of(3)));
    bench.seal(&chunks[..20]);
    assert_eq!(bench.engine.first_chunk(GROUP), Some(3));
    let overlong = bench.engine.overlong(GROUP).expect("the archive exceeds its limit");
    assert_eq!((overlong.below, overlong.chunks), (last_of(16).next(), 14));
    assert!(matches!(bench.look_up(At::Op(last_of(3))), LookupResult::Entries(_)));
    assert_eq!(bench.look_up(At::Op(last_of(2))), LookupResult::Gone);

    // After a restart only the newest chunk is known. The engine reads the other ends before it
    // drops any.
    let mut bench = self::bench(core::mem::take(&mut bench.disk));
    bench.engine.need_log(GROUP, Some(last_of(10)));
    bench.seal(&chunks[20..21]);
    bench.engine.need_log(GROUP, Some(last_of(10)));
    bench.seal(&chunks[21..40]);
    assert_eq!(bench.engine.first_chunk(GROUP), Some(10));
    assert!(matches!(bench.look_up(At::Op(last_of(10))), LookupResult::Entries(_)));

    // The archive shrinks again once nothing is referenced.
    bench.engine.need_log(GROUP, None);
    bench.seal(&chunks[40..chunks.len().min(80)]);
    assert_eq!(bench.engine.overlong(GROUP), None);
    let newest = bench.engine.next_chunk(GROUP) - 1;
    assert_eq!(bench.engine.first_chunk(GROUP), Some(newest - 3));
}

impl Harness {
    /// Runs the heartbeats of these seconds, while the application needs the log from `needed` on.
    fn release(&mut self, seconds: core::ops::Range<u64>, needed: Op, is_held: bool) {
        for tenth in seconds.start * 10..seconds.end * 10 {
            let now = Monotonic::from_nanos(tenth * 100_000_000);
            self.act(|engine, out| engine.release_archive(now, (GROUP, needed), is_held, out));
            self.act(|engine, out| engine.keep_space(now, out)).expect("the disk is perfect");
        }
    }
}

#[test]
fn unreferenced_chunks_are_dropped_after_a_restart_without_a_new_chunk() {
    let chunks = chunks(&log(400));
    let last_of = |number: usize| chunks[number - 1].last().expect("a chunk has entries").0.op();
    let mut bench = bench(archiving(1000));
    bench.seal(&chunks[..50]);
    let mut bench = self::bench(core::mem::take(&mut bench.disk));
    // The search for the boundary has to get past a head that cannot be read.
    bench.corrupt_chunk(32, 100);

    bench.release(0..7, last_of(21), true);
    assert_eq!(bench.stored_chunks().len(), 50, "a reader holds the archive");
    bench.release(7..8, last_of(21), false);
    assert_eq!(bench.stored_chunks(), (21..=50).collect::<Vec<_>>());
    let cuts = bench.engine.archive_cuts(GROUP, last_of(21));
    assert_eq!(cuts.last(), Some(&crate::engine::Overlong { below: last_of(49).next(), chunks: 29 }));

    bench.release(8..12, last_of(50).next(), false);
    assert_eq!(bench.engine.first_chunk(GROUP), Some(42), "eight chunks stay for the grace period");
    bench.release(12..15, last_of(50).next(), false);
    assert_eq!(bench.stored_chunks(), [50]);
}

#[test]
fn a_chunk_that_was_being_written_does_not_bring_dropped_ones_back() {
    let chunks = chunks(&log(100));
    let mut bench = bench(archiving(1000));
    bench.seal(&chunks[..10]);
    let mut put = Vec::new();
    bench.engine.seal_chunk(GROUP, &chunks[10], &mut DiskOut { ops: &mut put, marks: &mut NoMarks });
    bench.release(0..7, Op::new(100), false);
    bench.drain(put).expect("the disk is perfect");
    assert_eq!(bench.engine.first_chunk(GROUP), Some(10));
    assert_eq!(bench.stored_chunks(), [10, 11]);
}
