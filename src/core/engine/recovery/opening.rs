//! The engine's startup sequence: read the manifest, the snapshots and the journal, then record the
//! result in a new manifest.
//!
//! It begins with a barrier, so that nothing is read which a crash could still lose.
//!
//! Writing resumes in the same file, after the recorded end and under a new generation, so a segment is a range of
//! a file. A fresh file would slow every boot, and a node that keeps crashing on a full disk has no space for one.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use crate::engine::disk::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId, Removal};
use crate::engine::journal::log_writer::LogWriter;
use crate::engine::journal::writer::Journal;
use crate::engine::manifest::store::{ManifestEvent, ManifestStore};
use crate::engine::manifest::{Manifest, ManifestBody, SegmentMeta};
use crate::engine::recovery::log_reader::{LogReader, ReadLog, Verification};
use crate::engine::recovery::manifest_reads::ManifestReads;
use crate::engine::recovery::read_verification::{Next, ReadVerifier};
use crate::engine::recovery::segment_reads::{SegmentReads, Span};
use crate::engine::recovery::snapshot_reads::{FoundSnapshots, SnapshotReads};
use crate::engine::running::Running;
use crate::engine::snapshot::incoming::IncomingSnapshot;
use crate::engine::snapshot::store::SnapshotStore;
use crate::engine::{EngineConfig, EngineError, Opened};
use crate::types::{ClusterId, Mark, NodeId, usize_of};

/// An engine during recovery.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Opening {
    config: EngineConfig,
    /// The random part of this boot's id.
    nonce: u64,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    /// Recovery has not started.
    Idle,
    /// Syncing the previous process's writes, so that recovery reads nothing that a later crash
    /// could lose.
    Barrier {
        id: DiskOpId,
        owner: (ClusterId, NodeId),
    },
    Manifest {
        reads: ManifestReads,
        owner: (ClusterId, NodeId),
    },
    Snapshots {
        reads: SnapshotReads,
        manifest: Manifest,
    },
    Segments(ReadingSegments),
    /// Allocating the file in which the journal resumes.
    AllocatingSegment(AllocatingSegment),
    /// Writing the manifest that records the journal's recovered end and its new segment.
    Recording {
        manifest: ManifestStore,
        read: Read,
    },
    Over,
}

/// Everything that recovery has read, apart from the manifest.
#[derive(Clone, Debug)]
struct Read {
    snapshots: FoundSnapshots,
    log: ReadLog,
    /// The files of empty segments.
    empty: Vec<SegmentMeta>,
    /// True if there was no space for a new segment.
    is_full: bool,
}

#[derive(Clone, Debug)]
struct ReadingSegments {
    manifest: Manifest,
    snapshots: FoundSnapshots,
    reads: SegmentReads,
    journal: ReadingJournal,
}

/// The journal during its first read, or during read verification.
#[derive(Clone, Debug)]
enum ReadingJournal {
    Once(LogReader),
    Again(Box<ReadVerifier>),
}

/// The allocation of a new segment file, needed if no existing file has space.
#[derive(Clone, Debug)]
struct AllocatingSegment {
    id: DiskOpId,
    what: Making,
    /// The manifest for this boot.
    body: ManifestBody,
    manifest: Manifest,
    read: Read,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Making {
    Segment,
    /// Releasing the reserve, because the disk is full.
    Space,
}

impl Opening {
    pub(in crate::engine) fn new(config: EngineConfig) -> Self {
        Self { config, nonce: 0, step: Step::Idle }
    }

    pub(in crate::engine) fn start(
        &mut self,
        cluster: ClusterId,
        node: NodeId,
        nonce: u64,
        mut ids: impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let id = ids();
        out.push(DiskOp::Barrier { id });
        self.nonce = nonce;
        self.step = Step::Barrier { id, owner: (cluster, node) };
    }

    /// Handles a completion. Returns the running engine once recovery has finished.
    pub(in crate::engine) fn on_done(
        &mut self,
        done: DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<(Opened, Running)>, EngineError> {
        match core::mem::replace(&mut self.step, Step::Over) {
            Step::Barrier { id, owner } if id == done.id => {
                expect_done(&done, "barrier before reading")?;
                self.step = Step::Manifest { reads: ManifestReads::ask(ids, out), owner };
            }
            Step::Manifest { mut reads, owner } => {
                if !reads.take(done) {
                    self.step = Step::Manifest { reads, owner };
                    return Ok(None);
                }
                let manifest = reads.open(owner, out.marks).map_err(EngineError::Storage)?;
                let groups = manifest.body.groups_max();
                self.config.validate(groups).map_err(|error| EngineError::Storage(error.to_string()))?;
                let reads = SnapshotReads::new(&manifest.body);
                self.read_snapshots(reads, manifest, ids, out)?;
            }
            Step::Snapshots { mut reads, manifest } => {
                if reads.take(&done, out.marks) {
                    self.read_snapshots(reads, manifest, ids, out)?;
                } else {
                    self.step = Step::Snapshots { reads, manifest };
                }
            }
            Step::Segments(mut reading) => {
                reading.reads.take(done);
                self.read_segments(reading, ids, out)?;
            }
            Step::AllocatingSegment(making) if making.id == done.id => {
                self.on_allocated(making, &done, ids, out)?
            }
            Step::Recording { mut manifest, read } => {
                match manifest.on_done(&done, ids, out).map_err(EngineError::Storage)? {
                    ManifestEvent::Installed => return Ok(Some(self.running(manifest, read, ids, out))),
                    ManifestEvent::Step => {}
                    ManifestEvent::NotMine => expect_done(&done, "writing the manifest")?,
                }
                self.step = Step::Recording { manifest, read };
            }
            other => self.step = other,
        }
        Ok(None)
    }

    /// Reads the next snapshot chunk, or moves on to the segments after the last.
    fn read_snapshots(
        &mut self,
        mut reads: SnapshotReads,
        manifest: Manifest,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let Some(snapshots) = reads.next(ids, out) else {
            self.step = Step::Snapshots { reads, manifest };
            return Ok(());
        };
        let ManifestBody { first_flush, last_flush, ref segments, ref holdings, .. } = manifest.body;
        let reader =
            LogReader::new(manifest.body.groups_max(), first_flush, last_flush, Verification::Checksums)
                .holding(holdings);
        // A frontier leaves the later segments empty.
        let reads =
            SegmentReads::new(segments.iter().map(Span::whole).take_while(|span| span.from < span.to));
        let journal = ReadingJournal::Once(reader);
        self.read_segments(ReadingSegments { manifest, snapshots, reads, journal }, ids, out)
    }

    /// Reads the segments, re-reads the doubtful parts, and then resumes the journal.
    fn read_segments(
        &mut self,
        mut reading: ReadingSegments,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        loop {
            while let Some(read) = reading.reads.next_span(ids, out).map_err(EngineError::Storage)? {
                match &mut reading.journal {
                    ReadingJournal::Once(reader) => {
                        reader.segment(&read.span.meta, read.bytes, &read.unreadable)
                    }
                    ReadingJournal::Again(again) => again.take(read),
                }
            }
            if !reading.reads.is_over() {
                reading.reads.read_ahead(ids, out);
                self.step = Step::Segments(reading);
                return Ok(());
            }
            let mut again = match reading.journal {
                ReadingJournal::Once(reader) => {
                    let groups = reading.manifest.body.groups_max();
                    let flush_bytes = usize_of(self.config.flush_bytes_most(groups));
                    Box::new(ReadVerifier::new(reader, flush_bytes))
                }
                ReadingJournal::Again(again) => again,
            };
            match again.next(out.marks) {
                Next::Read(spans) => {
                    reading.reads = SegmentReads::new(spans.into_iter());
                    reading.journal = ReadingJournal::Again(again);
                }
                Next::Over(log) => {
                    let ReadingSegments { manifest, snapshots, .. } = reading;
                    let log = log.map_err(EngineError::Storage)?;
                    return self.resume_journal(manifest, snapshots, log, ids, out);
                }
            }
        }
    }

    /// Chooses the segment in which the journal resumes: the rest of the last file, or else an
    /// empty file, or else a new one.
    fn resume_journal(
        &mut self,
        manifest: Manifest,
        snapshots: FoundSnapshots,
        log: ReadLog,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        if log.ends.contains(&None) {
            out.marks.hit(Mark::EmptySegmentDropped);
        }
        let (mut body, mut empty) = sealed(&manifest.body, &log, self.nonce);
        let generation = body.next_generation;
        let behind = body.segments.last().and_then(|tail| self.behind(tail, &body, generation));
        let unused = empty.iter().position(|meta| meta.bytes >= self.config.segment_bytes);
        let (meta, is_there) = match (behind, unused) {
            (Some(behind), _) => (behind, true),
            (None, Some(unused)) => {
                let SegmentMeta { slot, bytes, .. } = empty.swap_remove(unused);
                (SegmentMeta { slot, bytes, generation, from: 0, end: None }, true)
            }
            (None, None) => {
                // Only the census of the running engine tells which of the earlier slots are lent.
                let slot = body.free_segment_slot(|slot| Some(slot) < body.segment_slots);
                let bytes = self.config.segment_bytes;
                empty.retain(|meta| meta.slot != slot);
                (SegmentMeta { slot, bytes, generation, from: 0, end: None }, false)
            }
        };
        body.segments.push(meta);
        body.next_generation = generation + 1;
        let read = Read { snapshots, log, empty, is_full: false };
        if is_there {
            // Recovery finds the journal's end by reading this block, so it must be readable.
            let id = ids();
            let file = FileId::Segment(meta.slot);
            let data = vec![0; BLOCK_BYTES].into();
            out.push(DiskOp::Write { id, file, offset: meta.from, data });
            out.marks.hit(if meta.from > 0 { Mark::WentOnBehind } else { Mark::WentOnInSpare });
            return self.record(manifest, body, read, ids, out);
        }
        let id = ids();
        out.push(DiskOp::Allocate { id, file: FileId::Segment(meta.slot), bytes: meta.bytes });
        self.step =
            Step::AllocatingSegment(AllocatingSegment { id, what: Making::Segment, body, manifest, read });
        Ok(())
    }

    /// Returns the rest of the last segment's file as a new segment, if the largest flush fits.
    fn behind(&self, tail: &SegmentMeta, body: &ManifestBody, generation: u64) -> Option<SegmentMeta> {
        let groups = body.groups_max();
        let from = tail.end?;
        let least = self.config.segment_bytes_least(groups);
        (tail.bytes - from >= least).then_some(SegmentMeta { generation, from, end: None, ..*tail })
    }

    fn on_allocated(
        &mut self,
        mut making: AllocatingSegment,
        done: &DiskDone,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let bytes = self.config.segment_bytes;
        if making.what == Making::Segment && done.outcome == DiskOutcome::Full {
            if making.body.reserve == 0 {
                return self.resume_without_space(making, ids, out);
            }
            out.marks.hit(Mark::ReserveUsedAtStart);
            making.body.reserve = 0;
            (making.id, making.what) = (ids(), Making::Space);
            out.push(Removal::File(FileId::Reserve).into_op(making.id));
            self.step = Step::AllocatingSegment(making);
            return Ok(());
        }
        expect_done(done, "making a fresh journal segment")?;
        let AllocatingSegment { what, body, manifest, read, .. } = making;
        if what == Making::Segment {
            return self.record(manifest, body, read, ids, out);
        }
        let id = ids();
        let slot = body.segments.last().map_or(0, |fresh| fresh.slot);
        out.push(DiskOp::Allocate { id, file: FileId::Segment(slot), bytes });
        self.step =
            Step::AllocatingSegment(AllocatingSegment { id, what: Making::Segment, body, manifest, read });
        Ok(())
    }

    /// Resumes in the rest of the last file, however small, because there is no space for a new
    /// one. A flush that does not fit waits for a freed segment or for space.
    fn resume_without_space(
        &mut self,
        making: AllocatingSegment,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        let AllocatingSegment { mut body, manifest, mut read, .. } = making;
        let fresh = body.segments.pop();
        let tail = body.segments.last().copied();
        let (Some(fresh), Some(SegmentMeta { slot, bytes, end: Some(from), .. })) = (fresh, tail) else {
            let bytes = self.config.segment_bytes;
            return Err(EngineError::Storage(format!(
                "no space is left for the first journal segment, of {bytes} bytes; make room and start again"
            )));
        };
        out.marks.hit(Mark::WentOnWithoutRoom);
        let generation = fresh.generation;
        body.segments.push(SegmentMeta { slot, bytes, generation, from, end: None });
        read.is_full = true;
        self.record(manifest, body, read, ids, out)
    }

    /// Writes the manifest for this boot.
    fn record(
        &mut self,
        manifest: Manifest,
        mut body: ManifestBody,
        read: Read,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<(), EngineError> {
        body.segment_slots = body.segment_slots.map(|_| body.segment_slots_end());
        let mut manifest = ManifestStore::opened(manifest);
        manifest.write(body, ids, out).map_err(EngineError::Storage)?;
        self.step = Step::Recording { manifest, read };
        Ok(())
    }

    fn running(
        &self,
        manifest: ManifestStore,
        read: Read,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> (Opened, Running) {
        let Read { snapshots: FoundSnapshots { bodies: snapshots, lost, incoming }, log, empty, is_full } =
            read;
        let body = manifest.body();
        let identity = body.identity.clone();
        let boot = body.boots.last();
        let witnessed = body.all_witnessed();
        let coming = body.incoming.map(|meta| IncomingSnapshot::resumed(meta, incoming, ids, out));
        let incoming = body.incoming.map(|meta| (meta.group, meta.name));
        let lost_groups = lost.keys().copied().collect();
        let opened = Opened {
            identity,
            boot,
            witnessed,
            amnesia: body.amnesia.clone(),
            snapshots,
            lost,
            incoming,
            logs: log.groups,
        };
        let Some(fresh) = body.segments.last().copied() else {
            panic!("the fresh segment was just recorded");
        };
        let groups = body.groups_max();
        let mut journal = Journal::open(self.config, groups, log.journal, body.first_flush, fresh);
        journal.set_holdings(body.holdings.clone(), groups);
        let writer = LogWriter::after(log.last_ordinal);
        let snapshots = SnapshotStore::opened(coming, lost_groups);
        let mut running = Running::new(self.config, manifest, journal, writer, empty, snapshots);
        if is_full {
            running.lacks_space(out.marks);
        }
        (opened, running)
    }
}

/// Builds this boot's manifest, without the new segment. Records each old segment's recovered end
/// and drops the empty ones. Also returns the files that are now unused.
fn sealed(before: &ManifestBody, log: &ReadLog, nonce: u64) -> (ManifestBody, Vec<SegmentMeta>) {
    let mut body = before.clone();
    let ended = |(meta, end): (&SegmentMeta, &Option<u64>)| Some(SegmentMeta { end: Some((*end)?), ..*meta });
    body.segments = before.segments.iter().zip(&log.ends).filter_map(ended).collect();
    body.last_flush = log.journal.tail.as_ref().map_or(before.last_flush, |tail| tail.number);
    body.boots.begin(nonce, body.last_flush);
    let mut empty = body.unused(&before.segments);
    // The part of a file before an empty segment may still be lent to chunks.
    empty.retain(|meta| meta.from == 0 || body.segment_slots.is_none());
    (body, empty)
}

fn expect_done(done: &DiskDone, what: &str) -> Result<(), EngineError> {
    match done.outcome {
        DiskOutcome::Done => Ok(()),
        DiskOutcome::Read(_) | DiskOutcome::Missing | DiskOutcome::Full | DiskOutcome::Failed => {
            Err(EngineError::Disk(format!("{what}: {}", done.outcome)))
        }
    }
}
