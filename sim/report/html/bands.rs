//! What lasts: who led and followed in which view, when processes were away, what disks had not made durable, which
//! operations of clients were open.

use std::collections::BTreeMap;

use chronon_core::engine::{DiskOp, DiskOpId};
use chronon_core::node::{GroupStatus, Phase, Role};

/// What a node, a replica or a client is for a while.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Band {
    pub(super) lane: u32,
    /// Zero when it holds for all groups.
    pub(super) group: u32,
    pub(super) what: What,
    /// Of a replica.
    pub(super) view: u64,
    pub(super) from: u64,
    pub(super) until: u64,
}

/// What it is. The words are for the page.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum What {
    Down,
    Recovering,
    Halted,
    Primary,
    Backup,
    Learner,
    Outside,
    ViewChange,
    /// Something was written that a crash may take.
    Volatile,
    /// A crash took what had been written.
    Taken,
    /// A client waits for an answer.
    Waiting,
    /// It gave up.
    Abandoned,
}

impl What {
    /// Every one, in order, and its word.
    pub(super) const WORDS: [&'static str; 12] = [
        "down",
        "recovering",
        "halted",
        "primary",
        "backup",
        "learner",
        "outside",
        "view-change",
        "volatile",
        "taken",
        "waiting",
        "abandoned",
    ];

    pub(super) fn of(role: Role) -> Self {
        match role {
            Role::Primary => Self::Primary,
            Role::Backup => Self::Backup,
            Role::Learner => Self::Learner,
            Role::Outside => Self::Outside,
            Role::ViewChange => Self::ViewChange,
        }
    }
}

/// The bands of a run.
#[derive(Debug, Default)]
pub(super) struct Bands {
    pub(super) over: Vec<Band>,
    /// By lane and group: what a process is as a whole stands under group zero.
    open: BTreeMap<(u32, u32), Band>,
    disks: BTreeMap<u32, Written>,
    /// Open operations, by their numbers.
    operations: BTreeMap<u64, Band>,
}

/// What a disk has been given that no barrier has covered yet.
#[derive(Debug, Default)]
struct Written {
    /// When the first was given, and the barrier that follows; none follows the last ones yet.
    since: Vec<(u64, Option<DiskOpId>)>,
    /// When the disk last had nothing to lose.
    from: u64,
}

impl Bands {
    /// A process begins to read its disk.
    pub(super) fn start(&mut self, at: u64, lane: u32) {
        self.become_one(at, (lane, 0), What::Recovering, 0);
    }

    /// A process dies.
    pub(super) fn crash(&mut self, at: u64, lane: u32) {
        let groups: Vec<u32> =
            self.open.range((lane, 0)..=(lane, u32::MAX)).map(|((_, group), _)| *group).collect();
        groups.into_iter().for_each(|group| self.end(at, (lane, group)));
        self.become_one(at, (lane, 0), What::Down, 0);
        self.end_written(at, lane, What::Taken);
    }

    /// A process took a step, and some replicas of it are not what they were.
    pub(super) fn stepped(&mut self, at: u64, lane: u32, phase: Phase, changed: &[GroupStatus]) {
        match phase {
            Phase::Recovering => {}
            Phase::Running => self.end(at, (lane, 0)),
            Phase::Halted => self.become_one(at, (lane, 0), What::Halted, 0),
        }
        for status in changed {
            self.become_one(at, (lane, status.group.get()), What::of(status.role), status.view.get());
        }
    }

    /// A disk takes an operation.
    pub(super) fn submitted(&mut self, at: u64, lane: u32, op: &DiskOp) {
        let written = self.disks.entry(lane).or_default();
        match op {
            DiskOp::Write { .. } => {
                if written.since.is_empty() {
                    written.from = at;
                }
                if written.since.last().is_none_or(|(_, barrier)| barrier.is_some()) {
                    written.since.push((at, None));
                }
            }
            DiskOp::Barrier { id } => {
                if let Some((_, barrier @ None)) = written.since.last_mut() {
                    *barrier = Some(*id);
                }
            }
            DiskOp::Allocate { .. } | DiskOp::Put { .. } | DiskOp::Read { .. } => {}
        }
    }

    /// A disk completed an operation.
    pub(super) fn completed(&mut self, at: u64, lane: u32, id: DiskOpId) {
        let Some(written) = self.disks.get_mut(&lane) else { return };
        let Some(place) = written.since.iter().position(|(_, barrier)| *barrier == Some(id)) else { return };
        written.since.drain(..=place);
        if written.since.is_empty() {
            self.over.push(Band { from: written.from, ..Band::of_disk(lane, What::Volatile, at) });
        }
    }

    /// A client asks.
    pub(super) fn asks(&mut self, at: u64, (lane, group): (u32, u32), operation: u64) {
        let band = Band { lane, group, what: What::Waiting, view: 0, from: at, until: at };
        self.operations.insert(operation, band);
    }

    /// It was answered, or gave up.
    pub(super) fn settles(&mut self, at: u64, operation: u64, what: What) {
        if let Some(band) = self.operations.remove(&operation) {
            self.over.push(Band { what, until: at, ..band });
        }
    }

    /// The run ends: everything is over.
    pub(super) fn finish(&mut self, at: u64) {
        let open = std::mem::take(&mut self.open).into_values();
        let operations = std::mem::take(&mut self.operations).into_values();
        self.over.extend(open.chain(operations).map(|band| Band { until: at, ..band }));
        let lanes: Vec<u32> = self.disks.keys().copied().collect();
        lanes.into_iter().for_each(|lane| self.end_written(at, lane, What::Volatile));
        self.over.sort_by_key(|band| (band.lane, band.from, band.until));
    }

    fn become_one(&mut self, at: u64, place: (u32, u32), what: What, view: u64) {
        if self.open.get(&place).is_some_and(|band| (band.what, band.view) == (what, view)) {
            return;
        }
        self.end(at, place);
        let (lane, group) = place;
        self.open.insert(place, Band { lane, group, what, view, from: at, until: at });
    }

    fn end(&mut self, at: u64, place: (u32, u32)) {
        self.over.extend(self.open.remove(&place).map(|band| Band { until: at, ..band }));
    }

    fn end_written(&mut self, at: u64, lane: u32, what: What) {
        let Some(written) = self.disks.remove(&lane).filter(|written| !written.since.is_empty()) else {
            return;
        };
        self.over.push(Band { from: written.from, ..Band::of_disk(lane, what, at) });
    }
}

impl Band {
    fn of_disk(lane: u32, what: What, until: u64) -> Self {
        Self { lane, group: 0, what, view: 0, from: until, until }
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::{DiskOp, DiskOpId, FileId};

    use super::{Bands, Phase, What};

    const LANE: u32 = 2;

    fn write(id: u64) -> DiskOp {
        DiskOp::Write { id: DiskOpId(id), file: FileId::Manifest, offset: 0, data: Vec::new().into() }
    }

    fn barrier(id: u64) -> DiskOp {
        DiskOp::Barrier { id: DiskOpId(id) }
    }

    #[test]
    fn a_disk_has_something_to_lose_until_a_barrier_covers_all_of_it() {
        let mut bands = Bands::default();
        for (at, op) in [(10, write(1)), (11, barrier(2)), (12, write(3)), (13, barrier(4))] {
            bands.submitted(at, LANE, &op);
        }
        bands.completed(20, LANE, DiskOpId(2));
        assert_eq!(bands.over, []);
        bands.completed(30, LANE, DiskOpId(4));
        bands.submitted(40, LANE, &write(5));
        bands.crash(50, LANE);
        let spans: Vec<_> = bands.over.iter().map(|band| (band.what, band.from, band.until)).collect();
        assert_eq!(spans, [(What::Volatile, 10, 30), (What::Taken, 40, 50)]);
    }

    #[test]
    fn a_process_is_down_from_its_death_to_its_start_and_reads_its_disk_until_it_runs() {
        let mut bands = Bands::default();
        bands.crash(5, LANE);
        bands.start(9, LANE);
        bands.stepped(11, LANE, Phase::Running, &[]);
        bands.finish(20);
        let spans: Vec<_> = bands.over.iter().map(|band| (band.what, band.from, band.until)).collect();
        assert_eq!(spans, [(What::Down, 5, 9), (What::Recovering, 9, 11)]);
    }
}
