//! Checks that a running node rewrites the entries that it finds corrupt (`RotRepaired`).
//!
//! A single read may return wrong data, so the duty starts after the second read. The node then has
//! the entry in memory, unless every voter's snapshot covers it or its log now ends before it.
//!
//! Corruption found at boot is repaired from peers. `FaultySilent` and `Heals` check that case.

use std::ops::Range;

use bytes::Bytes;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::types::{GroupId, NodeId};

use crate::oracle::decode::journal::{self, RecordKind, VerifiedEntries};
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::{SECOND, WorldTime};

/// Oracle that checks that a node repairs the journal corruption that it detects while running.
#[derive(Clone, Debug, Default)]
pub struct RotRepaired {
    nodes: SortedMap<NodeId, Disk>,
    /// The last op in each replica's current snapshot, and the last op in its log.
    logs: SortedMap<(NodeId, GroupId), (u64, u64)>,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    /// Segment reads in flight.
    reads: SortedMap<DiskOpId, (FileId, Range<u64>)>,
    corrupt: Vec<CorruptEntry>,
}

/// An entry whose payload was corrupted while the current process was running.
#[derive(Clone, Debug)]
struct CorruptEntry {
    group: GroupId,
    op: u64,
    file: FileId,
    place: Range<u64>,
    /// The byte range of the entry's flush.
    flush: Range<u64>,
    /// Number of reads of the entry, up to [`READS`]. `read_at` is the time of the last one
    /// counted.
    reads: u32,
    read_at: WorldTime,
}

impl CorruptEntry {
    fn is_known(&self) -> bool {
        self.reads >= READS
    }
}

/// Number of reads after which a process must have detected the corruption.
const READS: u32 = 2;
/// Time allowed for rewriting an entry after its corruption is detected.
const SPAN: u64 = 2 * SECOND;

impl Disk {
    fn rot(&mut self, file: FileId, offset: u64, data: &Bytes, harmed: &Range<usize>) {
        let Ok(Some(flush)) = journal::read(data, offset, &mut VerifiedEntries::default()) else { return };
        for record in flush.records {
            let RecordKind::Entry(entry) = record.kind else { continue };
            let payload = entry.at..entry.at + entry.payload.bytes.len();
            if payload.start < harmed.end && harmed.start < payload.end {
                let place = offset + payload.start as u64..offset + payload.end as u64;
                let group = record.group;
                let op = entry.op;
                let read_at = WorldTime::ZERO;
                let flush = offset..offset + data.len() as u64;
                self.corrupt.push(CorruptEntry { group, op, file, place, flush, reads: 0, read_at });
            }
        }
    }

    fn submitted(&mut self, op: &DiskOp, compared: &mut u64) {
        match op {
            DiskOp::Read { id, file, offset, bytes } if !self.corrupt.is_empty() => {
                self.reads.insert(*id, (*file, *offset..offset + u64::from(*bytes)));
            }
            DiskOp::Write { file: FileId::Segment(_), offset, data, .. } if !self.corrupt.is_empty() => {
                let Ok(Some(flush)) = journal::read(&data.joined(), *offset, &mut VerifiedEntries::default())
                else {
                    return;
                };
                for record in flush.records {
                    let is_gone = |corrupt: &CorruptEntry| match &record.kind {
                        RecordKind::Entry(entry) => corrupt.op == entry.op,
                        RecordKind::FaultyEntry { op, .. } => corrupt.op == *op,
                        RecordKind::Truncation(above) => corrupt.op > *above,
                        RecordKind::HardState(_) => false,
                    };
                    self.corrupt.retain(|corrupt| {
                        let is_gone = corrupt.group == record.group && is_gone(corrupt);
                        *compared += u64::from(is_gone && corrupt.is_known());
                        !is_gone
                    });
                }
            }
            _ => {}
        }
    }

    fn completed(&mut self, at: WorldTime, done: &DiskDone) {
        let Some((file, place)) = self.reads.remove(&done.id) else { return };
        let holds =
            |place: &Range<u64>, part: &Range<u64>| place.start <= part.start && part.end <= place.end;
        for corrupt in self.corrupt.iter_mut().filter(|corrupt| corrupt.file == file) {
            // A failed read of several flushes does not show which of them is unreadable.
            let tells = match done.outcome {
                DiskOutcome::Read(_) => true,
                DiskOutcome::Failed => holds(&corrupt.flush, &place),
                DiskOutcome::Done | DiskOutcome::Missing | DiskOutcome::Full => false,
            };
            if tells && holds(&place, &corrupt.place) && !corrupt.is_known() {
                corrupt.reads += 1;
                corrupt.read_at = at;
            }
        }
    }
}

impl Oracle for RotRepaired {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } | Observed::DiskLost { node } => {
                self.nodes.remove(node);
            }
            Observed::Rot { node, file, offset, flush, harmed, .. } => {
                self.nodes.entry(*node).or_default().rot(*file, *offset, flush, harmed);
            }
            Observed::DiskSubmitted { node, op } => {
                if let Some(disk) = self.nodes.get_mut(node) {
                    disk.submitted(op, &mut self.compared);
                }
            }
            Observed::DiskCompleted { node, done } => {
                if let Some(disk) = self.nodes.get_mut(node) {
                    disk.completed(at, done);
                }
            }
            Observed::Step { node, changed, .. } => {
                for status in *changed {
                    let log = (status.saved.get(), status.head.get());
                    self.logs.insert((*node, status.group), log);
                }
            }
            Observed::End => {
                for (node, disk) in &self.nodes {
                    for corrupt in disk.corrupt.iter().filter(|corrupt| corrupt.is_known()) {
                        let CorruptEntry { group, op, read_at, .. } = corrupt;
                        let (saved, head) = self.logs.get(&(*node, *group)).copied().unwrap_or_default();
                        if *op <= saved || *op > head || read_at.after(SPAN) > at {
                            continue;
                        }
                        self.compared += 1;
                        let what = format!(
                            "expected the node to repair corrupt op {op} after reading it from disk \
                             twice, the second time at {read_at}, but it never did"
                        );
                        found.push(Violation::new("RotRepaired", what).at(*node).of(*group));
                    }
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Disk | Kind::Change | Kind::Rest)
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.logs.remove(&(node, group));
        self.nodes.entry(node).and_modify(|disk| disk.corrupt.retain(|corrupt| corrupt.group != group));
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["RotRepaired"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("RotRepaired", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
