//! Tests of the disk shadow: when records become durable, and which flushes it rejects.

use bytes::Bytes;
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome};
use chronon_core::types::{GroupId, Hash};

use super::fixtures::{FILE, empty_disk, real_writes, run};
use crate::oracle::decode::journal;
use crate::oracle::decode::journal::{EntryRecord, Flush, Payload, Record, RecordKind, VerifiedEntries};
use crate::oracle::storage::shadow::{Broken, DiskShadow};

/// A disk shadow that a test drives directly.
#[derive(Default)]
struct TestShadow {
    shadow: DiskShadow,
    verified: VerifiedEntries,
    ids: u64,
    broken: Vec<Broken>,
}

impl TestShadow {
    fn write(&mut self, offset: u64, data: &Bytes) {
        self.ids += 1;
        let op = DiskOp::Write { id: DiskOpId(self.ids), file: FILE, offset, data: data.clone().into() };
        self.shadow.submit(&op, &mut self.verified, &mut self.broken);
    }

    fn barrier(&mut self) -> DiskOpId {
        self.ids += 1;
        let op = DiskOp::Barrier { id: DiskOpId(self.ids) };
        self.shadow.submit(&op, &mut self.verified, &mut self.broken);
        DiskOpId(self.ids)
    }

    /// Completes an operation and returns the number of records that became durable.
    fn complete(&mut self, id: DiskOpId) -> usize {
        let mut count = 0;
        let done = DiskDone { id, outcome: DiskOutcome::Done };
        self.shadow.complete(&done, &mut self.broken, &mut |_| count += 1);
        count
    }

    /// Makes a flush with these records durable.
    fn fold(&mut self, records: Vec<Record>) {
        let hash = Hash::ZERO;
        let previous = Hash::ZERO;
        let generation = 1;
        let number = 1;
        let barrier = 0;
        let flush = Flush {
            generation,
            head: 0,
            used_bytes: 0,
            between: Vec::new(),
            number,
            hash,
            previous,
            barrier,
            records,
        };
        self.shadow.fold(&flush, &mut self.broken, &mut |_| ());
    }

    fn violations(&self) -> Vec<&'static str> {
        self.broken.iter().map(|broken| broken.invariant).collect()
    }
}

#[test]
fn a_flush_is_durable_once_a_barrier_submitted_after_it_completes() {
    let writes = real_writes();
    let mut test = TestShadow::default();
    let early = test.barrier();
    test.write(writes[0].0, &writes[0].1);
    assert_eq!(test.complete(early), 0, "the barrier was submitted before the write");
    let late = test.barrier();
    assert!(test.complete(late) > 0);
    assert_eq!(test.violations(), Vec::<&str>::new());
}

#[test]
fn after_a_crash_only_the_intact_prefix_is_durable() {
    let writes = real_writes();
    let survives = |kept: &[usize]| {
        let mut test = TestShadow::default();
        let mut disk = empty_disk();
        let mut id = 0;
        let mut put = |op: &dyn Fn(DiskOpId) -> DiskOp| {
            id += 1;
            run(&mut disk, op(DiskOpId(id)), &mut Vec::new());
        };
        put(&|id| DiskOp::Allocate { id, file: FILE, bytes: 1 << 20 });
        // Nothing is durable yet, so any claim of durability would be reported.
        for (index, (offset, data)) in writes.iter().take(3).enumerate() {
            test.write(*offset, data);
            if kept.contains(&index) {
                put(&|id| DiskOp::Write { id, file: FILE, offset: *offset, data: data.clone().into() });
            }
        }
        put(&|id| DiskOp::Barrier { id });
        let mut records = 0;
        test.shadow.crash(disk.durable(), &mut test.broken, &mut |_| records += 1);
        records
    };
    let first = survives(&[0]);
    let second = survives(&[0, 1]);
    assert!(first > 0 && second >= first);
    assert_eq!(survives(&[1, 2]), 0, "losing the first flush loses all later ones");
    assert_eq!(survives(&[0, 2]), first);
}

#[test]
fn a_hard_state_with_a_commit_above_a_missing_entry_is_reported() {
    let group = GroupId::new(0);
    let entry = |op| {
        let payload = Payload { is_commands: false, bytes: Bytes::new() };
        RecordKind::Entry(EntryRecord { op, view: 1, hash: Hash::ZERO, parent: Hash::ZERO, payload, at: 0 })
    };
    let hard_state = |commit| RecordKind::HardState([1, 1, commit].map(u64::to_le_bytes).concat().into());
    let violations = |kinds: Vec<RecordKind>| {
        let records = (1..).zip(kinds).map(|(ordinal, kind)| Record { group, ordinal, kind }).collect();
        let mut test = TestShadow::default();
        test.fold(records);
        test.violations()
    };
    assert_eq!(violations(vec![entry(1), entry(2), hard_state(2)]), Vec::<&str>::new());
    assert_eq!(
        violations(vec![entry(1), hard_state(2), entry(2)]),
        ["NoGap"],
        "the entry follows the hard state"
    );
    assert_eq!(violations(vec![entry(2), hard_state(2)]), ["NoGap"]);
    assert_eq!(
        violations(vec![entry(1), hard_state(1), RecordKind::Truncation(0), hard_state(1)]),
        ["NoGap"],
        "the entry was truncated"
    );
}

#[test]
fn a_conflicting_entry_counts_only_above_the_current_snapshot() {
    let group = GroupId::new(0);
    let hash = |op: u64, version: u8| Hash::of(&[version, op as u8]);
    let fold = |test: &mut TestShadow, op: u64, version: u8| {
        let payload = Payload { is_commands: false, bytes: Bytes::new() };
        let (hash, parent) = (hash(op, version), hash(op - 1, version));
        let kind = RecordKind::Entry(EntryRecord { op, view: 1, hash, parent, payload, at: 0 });
        let records = vec![Record { group, ordinal: 10 * u64::from(version) + op, kind }];
        test.fold(records);
    };
    let mut test = TestShadow::default();
    (1..=3).for_each(|op| fold(&mut test, op, 1));
    test.shadow.save(group, 2, |op| Some(hash(op, 1)));
    [2, 3].into_iter().for_each(|op| fold(&mut test, op, 2));
    let log = test.shadow.log(group).expect("the group has a log");
    let held = |op| log.entry(op).map(|entry| entry.hash);
    assert_eq!(held(2), Some(hash(2, 1)), "the snapshot covers it");
    assert_eq!(held(3), Some(hash(3, 2)), "nothing covers it");
    assert_eq!(test.violations(), Vec::<&str>::new());
}

#[test]
fn a_flush_that_claims_too_much_or_leaves_one_out_is_reported() {
    let writes = real_writes();
    // Find a flush that claims that the previous one is durable. No barrier completes in this test.
    let claims = writes.windows(2).position(|pair| {
        let read = |index: usize| {
            let read = journal::read(&pair[index].1, pair[index].0, &mut VerifiedEntries::default());
            read.expect("a flush").expect("a flush")
        };
        read(1).barrier == read(0).number
    });
    let at = claims.expect("a flush records the last completed barrier");
    let mut test = TestShadow::default();
    for (offset, data) in &writes[..at + 2] {
        test.write(*offset, data);
    }
    assert!(test.violations().contains(&"FlushPrefix"));
    let mut test = TestShadow::default();
    test.write(writes[1].0, &writes[1].1);
    assert_eq!(test.violations()[0], "FlushPrefix", "the first flush is missing");
    let mut test = TestShadow::default();
    test.write(writes[0].0, &writes[0].1);
    test.write(writes[0].0, &writes[0].1);
    assert!(test.broken.iter().any(|broken| broken.what.contains("overwrites blocks")));
    assert!(test.violations().contains(&"OrdinalWins"));
}
