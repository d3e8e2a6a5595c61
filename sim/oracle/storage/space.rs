//! Checks that a node frees unreferenced disk space and then accepts writes again
//! (`SpaceReturned`).
//!
//! Two rules apply to a node that has run for [`SLACK_NS`] without a restart, a pause or a disk
//! stall:
//!
//! * Its disk holds no chunk that was unreferenced at the start of that time, except the newest.
//!   A backup through the node suspends this rule, and a frozen state does for its group and its lease.
//!   The references come from the world's own execution of the committed log, at the op that the
//!   node had applied. Once a group has had runs, that op is the one of the node's snapshot, from which a
//!   restart would read them. The chunks come from the completed disk operations.
//! * It does not report a full disk, unless an allocation failed during that time.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, DiskOutcome, FileId};
use chronon_core::kernel::{FREEZE_LEASE, FreezeId, FreezeRequest};
use chronon_core::node::{GroupStatus, NodeInput, NodeStatus};
use chronon_core::types::{GroupId, NodeId, Op};

use crate::oracle::decode::archive;
use crate::oracle::decode::freezes::freeze_request;
use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::time::{SECOND, WorldTime};

/// The grace period of at most six seconds, plus time to read chunk headers, write a manifest and
/// delete the chunks.
const SLACK_NS: u64 = 12 * SECOND;
/// A longer gap between two steps is a pause; a longer disk operation is a stall.
const DISTURBANCE_NS: u64 = 2 * SECOND;
const SAMPLE_EVERY_NS: u64 = SECOND;

/// Oracle that checks that nodes free unreferenced archive chunks.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct SpaceReturned {
    /// The first needed op of each group, by the op from which that holds.
    needed: SortedMap<(GroupId, Op), Op>,
    disks: SortedMap<NodeId, Disk>,
    groups_with_runs: SortedSet<GroupId>,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    /// The last op of each chunk that the disk holds.
    chunks: SortedMap<(GroupId, u64), u64>,
    in_flight: SortedMap<DiskOpId, (WorldTime, Change)>,
    stepped_at: WorldTime,
    sampled_at: WorldTime,
    /// The last disturbance or failed allocation.
    excused_at: WorldTime,
    samples: Vec<Sample>,
    /// True while a backup needs the chunks.
    is_held: bool,
    /// The frozen states that the node may have, each with the end of its lease.
    leases: Vec<(GroupId, FreezeId, WorldTime)>,
}

/// A replica's progress at one time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    since: WorldTime,
    group: GroupId,
    applied: Op,
    saved: Op,
    archived: Op,
}

/// The effect of a disk operation on the chunks.
#[derive(Clone, Copy, Debug)]
enum Change {
    None,
    Put { chunk: (GroupId, u64), last_op: u64 },
    RemoveUpTo(GroupId, u64),
}

impl Disk {
    fn disturbed(&mut self, at: WorldTime) {
        self.samples.clear();
        self.excused_at = at;
    }

    fn asked(&mut self, at: WorldTime, group: GroupId, request: &FreezeRequest) {
        match *request {
            FreezeRequest::Take { id, .. } | FreezeRequest::Renew(id) => {
                self.leases.push((group, id, at.after(FREEZE_LEASE.as_nanos())));
            }
            FreezeRequest::Release(id) => {
                self.leases.retain(|(frozen, other, _)| (*frozen, *other) != (group, id))
            }
            _ => {}
        }
    }

    fn submitted(&mut self, at: WorldTime, op: &DiskOp) {
        let change = match op {
            DiskOp::Put { file: FileId::Archive { group, number }, data, .. } => {
                // `ArchiveAgree` reports files that are not valid chunks.
                let put = |last_op| Change::Put { chunk: (*group, *number), last_op };
                archive::last_op(data.as_slice()).map_or(Change::None, put)
            }
            DiskOp::Allocate { file: FileId::Archive { group, number }, bytes: 0, .. } => {
                Change::RemoveUpTo(*group, *number)
            }
            _ => Change::None,
        };
        self.in_flight.insert(op.id(), (at, change));
    }

    fn completed(&mut self, at: WorldTime, done: &DiskDone) {
        let Some((since, change)) = self.in_flight.remove(&done.id) else { return };
        if at.since(since) > DISTURBANCE_NS {
            self.disturbed(at);
        }
        match (&done.outcome, change) {
            (DiskOutcome::Full, _) => self.excused_at = at,
            (DiskOutcome::Done, Change::Put { chunk, last_op }) => {
                self.chunks.insert(chunk, last_op);
            }
            (DiskOutcome::Done, Change::RemoveUpTo(group, last)) => {
                self.chunks.retain(|(other, number), _| *other != group || *number > last);
            }
            _ => {}
        }
    }
}

impl SpaceReturned {
    fn step(&mut self, at: WorldTime, node: NodeId, status: &NodeStatus, found: &mut Vec<Violation>) {
        let disk = self.disks.entry(node).or_default();
        if at.since(std::mem::replace(&mut disk.stepped_at, at)) > DISTURBANCE_NS {
            disk.disturbed(at);
        }
        if at.since(disk.sampled_at) < SAMPLE_EVERY_NS {
            return;
        }
        disk.sampled_at = at;
        if disk.in_flight.values().any(|(since, _)| at.since(*since) > DISTURBANCE_NS) {
            disk.disturbed(at);
        }
        self.compared += 1;
        if status.full && at.since(disk.excused_at) > SLACK_NS {
            let what = format!(
                "expected the node to accept writes again, but it reports a full disk although no disk \
                 allocation has failed since {}",
                disk.excused_at
            );
            found.push(Violation::new("SpaceReturned", what).at(node));
        }
        if disk.is_held {
            return;
        }
        // A halted group has no state to derive its references from.
        let running = || status.groups.iter().filter(|status| status.halted.is_none());
        disk.samples.retain(|sample| running().any(|status| status.group == sample.group));
        disk.leases.retain(|(_, _, until)| at < *until);
        disk.samples.retain(|sample| disk.leases.iter().all(|(group, ..)| *group != sample.group));
        for sample in disk.samples.extract_if(.., |sample| at.since(sample.since) > SLACK_NS) {
            let Sample { since, group, applied, saved, archived } = sample;
            let applied = if self.groups_with_runs.contains(&group) { saved } else { applied };
            let then = self.needed.range((group, Op::GENESIS)..=(group, applied)).next_back();
            let Some((from, _)) = then else { continue };
            // An application may round a later reference down, below what it needed then.
            let later = self.needed.range(from..).take_while(|((other, _), _)| *other == group);
            let below = later.map(|(_, needed)| *needed).fold(archived, Op::min);
            self.compared += 1;
            let mut chunks = disk.chunks.range((group, 0)..=(group, u64::MAX));
            if let Some(((_, number), last)) = chunks.find(|(_, last)| **last < below.get()) {
                let what = format!(
                    "expected archive chunk {number}, which ends at op {last}, to be deleted because \
                     no op below {below} has been referenced since {since}, but it is still on disk"
                );
                found.push(Violation::new("SpaceReturned", what).at(node).of(group));
            }
        }
        for &GroupStatus { group, applied, saved, archived, .. } in running() {
            disk.samples.push(Sample { since: at, group, applied, saved, archived });
        }
    }
}

impl Oracle for SpaceReturned {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } => {
                let disk = self.disks.entry(*node).or_default();
                disk.in_flight.clear();
                disk.is_held = false;
                disk.leases.clear();
                disk.disturbed(at);
            }
            Observed::Crash { node, disk: image, .. } => {
                let is_there = |group, number| {
                    image.length(FileId::Archive { group, number }).is_some_and(|bytes| bytes > 0)
                };
                let chunks = &mut self.disks.entry(*node).or_default().chunks;
                chunks.retain(|(group, number), _| is_there(*group, *number));
            }
            Observed::DiskSubmitted { node, op } => self.disks.entry(*node).or_default().submitted(at, op),
            Observed::DiskCompleted { node, done } => {
                self.disks.entry(*node).or_default().completed(at, done)
            }
            Observed::Input { node, input: NodeInput::Query { query, .. }, .. } => {
                if let Some(request) = freeze_request(query) {
                    self.disks.entry(*node).or_default().asked(at, query.group, &request);
                }
            }
            Observed::Applied { group, entry } if entry.header().changes_run() => {
                self.groups_with_runs.insert(*group);
            }
            Observed::Step { node, status, .. } => self.step(at, *node, status, found),
            _ => {}
        }
    }

    fn observe_archive_hold(&mut self, node: NodeId, is_held: bool) {
        let disk = self.disks.entry(node).or_default();
        disk.is_held = is_held;
        if is_held {
            disk.samples.clear();
        }
    }

    fn observe_references(&mut self, group: GroupId, op: Op, needed: Op) {
        let before = self.needed.range((group, Op::GENESIS)..=(group, op)).next_back();
        if before.is_none_or(|(_, before)| *before != needed) {
            self.needed.insert((group, op), needed);
        }
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.disks.entry(node).or_default().samples.retain(|sample| sample.group != group);
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["SpaceReturned"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("SpaceReturned", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
