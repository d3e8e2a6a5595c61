//! The time intervals that the HTML report draws as bands: replica roles, downtime, unsynced writes
//! and pending client operations.

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::engine::{DiskOp, DiskOpId};
use chronon_core::node::{GroupStatus, Phase, Role};

/// An interval during which a node, replica or client is in one state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Band {
    pub(super) lane: u32,
    /// Zero if the band applies to all groups.
    pub(super) group: u32,
    pub(super) what: BandKind,
    /// The view, for a replica's band.
    pub(super) view: u64,
    pub(super) from: u64,
    pub(super) until: u64,
}

/// The state that a band shows.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum BandKind {
    Down,
    Recovering,
    Halted,
    Primary,
    Backup,
    Learner,
    Outside,
    ViewChange,
    /// The disk has writes that a crash could lose.
    Volatile,
    /// Like `Volatile`, but a crash ended the interval.
    Taken,
    /// A client waits for a reply.
    Waiting,
    /// A client waited and then abandoned the operation.
    Abandoned,
}

impl BandKind {
    /// The names that the page's scripts use, in the order of the variants.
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
    /// Unfinished bands by lane and group. Group zero holds the state of the whole process.
    open: SortedMap<(u32, u32), Band>,
    disks: SortedMap<u32, Written>,
    /// Pending client operations, by number.
    operations: SortedMap<u64, Band>,
}

/// The writes of one disk that no completed barrier covers.
#[derive(Debug, Default)]
struct Written {
    /// For each batch of writes: its start time, and the barrier that follows it, if submitted yet.
    since: Vec<(u64, Option<DiskOpId>)>,
    /// The last time at which the disk had no unsynced writes.
    from: u64,
}

impl Bands {
    /// Records a boot, which starts recovery.
    pub(super) fn start(&mut self, at: u64, lane: u32) {
        self.enter_state(at, (lane, 0), BandKind::Recovering, 0);
    }

    /// Records a crash.
    pub(super) fn crash(&mut self, at: u64, lane: u32) {
        self.stop(at, lane);
        self.end_written(at, lane, BandKind::Taken);
    }

    /// Records the end of a process, whose unsynced writes stay in the cache.
    pub(super) fn stop(&mut self, at: u64, lane: u32) {
        let groups: Vec<u32> =
            self.open.range((lane, 0)..=(lane, u32::MAX)).map(|((_, group), _)| *group).collect();
        groups.into_iter().for_each(|group| self.end(at, (lane, group)));
        self.enter_state(at, (lane, 0), BandKind::Down, 0);
    }

    /// Records a step, with the replicas whose status changed.
    pub(super) fn stepped(&mut self, at: u64, lane: u32, phase: Phase, changed: &[GroupStatus]) {
        match phase {
            Phase::Recovering => {}
            Phase::Running => self.end(at, (lane, 0)),
            Phase::Halted => self.enter_state(at, (lane, 0), BandKind::Halted, 0),
        }
        for status in changed {
            self.enter_state(at, (lane, status.group.get()), BandKind::of(status.role), status.view.get());
        }
    }

    /// Records the submission of a disk operation.
    pub(super) fn submitted(&mut self, at: u64, lane: u32, op: &DiskOp) {
        match op {
            DiskOp::Write { .. } => self.wrote(at, lane),
            DiskOp::Barrier { id } => self.barrier(lane, *id),
            DiskOp::Allocate { .. } | DiskOp::Put { .. } | DiskOp::Read { .. } => {}
        }
    }

    /// Records the submission of a write.
    pub(super) fn wrote(&mut self, at: u64, lane: u32) {
        let written = self.disks.entry(lane).or_default();
        if written.since.is_empty() {
            written.from = at;
        }
        if written.since.last().is_none_or(|(_, barrier)| barrier.is_some()) {
            written.since.push((at, None));
        }
    }

    /// Records the submission of a barrier.
    pub(super) fn barrier(&mut self, lane: u32, id: DiskOpId) {
        if let Some((_, barrier @ None)) = self.disks.entry(lane).or_default().since.last_mut() {
            *barrier = Some(id);
        }
    }

    /// Records the completion of a disk operation.
    pub(super) fn completed(&mut self, at: u64, lane: u32, id: DiskOpId) {
        let Some(written) = self.disks.get_mut(&lane) else { return };
        let Some(place) = written.since.iter().position(|(_, barrier)| *barrier == Some(id)) else { return };
        written.since.drain(..=place);
        if written.since.is_empty() {
            self.over.push(Band { from: written.from, ..Band::of_disk(lane, BandKind::Volatile, at) });
        }
    }

    /// Records the start of a client operation.
    pub(super) fn asks(&mut self, at: u64, (lane, group): (u32, u32), operation: u64) {
        let band = Band { lane, group, what: BandKind::Waiting, view: 0, from: at, until: at };
        self.operations.insert(operation, band);
    }

    /// Records that a client operation was answered or abandoned.
    pub(super) fn settles(&mut self, at: u64, operation: u64, what: BandKind) {
        if let Some(band) = self.operations.remove(&operation) {
            self.over.push(Band { what, until: at, ..band });
        }
    }

    /// Closes all bands at the end of the run.
    pub(super) fn finish(&mut self, at: u64) {
        let open = std::mem::take(&mut self.open).into_values();
        let operations = std::mem::take(&mut self.operations).into_values();
        self.over.extend(open.chain(operations).map(|band| Band { until: at, ..band }));
        let lanes: Vec<u32> = self.disks.keys().copied().collect();
        lanes.into_iter().for_each(|lane| self.end_written(at, lane, BandKind::Volatile));
        self.over.order_by_key(|band| (band.lane, band.from, band.until));
    }

    pub(super) fn enter_state(&mut self, at: u64, place: (u32, u32), what: BandKind, view: u64) {
        if self.open.get(&place).is_some_and(|band| (band.what, band.view) == (what, view)) {
            return;
        }
        self.end(at, place);
        let (lane, group) = place;
        self.open.insert(place, Band { lane, group, what, view, from: at, until: at });
    }

    pub(super) fn end(&mut self, at: u64, place: (u32, u32)) {
        self.over.extend(self.open.remove(&place).map(|band| Band { until: at, ..band }));
    }

    fn end_written(&mut self, at: u64, lane: u32, what: BandKind) {
        let Some(written) = self.disks.remove(&lane).filter(|written| !written.since.is_empty()) else {
            return;
        };
        self.over.push(Band { from: written.from, ..Band::of_disk(lane, what, at) });
    }
}

impl Band {
    fn of_disk(lane: u32, what: BandKind, until: u64) -> Self {
        Self { lane, group: 0, what, view: 0, from: until, until }
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::engine::{DiskOp, DiskOpId, FileId};

    use super::{BandKind, Bands, Phase};

    const LANE: u32 = 2;

    fn write(id: u64) -> DiskOp {
        DiskOp::Write { id: DiskOpId(id), file: FileId::Manifest, offset: 0, data: Vec::new().into() }
    }

    fn barrier(id: u64) -> DiskOp {
        DiskOp::Barrier { id: DiskOpId(id) }
    }

    #[test]
    fn a_disk_is_dirty_until_a_barrier_covers_all_writes() {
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
        assert_eq!(spans, [(BandKind::Volatile, 10, 30), (BandKind::Taken, 40, 50)]);
    }

    #[test]
    fn a_process_is_down_until_it_boots_and_recovering_until_it_runs() {
        let mut bands = Bands::default();
        bands.crash(5, LANE);
        bands.start(9, LANE);
        bands.stepped(11, LANE, Phase::Running, &[]);
        bands.finish(20);
        let spans: Vec<_> = bands.over.iter().map(|band| (band.what, band.from, band.until)).collect();
        assert_eq!(spans, [(BandKind::Down, 5, 9), (BandKind::Recovering, 9, 11)]);
    }
}
