//! A shadow copy of each node's journal that tracks which records are written and which are
//! durable.
//!
//! The shadow is built from disk operations. A flush becomes durable when a barrier submitted after
//! it completes, or when it and all earlier flushes survive a crash intact. Its records then apply
//! in ordinal order: a later record for an op replaces an earlier one, and a truncation removes
//! earlier records.
//!
//! The shadow checks the invariants that one disk can show:
//!
//! * `FlushPrefix` (invariant 35a) and `DurableMonotone` (invariant 8).
//! * `NoGap` (invariant 44): no entry is missing up to the commit in a hard state, because its
//!   headers begin there.
//! * Ordinals only increase, which `OrdinalWins` (invariant 35b) depends on.

use std::collections::VecDeque;
use std::ops::Range;
use std::panic::Location;

use bytes::Bytes;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::types::{GroupId, Hash, NodeId, Protocols};

use crate::env::disk::DiskImage;
use crate::oracle::decode::journal::{
    self, EntryRecord, Flush, HardState, Record, RecordKind, VerifiedEntries,
};
use crate::oracle::small_map::SmallMap;

/// A violated invariant, before its node is attached.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct Broken {
    pub invariant: &'static str,
    pub group: Option<GroupId>,
    pub what: String,
    pub site: &'static Location<'static>,
}

impl Broken {
    #[track_caller]
    pub(in crate::oracle) fn new(invariant: &'static str, what: String) -> Self {
        Self { invariant, group: None, what, site: Location::caller() }
    }

    pub(in crate::oracle) fn of(mut self, group: GroupId) -> Self {
        self.group = Some(group);
        self
    }
}

/// The shadow of one node's disk.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct DiskShadow {
    /// Number of operations submitted.
    submitted: u64,
    /// Barriers in flight, each with the value of `submitted` at its submission.
    barriers: Vec<(DiskOpId, u64)>,
    /// Segment writes in flight. `has_failed` is true once one has failed.
    writes: SortedSet<DiskOpId>,
    has_failed: bool,
    /// Flushes that are not durable yet, in the order of their numbers.
    pending: VecDeque<Pending>,
    /// The current generation of each segment file, and the end of its last write.
    ends: SortedMap<FileId, (u64, u64)>,
    /// The end of the last durable flush in each segment file.
    durable_ends: SortedMap<FileId, u64>,
    /// Number and hash of the last flush written, durable or not. `None` after a boot until the
    /// first flush.
    last: Option<(u64, Hash)>,
    durable: Option<(u64, Hash)>,
    last_ordinal: u64,
    durable_ordinal: u64,
    logs: SmallMap<GroupId, DurableLog>,
    /// The last ordinal before the records of each group that placement has assigned.
    taken_up_at: SmallMap<GroupId, u64>,
    /// True if the next crash ends only the process.
    pub keeps_cache: bool,
    pub protocols: Protocols,
    pub compared: Compared,
}

/// Number of checks made for each invariant.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::oracle) struct Compared {
    pub flush_prefix: u64,
    pub durable_monotone: u64,
    pub no_gap: u64,
}

#[derive(Clone, Debug)]
struct Pending {
    submitted: u64,
    file: FileId,
    offset: u64,
    data: Bytes,
    flush: Flush,
}

/// The durable state of one group on one disk.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct DurableLog {
    /// The latest hard state, if any was written.
    pub hard_state: Option<HardState>,
    /// Raft's vote in that hard state.
    pub vote: Option<NodeId>,
    /// Indexed by op, starting at op 1.
    entries: Vec<Option<Durable>>,
    /// No op up to this one is missing.
    contiguous_to: u64,
    /// The last op in the snapshot that the running process has reported as current.
    saved: u64,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::oracle) struct Durable {
    pub hash: Hash,
    pub parent: Hash,
    ordinal: u64,
    corruption: Corruption,
}

/// The corruption state of a durable entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Corruption {
    None,
    /// Corrupted, and not read by a boot since.
    Unread(CorruptPart),
    /// Corrupted, and read by a later boot.
    Read(CorruptPart),
    /// Corrupted, but covered by the current snapshot. Only an archive still needs the entry.
    Covered,
}

/// The part of an entry that is corrupt.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum CorruptPart {
    /// The payload, so the entry is unreadable.
    Payload,
    /// The header of its flush, or any part while a boot was reading. The entry may still be
    /// recovered.
    Head,
}

impl Durable {
    /// Returns true if a process has found the entry unreadable, or may have.
    pub(in crate::oracle) fn may_be_faulty(&self) -> bool {
        matches!(self.corruption, Corruption::Read(_))
    }

    /// Returns true if the entry is intact or a snapshot covers it.
    pub(in crate::oracle) fn is_intact(&self) -> bool {
        matches!(self.corruption, Corruption::None | Corruption::Covered)
    }

    /// Returns true if the entry is corrupt and a snapshot covers it.
    pub(in crate::oracle) fn is_covered(&self) -> bool {
        self.corruption == Corruption::Covered
    }

    /// Returns true if the entry was never written here, because a peer's snapshot replaced it.
    pub(in crate::oracle) fn has_no_record(&self) -> bool {
        self.ordinal == 0
    }

    /// Returns true if the running process cannot have read the entry.
    pub(in crate::oracle) fn is_faulty(&self) -> bool {
        self.corruption == Corruption::Read(CorruptPart::Payload)
    }
}

impl DurableLog {
    /// Returns the durable entry for `op`.
    pub(in crate::oracle) fn entry(&self, op: u64) -> Option<&Durable> {
        self.entries.get(usize::try_from(op.checked_sub(1)?).ok()?)?.as_ref()
    }

    /// Returns true if the snapshot or the log holds `op`.
    pub(in crate::oracle) fn reaches(&self, op: u64) -> bool {
        op <= self.saved || self.entry(op).is_some()
    }

    /// Returns the view and log view that a restart would find.
    pub(in crate::oracle) fn durable_state(&self) -> HardState {
        self.hard_state.unwrap_or_default()
    }

    fn put(&mut self, op: u64, durable: Durable) {
        let Some(place) = op.checked_sub(1).and_then(|place| usize::try_from(place).ok()) else { return };
        if self.entries.len() <= place {
            self.entries.resize(place + 1, None);
        }
        self.entries[place] = Some(durable);
    }

    fn cut_above(&mut self, op: u64) {
        self.entries.truncate(usize::try_from(op).unwrap_or(usize::MAX));
        self.contiguous_to = self.contiguous_to.min(op);
    }

    /// Marks the entry as corrupt if `harmed` overlaps its payload, or if `head` says that the
    /// header of its flush is damaged.
    fn rot(&mut self, ordinal: u64, entry: &EntryRecord, head: bool, harmed: &Range<usize>) {
        let payload = entry.at..entry.at + entry.payload.bytes.len();
        let place = entry.op.checked_sub(1).and_then(|place| usize::try_from(place).ok());
        let known = place.and_then(|place| self.entries.get_mut(place)?.as_mut());
        let Some(known) = known.filter(|known| known.ordinal == ordinal) else { return };
        // An empty payload, such as a wake-up's, cannot be corrupted.
        if !payload.is_empty() && payload.start < harmed.end && harmed.start < payload.end {
            known.corruption = Corruption::Unread(CorruptPart::Payload);
        } else if head && known.is_intact() {
            known.corruption = Corruption::Unread(CorruptPart::Head);
        }
    }

    /// Returns the lowest op up to `op` that has no durable entry.
    fn first_gap_to(&mut self, op: u64) -> Option<u64> {
        while self.contiguous_to < op && self.entry(self.contiguous_to + 1).is_some() {
            self.contiguous_to += 1;
        }
        (self.contiguous_to < op).then_some(self.contiguous_to + 1)
    }
}

impl DiskShadow {
    /// Returns the durable state of `group`.
    pub(in crate::oracle) fn log(&self, group: GroupId) -> Option<&DurableLog> {
        self.logs.get(group)
    }

    /// Starts an empty log for `group`. Records that are still in flight belong to the dropped replica.
    pub(in crate::oracle) fn forget(&mut self, group: GroupId) {
        self.logs.retain(|other| other != group);
        self.taken_up_at.insert(group, self.last_ordinal);
    }

    /// Records a boot. The new process will read the disk and report its snapshots again.
    pub(in crate::oracle) fn start(&mut self) {
        self.logs.iter_mut().for_each(|(_, log)| log.saved = 0);
        for entry in self.logs.iter_mut().flat_map(|(_, log)| log.entries.iter_mut().flatten()) {
            if let Corruption::Unread(rotten) = entry.corruption {
                entry.corruption = Corruption::Read(rotten);
            }
        }
    }

    /// Records that the boot has read the disk. Data corrupted during the boot may have been read
    /// before or after the fault.
    pub(in crate::oracle) fn started(&mut self) {
        for entry in self.logs.iter_mut().flat_map(|(_, log)| log.entries.iter_mut().flatten()) {
            if let Corruption::Unread(_) = entry.corruption {
                entry.corruption = Corruption::Read(CorruptPart::Head);
            }
        }
    }

    /// Records the corruption of part of a durable flush.
    pub(in crate::oracle) fn rot(
        &mut self,
        offset: u64,
        data: &Bytes,
        harmed: &Range<usize>,
        verified: &mut VerifiedEntries,
    ) {
        let Ok(Some(flush)) = journal::read(data, offset, verified) else { return };
        for Record { group, ordinal, kind } in &flush.records {
            if let (RecordKind::Entry(entry), Some(log)) = (kind, self.logs.get_mut(*group)) {
                log.rot(*ordinal, entry, harmed.start < flush.head, harmed);
            }
        }
    }

    /// Marks the corrupt entries up to `op` as covered by the current snapshot.
    fn cover(&mut self, group: GroupId, op: u64) {
        let log = self.logs.get_mut(group);
        let entries = log.into_iter().flat_map(|log| &mut log.entries);
        for entry in entries.take(usize::try_from(op).unwrap_or(usize::MAX)).flatten() {
            entry.corruption =
                if entry.corruption == Corruption::None { Corruption::None } else { Corruption::Covered };
        }
    }

    /// Records that the current snapshot, written locally or fetched from a peer, covers the ops up
    /// to `op`.
    ///
    /// The committed entries up to there count as durable, with or without a record. Records of
    /// other entries at those ops no longer count.
    pub(in crate::oracle) fn save(
        &mut self,
        group: GroupId,
        op: u64,
        committed: impl Fn(u64) -> Option<Hash>,
    ) {
        if op <= self.logs.get(group).map_or(0, |log| log.saved) {
            return;
        }
        let log = self.logs.or_default(group);
        for covered in log.saved + 1..=op {
            let (Some(parent), Some(hash)) = (committed(covered - 1), committed(covered)) else { break };
            if log.entry(covered).is_none_or(|entry| entry.hash != hash) {
                log.put(covered, Durable { hash, parent, ordinal: 0, corruption: Corruption::None });
            }
        }
        log.saved = op;
        self.cover(group, op);
    }

    /// Records a submitted disk operation. Returns the flush that it writes, if any.
    pub(in crate::oracle) fn submit(
        &mut self,
        op: &DiskOp,
        verified: &mut VerifiedEntries,
        broken: &mut Vec<Broken>,
    ) -> Option<&Flush> {
        self.submitted += 1;
        match op {
            DiskOp::Barrier { id } => self.barriers.push((*id, self.submitted)),
            DiskOp::Allocate { file, .. } | DiskOp::Put { file, .. } => {
                self.ends.remove(file);
                self.durable_ends.remove(file);
            }
            DiskOp::Write { id, file: file @ FileId::Segment(_), offset, data } => {
                self.writes.insert(*id);
                return self.write(*file, *offset, &data.joined(), verified, broken);
            }
            DiskOp::Write { .. } | DiskOp::Read { .. } => {}
        }
        None
    }

    fn write(
        &mut self,
        file: FileId,
        offset: u64,
        data: &Bytes,
        verified: &mut VerifiedEntries,
        broken: &mut Vec<Broken>,
    ) -> Option<&Flush> {
        let newest = self.ends.values().map(|(generation, _)| *generation).max().unwrap_or_default();
        let known = self.ends.entry(file).or_default();
        let (generation, end) = *known;
        let written_in = journal::generation(data);
        let durable_end = self.durable_ends.get(&file).copied().unwrap_or_default();
        if data.iter().all(|byte| *byte == 0) {
            // Zeros prepare a file for reuse, from its start or after its durable data. Those after its last write
            // prepare the window before a frontier, which the same generation then fills.
            if offset == 0 || offset < end {
                known.1 = offset + data.len() as u64;
            }
            if offset < durable_end && (offset > 0 || generation == newest) {
                let what = format!(
                    "expected the first {durable_end} bytes of {file} to stay durable, but the block at \
                     offset {offset} of generation {generation} was zeroed"
                );
                broken.push(Broken::new("FlushPrefix", what));
            } else if offset == 0 {
                self.durable_ends.remove(&file);
            }
            return None;
        }
        if written_in > generation && offset > 0 && offset < durable_end {
            let what = format!(
                "expected generation (reuse count) {written_in} of {file} to start after the \
                 {durable_end} durable bytes of generation {generation}, but it starts at offset \
                 {offset}"
            );
            broken.push(Broken::new("FlushPrefix", what));
        }
        *known = (written_in, offset + data.len() as u64);
        if written_in < generation || (written_in == generation && offset < end) {
            let what = format!(
                "expected writes to {file} to append, but one of generation {written_in} at offset \
                 {offset} overwrites blocks that generation {generation} wrote up to {end}"
            );
            broken.push(Broken::new("FlushPrefix", what));
        }
        let flush = match journal::read(data, offset, verified) {
            Ok(flush) => flush?,
            Err(what) => {
                let what = format!("expected a valid journal flush at offset {offset} of {file}, but {what}");
                broken.push(Broken::new("FlushPrefix", what));
                return None;
            }
        };
        self.check_flush(&flush, broken);
        self.last = Some((flush.number, flush.hash));
        for record in &flush.records {
            self.last_ordinal = self.last_ordinal.max(record.ordinal);
        }
        let submitted = self.submitted;
        self.pending.push_back(Pending { submitted, file, offset, data: data.clone(), flush });
        self.pending.back().map(|pending| &pending.flush)
    }

    /// Checks that a flush continues the previous one, claims only durable flushes as durable, and
    /// has increasing ordinals.
    fn check_flush(&mut self, flush: &Flush, broken: &mut Vec<Broken>) {
        self.compared.flush_prefix += 1;
        let number = flush.number;
        let (last, hash) = self.last.or(self.durable).unwrap_or((0, Hash::ZERO));
        if number != last + 1 || flush.previous != hash {
            let what = format!(
                "expected journal flush {number} to continue flush {last}, but its number or its \
                 previous hash does not match"
            );
            broken.push(Broken::new("FlushPrefix", what));
        }
        let durable = self.durable.map_or(0, |(number, _)| number);
        if flush.barrier > durable {
            let barrier = flush.barrier;
            let generation = flush.generation;
            let what = format!(
                "expected journal flush {number} of generation {generation} to claim durability only \
                 up to flush {durable}, but it claims flush {barrier}"
            );
            broken.push(Broken::new("FlushPrefix", what));
        }
        let mut last = self.last_ordinal;
        for Record { group, ordinal, .. } in &flush.records {
            if *ordinal <= last {
                let what = format!(
                    "expected the sequence numbers (ordinals) of journal records to increase, but \
                     flush {number} has ordinal {ordinal} after {last}"
                );
                broken.push(Broken::new("OrdinalWins", what).of(*group));
            }
            last = *ordinal;
        }
    }

    /// Records a completed disk operation. Passes each record that became durable to `became`.
    pub(in crate::oracle) fn complete(
        &mut self,
        done: &DiskDone,
        broken: &mut Vec<Broken>,
        became: &mut impl FnMut(&Record),
    ) {
        if self.writes.remove(&done.id) {
            self.has_failed |= done.outcome != DiskOutcome::Done;
        }
        let Some(index) = self.barriers.iter().position(|(id, _)| *id == done.id) else { return };
        let (_, covers) = self.barriers.swap_remove(index);
        // A barrier does not cover a failed write. Any data that reached the disk anyway is found
        // at the crash.
        if done.outcome != DiskOutcome::Done || self.has_failed {
            return;
        }
        while self.pending.front().is_some_and(|pending| pending.submitted < covers) {
            if let Some(pending) = self.pending.pop_front() {
                self.reached(&pending);
                self.fold(&pending.flush, broken, became);
            }
        }
    }

    /// Records a crash that left `disk` behind. The pending flushes before the first damaged one
    /// become durable, or stay pending if the disk keeps its cache. Recovery never reads the rest.
    pub(in crate::oracle) fn crash(
        &mut self,
        disk: &DiskImage,
        broken: &mut Vec<Broken>,
        became: &mut impl FnMut(&Record),
    ) {
        let keeps_cache = std::mem::take(&mut self.keeps_cache);
        for pending in std::mem::take(&mut self.pending) {
            let Pending { file, offset, ref data, ref flush, .. } = pending;
            let found = disk.read(file, offset, data.len());
            if !found.is_some_and(|found| flush.is_in(&found, data)) {
                break;
            }
            if keeps_cache {
                self.pending.push_back(pending);
                continue;
            }
            self.reached(&pending);
            self.fold(flush, broken, became);
        }
        self.barriers.clear();
        self.writes.clear();
        self.has_failed = false;
        self.last = self.pending.back().map(|pending| (pending.flush.number, pending.flush.hash));
        // The ordinals of the lost records may be reused.
        let cached = self.pending.iter().flat_map(|pending| &pending.flush.records);
        self.last_ordinal = cached.map(|record| record.ordinal).fold(self.durable_ordinal, u64::max);
        self.taken_up_at.iter_mut().for_each(|(_, at)| *at = self.last_ordinal.min(*at));
    }

    /// Records the end offset of a flush that became durable.
    fn reached(&mut self, pending: &Pending) {
        let end = pending.offset + pending.data.len() as u64;
        self.durable_ends.insert(pending.file, end);
    }

    /// Applies the records of a flush that became durable.
    pub(in crate::oracle) fn fold(
        &mut self,
        flush: &Flush,
        broken: &mut Vec<Broken>,
        became: &mut impl FnMut(&Record),
    ) {
        self.durable = Some((flush.number, flush.hash));
        for record in &flush.records {
            self.durable_ordinal = self.durable_ordinal.max(record.ordinal);
            if self.taken_up_at.get(record.group).is_some_and(|at| record.ordinal <= *at) {
                continue;
            }
            let log = self.logs.or_default(record.group);
            match &record.kind {
                RecordKind::Entry(entry) => {
                    let hash = entry.hash;
                    let parent = entry.parent;
                    // An op that the current snapshot covers keeps its committed entry. A copy of
                    // another entry may have been in flight to the journal when a peer's snapshot
                    // was installed.
                    let is_another = log.entry(entry.op).is_some_and(|known| known.hash != hash);
                    if !(entry.op <= log.saved && is_another) {
                        log.put(
                            entry.op,
                            Durable { hash, parent, ordinal: record.ordinal, corruption: Corruption::None },
                        );
                    }
                }
                // The loss of an entry that the current snapshot covers does not matter.
                // A boot can make a cached record durable before it has reported its snapshot.
                RecordKind::FaultyEntry { op, .. }
                    if *op <= log.saved || log.entry(*op).is_some_and(Durable::is_covered) => {}
                RecordKind::FaultyEntry { op, hash, parent } => {
                    self.compared.durable_monotone += 1;
                    if log.entry(*op).is_none_or(|known| known.hash != *hash || known.is_intact()) {
                        let what = format!(
                            "expected only corrupt entries to be recorded as lost, but op {op} \
                             ({hash:?}) was recorded so, although no fault corrupted it"
                        );
                        broken.push(Broken::new("DurableMonotone", what).of(record.group));
                    }
                    let corruption = Corruption::Read(CorruptPart::Payload);
                    log.put(
                        *op,
                        Durable { hash: *hash, parent: *parent, ordinal: record.ordinal, corruption },
                    );
                }
                // A truncation that was in flight when a peer's snapshot was installed does not
                // remove the ops that the snapshot covers.
                RecordKind::Truncation(above) => log.cut_above((*above).max(log.saved)),
                RecordKind::HardState(bytes) => {
                    let (hard_state, vote, commit) =
                        match journal::hard_state(bytes, self.protocols.of(record.group)) {
                            Ok(decoded) => decoded,
                            Err(what) => {
                                let what = format!("expected a valid hard state, but {what}");
                                broken.push(Broken::new("FlushPrefix", what).of(record.group));
                                continue;
                            }
                        };
                    self.compared.durable_monotone += 1;
                    self.compared.no_gap += 1;
                    if let Some(gap) = log.first_gap_to(commit) {
                        let what = format!(
                            "expected all ops up to commit {commit} to be durable before the node \
                             stores that commit number with {hard_state}, but op {gap} is missing"
                        );
                        broken.push(Broken::new("NoGap", what).of(record.group));
                    }
                    let before = log.durable_state();
                    if hard_state.view < before.view || hard_state.log_view < before.log_view {
                        let what = format!(
                            "expected the durable hard state (view and log view) never to go back, but \
                             {before} was replaced by {hard_state}"
                        );
                        broken.push(Broken::new("DurableMonotone", what).of(record.group));
                    }
                    if hard_state.log_view > hard_state.view {
                        let what = format!(
                            "expected the log view not to exceed the view, but the durable hard state \
                             has {hard_state}"
                        );
                        broken.push(Broken::new("LogView", what).of(record.group));
                    }
                    (log.hard_state, log.vote) = (Some(hard_state), vote);
                }
            }
            became(record);
        }
    }
}

impl std::fmt::Display for HardState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "view {} with log view {}", self.view, self.log_view)
    }
}
