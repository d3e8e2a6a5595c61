//! Both backends obey the [`VirtualDisk`] contract and signal their [`Wake`] for every completion.

use bytes::Bytes;
use chronon_core::engine::{
    BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId, Gather, VirtualDisk,
};
use chronon_core::types::{Blob, GroupId};
use chronon_server::disk::backend::Backend;
#[cfg(all(feature = "io_uring", target_os = "linux"))]
use chronon_server::disk::io_uring_disk::{FILES_MAX, LONG_READ_BYTES};
use chronon_server::disk::{DataDirectory, HANDLES_MAX, OPERATIONS_IN_FLIGHT_MAX};
use chronon_server::wake::Wake;
use libtest_mimic::Trial;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::common::trials::{granted_backends, on_granted_backends};
use crate::common::wait::WAIT_MAX;

const SEGMENT: FileId = FileId::Segment(3);
#[cfg(not(all(feature = "io_uring", target_os = "linux")))]
const FILES_MAX: u32 = HANDLES_MAX as u32;
#[cfg(all(not(feature = "io_uring"), target_os = "linux"))]
const LONG_READ_BYTES: usize = 2 << 20;

/// A disk in a new directory.
struct Bench {
    disk: Box<dyn VirtualDisk>,
    wake: Wake,
    /// Must be on a real file system, because tmpfs does not exercise `O_DIRECT`.
    folder: tempfile::TempDir,
}

impl Bench {
    fn new(backend: Backend) -> Self {
        let beside = std::env::current_exe().unwrap().parent().unwrap().to_owned();
        let folder = tempfile::tempdir_in(beside).unwrap();
        let data = DataDirectory::create(&folder.path().join("node")).unwrap();
        let wake = Wake::new().unwrap();
        Self { disk: backend.start(data, wake.clone()).unwrap(), wake, folder }
    }

    fn submit(&mut self, op: DiskOp) {
        self.disk.submit(op);
    }

    /// Waits for `count` completions, polling only after a wake-up.
    fn wait(&mut self, count: usize) -> Vec<DiskDone> {
        self.disk.kick();
        let mut done = Vec::new();
        while done.len() < count {
            let patience = Timespec::try_from(WAIT_MAX).unwrap();
            let woken = poll(&mut [PollFd::new(&self.wake, PollFlags::IN)], Some(&patience)).unwrap();
            assert!(woken > 0, "{} of {count} operations completed, and no wakeup came", done.len());
            self.wake.wait().unwrap();
            self.disk.poll(&mut done);
        }
        done
    }

    fn one(&mut self, op: DiskOp) -> DiskOutcome {
        self.submit(op);
        self.wait(1).remove(0).outcome
    }
}

/// Runs `test` on each available backend.
fn on_both(test: impl Fn(&mut Bench)) {
    for backend in granted_backends() {
        test(&mut Bench::new(backend));
    }
}

fn allocate(id: u64, blocks: u64) -> DiskOp {
    allocate_file(id, SEGMENT, blocks)
}

fn allocate_file(id: u64, file: FileId, blocks: u64) -> DiskOp {
    DiskOp::Allocate { id: DiskOpId(id), file, bytes: blocks * BLOCK_BYTES as u64 }
}

fn write(id: u64, block: u64, byte: u8) -> DiskOp {
    let data = vec![byte; BLOCK_BYTES].into();
    DiskOp::Write { id: DiskOpId(id), file: SEGMENT, offset: block * BLOCK_BYTES as u64, data }
}

fn read(id: u64, block: u64, blocks: u32) -> DiskOp {
    let bytes = blocks * BLOCK_BYTES as u32;
    DiskOp::Read { id: DiskOpId(id), file: SEGMENT, offset: block * BLOCK_BYTES as u64, bytes }
}

pub fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    trials.extend(on_granted_backends(an_allocated_file_holds_zeros_and_then_what_was_written));
    trials.extend(on_granted_backends(allocating_again_wipes_what_was_there));
    trials.extend(on_granted_backends(a_cached_read_follows_a_file_that_is_written_or_replaced));
    trials.extend(on_granted_backends(a_missing_file_is_missing_and_a_short_one_fails));
    trials.extend(on_granted_backends(a_barrier_does_not_cover_a_failed_write));
    trials.extend(on_granted_backends(more_operations_than_the_bound_wait_for_their_turn));
    trials.extend(on_granted_backends(vectored_writes_are_contiguous_for_any_number_and_alignment_of_pieces));
    trials.extend(on_granted_backends(more_files_than_are_kept_open_hold_what_was_written_to_each));
    #[cfg(target_os = "linux")]
    trials.extend(on_granted_backends(however_many_chunks_are_read_few_stay_open));
    trials.extend(on_granted_backends(a_chunk_that_is_removed_takes_the_older_ones_of_its_group_with_it));
    trials.extend(on_granted_backends(a_boot_removes_unfinished_files));
    trials
}

fn a_cached_read_follows_a_file_that_is_written_or_replaced() {
    on_both(|bench| {
        for (change, byte) in [(allocate(1, 4), 0), (write(2, 1, 7), 7), (allocate(3, 4), 0)] {
            assert_eq!(bench.one(change), DiskOutcome::Done);
            // The second read completes at once, and must still signal.
            for id in [4, 5] {
                bench.disk.submit_cached(read(id, 1, 1));
                assert_eq!(bench.wait(1)[0].outcome, DiskOutcome::Read(Blob::from(vec![byte; BLOCK_BYTES])));
            }
        }
    });
}

fn an_allocated_file_holds_zeros_and_then_what_was_written() {
    on_both(|disk| {
        assert_eq!(disk.one(allocate(1, 4)), DiskOutcome::Done);
        assert_eq!(disk.one(read(2, 0, 4)), DiskOutcome::Read(Blob::from(vec![0; 4 * BLOCK_BYTES])));
        for op in
            [write(3, 1, b'a'), write(4, 2, b'b'), write(5, 0, b'c'), DiskOp::Barrier { id: DiskOpId(6) }]
        {
            disk.submit(op);
        }
        let done = disk.wait(4);
        assert!(done.iter().all(|completion| completion.outcome == DiskOutcome::Done), "{done:?}");
        assert_eq!(done.last().unwrap().id, DiskOpId(6), "the barrier comes after the writes before it");
        let DiskOutcome::Read(blocks) = disk.one(read(7, 0, 4)) else { panic!("the read failed") };
        let firsts: Vec<u8> = blocks.as_slice().chunks(BLOCK_BYTES).map(|block| block[0]).collect();
        assert_eq!(firsts, [b'c', b'a', b'b', 0]);
    });
}

fn allocating_again_wipes_what_was_there() {
    on_both(|disk| {
        for op in [allocate(1, 2), write(2, 0, b'x'), allocate(3, 1)] {
            assert_eq!(disk.one(op), DiskOutcome::Done);
        }
        assert_eq!(disk.one(read(4, 0, 1)), DiskOutcome::Read(Blob::from(vec![0; BLOCK_BYTES])));
        assert_eq!(disk.one(write(5, 0, b'y')), DiskOutcome::Done);
        assert_eq!(disk.one(read(6, 0, 1)), DiskOutcome::Read(Blob::from(vec![b'y'; BLOCK_BYTES])));
    });
}

fn a_missing_file_is_missing_and_a_short_one_fails() {
    on_both(|disk| {
        assert_eq!(disk.one(read(1, 0, 1)), DiskOutcome::Missing);
        assert_eq!(disk.one(write(2, 0, b'x')), DiskOutcome::Missing);
        assert_eq!(disk.one(allocate(3, 1)), DiskOutcome::Done);
        assert_eq!(disk.one(read(4, 0, 2)), DiskOutcome::Failed);
    });
}

fn a_barrier_does_not_cover_a_failed_write() {
    on_both(|disk| {
        assert_eq!(disk.one(write(1, 0, b'x')), DiskOutcome::Missing);
        assert_eq!(disk.one(DiskOp::Barrier { id: DiskOpId(2) }), DiskOutcome::Failed);
        assert_eq!(disk.one(DiskOp::Barrier { id: DiskOpId(3) }), DiskOutcome::Done);
    });
}

fn more_operations_than_the_bound_wait_for_their_turn() {
    on_both(|disk| {
        let count = 3 * OPERATIONS_IN_FLIGHT_MAX;
        for id in 0..count as u64 {
            disk.submit(DiskOp::Barrier { id: DiskOpId(id) });
        }
        let ids: Vec<u64> = disk.wait(count).iter().map(|done| done.id.0).collect();
        assert_eq!(ids, (0..count as u64).collect::<Vec<_>>());
    });
}

fn vectored_writes_are_contiguous_for_any_number_and_alignment_of_pieces() {
    on_both(|disk| {
        let piece = |index: usize| {
            let off_the_block = index % 3 * 8;
            let bytes = (1 + index % 2) * BLOCK_BYTES;
            let mut buffer = vec![0_u8; BLOCK_BYTES + off_the_block + bytes];
            let start = buffer.as_ptr().align_offset(BLOCK_BYTES) + off_the_block;
            buffer[start..start + bytes].copy_from_slice(&(index as u32).to_le_bytes().repeat(bytes / 4));
            Bytes::from(buffer).slice(start..start + bytes)
        };
        // One system call takes at most 1024 pieces.
        for pieces in [2, 7, 2500] {
            let data: Gather = (0..pieces).map(piece).collect();
            let blocks = data.bytes() / BLOCK_BYTES;
            let whole = Blob(data.joined());
            assert_eq!(disk.one(allocate(1, 1 + blocks as u64)), DiskOutcome::Done);
            let write = DiskOp::Write { id: DiskOpId(2), file: SEGMENT, offset: BLOCK_BYTES as u64, data };
            assert_eq!(disk.one(write), DiskOutcome::Done);
            assert!(disk.one(read(3, 1, blocks as u32)) == DiskOutcome::Read(whole), "{pieces} pieces");
        }
    });
}

fn more_files_than_are_kept_open_hold_what_was_written_to_each() {
    on_both(|disk| {
        let files = FILES_MAX + 40;
        let file = |index: u32| FileId::Segment(index);
        (0..files).for_each(|index| disk.submit(allocate_file(u64::from(index), file(index), 1)));
        disk.wait(files as usize);
        // No write starts before the last one is submitted.
        for index in 0..files {
            let id = DiskOpId(u64::from(index));
            let data = vec![index as u8; BLOCK_BYTES].into();
            disk.submit(DiskOp::Write { id, file: file(index), offset: 0, data });
        }
        let done = disk.wait(files as usize);
        assert!(done.iter().all(|done| done.outcome == DiskOutcome::Done), "{done:?}");
        for index in 0..files {
            let id = DiskOpId(0);
            let bytes = BLOCK_BYTES as u32;
            let read = DiskOp::Read { id, file: file(index), offset: 0, bytes };
            assert_eq!(disk.one(read), DiskOutcome::Read(Blob::from(vec![index as u8; BLOCK_BYTES])));
        }
    });
}

#[cfg(target_os = "linux")]
fn however_many_chunks_are_read_few_stay_open() {
    on_both(|disk| {
        let path = disk.folder.path().canonicalize().unwrap().join("node");
        for number in 0..3 * HANDLES_MAX as u64 {
            let file = FileId::Archive { group: GroupId::new(1), number };
            let chunk = std::fs::File::create(DataDirectory::place(&path, file)).unwrap();
            chunk.set_len(LONG_READ_BYTES as u64).unwrap();
            for bytes in [BLOCK_BYTES as u32, LONG_READ_BYTES as u32] {
                let read = disk.one(DiskOp::Read { id: DiskOpId(number), file, offset: 0, bytes });
                assert!(matches!(read, DiskOutcome::Read(_)), "{read}");
            }
        }
        let descriptors = std::fs::read_dir("/proc/self/fd").unwrap();
        let files = descriptors.filter_map(|descriptor| std::fs::read_link(descriptor.ok()?.path()).ok());
        assert_eq!(files.filter(|file| file.starts_with(path.join("archive"))).count(), HANDLES_MAX);
    });
}

fn a_chunk_that_is_removed_takes_the_older_ones_of_its_group_with_it() {
    on_both(|disk| {
        let chunk = |(group, number)| FileId::Archive { group: GroupId::new(group), number };
        let mut chunks = vec![(1, 2), (2, 1), (2, 2), (2, 7), (2, 8), (2, 9), (2, 11), (2, 5000), (3, 1)];
        for file in chunks.iter().copied().map(chunk) {
            let data = Blob::from(vec![7; BLOCK_BYTES]);
            assert_eq!(disk.one(DiskOp::Put { id: DiskOpId(1), file, data }), DiskOutcome::Done);
        }
        let all = chunks.clone();
        // The cases: files left by an earlier process, a few more chunks, none, and a large jump.
        for last in [0, 5, 9, 8, 4999] {
            if last > 0 {
                assert_eq!(disk.one(allocate_file(2, chunk((2, last)), 0)), DiskOutcome::Done);
            }
            chunks.retain(|(group, number)| *group != 2 || *number > last);
            for name in &all {
                let file = chunk(*name);
                let bytes = BLOCK_BYTES as u32;
                let read = disk.one(DiskOp::Read { id: DiskOpId(3), file, offset: 0, bytes });
                let held = DiskOutcome::Read(Blob::from(vec![7; BLOCK_BYTES]));
                let expected = if chunks.contains(name) { held } else { DiskOutcome::Missing };
                assert!(read == expected, "{name:?} after removing {last}");
            }
        }
    });
}

fn a_boot_removes_unfinished_files() {
    for backend in granted_backends() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("node");
        let data = DataDirectory::create(&path).unwrap();
        let names = ["journal/00000007.unfinished", "reserve.unfinished", "journal/00000007.segment"];
        names.iter().for_each(|name| std::fs::write(path.join(name), "left over").unwrap());
        let _disk = backend.start(data, Wake::new().unwrap()).unwrap();
        let is_there: Vec<bool> = names.iter().map(|name| path.join(name).exists()).collect();
        assert_eq!(is_there, [false, false, true], "{backend}");
    }
}
