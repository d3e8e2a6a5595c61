//! Tests durability by replaying the journal's disk operations with a power failure at every step.
//!
//! The test records the operations that a journal issues to a real disk. At each point of the
//! recording, the disk may keep any subset of the sectors that no fsync barrier covers. Every entry
//! acknowledged by then must be in the resulting image, both for offline inspection and for an
//! engine that starts on it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use chronon_core::engine::{
    BLOCK_BYTES, Damage, DiskDone, DiskOp, DiskOpId, DiskOutcome, EngineConfig, FileId, ReadFile,
    RecoveredEntry, RecoveredLog, inspect,
};
use chronon_core::types::{Archiving, EntryHeader, GroupId, Nanos, Op};
use chronon_lab::lone_engine::{GROUP, LoneEngine, identity};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::disk::sync_disk;
use chronon_server::wake::Wake;
use chronon_sim::random::{Draw, Purpose, Randomness};
use libtest_mimic::Trial;

use crate::common::trials::{granted_backends, on_granted_backends, on_io_uring, trial};
use crate::image::{self, Image, ImageDisk};
use crate::recording::{Event, Log, Recording};

/// A recorded run.
struct Run {
    /// The files before the run.
    files: BTreeMap<FileId, Vec<u8>>,
    events: Vec<Event>,
    /// The appended entries, from op 1.
    entries: Vec<EntryHeader>,
}

/// Records a journal that fills several small segments, frees them and reuses them.
fn record(backend: Backend, config: EngineConfig) -> Run {
    let beside =
        std::env::current_exe().expect("a test has a file").parent().expect("in a folder").to_owned();
    let folder = tempfile::tempdir_in(beside).expect("it can be made");
    let path = folder.path().join("node");
    sync_disk::format(&path, &identity(Some(ARCHIVE))).expect("it is new");
    let manifest = std::fs::read(DataDirectory::place(&path, FileId::Manifest)).expect("it was formatted");
    let (log, entries) = write(backend, config, &path);
    let events = std::mem::take(&mut *log.borrow_mut());
    Run { files: BTreeMap::from([(FileId::Manifest, manifest)]), events, entries }
}

fn config() -> EngineConfig {
    EngineConfig {
        segment_bytes: 64 << 10,
        segment_hurried_within: Nanos::default(),
        flush_bytes_max: 16 << 10,
        flushes_in_flight_max: 2,
        sealed_segments_target: 2,
        idle_mark_after: Nanos::from_millis(1),
        ..EngineConfig::default()
    }
}

fn write(backend: Backend, config: EngineConfig, path: &Path) -> (Log, Vec<EntryHeader>) {
    let log = Log::default();
    let wake = Wake::new().expect("there are files left");
    let directory = DataDirectory::open(path).expect("it was formatted");
    let disk = backend.start(directory, wake.clone()).expect("it starts");
    let disk = Box::new(Recording { disk, log: log.clone() });
    let (mut lone, _) = LoneEngine::open(config, disk, &mut || wake.wait()).expect("it opens");
    let mut draw = Randomness::new(7, 0).draw(Purpose::Workload, 0, &[]);
    let mut entries = Vec::new();
    for flush in 0..FLUSHES {
        // The first flushes are short and sequential, so that every subset of their sectors can be
        // tried. Later ones are longer and overlap.
        let (overlap, most, bytes_max) = if flush < FLUSHES / 2 { (false, 1, 2000) } else { (true, 3, 4000) };
        for _ in 0..1 + draw.below(most) {
            // Some payloads are large enough to be written without a copy.
            let bytes =
                draw.below(bytes_max) as usize + if overlap && flush % 4 == 0 { 2 * BLOCK_BYTES } else { 0 };
            entries.push(lone.append(Bytes::from(vec![draw.below(256) as u8; bytes])).expect("it is open"));
        }
        lone.flush();
        while !(lone.is_durable() || overlap && draw.coin() && lone.is_slot_free()) {
            wake.wait().expect("it can be waited for");
            lone.poll().expect("the disk works");
            log.borrow_mut().push(Event::Acknowledged(lone.durable()));
        }
    }
    (log, entries)
}

/// The state of the disk at one point of the run.
struct DiskState {
    files: Image,
    /// Writes that no barrier covers, in submission order.
    uncovered: Vec<(u64, FileId, usize, Bytes)>,
    allocating: BTreeMap<DiskOpId, (FileId, usize)>,
    putting: BTreeMap<DiskOpId, (FileId, Bytes)>,
    /// The submission number of each barrier in flight.
    barriers: BTreeMap<DiskOpId, u64>,
    /// The submission number of each write in flight.
    writing: BTreeMap<DiskOpId, u64>,
    submitted: u64,
    acknowledged: Op,
}

impl DiskState {
    fn start(files: &BTreeMap<FileId, Vec<u8>>) -> Self {
        Self {
            files: files.iter().map(|(file, bytes)| (*file, Bytes::from(bytes.clone()))).collect(),
            uncovered: Vec::new(),
            allocating: BTreeMap::new(),
            putting: BTreeMap::new(),
            barriers: BTreeMap::new(),
            writing: BTreeMap::new(),
            submitted: 0,
            acknowledged: Op::GENESIS,
        }
    }

    /// Advances past `event`.
    ///
    /// # Errors
    ///
    /// Fails if a barrier completes before a write that was submitted earlier.
    fn advance(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Submitted(op) => {
                self.submitted += 1;
                match op {
                    DiskOp::Write { id, file, offset, data } => {
                        self.writing.insert(*id, self.submitted);
                        self.uncovered.push((self.submitted, *file, *offset as usize, data.joined()));
                    }
                    DiskOp::Barrier { id } => {
                        self.barriers.insert(*id, self.submitted);
                    }
                    DiskOp::Allocate { id, file, bytes } => {
                        self.allocating.insert(*id, (*file, *bytes as usize));
                    }
                    DiskOp::Put { id, file, data } => {
                        self.putting.insert(*id, (*file, data.0.clone()));
                    }
                    DiskOp::Read { .. } => {}
                }
            }
            Event::Completed(DiskDone { id, outcome: DiskOutcome::Done }) => {
                self.writing.remove(id);
                if let Some(before) = self.barriers.remove(id) {
                    if let Some((write, _)) = self.writing.iter().find(|(_, at)| **at < before) {
                        return Err(format!("barrier {} completes before write {}", id.0, write.0));
                    }
                    let covered = self.uncovered.extract_if(.., |(at, ..)| *at < before).collect::<Vec<_>>();
                    for (_, file, offset, data) in covered {
                        image::write(&mut self.files, file, offset, &data);
                    }
                }
                if let Some((file, bytes)) = self.allocating.remove(id) {
                    self.files.insert(file, Bytes::from(vec![0; bytes]));
                }
                self.files.extend(self.putting.remove(id));
            }
            Event::Completed(_) => {}
            Event::Acknowledged(op) => self.acknowledged = self.acknowledged.max(*op),
        }
        Ok(())
    }

    /// Returns the sectors that a power failure may keep or lose, as (write index, sector in the
    /// write).
    fn sectors(&self) -> Vec<(usize, usize)> {
        let of = |(index, (_, _, _, data)): (usize, &(u64, FileId, usize, Bytes))| {
            (0..data.len() / SECTOR_BYTES).map(move |sector| (index, sector))
        };
        self.uncovered.iter().enumerate().flat_map(of).collect()
    }

    /// Returns the disk after a power failure that keeps the sectors selected by `keeps`.
    fn image(&self, keeps: impl Fn(usize) -> bool, draw: &mut Draw) -> Image {
        let mut image: BTreeMap<FileId, Vec<u8>> = BTreeMap::new();
        for (_, (index, sector)) in self.sectors().into_iter().enumerate().filter(|(unit, _)| keeps(*unit)) {
            let (_, file, offset, data) = &self.uncovered[index];
            let bytes = image.entry(*file).or_insert_with(|| self.files[file].to_vec());
            let within = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
            bytes[offset + within.start..offset + within.end].copy_from_slice(&data[within]);
        }
        let mut left = self.files.clone();
        left.extend(image.into_iter().map(|(file, bytes)| (file, Bytes::from(bytes))));
        for (file, bytes) in self.allocating.values() {
            match draw.below(3) {
                0 => drop(left.remove(file)),
                1 => drop(left.insert(*file, Bytes::from(vec![0; *bytes]))),
                _ => {}
            }
        }
        left.extend(self.putting.values().filter(|_| draw.coin()).cloned());
        left
    }
}

/// Starts an engine on the image, and checks both the log that it recovers and the files that it
/// leaves. Recovery trusts checksums, re-reads doubtful blocks and records where the journal ended.
fn check_recovery(image: Image, acknowledged: Op, entries: &[EntryHeader]) -> Result<(), String> {
    let files = Rc::new(RefCell::new(image));
    let (_, opened) = LoneEngine::open(config(), Box::new(ImageDisk::new(&files)), &mut || Ok(()))
        .map_err(|error| format!("a start fails: {error}"))?;
    if let Some(op) = opened.lost.get(&GROUP) {
        return Err(format!("a start finds the snapshot of op {op}, which is not whole"));
    }
    let found = opened.logs.get(&GROUP).and_then(|log| log.entries.keys().next_back().copied());
    // A node may acknowledge any entry that it recovered.
    let acknowledged = acknowledged.max(found.unwrap_or_default());
    let covered = check_image(&files.borrow(), acknowledged, entries)
        .map_err(|what| format!("after a start: {what}"))?;
    check_log(&opened.logs, covered, acknowledged, entries).map_err(|what| format!("in a start: {what}"))
}

/// Inspects the image. Returns the last op that both the snapshot and the archive cover.
fn check_image(image: &Image, acknowledged: Op, entries: &[EntryHeader]) -> Result<Op, String> {
    let read = |file| image.get(&file).map(|bytes| ReadFile { bytes: bytes.clone(), unreadable: Vec::new() });
    let inspection = inspect(read)?;
    if let Some(corrupt) = inspection.findings.iter().find(|finding| finding.damage != Damage::Torn) {
        return Err(format!("flush {} is called rotten: {:?}", corrupt.flush, corrupt.damage));
    }
    if let Some(gone) = inspection.snapshots.iter().find(|snapshot| !snapshot.is_whole) {
        return Err(format!("the manifest names snapshot {}, which is not whole", gone.slot));
    }
    if let Some(lost) = inspection.chunks.iter().find(|chunk| chunk.holds.is_none()) {
        return Err(format!("the archive is to have chunk {}, which is not whole", lost.number));
    }
    let runs = inspection.chunks.iter().filter_map(|chunk| chunk.holds);
    let archived = runs.clone().map(|run| run.last).max().unwrap_or_default();
    if runs.map(|run| run.last.get() + 1 - run.first.get()).sum::<u64>() != archived.get() {
        return Err(format!("the archive goes to op {archived}, and has not all up to there"));
    }
    let covered =
        inspection.snapshots.iter().map(|snapshot| snapshot.op).max().unwrap_or_default().min(archived);
    check_log(&inspection.logs?, covered, acknowledged, entries)?;
    Ok(covered)
}

/// Checks that the log has every acknowledged entry, and only entries that were appended.
fn check_log(
    logs: &BTreeMap<GroupId, RecoveredLog>,
    covered: Op,
    acknowledged: Op,
    entries: &[EntryHeader],
) -> Result<(), String> {
    let held = logs.get(&GROUP).map(|log| &log.entries);
    let hash = |op: u64| match held.and_then(|held| held.get(&Op::new(op))) {
        Some((_, RecoveredEntry::Whole(entry))) => Some(entry.hash()),
        Some((_, RecoveredEntry::Faulty(_))) | None => None,
    };
    for entry in entries.iter().filter(|entry| entry.op() > covered && entry.op() <= acknowledged) {
        if hash(entry.op().get()) != Some(entry.hash()) {
            return Err(format!("op {} was acknowledged, and is lost", entry.op()));
        }
    }
    let last = held.and_then(|held| held.keys().next_back()).map_or(0, |op| op.get());
    for op in covered.get() + 1..=last {
        let known = entries.get(op as usize - 1).map(EntryHeader::hash);
        if known.is_none() || hash(op) != known {
            return Err(format!("op {op} is there, and was never appended so"));
        }
    }
    Ok(())
}

/// Counts of the cases that a replay tried.
#[derive(Debug, Default)]
struct Tried {
    moments: u64,
    exhausted: u64,
    images: u64,
    starts: u64,
}

/// Simulates a power failure at every point of the run.
fn replay(run: &Run) -> Result<Tried, String> {
    let mut moment = DiskState::start(&run.files);
    let mut tried = Tried::default();
    for (index, event) in run.events.iter().enumerate() {
        moment.advance(event)?;
        if matches!(event, Event::Submitted(DiskOp::Read { .. } | DiskOp::Barrier { .. })) {
            continue;
        }
        tried.moments += 1;
        let sectors = moment.sectors().len();
        let mut draw = Randomness::new(11, 0).draw(Purpose::DiskCrash, 0, &[index as u64]);
        let exhaustive = sectors <= EXHAUSTIVE_SECTORS_MAX;
        tried.exhausted += u64::from(exhaustive);
        for sample in 0..if exhaustive { 1 << sectors } else { SAMPLES } {
            let share = draw.below(1_000_000);
            let mut keep: Vec<bool> = (0..sectors).map(|_| draw.below(1_000_000) < share).collect();
            match (exhaustive, sample) {
                (true, subset) => keep = (0..sectors).map(|unit| subset >> unit & 1 == 1).collect(),
                (false, 0) => keep.fill(false),
                (false, 1) => keep.fill(true),
                (false, _) => {}
            }
            tried.images += 1;
            let image = moment.image(|unit| keep[unit], &mut draw);
            let checked = if draw.below(STARTED_ONE_IN) == 0 {
                tried.starts += 1;
                check_recovery(image, moment.acknowledged, &run.entries)
            } else {
                check_image(&image, moment.acknowledged, &run.entries).map(drop)
            };
            checked.map_err(|what| {
                format!("after event {index}, sample {sample} of {sectors} sectors: {what}")
            })?;
        }
    }
    Ok(tried)
}

fn assert_durable(backend: Backend) {
    let run = record(backend, config());
    let tried = replay(&run).unwrap_or_else(|what| panic!("{backend}: {what}"));
    eprintln!("{backend}: {tried:?}, {} entries", run.entries.len());
    assert!(
        tried.images > 10_000 && tried.starts > 2_000 && tried.exhausted > 100,
        "too little was tried: {tried:?}"
    );
    let recycled = run.events.iter().filter(|event| {
        let Event::Submitted(DiskOp::Write { file: FileId::Segment(_), offset: 0, data, .. }) = event else {
            return false;
        };
        data.joined().iter().all(|byte| *byte == 0)
    });
    assert!(recycled.count() > 0, "no segment was used again");
    let is_chunk =
        |event: &&Event| matches!(event, Event::Submitted(DiskOp::Put { file: FileId::Archive { .. }, .. }));
    let chunks = run.events.iter().filter(is_chunk).count();
    assert!(chunks > 10, "{chunks} chunks were sealed");
}

pub fn trials() -> Vec<Trial> {
    let mut trials = vec![
        on_io_uring(acknowledged_entries_survive_any_power_failure_on_io_uring),
        trial(acknowledged_entries_survive_any_power_failure_on_threads),
        trial(a_disk_whose_barriers_do_nothing_is_detected),
    ];
    trials.extend(on_granted_backends(acknowledged_entries_survive_any_power_failure_in_large_segment_mode));
    trials
}

fn acknowledged_entries_survive_any_power_failure_on_io_uring() {
    assert_durable(Backend::IoUring);
}

fn acknowledged_entries_survive_any_power_failure_on_threads() {
    assert_durable(Backend::Sync);
}

fn acknowledged_entries_survive_any_power_failure_in_large_segment_mode() {
    let ever = Nanos::from_secs(3600);
    let large_segments = EngineConfig {
        segment_hurried_within: ever,
        segment_calm_after: ever,
        long_flush_bytes: 2000,
        ..config()
    };
    let backend = granted_backends()[0];
    let run = record(backend, large_segments);
    let is_long = |event: &Event| matches!(event, Event::Submitted(DiskOp::Allocate { file: FileId::Segment(_), bytes, .. }) if *bytes > large_segments.segment_bytes);
    assert!(run.events.iter().any(is_long), "no segment was long");
    let tried = replay(&run).unwrap_or_else(|what| panic!("{backend}: {what}"));
    assert!(tried.images > 10_000 && tried.starts > 2_000, "too little was tried: {tried:?}");
}

fn a_disk_whose_barriers_do_nothing_is_detected() {
    let mut run = record(Backend::Sync, config());
    let half = run.events.len() / 2;
    let mut place = 0..;
    run.events.retain(|event| {
        let late = place.next().is_some_and(|place| place > half);
        !(late && matches!(event, Event::Submitted(DiskOp::Barrier { .. })))
    });
    let error = replay(&run).expect_err("acknowledged entries are gone");
    let losses = [
        "was acknowledged, and is lost",
        "which is not whole",
        "is called rotten",
        "rotten behind offset",
        "no two equal copies",
    ];
    assert!(losses.iter().any(|loss| error.contains(loss)), "{error}");
}

/// Small chunks, all of them retained.
const ARCHIVE: Archiving = Archiving { chunk_bytes: 8 << 10, chunks_max: 1000 };
const FLUSHES: u64 = 120;
const SECTOR_BYTES: usize = 512;
/// Points with at most this many unsynced sectors are tried with every subset of them.
const EXHAUSTIVE_SECTORS_MAX: usize = 8;
/// The number of images sampled at any other point.
const SAMPLES: u64 = 24;
/// An engine is started on one in this many images. The others are only inspected, which is faster.
const STARTED_ONE_IN: u64 = 8;
