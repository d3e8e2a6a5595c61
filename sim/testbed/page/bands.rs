//! The time intervals that the HTML report draws as bands: replica roles, downtime, unsynced writes
//! and pending client operations.

use std::collections::BTreeMap;

/// An interval during which a node, replica or client is in one state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Band {
    pub lane: u32,
    /// Zero if the band applies to all groups.
    pub group: u32,
    pub what: BandKind,
    /// The view, for a replica's band.
    pub view: u64,
    pub from: u64,
    pub until: u64,
}

/// The state that a band shows.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum BandKind {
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
    pub const WORDS: [&'static str; 12] = [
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
}

/// The bands of a run.
#[derive(Debug, Default)]
pub struct Bands {
    pub over: Vec<Band>,
    /// Unfinished bands by lane and group. Group zero holds the state of the whole process.
    open: BTreeMap<(u32, u32), Band>,
    disks: BTreeMap<u32, Written>,
    /// Pending client operations, by number.
    operations: BTreeMap<u64, Band>,
}

/// The writes of one disk that no completed barrier covers.
#[derive(Debug, Default)]
struct Written {
    /// For each batch of writes: its start time, and the barrier that follows it, if submitted yet.
    since: Vec<(u64, Option<u64>)>,
    /// The last time at which the disk had no unsynced writes.
    from: u64,
}

impl Bands {
    /// Records a boot, which starts recovery.
    pub fn start(&mut self, at: u64, lane: u32) {
        self.enter_state(at, (lane, 0), BandKind::Recovering, 0);
    }

    /// Records a crash.
    pub fn crash(&mut self, at: u64, lane: u32) {
        self.stop(at, lane);
        self.end_written(at, lane, BandKind::Taken);
    }

    /// Records the end of a process, whose unsynced writes stay in the cache.
    pub fn stop(&mut self, at: u64, lane: u32) {
        let groups: Vec<u32> =
            self.open.range((lane, 0)..=(lane, u32::MAX)).map(|((_, group), _)| *group).collect();
        groups.into_iter().for_each(|group| self.end(at, (lane, group)));
        self.enter_state(at, (lane, 0), BandKind::Down, 0);
    }

    /// Records the submission of a write.
    pub fn wrote(&mut self, at: u64, lane: u32) {
        let written = self.disks.entry(lane).or_default();
        if written.since.is_empty() {
            written.from = at;
        }
        if written.since.last().is_none_or(|(_, barrier)| barrier.is_some()) {
            written.since.push((at, None));
        }
    }

    /// Records the submission of a barrier.
    pub fn barrier(&mut self, lane: u32, id: u64) {
        if let Some((_, barrier @ None)) = self.disks.entry(lane).or_default().since.last_mut() {
            *barrier = Some(id);
        }
    }

    /// Records the completion of a disk operation.
    pub fn completed(&mut self, at: u64, lane: u32, id: u64) {
        let Some(written) = self.disks.get_mut(&lane) else { return };
        let Some(place) = written.since.iter().position(|(_, barrier)| *barrier == Some(id)) else { return };
        written.since.drain(..=place);
        if written.since.is_empty() {
            self.over.push(Band { from: written.from, ..Band::of_disk(lane, BandKind::Volatile, at) });
        }
    }

    /// Records the start of a client operation.
    pub fn asks(&mut self, at: u64, (lane, group): (u32, u32), operation: u64) {
        let band = Band { lane, group, what: BandKind::Waiting, view: 0, from: at, until: at };
        self.operations.insert(operation, band);
    }

    /// Records that a client operation was answered or abandoned.
    pub fn settles(&mut self, at: u64, operation: u64, what: BandKind) {
        if let Some(band) = self.operations.remove(&operation) {
            self.over.push(Band { what, until: at, ..band });
        }
    }

    /// Closes all bands at the end of the run.
    pub fn finish(&mut self, at: u64) {
        let open = std::mem::take(&mut self.open).into_values();
        let operations = std::mem::take(&mut self.operations).into_values();
        self.over.extend(open.chain(operations).map(|band| Band { until: at, ..band }));
        let lanes: Vec<u32> = self.disks.keys().copied().collect();
        lanes.into_iter().for_each(|lane| self.end_written(at, lane, BandKind::Volatile));
        self.over.sort_by_key(|band| (band.lane, band.from, band.until));
    }

    pub fn enter_state(&mut self, at: u64, place: (u32, u32), what: BandKind, view: u64) {
        if self.open.get(&place).is_some_and(|band| (band.what, band.view) == (what, view)) {
            return;
        }
        self.end(at, place);
        let (lane, group) = place;
        self.open.insert(place, Band { lane, group, what, view, from: at, until: at });
    }

    pub fn end(&mut self, at: u64, place: (u32, u32)) {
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

    use super::{BandKind, Bands};

    const LANE: u32 = 2;

    #[test]
    fn a_disk_is_dirty_until_a_barrier_covers_all_writes() {
        let mut bands = Bands::default();
        bands.wrote(10, LANE);
        bands.barrier(LANE, 2);
        bands.wrote(12, LANE);
        bands.barrier(LANE, 4);
        bands.completed(20, LANE, 2);
        assert_eq!(bands.over, []);
        bands.completed(30, LANE, 4);
        bands.wrote(40, LANE);
        bands.crash(50, LANE);
        let spans: Vec<_> = bands.over.iter().map(|band| (band.what, band.from, band.until)).collect();
        assert_eq!(spans, [(BandKind::Volatile, 10, 30), (BandKind::Taken, 40, 50)]);
    }

    #[test]
    fn a_process_is_down_until_it_boots_and_recovering_until_it_runs() {
        let mut bands = Bands::default();
        bands.crash(5, LANE);
        bands.start(9, LANE);
        bands.end(11, (LANE, 0));
        bands.finish(20);
        let spans: Vec<_> = bands.over.iter().map(|band| (band.what, band.from, band.until)).collect();
        assert_eq!(spans, [(BandKind::Down, 5, 9), (BandKind::Recovering, 9, 11)]);
    }
}
