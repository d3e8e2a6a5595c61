//! The journal's staging queue. Consensus appends records to it, and each flush takes a batch.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::collections::sorted::SortedMap;
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::journal::flush::{HEAD_FIXED_BYTES, line_bytes};
use crate::engine::journal::flush_writer::round_down_to_block;
use crate::engine::journal::record::{Record, RecordKind};
use crate::types::{CommitIndex, GroupId, Ordinal};

/// A queue that assigns an ordinal to each record. Records become durable in ordinal order.
#[derive(Clone, Debug)]
pub struct LogWriter {
    staged: VecDeque<Staged>,
    /// Total size of the staged records' bodies.
    staged_bytes: usize,
    next: Ordinal,
    durable: Ordinal,
    /// Each group's commit index, and a flag that is true until a flush has recorded it.
    commits: SortedMap<GroupId, (CommitIndex, bool)>,
}

#[derive(Clone, Debug)]
struct Staged {
    ordinal: Ordinal,
    record: Record,
    /// True if the next record must go into the same flush.
    joined: bool,
    /// The commit index of the record's group when it was staged.
    commit: Option<CommitIndex>,
}

impl LogWriter {
    /// Creates a writer that continues after `last`. All records up to `last` are durable.
    pub fn after(last: Ordinal) -> Self {
        Self {
            staged: VecDeque::new(),
            staged_bytes: 0,
            next: last.next(),
            durable: last,
            commits: SortedMap::new(),
        }
    }

    /// Stages a record and returns its ordinal. The record is durable once [`LogWriter::durable`]
    /// reaches that ordinal.
    pub fn append(&mut self, record: Record) -> Ordinal {
        self.stage(record, false)
    }

    /// Stages records that become durable atomically, and returns the last one's ordinal.
    ///
    /// # Panics
    /// If `records` is empty.
    pub fn append_together(&mut self, records: Vec<Record>) -> Ordinal {
        assert!(!records.is_empty(), "append_together needs at least one record");
        let last = records.len() - 1;
        let mut ordinal = self.durable;
        for (index, record) in records.into_iter().enumerate() {
            ordinal = self.stage(record, index < last);
        }
        ordinal
    }

    /// Returns the ordinal up to which all records are durable.
    pub fn durable(&self) -> Ordinal {
        self.durable
    }

    /// Returns the ordinal of the last appended record.
    pub fn last(&self) -> Ordinal {
        match self.next.previous() {
            Some(last) => last,
            None => self.next,
        }
    }

    /// Has the next flush record that `group` has committed up to `commit`. This is a hint for
    /// recovery and never triggers a flush.
    pub fn note_commit(&mut self, group: GroupId, commit: CommitIndex) {
        self.commits.insert(group, (commit, true));
    }

    /// Stops recording the commit index of a dropped group.
    pub(in crate::engine) fn forget(&mut self, group: GroupId) {
        self.commits.remove(&group);
        self.staged
            .iter_mut()
            .filter(|staged| staged.record.group() == group)
            .for_each(|staged| staged.commit = None);
    }

    fn stage(&mut self, record: Record, joined: bool) -> Ordinal {
        let ordinal = self.next;
        self.next = ordinal.next();
        self.staged_bytes += record.body_bytes();
        let commit = self.commits.get(&record.group()).map(|(commit, _)| *commit);
        self.staged.push_back(Staged { ordinal, record, joined, commit });
        ordinal
    }

    /// Returns the number of records that wait for a flush.
    pub fn staged(&self) -> usize {
        self.staged.len()
    }

    pub(in crate::engine) fn staged_bytes(&self) -> usize {
        self.staged_bytes
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    /// Marks all records up to `through` as durable. Only the storage layer calls this.
    ///
    /// # Panics
    /// If `through` is below the durable ordinal or above the last appended one.
    pub fn mark_durable(&mut self, through: Ordinal) {
        assert!(through >= self.durable, "the durable ordinal never decreases");
        assert!(through < self.next, "only appended records become durable");
        self.durable = through;
    }

    /// Takes the commit indexes for the next flush: those that changed, or all of them for a new
    /// segment.
    pub(in crate::engine) fn take_commits(&mut self, all: bool) -> Vec<(GroupId, CommitIndex)> {
        let commits = self.commits.iter_mut();
        commits
            .filter_map(|(group, (commit, is_new))| {
                (core::mem::take(is_new) || all).then_some((*group, *commit))
            })
            .collect()
    }

    /// Returns the commit indexes for a flush of only the oldest `records` staged records. Without them,
    /// a crash during a long backlog would leave more entries above the commit than a hard state can list.
    pub(in crate::engine) fn commits_within(&self, records: usize) -> Vec<(GroupId, CommitIndex)> {
        let mut newest = SortedMap::new();
        for staged in self.staged.range(..records) {
            newest.extend(staged.commit.map(|commit| (staged.record.group(), commit)));
        }
        newest.into_iter().collect()
    }

    /// Returns true if a flush of the oldest `records` staged records would split an atomic unit.
    pub(in crate::engine) fn splits_unit(&self, records: usize) -> bool {
        self.staged.range(..records).next_back().is_some_and(|staged| staged.joined)
    }

    pub(in crate::engine) fn commits_known(&self) -> usize {
        self.commits.len()
    }

    /// Measures the longest prefix of staged records that fits a flush of `bytes_max` bytes.
    ///
    /// The prefix never splits an atomic unit and contains at least one. Payloads of at least
    /// `long_payload_bytes` are block-aligned.
    pub(in crate::engine) fn measure(&self, bytes_max: usize, long_payload_bytes: usize) -> Measure {
        let mut best = Measure::default();
        let mut so_far = Measure::default();
        for staged in &self.staged {
            so_far.records += 1;
            so_far.body += staged.record.body_bytes();
            so_far.lines += line_bytes(staged.record.kind());
            if let Some(payload) = staged.record.long_payload(long_payload_bytes) {
                so_far.body += BLOCK_BYTES;
                so_far.lent += round_down_to_block(payload.len());
            }
            if staged.record.kind() == RecordKind::HardState {
                so_far.doubled += staged.record.body_bytes();
                so_far.lines += line_bytes(RecordKind::HardState);
            }
            if staged.joined {
                continue;
            }
            // Count the directory twice, because the next flush repeats it and must fit too.
            let bytes = HEAD_FIXED_BYTES + so_far.body + so_far.doubled + 2 * so_far.lines;
            if best.records > 0 && bytes > bytes_max {
                break;
            }
            best = so_far;
        }
        best
    }

    /// Removes the oldest `records` staged records. Only the storage layer calls this.
    ///
    /// # Panics
    /// If fewer are staged.
    pub fn take(&mut self, records: usize) -> impl Iterator<Item = (Ordinal, Record)> {
        self.staged_bytes -=
            self.staged.range(..records).map(|staged| staged.record.body_bytes()).sum::<usize>();
        self.staged.drain(..records).map(|staged| (staged.ordinal, staged.record))
    }
}

/// The sizes of a prefix of the staged records.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Measure {
    pub records: usize,
    /// Size of the directory.
    pub lines: usize,
    /// Size of the body, including worst-case padding before large payloads.
    pub body: usize,
    /// Size of the part of the body that is not copied.
    pub lent: usize,
    pub doubled: usize,
}

#[cfg(test)]
mod tests {
    use super::{CommitIndex, GroupId, LogWriter, Ordinal, Record};
    use crate::types::Op;

    #[test]
    fn a_split_flush_records_only_the_commits_that_precede_its_records() {
        let group = GroupId::new(1);
        let mut writer = LogWriter::after(Ordinal::default());
        for op in (1..=4).map(Op::new) {
            writer.append(Record::Truncation { group, above: op });
            writer.note_commit(group, CommitIndex::At(op));
        }
        assert_eq!(writer.commits_within(1), []);
        assert_eq!(writer.commits_within(3), [(group, CommitIndex::At(Op::new(2)))]);
        writer.forget(group);
        assert_eq!(writer.commits_within(3), []);
    }
}
