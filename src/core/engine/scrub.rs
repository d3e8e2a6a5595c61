//! The background scrub: re-reads all stored data at a limited rate, to find corruption while
//! intact copies still exist.
//!
//! A pass reads the current manifest, the current snapshots, the archives (newest chunk first,
//! following the links) and the journal (oldest segment first). Data that fails verification is
//! read again before it is reported, because a read may return bad data.
//!
//! The scrub only detects. The owner of the data repairs it: from memory, or from a peer for an
//! archive chunk.
//!
//! | Corrupt | Repair |
//! |---|---|
//! | Journal records | The replica rewrites them from memory. |
//! | A snapshot | The group takes a new one. |
//! | A copy of the manifest | The engine writes a new version. |
//! | An archive chunk | The node fetches it. If all copies are damaged, it joins their intact entries. |
//! | The index of a chunk | The node builds it again from the chunk. |

use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::sorted::Order as _;
use crate::engine::archive::{ArchiveMeta, ChunkHead, ChunkName, archive_file, meta_of, open};
use crate::engine::disk::{DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::engine::journal::findings::RecordName;
use crate::engine::journal::flush::{NoHead, read_head};
use crate::engine::journal::retention::{FlushPlace, SegmentContents};
use crate::engine::journal::writer::Journal;
use crate::engine::manifest::store::ManifestStore;
use crate::engine::manifest::{COPY_BYTES, JournalPlace, Manifest, PLACES};
use crate::engine::snapshot::file::SnapshotMeta;
use crate::types::{GroupId, Mark, Monotonic, Nanos, Ordinal, u64_of, usize_of};

/// The scrub's position and read budget.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Scrub {
    every: Nanos,
    bytes_per_second: u64,
    /// The read budget, in bytes.
    allowance: u64,
    /// Bytes read beyond the budget, which are repaid first.
    owed: u64,
    allowed_at: Option<Monotonic>,
    next: Place,
    reading: Option<Reading>,
    /// Flushes with a corrupt head, by their segment's start and their index in it.
    headless: Vec<(JournalPlace, usize)>,
    /// The position up to which flushes are read one at a time, to isolate an unreadable block.
    alone_to: Option<Place>,
    /// The next chunks to read in the current archive, newest first.
    chunks: Vec<ChunkName>,
    /// The start time of this pass.
    began: Option<Monotonic>,
    is_over: bool,
}

/// The live data that the scrub may read.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct Live<'a> {
    manifest: &'a Manifest,
    /// True while the next manifest is overwriting this one.
    is_superseded: bool,
    journal: &'a Journal,
}

/// A corrupt item that the scrub found.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::engine) enum Corruption {
    /// A copy of the current manifest.
    Manifest,
    /// A group's current snapshot.
    Snapshot(GroupId),
    /// A chunk of the archive of a group.
    Chunk(GroupId, ChunkName),
    /// The flush at offset `from` in the segment of this generation, and its lost records.
    Flush { generation: u64, from: u64, lost: Vec<RecordName> },
    /// A flush whose records cannot be identified, and their ordinal range (exclusive start,
    /// inclusive end).
    Unidentified { generation: u64, from: u64, ordinals: (Ordinal, Ordinal) },
}

/// A position within a pass.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Place {
    target: Target,
    at: u64,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Target {
    Manifest,
    Snapshot(GroupId),
    Archive(GroupId),
    /// A segment, by its start.
    Segment(JournalPlace),
}

const START: Place = Place { target: Target::Manifest, at: 0 };

/// A range that is read and verified as a unit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Unit {
    place: Place,
    file: FileId,
    offset: u64,
    bytes: u64,
    /// The expected content.
    version: Version,
    /// The position of the next unit.
    next: Place,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Version {
    Manifest(u64),
    /// A snapshot and a chunk index.
    Snapshot(SnapshotMeta, u32),
    Chunk(ChunkName),
    /// A half-open range of flush indexes in a segment.
    Segment(usize, usize),
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    id: DiskOpId,
    what: ReadKind,
}

#[derive(Clone, Copy, Debug)]
enum ReadKind {
    /// The first verification of a unit.
    Verify(Unit),
    /// The second verification, after the first failed.
    VerifyAgain(Unit),
    /// Reading the flush after `index` to identify that flush's records. `again` marks a retry.
    Names { start: JournalPlace, index: usize, again: bool },
}

/// Size of a journal read, unless a single flush is larger.
const UNIT_BYTES: u64 = 256 << 10;

impl Scrub {
    /// Creates a scrub that starts a pass at the interval `every` and reads at most
    /// `bytes_per_second`.
    pub(in crate::engine) fn new(every: Nanos, bytes_per_second: u64) -> Self {
        Self {
            every,
            bytes_per_second,
            allowance: 0,
            owed: 0,
            allowed_at: None,
            next: START,
            reading: None,
            headless: Vec::new(),
            alone_to: None,
            chunks: Vec::new(),
            began: None,
            is_over: false,
        }
    }

    /// Leaves the archive of a dropped group.
    pub(in crate::engine) fn forget(&mut self, group: GroupId) {
        if self.next.target == Target::Archive(group) {
            self.chunks.clear();
        }
    }

    /// Refills the budget and continues reading. Call it periodically.
    pub(in crate::engine) fn advance(
        &mut self,
        now: Monotonic,
        live: Live<'_>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let elapsed = now.since(self.allowed_at.replace(now).unwrap_or(now)).as_nanos();
        let earned = u128::from(elapsed) * u128::from(self.bytes_per_second) / 1_000_000_000;
        let most = self.bytes_per_second.max(UNIT_BYTES);
        let earned = u64::try_from(earned).unwrap_or(most);
        let paid = earned.min(self.owed);
        self.owed -= paid;
        self.allowance = self.allowance.saturating_add(earned - paid).min(most);
        let began = *self.began.get_or_insert(now);
        if self.is_over && now.since(began) >= self.every {
            self.began = Some(now);
            self.is_over = false;
        }
        self.read_next(live, ids, out);
    }

    /// Handles a completion. Returns `None` if it is not the scrub's, otherwise the corruption
    /// found.
    pub(in crate::engine) fn on_done(
        &mut self,
        done: &DiskDone,
        live: Live<'_>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Option<Vec<Corruption>> {
        let Reading { what, .. } = self.reading.take_if(|reading| reading.id == done.id)?;
        let bytes = match &done.outcome {
            DiskOutcome::Read(bytes) => bytes.0.clone(),
            DiskOutcome::Done | DiskOutcome::Missing | DiskOutcome::Full | DiskOutcome::Failed => {
                Bytes::new()
            }
        };
        let corrupt = match what {
            ReadKind::Names { start, index, again } => match live.names(start, index, &bytes) {
                Err(NoHead) if !again => {
                    self.name(start, index, true, live, ids, out);
                    Vec::new()
                }
                Err(NoHead) => live.unidentified(start, index).into_iter().collect(),
                Ok(corrupt) => corrupt.into_iter().collect(),
            },
            ReadKind::Verify(unit) | ReadKind::VerifyAgain(unit) if !live.still_has(&unit) => {
                // If a chunk was dropped, all older chunks of its archive were too.
                self.chunks.clear();
                let is_chunk = matches!(unit.version, Version::Chunk(_));
                self.next = if is_chunk { unit.next } else { Place { at: 0, ..unit.place } };
                Vec::new()
            }
            ReadKind::Verify(unit) => {
                let corrupt = self.verify(&unit, &bytes, live);
                if !corrupt.is_empty() || !self.headless.is_empty() {
                    self.headless.clear();
                    self.ask(&unit, ReadKind::VerifyAgain(unit), ids, out);
                    return Some(Vec::new());
                }
                self.next = unit.next;
                self.note_chunk(&unit, &bytes, corrupt.is_empty());
                corrupt
            }
            ReadKind::VerifyAgain(unit) => {
                if bytes.is_empty() && unit.is_several() {
                    self.alone_to = Some(unit.next);
                    Vec::new()
                } else {
                    let corrupt = self.verify(&unit, &bytes, live);
                    self.next = unit.next;
                    self.note_chunk(&unit, &bytes, corrupt.is_empty());
                    corrupt
                }
            }
        };
        if !corrupt.is_empty() {
            out.marks.hit(Mark::ScrubFound);
        }
        self.read_next(live, ids, out);
        Some(corrupt)
    }

    fn read_next(&mut self, live: Live<'_>, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        while self.reading.is_none()
            && let Some((start, index)) = self.headless.pop()
        {
            self.name(start, index, false, live, ids, out);
        }
        if self.reading.is_some() || self.is_over {
            return;
        }
        let one_by_one =
            self.alone_to.is_some_and(|to| to.target == self.next.target && self.next.at < to.at);
        let flushes_max = if one_by_one { 1 } else { u64::MAX };
        let Some(unit) = live.unit_from(self.next, flushes_max, self.chunks.first()) else {
            out.marks.hit(Mark::ScrubPassOver);
            self.is_over = true;
            self.next = START;
            return;
        };
        // A flush may be larger than the budget can ever grow.
        if self.allowance >= unit.bytes.min(UNIT_BYTES) {
            self.owed += unit.bytes.saturating_sub(self.allowance);
            self.allowance = self.allowance.saturating_sub(unit.bytes);
            self.next = unit.place;
            self.ask(&unit, ReadKind::Verify(unit), ids, out);
        }
    }

    /// Selects the next chunk from this chunk's links, or from a newer chunk's links if this one is
    /// corrupt.
    fn note_chunk(&mut self, unit: &Unit, bytes: &Bytes, is_intact: bool) {
        let Version::Chunk(name) = unit.version else { return };
        match ChunkHead::read(bytes).filter(|_| is_intact) {
            Some(head) => self.chunks = head.earlier,
            None if unit.place.at == 0 => self.chunks.clear(),
            None => self.chunks.retain(|earlier| earlier.number < name.number),
        }
    }

    /// Reads the flush after `index`, which repeats that flush's directory.
    fn name(
        &mut self,
        start: JournalPlace,
        index: usize,
        again: bool,
        live: Live<'_>,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        if let Some(next) = live.behind(start, index) {
            self.ask(&next, ReadKind::Names { start, index, again }, ids, out);
        }
    }

    fn ask(
        &mut self,
        unit: &Unit,
        what: ReadKind,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let id = ids();
        let bytes = u32::try_from(unit.bytes).unwrap_or(u32::MAX);
        out.push(DiskOp::Read { id, file: unit.file, offset: unit.offset, bytes });
        self.reading = Some(Reading { id, what });
    }

    /// Verifies a unit and returns the corrupt items. `bytes` is empty if the read failed.
    fn verify(&mut self, unit: &Unit, bytes: &Bytes, live: Live<'_>) -> Vec<Corruption> {
        match (unit.version, unit.place.target) {
            (Version::Manifest(_), _) if live.is_superseded => Vec::new(),
            (Version::Manifest(_), _) => {
                let is_intact = live.manifest.to_area().is_ok_and(|area| area.starts_with(bytes));
                if is_intact && !bytes.is_empty() { Vec::new() } else { Vec::from([Corruption::Manifest]) }
            }
            (Version::Snapshot(SnapshotMeta { group, name, .. }, index), _) => {
                let is_intact = name.open(group, index, bytes).is_some();
                if is_intact { Vec::new() } else { Vec::from([Corruption::Snapshot(group)]) }
            }
            (Version::Chunk(name), Target::Archive(group)) => {
                let is_intact = open(group, bytes).is_some_and(|head| head.name == name);
                if is_intact { Vec::new() } else { Vec::from([Corruption::Chunk(group, name)]) }
            }
            (Version::Chunk(_), _) => Vec::new(),
            (Version::Segment(first, behind), _) => {
                let mut corrupt = Vec::new();
                let Some(contents) = live.segment(unit.place.target) else { return corrupt };
                let generation = contents.meta.generation;
                for index in first..behind {
                    let FlushPlace { from, to, .. } = contents.flushes[index];
                    let place = usize_of(from - unit.offset)..usize_of(to - unit.offset);
                    let bytes = if place.end <= bytes.len() { bytes.slice(place) } else { Bytes::new() };
                    match lost_of(contents, index, &bytes) {
                        Ok(lost) => {
                            corrupt.extend(lost.map(|lost| Corruption::Flush { generation, from, lost }))
                        }
                        Err(NoHead) if index + 1 == contents.flushes.len() => {
                            let lost = contents.last_records.clone();
                            corrupt.push(Corruption::Flush { generation, from, lost });
                        }
                        Err(NoHead) => self.headless.push((contents.meta.start(), index)),
                    }
                }
                corrupt
            }
        }
    }
}

impl Unit {
    /// Returns true if the unit spans several flushes.
    fn is_several(&self) -> bool {
        matches!(self.version, Version::Segment(first, behind) if behind > first + 1)
    }
}

impl<'a> Live<'a> {
    /// Borrows the current manifest and the journal.
    pub(in crate::engine) fn of(store: &'a ManifestStore, journal: &'a Journal) -> Self {
        Self { manifest: store.current(), is_superseded: store.is_writing(), journal }
    }

    /// Returns the first unit at or after `place`, or `None` at the end of the pass.
    ///
    /// A journal unit has at most `flushes_max` flushes. An archive starts at its newest chunk and
    /// continues with `chunk`.
    fn unit_from(&self, place: Place, flushes_max: u64, chunk: Option<&ChunkName>) -> Option<Unit> {
        let at = |target: Target| if target == place.target { place.at } else { 0 };
        if place.target == Target::Manifest
            && let Some(unit) = self.copy(place.at)
        {
            return Some(unit);
        }
        let snapshots = self.manifest.body.snapshots.iter();
        let snapshots = snapshots.filter(|meta| Target::Snapshot(meta.group) >= place.target);
        let mut snapshots: Vec<&SnapshotMeta> = snapshots.collect();
        snapshots.order_by_key(|meta| meta.group);
        let piece = |meta: &&SnapshotMeta| piece_of(meta, at(Target::Snapshot(meta.group)));
        let mut archives: Vec<&ArchiveMeta> = self.manifest.body.archives.iter().collect();
        archives.retain(|meta| Target::Archive(meta.group) >= place.target);
        archives.order_by_key(|meta| meta.group);
        let sealed = |meta: &&ArchiveMeta| {
            let at = at(Target::Archive(meta.group));
            let name =
                if at == 0 { Some(&meta.newest) } else { chunk.filter(|name| name.number >= meta.first) };
            Some(chunk_of(meta.group, name?, at))
        };
        let later = |contents: &&SegmentContents| Target::Segment(contents.meta.start()) >= place.target;
        let run = |contents: &SegmentContents| {
            self.flushes(contents, at(Target::Segment(contents.meta.start())), flushes_max)
        };
        let snapshot = snapshots.iter().find_map(piece);
        let chunk = || archives.iter().find_map(sealed);
        snapshot.or_else(chunk).or_else(|| self.journal.segments().filter(later).find_map(run))
    }

    /// Returns true if the unit is still live.
    fn still_has(&self, unit: &Unit) -> bool {
        match (unit.version, unit.place.target) {
            (Version::Manifest(sequence), _) => self.manifest.sequence == sequence,
            (Version::Snapshot(meta, _), _) => self.manifest.body.snapshots.contains(&meta),
            (Version::Chunk(name), Target::Archive(group)) => {
                let meta = meta_of(&self.manifest.body.archives, group);
                meta.is_some_and(|meta| meta.first <= name.number)
            }
            (Version::Chunk(_) | Version::Segment(..), target) => self.segment(target).is_some(),
        }
    }

    fn segment(&self, target: Target) -> Option<&SegmentContents> {
        self.journal.segments().find(|contents| Target::Segment(contents.meta.start()) == target)
    }

    /// Returns the flush after `index` in a segment.
    fn behind(&self, start: JournalPlace, index: usize) -> Option<Unit> {
        let target = Target::Segment(start);
        let contents = self.segment(target)?;
        let FlushPlace { from, to, .. } = *contents.flushes.get(index + 1)?;
        Some(Unit {
            place: Place { target, at: from },
            file: FileId::Segment(contents.meta.slot),
            offset: from,
            bytes: to - from,
            version: Version::Segment(index + 1, index + 2),
            next: Place { target, at: to },
        })
    }

    /// Identifies the records of the flush at `index` from `bytes`, which hold the next flush.
    /// Returns `None` if the segment was freed.
    fn names(&self, start: JournalPlace, index: usize, bytes: &Bytes) -> Result<Option<Corruption>, NoHead> {
        let Some(contents) = self.segment(Target::Segment(start)) else { return Ok(None) };
        let Some(FlushPlace { from, .. }) = contents.flushes.get(index).copied() else { return Ok(None) };
        let Some(next) = self.behind(start, index) else {
            return Ok(self.unidentified(start, index));
        };
        let generation = start.generation;
        let lines = read_head(bytes, generation, next.offset)?.previous_directory(bytes)?;
        let lost = lines.iter().map(RecordName::of_line).collect();
        Ok(Some(Corruption::Flush { generation, from, lost }))
    }

    /// Reports the flush at `index` as corrupt with unidentified records.
    fn unidentified(&self, start: JournalPlace, index: usize) -> Option<Corruption> {
        let contents = self.segment(Target::Segment(start))?;
        let from = contents.flushes.get(index)?.from;
        Some(Corruption::Unidentified {
            generation: start.generation,
            from,
            ordinals: contents.ordinals_of(index),
        })
    }

    /// Returns the unit for one copy of the current manifest.
    fn copy(&self, copy: u64) -> Option<Unit> {
        let target = Target::Manifest;
        let bytes = u64_of(COPY_BYTES);
        (copy < u64_of(PLACES)).then(|| Unit {
            place: Place { target, at: copy },
            file: FileId::Manifest,
            offset: copy * bytes,
            bytes,
            version: Version::Manifest(self.manifest.sequence),
            next: Place { target, at: copy + 1 },
        })
    }

    /// Returns a segment's next flushes from offset `at`. Includes only those with a durable
    /// successor, which can identify their records.
    fn flushes(&self, contents: &SegmentContents, at: u64, most: u64) -> Option<Unit> {
        let target = Target::Segment(contents.meta.start());
        let flushes = &contents.flushes;
        let first = flushes.iter().position(|flush| flush.from >= at && !flush.is_corrupt)?;
        let from = flushes[first].from;
        let mut behind = first;
        while let Some(flush) = flushes.get(behind)
            && !flush.is_corrupt
            && contents.number_of(behind) < self.journal.barrier()
            && u64_of(behind - first) < most
            && (behind == first || flush.to - from <= UNIT_BYTES)
        {
            behind += 1;
        }
        let to = flushes[first..behind].last()?.to;
        Some(Unit {
            place: Place { target, at },
            file: FileId::Segment(contents.meta.slot),
            offset: from,
            bytes: to - from,
            version: Version::Segment(first, behind),
            next: Place { target, at: to },
        })
    }
}

/// Returns the unit for a snapshot chunk, or `None` past the end.
fn piece_of(meta: &SnapshotMeta, at: u64) -> Option<Unit> {
    let target = Target::Snapshot(meta.group);
    let index = u32::try_from(at).ok().filter(|index| *index < meta.name.chunks())?;
    Some(Unit {
        place: Place { target, at },
        file: meta.file(),
        offset: meta.name.offset(index),
        bytes: u64::from(meta.name.length(index)),
        version: Version::Snapshot(*meta, index),
        next: Place { target, at: at + 1 },
    })
}

/// Returns the unit for an archive chunk. `at` counts from the newest chunk.
fn chunk_of(group: GroupId, name: &ChunkName, at: u64) -> Unit {
    let target = Target::Archive(group);
    Unit {
        place: Place { target, at },
        file: archive_file(group, name.number),
        offset: 0,
        bytes: name.bytes,
        version: Version::Chunk(*name),
        next: Place { target, at: at + 1 },
    }
}

/// Returns a flush's lost records, `None` if it is intact, or an error if its head is corrupt.
fn lost_of(
    contents: &SegmentContents,
    index: usize,
    bytes: &Bytes,
) -> Result<Option<Vec<RecordName>>, NoHead> {
    let head = read_head(bytes, contents.meta.generation, contents.flushes[index].from)?;
    if head.number != contents.number_of(index) {
        return Err(NoHead);
    }
    let body = head.body(bytes);
    Ok((!body.is_intact).then(|| RecordName::lost(&body.records)))
}
