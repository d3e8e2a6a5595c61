//! The journal's write path: group commit into a sequence of preallocated segments.
//!
//! ```text
//! staged records -> flush (write, barrier) -> durable, in journal order
//!                     |
//!                     +- segment full: write its footer, roll to the spare segment
//! ```
//!
//! Records accumulate while the disk is busy, so that one flush carries many. A large flush starts
//! without waiting. Otherwise the disk would idle while the flush is built, and devices complete
//! concurrent flushes faster than sequential ones.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use super::frontier::{Frontier, Window};
use super::payloads::{PayloadPlace, Payloads};
use crate::engine::EngineConfig;
use crate::engine::disk::{BLOCK_BYTES, DiskOp, DiskOpId, DiskOut, FileId};
use crate::engine::holdings::Holdings;
use crate::engine::journal::findings::RecordName;
use crate::engine::journal::flush::{
    Directory, DirectoryLine, FlushPlan, build, directory_bytes, flush_bytes_bound, placed,
};
use crate::engine::journal::flush_buffers::FlushBuffers;
use crate::engine::journal::footer::{Footer, footer_bytes};
use crate::engine::journal::large_segments::LargeSegments;
use crate::engine::journal::log_writer::{LogWriter, Measure};
use crate::engine::journal::record::Record;
use crate::engine::journal::retention::{FlushPlace, SegmentContents};
use crate::engine::manifest::{JournalPlace, SegmentMeta};
use crate::types::{EntryHeader, GroupId, Hash, Mark, Marks, Monotonic, Op, Ordinal, u64_of, usize_of};

/// A large flush starts only while fewer than this many flushes are in flight.
const LONG_FLUSHES_MAX: usize = 8;

/// The journal's writer.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Journal {
    config: EngineConfig,
    groups: usize,
    holdings: Holdings,
    segment: OpenSegment,
    /// The contents of the sealed segments, oldest first.
    sealed: VecDeque<SegmentContents>,
    /// The ordinal of each group's newest durable hard state.
    promised: BTreeMap<GroupId, Ordinal>,
    first_flush: u64,
    spare: Option<SegmentMeta>,
    large_segments: LargeSegments,
    /// The number of the last flush built.
    number: u64,
    hash: Hash,
    directory: Directory,
    /// Every flush up to this one is durable.
    barrier: u64,
    /// The last durable flush known to hold records. Barrier marks are excluded, because losing one
    /// loses no data.
    durable: u64,
    /// See [`Self::confirmed`].
    confirmed: Ordinal,
    in_flight: VecDeque<InFlight>,
    buffers: FlushBuffers,
    payloads: Payloads,
    /// The time at which the journal went idle, if its last flush of records still needs a barrier
    /// mark.
    idle_since: Option<Monotonic>,
    /// The time since which the next flush has been waiting for a spare segment.
    blocked_since: Option<Monotonic>,
    pub frontier: Frontier,
    /// Total bytes flushed since boot.
    written: u64,
}

#[derive(Clone, Debug)]
struct OpenSegment {
    meta: SegmentMeta,
    at: u64,
    last: BTreeMap<GroupId, (Op, Ordinal, Hash)>,
    contents: SegmentContents,
    fresh: bool,
}

#[derive(Clone, Debug)]
struct InFlight {
    number: u64,
    /// The buffer that holds everything except the large payloads.
    copied: Bytes,
    last_ordinal: Option<Ordinal>,
    /// The ordinal that was durable when this flush started.
    confirms: Ordinal,
    promises: Vec<(GroupId, Ordinal)>,
    started: Monotonic,
    write: DiskOpId,
    barrier: DiskOpId,
    written: bool,
    synced: bool,
}

/// The recovered state from which the journal resumes.
#[derive(Clone, Debug)]
pub(in crate::engine) struct JournalLog {
    pub tail: Option<Tail>,
    /// The segments that hold a flush, oldest first.
    pub segments: Vec<SegmentContents>,
    /// The ordinal of each group's newest hard state.
    pub promised: BTreeMap<GroupId, Ordinal>,
}

/// The last flush of the chain.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Tail {
    pub number: u64,
    pub hash: Hash,
    pub directory: Vec<DirectoryLine>,
}

impl Journal {
    /// Opens a journal that continues `log` in the empty segment `meta`.
    pub(in crate::engine) fn open(
        config: EngineConfig,
        groups: usize,
        log: JournalLog,
        first_flush: u64,
        meta: SegmentMeta,
    ) -> Self {
        let named = log.tail.is_some();
        let holds_records = log.tail.as_ref().is_some_and(|tail| !tail.directory.is_empty());
        let (number, hash, directory) = match log.tail {
            Some(tail) => {
                let bytes = directory_bytes(&tail.directory);
                (tail.number, tail.hash, Directory::of(tail.directory.into_iter(), bytes))
            }
            None => (first_flush - 1, Hash::ZERO, Directory::default()),
        };
        Self {
            config,
            groups,
            holdings: Holdings::default(),
            segment: OpenSegment::behind(number, meta),
            sealed: log.segments.into(),
            promised: log.promised,
            first_flush,
            spare: None,
            large_segments: LargeSegments::at_start(&config, meta.bytes),
            number,
            hash,
            directory,
            barrier: number,
            durable: number.saturating_sub(u64::from(!holds_records)),
            confirmed: Ordinal::default(),
            in_flight: VecDeque::new(),
            buffers: FlushBuffers::default(),
            payloads: Payloads::default(),
            // Write a barrier mark at once. Until another flush follows the previous boot's last
            // one, that flush's directory has no second copy.
            idle_since: named.then(Monotonic::default),
            blocked_since: None,
            frontier: Frontier::default(),
            written: 0,
        }
    }

    /// Sets the replicas whose records pin segments, and the most groups that a footer may list.
    pub(in crate::engine) fn set_holdings(&mut self, holdings: Holdings, groups: usize) {
        for group in &holdings.removing {
            self.sealed
                .iter_mut()
                .chain([&mut self.segment.contents])
                .for_each(|contents| contents.forget(*group));
            self.segment.last.remove(group);
            self.promised.remove(group);
        }
        self.holdings = holdings;
        self.groups = groups;
    }

    /// Returns the sealed segments, oldest first.
    pub(in crate::engine) fn sealed(&self) -> &VecDeque<SegmentContents> {
        &self.sealed
    }

    /// Iterates over all segments, oldest first.
    pub(in crate::engine) fn segments(&self) -> impl Iterator<Item = &SegmentContents> {
        self.sealed.iter().chain([&self.segment.contents])
    }

    /// Returns the number up to which all flushes are durable.
    pub(in crate::engine) fn barrier(&self) -> u64 {
        self.barrier
    }

    /// Returns the number of the last durable flush that holds records, or of an earlier one.
    pub(in crate::engine) fn durable(&self) -> u64 {
        self.durable
    }

    /// Marks the matching flushes in the segment of this generation as corrupt.
    pub(in crate::engine) fn mark_corrupt(
        &mut self,
        generation: u64,
        is_corrupt: impl Fn(&FlushPlace) -> bool,
    ) {
        let segments = self.sealed.iter_mut().chain([&mut self.segment.contents]);
        for contents in segments.filter(|contents| contents.meta.generation == generation) {
            contents.mark_corrupt(&is_corrupt);
        }
    }

    /// Returns the place of a large payload that is durable in a flush of this process.
    pub(in crate::engine) fn payload_place(&self, header: &EntryHeader) -> Option<PayloadPlace> {
        self.payloads.get(header, self.barrier)
    }

    /// Returns the bytes that the open segment's file has used.
    pub(in crate::engine) fn open_bytes(&self) -> u64 {
        self.segment.at
    }

    /// Returns the ordinal of each group's newest durable hard state.
    pub(in crate::engine) fn promised(&self) -> &BTreeMap<GroupId, Ordinal> {
        &self.promised
    }

    /// Returns the number of the oldest flush that remains after freeing the oldest `freed`
    /// segments.
    pub(in crate::engine) fn first_flush_after(&self, freed: usize) -> u64 {
        let last_freed = freed.checked_sub(1).and_then(|index| self.sealed.get(index));
        last_freed.map_or(self.first_flush, |segment| segment.last_number + 1)
    }

    /// Returns the place of that flush.
    pub(in crate::engine) fn start_after(&self, freed: usize) -> JournalPlace {
        self.sealed.get(freed).unwrap_or(&self.segment.contents).meta.start()
    }

    /// Returns the ordinal up to which a later durable flush records the flushes as durable. Recovery cannot take those for torn.
    pub(in crate::engine) fn confirmed(&self) -> Ordinal {
        self.confirmed
    }

    /// Returns true if nothing is in flight or due, and a spare segment is ready.
    pub(in crate::engine) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.idle_since.is_none() && self.spare.is_some() && !self.is_waiting()
    }

    /// Seals the flushes of the open segment where they are, so that they can be freed. Returns the number of the last.
    pub(in crate::engine) fn cut(&mut self) -> u64 {
        assert!(self.is_idle(), "only an idle journal is cut");
        self.frontier.lift();
        let OpenSegment { meta, at, contents, fresh, .. } = &mut self.segment;
        if *at > meta.from {
            meta.from = *at;
            let mut before = core::mem::replace(contents, SegmentContents::behind(self.number, *meta));
            before.meta.end = Some(*at);
            self.sealed.push_back(before);
            *fresh = true;
        }
        self.number
    }

    /// Sets a frontier after the next `bytes`, unless there is one.
    pub(in crate::engine) fn set_frontier(
        &mut self,
        now: Monotonic,
        bytes: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        assert!(self.is_idle(), "only an idle journal gets a frontier");
        if self.frontier.is_absent()
            && let Some((slot, from)) = self.place_for(bytes)
        {
            self.frontier.set(now, Window { from, bytes }, FileId::Segment(slot), ids, out);
        }
    }

    /// Returns the slot and the place of the next flush if it has `bytes`, or `None` if it lacks a spare segment.
    fn place_for(&self, bytes: u64) -> Option<(u32, JournalPlace)> {
        let OpenSegment { meta, at, .. } = self.segment;
        if at + bytes <= self.footers_at() {
            return Some((meta.slot, JournalPlace { generation: meta.generation, offset: at }));
        }
        self.spare.map(|spare| (spare.slot, spare.start()))
    }

    fn footers_at(&self) -> u64 {
        self.segment.meta.bytes - u64_of(2 * footer_bytes(self.groups))
    }

    /// Forgets the oldest `freed` segments.
    pub(in crate::engine) fn forget_sealed(&mut self, freed: usize) {
        assert!(freed <= self.sealed.len(), "only sealed segments are freed");
        self.first_flush = self.first_flush_after(freed);
        self.sealed.drain(..freed);
        if freed > 0 {
            self.payloads.forget_below(self.first_flush);
        }
    }

    /// Returns true if a flush of the staged records can start now.
    pub(in crate::engine) fn wants_flush(&self, writer: &LogWriter) -> bool {
        !writer.is_empty() && self.threshold().is_some_and(|bytes| bytes <= writer.staged_bytes())
    }

    /// Returns the number of staged bytes needed to start a flush now, or `None` if none can start.
    pub(in crate::engine) fn threshold(&self) -> Option<usize> {
        if self.is_waiting() {
            return None;
        }
        if self.has_room_in_flight() {
            return Some(0);
        }
        (self.in_flight.len() < LONG_FLUSHES_MAX).then(|| usize_of(u64::from(self.config.long_flush_bytes)))
    }

    /// Returns true if the next flush is waiting for a spare segment.
    pub(in crate::engine) fn is_blocked(&self) -> bool {
        self.blocked_since.is_some()
    }

    /// Returns true if the next flush is waiting for a spare segment or for the frontier.
    fn is_waiting(&self) -> bool {
        self.is_blocked() || self.frontier.waiting_since().is_some()
    }

    /// Returns the start time of the oldest flush in flight, or else of the next one's wait.
    pub(in crate::engine) fn owed_since(&self) -> Option<Monotonic> {
        self.in_flight
            .front()
            .map(|flush| flush.started)
            .or(self.blocked_since)
            .or(self.frontier.waiting_since())
    }

    /// Returns the time at which the idle journal writes its barrier mark.
    pub(in crate::engine) fn mark_due(&self) -> Option<Monotonic> {
        let since = self.idle_since?;
        if self.is_waiting() { None } else { Some(since.after(self.config.idle_mark_after)) }
    }

    /// Returns the total bytes flushed since boot.
    pub(in crate::engine) fn written(&self) -> u64 {
        self.written
    }

    /// Returns the number of bytes that can be written without allocating a file.
    pub(in crate::engine) fn room(&self) -> u64 {
        self.segment.meta.bytes - self.segment.at + self.spare.map_or(0, |spare| spare.bytes)
    }

    /// Returns the slot of the open segment's file.
    pub(in crate::engine) fn open_slot(&self) -> u32 {
        self.segment.meta.slot
    }

    /// Returns true if there is no spare segment.
    pub(in crate::engine) fn wants_spare(&self) -> bool {
        self.spare.is_none()
    }

    /// Returns the size for the next spare segment.
    pub(in crate::engine) fn spare_bytes(&self) -> u64 {
        self.large_segments.segment_bytes(&self.config)
    }

    pub(in crate::engine) fn add_spare(&mut self, meta: SegmentMeta) {
        assert!(self.spare.is_none(), "a journal has one spare segment");
        assert!(meta.generation > self.segment.meta.generation, "generations only grow");
        assert!(meta.slot != self.segment.meta.slot, "the spare segment has a file of its own");
        self.spare = Some(meta);
        self.blocked_since = None;
    }

    /// Starts a flush if allowed, or a barrier mark if the journal has been idle for long enough.
    pub(in crate::engine) fn flush(
        &mut self,
        now: Monotonic,
        writer: &mut LogWriter,
        mut ids: impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let mark = writer.is_empty() && self.mark_due().is_some_and(|due| due <= now);
        if mark && self.has_room_in_flight() {
            out.marks.hit(Mark::IdleBarrier);
            self.idle_since = None;
            self.start(now, Measure::default(), writer, &mut ids, out);
        } else if self.wants_flush(writer) {
            self.idle_since = None;
            let bytes_max = usize_of(u64::from(self.config.flush_bytes_max));
            let measure = writer.measure(bytes_max, self.config.long_payload_bytes());
            self.start(now, measure, writer, &mut ids, out);
        }
    }

    /// Returns true if `id` is the write or the barrier of a flush in flight.
    pub(in crate::engine) fn awaits(&self, id: DiskOpId) -> bool {
        self.in_flight.iter().any(|flush| flush.write == id || flush.barrier == id)
    }

    /// Handles a completed write or barrier. Returns the new durable ordinal if it advanced.
    pub(in crate::engine) fn on_done(
        &mut self,
        now: Monotonic,
        id: DiskOpId,
        marks: &mut dyn Marks,
    ) -> Option<Ordinal> {
        for flush in &mut self.in_flight {
            flush.written |= flush.write == id;
            flush.synced |= flush.barrier == id;
        }
        if self.in_flight.iter().skip(1).any(|flush| flush.barrier == id && flush.written) {
            marks.hit(Mark::FlushCompletedEarly);
        }
        // The disk may complete a later flush first. It waits here, because recovery stops at the first torn one.
        let mut through = None;
        while self.in_flight.front().is_some_and(|flush| flush.written && flush.synced) {
            let Some(flush) = self.in_flight.pop_front() else { break };
            assert!(flush.number == self.barrier + 1, "flushes become durable in order");
            self.barrier = flush.number;
            self.confirmed = flush.confirms;
            if flush.last_ordinal.is_some() {
                self.durable = flush.number;
            }
            through = flush.last_ordinal.or(through);
            self.promised.extend(flush.promises);
            self.buffers.put_back(flush.copied, LONG_FLUSHES_MAX);
            let idle = self.in_flight.is_empty() && flush.last_ordinal.is_some();
            self.idle_since = idle.then_some(now);
        }
        assert!(self.durable <= self.barrier, "a durable flush has passed its barrier");
        through
    }

    fn has_room_in_flight(&self) -> bool {
        u64_of(self.in_flight.len()) < u64::from(self.config.flushes_in_flight_max)
    }

    fn start(
        &mut self,
        now: Monotonic,
        measure: Measure,
        writer: &mut LogWriter,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        let lines = measure.lines + self.directory.bytes();
        let bound = flush_bytes_bound(writer.commits_known(), lines, measure.body, measure.doubled);
        let end = self.place_for(u64_of(bound)).map(|(_, place)| place.after(u64_of(bound)));
        if end.is_some_and(|end| !self.frontier.admits(now, end)) {
            // A barrier mark stays due.
            self.idle_since = writer.is_empty().then_some(now);
            return;
        }
        if !self.make_room(now, u64_of(bound), ids, out) {
            return;
        }
        // A flush may record a commit index only if it holds or follows every record staged before
        // that commit.
        let whole = measure.records == writer.staged();
        let commits = if whole {
            writer.take_commits(self.segment.fresh)
        } else {
            writer.commits_within(measure.records)
        };
        if !whole {
            assert!(!writer.splits_unit(measure.records), "records that were staged together share a flush");
            out.marks.hit(Mark::FlushSplit);
        }
        if !self.in_flight.is_empty() {
            out.marks.hit(Mark::FlushesOverlap);
        }
        if !self.has_room_in_flight() {
            out.marks.hit(Mark::LongFlushWaitsForNone);
        }
        if measure.lent > 0 {
            out.marks.hit(Mark::PayloadLent);
        }
        let records: Vec<_> = writer.take(measure.records).collect();
        let plan = FlushPlan {
            generation: self.segment.meta.generation,
            at: self.segment.at,
            number: self.number + 1,
            previous: self.hash,
            barrier: self.barrier,
            commits: &commits,
            records: &records,
            previous_directory: &self.directory,
            long_payload_bytes: self.config.long_payload_bytes(),
        };
        let longest = usize_of(u64::from(self.config.flush_bytes_max)) + 2 * BLOCK_BYTES;
        let built = build(&plan, self.buffers.take(bound - measure.lent, longest));
        for (offset, _, record) in placed(&plan, built.head_bytes) {
            if let Record::Entry(entry) = record
                && entry.header().payload_bytes() >= self.config.lent_payload_bytes_min()
            {
                let SegmentMeta { slot, bytes: file_bytes, .. } = self.segment.meta;
                let offset = plan.at + u64_of(built.head_bytes + offset);
                self.payloads.add(entry.header(), plan.number, PayloadPlace { slot, offset, file_bytes });
            }
        }
        let bytes = built.data.bytes();
        assert!(bytes <= bound, "a flush fits the room before the segment's footer");
        assert!(bytes.is_multiple_of(BLOCK_BYTES), "no two flushes share a block");
        assert!(
            self.barrier + u64_of(self.in_flight.len()) == self.number,
            "each flush is durable or in flight"
        );
        let write = ids();
        let barrier = ids();
        self.number = plan.number;
        self.in_flight.push_back(InFlight {
            number: self.number,
            copied: built.copied,
            last_ordinal: records.last().map(|(ordinal, _)| *ordinal),
            confirms: writer.durable(),
            promises: promises(&records),
            started: now,
            write,
            barrier,
            written: false,
            synced: false,
        });
        let file = FileId::Segment(self.segment.meta.slot);
        let offset = self.segment.at;
        self.segment.note(self.number, u64_of(bytes), &records, &self.holdings);
        self.written += u64_of(bytes);
        self.segment.fresh &= !whole;
        self.hash = built.hash;
        self.directory = built.directory;
        out.push(DiskOp::Write { id: write, file, offset, data: built.data });
        out.push(DiskOp::Barrier { id: barrier });
    }

    /// Rolls to the spare segment if `bytes` do not fit. Returns false if a spare is needed and
    /// there is none.
    fn make_room(
        &mut self,
        now: Monotonic,
        bytes: u64,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> bool {
        let copy_bytes = footer_bytes(self.groups);
        let footers_at = self.footers_at();
        if self.segment.at + bytes <= footers_at {
            return true;
        }
        let Some(spare) = self.spare.take() else {
            self.blocked_since = Some(now);
            out.marks.hit(Mark::RollBlocked);
            return false;
        };
        let footer = Footer {
            generation: self.segment.meta.generation,
            last_number: self.number,
            last_hash: self.hash,
            end: self.segment.at,
            groups: self
                .segment
                .last
                .iter()
                .map(|(group, (op, ordinal, hash))| (*group, *op, *ordinal, *hash))
                .collect(),
        };
        let file = FileId::Segment(self.segment.meta.slot);
        let data = footer.to_layout(copy_bytes).into();
        out.push(DiskOp::Write { id: ids(), file, offset: footers_at, data });
        assert!(
            self.segment.contents.last_number == self.number,
            "a sealed segment ends with the last flush"
        );
        let full = core::mem::replace(&mut self.segment, OpenSegment::behind(self.number, spare));
        self.sealed.push_back(full.contents);
        self.large_segments.rolled(&self.config, now, out.marks);
        out.marks.hit(Mark::SegmentRolled);
        assert!(
            bytes <= spare.bytes - u64_of(2 * copy_bytes),
            "the configuration was checked: a flush fits a segment"
        );
        true
    }
}

impl OpenSegment {
    fn behind(last_number: u64, meta: SegmentMeta) -> Self {
        let contents = SegmentContents::behind(last_number, meta);
        Self { meta, at: meta.from, last: BTreeMap::new(), contents, fresh: true }
    }

    /// Records a flush of `bytes` bytes appended to the segment.
    fn note(&mut self, number: u64, bytes: u64, records: &[(Ordinal, Record)], holdings: &Holdings) {
        let names = records.iter().map(|(ordinal, record)| (*ordinal, RecordName::of_record(record)));
        let last_ordinal = Ordinal::default();
        let place = FlushPlace { from: self.at, to: self.at + bytes, is_corrupt: false, last_ordinal };
        self.contents.note(number, place, names, holdings);
        self.at = place.to;
        self.note_last(records);
        self.last.retain(|group, (_, ordinal, _)| holdings.owns(*group, *ordinal));
    }

    fn note_last(&mut self, records: &[(Ordinal, Record)]) {
        for (ordinal, record) in records {
            let header = match record {
                Record::Entry(entry) => entry.header(),
                Record::FaultyEntry(header) => header,
                Record::Truncation { .. } | Record::HardState { .. } => continue,
            };
            self.last.insert(header.group(), (header.op(), *ordinal, header.hash()));
        }
    }
}

fn promises(records: &[(Ordinal, Record)]) -> Vec<(GroupId, Ordinal)> {
    let promise = |(ordinal, record): &(Ordinal, Record)| match record {
        Record::HardState { group, .. } => Some((*group, *ordinal)),
        Record::Entry(_) | Record::FaultyEntry(_) | Record::Truncation { .. } => None,
    };
    records.iter().filter_map(promise).collect()
}
