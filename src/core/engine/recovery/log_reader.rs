//! Reconstructs the journal at startup, and distinguishes torn writes from corruption.
//!
//! Flushes are numbered consecutively and chained by hash. The last known barrier is the highest
//! one that any flush records, or the end that the previous boot recorded in the manifest.
//!
//! * Above that barrier, the first flush that does not continue the chain is *torn*, and the
//!   journal ends before it. An acknowledged flush that is corrupted before a later flush or
//!   barrier mark records it as durable looks the same. The fault model counts that as data that
//!   one node may lose entirely.
//! * At or below the barrier, any damage is *corruption*, because the data may have been
//!   acknowledged. The flush's own directory, or the copy in the next flush, identifies the
//!   affected records. Their entries become faulty: the headers are known, and the payloads must
//!   come from peers.
//!
//! Recovery fails only if it cannot identify the lost records, or if a group's newest hard state is
//! lost.
//!
//! An unreadable block after the end fails it too, because that may have held a complete flush.
//!
//! Recovery trusts a correct checksum of a large flush's body, but always hashes the possibly torn tail. The scrub
//! and `chronon log verify` hash everything, so only they notice a payload that was damaged in memory before it was
//! written.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::engine::disk::BLOCK_BYTES;
use crate::engine::holdings::Holdings;
use crate::engine::journal::findings::{Damage, Finding, InspectedFlush, InspectedRecord, RecordName};
use crate::engine::journal::flush::{
    Body, COMMIT_BYTES, DirectoryLine, FlushHead, Found, HEAD_FIXED_BYTES, begins_flush, directory_bytes,
    read_head, second_copies,
};
use crate::engine::journal::footer::{Footer, footer_bytes};
use crate::engine::journal::retention::{FlushPlace, SegmentContents};
use crate::engine::journal::writer::{JournalLog, Tail};
use crate::engine::manifest::SegmentMeta;
use crate::engine::recovery::recovered_log::{RecoveredLog, fold};
use crate::engine::recovery::segment_reads::{ReadSpan, Span};
use crate::types::{CommitIndex, GroupId, Mark, Marks, Ordinal, u64_of, usize_of};

/// A reader that takes the segments, oldest first, and reconstructs the journal from them.
#[derive(Clone, Debug)]
pub(in crate::engine) struct LogReader {
    groups: usize,
    holdings: Holdings,
    /// The number that the oldest flush must have.
    first: u64,
    /// The previous boot read every flush up to this one, so they may have been acknowledged.
    recorded: u64,
    verification: Verification,
    segments: Vec<Segment>,
    /// The flushes found, ordered by segment and offset.
    flushes: Vec<Placed>,
}

/// The method for verifying the payloads of an acknowledged flush.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::engine) enum Verification {
    /// Trust the body checksum if it is present and valid.
    Checksums,
    /// Verify the hash of every payload.
    Hashes,
}

#[derive(Clone, Debug)]
struct Segment {
    meta: SegmentMeta,
    /// The file's bytes from the segment's start offset.
    bytes: Bytes,
    /// The offset past which there are no flushes.
    limit: usize,
    /// The offsets of unreadable blocks, which are zeros in `bytes`.
    unreadable: Vec<usize>,
}

impl Segment {
    /// Converts an offset in the segment to an offset in its file.
    fn in_file(&self, at: usize) -> u64 {
        self.meta.from + u64_of(at)
    }
}

/// A flush with an intact head, and its location.
#[derive(Clone, Debug)]
struct Placed {
    segment: usize,
    at: usize,
    head: FlushHead,
    body: Body,
    /// True if only the body checksum was verified, not the payload hashes.
    is_summed: bool,
}

impl Placed {
    fn end(&self) -> usize {
        self.at + self.head.flush_bytes
    }
}

/// The result of reconstructing the journal.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Assembled {
    /// The torn and corrupt flushes.
    pub findings: Vec<Finding>,
    /// The segment index and offset at which the chain ends.
    pub end: (usize, usize),
    /// The journal, or a message for the operator if durable data is irrecoverably lost.
    pub read: Result<ReadLog, String>,
}

/// The recovered contents of the journal.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ReadLog {
    pub journal: JournalLog,
    /// The end offset of each segment in its file, or `None` for an empty segment.
    pub ends: Vec<Option<u64>>,
    pub last_ordinal: Ordinal,
    pub groups: BTreeMap<GroupId, RecoveredLog>,
}

impl LogReader {
    pub(in crate::engine) fn new(
        groups: usize,
        first: u64,
        recorded: u64,
        verification: Verification,
    ) -> Self {
        let holdings = Holdings::default();
        Self { groups, holdings, first, recorded, verification, segments: Vec::new(), flushes: Vec::new() }
    }

    /// Makes the reader skip the records of dropped replicas.
    pub(in crate::engine) fn holding(self, holdings: &Holdings) -> Self {
        Self { holdings: holdings.clone(), ..self }
    }

    /// Adds the next segment, and finds and verifies its flushes while the following one is being
    /// read. `unreadable` lists the file offsets of unreadable blocks.
    pub(in crate::engine) fn segment(&mut self, meta: &SegmentMeta, bytes: Bytes, unreadable: &[usize]) {
        let footers = 2 * footer_bytes(self.groups);
        let from = usize_of(meta.from);
        let limit = if meta.end.is_some() { bytes.len() } else { bytes.len().saturating_sub(footers) };
        let mut at = 0;
        let segment = self.segments.len();
        // Scan the entire segment, because any flush may prove that an earlier one was
        // acknowledged.
        while at < limit {
            match read_head(&bytes[at..limit], meta.generation, u64_of(from + at)) {
                Ok(head) if head.flush_bytes <= limit - at => {
                    let end = at + head.flush_bytes;
                    let flush = bytes.slice(at..end);
                    let summed = if self.verification == Verification::Checksums {
                        head.summed_body(&flush)
                    } else {
                        None
                    };
                    let is_summed = summed.is_some();
                    let body = summed.unwrap_or_else(|| head.body(&flush));
                    self.flushes.push(Placed { segment, at, head, body, is_summed });
                    at = end;
                }
                _ => at += BLOCK_BYTES,
            }
        }
        let unreadable = unreadable.iter().filter_map(|at| at.checked_sub(from)).collect();
        self.segments.push(Segment { meta: *meta, bytes, limit, unreadable });
    }

    /// Reconstructs the journal from the segments added so far.
    pub(in crate::engine) fn assemble(&self, marks: &mut dyn Marks) -> Assembled {
        let mut chain =
            Chain::new(self.first, &self.holdings, self.segments.iter().map(|segment| segment.meta));
        let followed = self.follow(&mut chain, marks);
        let findings = core::mem::take(&mut chain.findings);
        let end = chain.reached.unwrap_or_default();
        Assembled { findings, end, read: followed.and_then(|()| chain.finish()) }
    }

    /// Returns the spans to read again before trusting `assembled`, so that a bad read does not
    /// discard data.
    ///
    /// Besides each finding, these cover the `flush_bytes` after the end of the chain. A flush
    /// there may be corrupt, and the one after it may identify it.
    pub(in crate::engine) fn doubtful(&self, assembled: &Assembled, flush_bytes: usize) -> Vec<Span> {
        let span = |index: usize, from: usize, to: usize| {
            let segment = self.segments.get(index)?;
            let from = segment.in_file(from);
            let to = segment.in_file(to.min(segment.limit));
            (from < to).then_some(Span { meta: segment.meta, from, to })
        };
        if assembled.read.is_err() {
            return (0..self.segments.len()).filter_map(|index| span(index, 0, usize::MAX)).collect();
        }
        // The span runs to the start of the next flush, or to the end of a flush that starts at
        // `at`.
        let flush = |index: usize, at: usize| {
            let mut after = self.flushes.iter().filter(|flush| flush.segment == index && flush.at >= at);
            let to = after.next().map(|flush| if flush.at == at { flush.end() } else { flush.at });
            span(index, at, to.unwrap_or(usize::MAX))
        };
        let found = assembled.findings.iter().flat_map(|finding| {
            let holds =
                |Segment { meta, .. }: &Segment| meta.slot == finding.slot && meta.from <= finding.offset;
            let index = self.segments.iter().rposition(holds);
            let next = if finding.damage == Damage::Torn { index.map(|index| index + 1) } else { None };
            let from = index.map_or(0, |index| self.segments[index].meta.from);
            let at = usize_of(finding.offset.saturating_sub(from));
            [index.and_then(|index| flush(index, at)), next.and_then(|next| flush(next, 0))]
        });
        let (index, at) = assembled.end;
        let reach = flush_bytes + BLOCK_BYTES;
        let end = [span(index, at, at + reach), span(index + 1, 0, reach)];
        found.chain(end).flatten().collect()
    }

    /// Returns this reader's bytes for `span`.
    pub(in crate::engine) fn held(&self, span: &Span) -> ReadSpan {
        let held = self.segments.iter().find(|segment| segment.meta == span.meta);
        let place = usize_of(span.from - span.meta.from)..usize_of(span.to - span.meta.from);
        let bytes = held.map_or_else(Bytes::new, |segment| segment.bytes.slice(place.clone()));
        let unreadable = held.map_or(&[][..], |segment| &segment.unreadable).iter();
        let unreadable = unreadable.filter(|at| place.contains(at)).map(|at| at + usize_of(span.meta.from));
        ReadSpan { span: *span, bytes, unreadable: unreadable.collect() }
    }

    /// Returns a new reader in which `spans` replace the bytes read before.
    pub(in crate::engine) fn with(&self, spans: &[ReadSpan]) -> Self {
        let mut reader =
            Self::new(self.groups, self.first, self.recorded, self.verification).holding(&self.holdings);
        for Segment { meta, bytes, unreadable, .. } in &self.segments {
            let from = usize_of(meta.from);
            let mut patched = BytesMut::from(bytes.clone());
            let mut unreadable: Vec<usize> = unreadable.iter().map(|at| at + from).collect();
            for read in spans.iter().filter(|read| read.span.meta == *meta) {
                let place = usize_of(read.span.from)..usize_of(read.span.to);
                patched[place.start - from..place.end - from].copy_from_slice(&read.bytes);
                unreadable.retain(|at| !place.contains(at));
                unreadable.extend(&read.unreadable);
            }
            reader.segment(meta, patched.freeze(), &unreadable);
        }
        reader
    }

    /// Describes every flush with an intact head.
    pub(in crate::engine) fn describe(&self) -> Vec<InspectedFlush> {
        let describe = |flush: &Placed| {
            let segment = &self.segments[flush.segment];
            let record = |(ordinal, found): &(Ordinal, Found)| InspectedRecord {
                ordinal: *ordinal,
                what: RecordName::of_found(found),
                is_whole: found.is_intact(),
            };
            InspectedFlush {
                slot: segment.meta.slot,
                offset: segment.in_file(flush.at),
                bytes: u64_of(flush.head.flush_bytes),
                number: flush.head.number,
                barrier: flush.head.barrier,
                commits: flush.head.commits.clone(),
                records: flush.body.records.iter().map(record).collect(),
            }
        };
        self.flushes.iter().map(describe).collect()
    }

    fn follow(&self, chain: &mut Chain, marks: &mut dyn Marks) -> Result<(), String> {
        let barrier = self.flushes.iter().map(|flush| flush.head.barrier).fold(self.recorded, u64::max);
        let mut ended = false;
        for flush in &self.flushes {
            if !self.extend(chain, flush, barrier, marks)? {
                ended = true;
                break;
            }
        }
        if chain.expected <= barrier {
            return Err(self.unnamed(chain, barrier));
        }
        if let Some((slot, at)) = self.unreadable_after(chain) {
            return Err(format!(
                "journal segment {slot}: the block at offset {at} cannot be read, and may be of a flush that was durable; \
                 replace the node by a new one"
            ));
        }
        if ended || self.begins_after(chain) {
            marks.hit(Mark::TornFlush);
            let (segment, at) = chain.reached.unwrap_or_default();
            self.find(chain, (segment, at), chain.expected, Damage::Torn);
        }
        Ok(())
    }

    /// Finds an unreadable block in the flush that would follow the end of the chain. Torn writes
    /// are readable, so that flush may have been complete.
    fn unreadable_after(&self, chain: &Chain) -> Option<(u32, u64)> {
        let (index, at) = chain.reached.unwrap_or_default();
        let within = |index: usize, at: usize| {
            let segment = self.segments.get(index)?;
            let head = self.flushes.iter().find(|flush| (flush.segment, flush.at) == (index, at));
            let begins = segment.bytes.get(at..segment.limit);
            let begins = begins.is_some_and(|bytes| begins_flush(bytes, segment.meta.generation));
            // If only the head's first block is readable, the flush's length is unknown.
            let end = head.map_or(if begins { segment.limit } else { at + BLOCK_BYTES }, Placed::end);
            let end = end.min(segment.limit);
            let block = segment.unreadable.iter().find(|block| (at..end).contains(*block))?;
            Some((segment.meta.slot, segment.in_file(*block)))
        };
        // The next segment can hold an acknowledged flush only if this one was sealed or ended by a
        // restart.
        let ends = |segment: &Segment| segment.meta.end.is_some() || self.footer(segment).is_some();
        let is_sealed = self.segments.get(index).is_none_or(ends);
        within(index, at).or_else(|| within(index + 1, 0).filter(|_| is_sealed))
    }

    fn find(&self, chain: &mut Chain, (segment, at): (usize, usize), flush: u64, damage: Damage) {
        let found = self.segments.get(segment);
        let (slot, offset) = found.map_or((0, 0), |segment| (segment.meta.slot, segment.in_file(at)));
        chain.findings.push(Finding { slot, offset, flush, damage });
    }

    /// Appends `flush` to the chain, after a missing predecessor if there is one. Returns false if
    /// the chain is torn here.
    fn extend(
        &self,
        chain: &mut Chain,
        flush: &Placed,
        barrier: u64,
        marks: &mut dyn Marks,
    ) -> Result<bool, String> {
        let Placed { segment, at, head, body, is_summed } = flush;
        let bytes = self.segments[*segment].bytes.slice(*at..self.segments[*segment].limit);
        if head.number > chain.expected {
            if chain.expected > barrier {
                marks.hit(Mark::FlushLost);
                return Ok(false);
            }
            let directory =
                head.previous_directory(&bytes).ok().filter(|_| head.number == chain.expected + 1);
            let Some(directory) = directory else { return Err(self.unnamed(chain, head.number - 1)) };
            marks.hit(Mark::FlushRotten);
            self.take_lost(chain, flush, directory);
        }
        let acknowledged = head.number <= barrier;
        if !chain.is_continued_by(head) {
            let slot = self.segments[*segment].meta.slot;
            let at = self.segments[*segment].in_file(*at);
            let what = format!("flush {} at offset {at} does not continue the one before it", head.number);
            return if acknowledged { Err(format!("journal segment {slot}: {what}")) } else { Ok(false) };
        }
        if *is_summed {
            marks.hit(Mark::FlushBodySummed);
            // Clients control payloads, and could craft one whose torn version has the same
            // checksum.
            if !acknowledged && !head.body(&bytes).is_intact {
                return Ok(false);
            }
        }
        if !body.is_intact {
            if !acknowledged {
                return Ok(false);
            }
            marks.hit(Mark::FlushBodyRotten);
        }
        let lost = RecordName::lost(&body.records);
        let is_corrupt = !lost.is_empty();
        if is_corrupt {
            self.find(chain, (*segment, *at), head.number, Damage::Body(lost));
        }
        let held = &self.segments[*segment];
        let place = FlushPlace {
            from: held.in_file(*at),
            to: held.in_file(flush.end()),
            is_corrupt,
            last_ordinal: Ordinal::default(),
        };
        chain.take((*segment, flush.end()), place, head.number, body.records.clone());
        chain.tail = Some(Tail { number: head.number, hash: head.hash, directory: head.directory.clone() });
        let reached = chain.last_ordinal;
        for (group, commit) in head.commits.iter().filter(|(group, _)| self.holdings.owns(*group, reached)) {
            let known = chain.commits.entry(*group).or_default();
            *known = (*known).max(*commit);
        }
        Ok(true)
    }

    /// Appends the headless flush before `next` to the chain. `directory` identifies its records,
    /// and their bytes are salvaged where possible.
    fn take_lost(&self, chain: &mut Chain, next: &Placed, directory: Vec<DirectoryLine>) {
        let (segment, gap) = self.gap_before(chain.reached, next);
        let guesses = self.guess_bodies(&directory, chain.tail.as_ref(), gap.bytes.len());
        let guesses = guesses.into_iter().map(|body_at| Body::read(&directory, &gap.bytes, body_at).records);
        let is_intact = |(_, found): &&(Ordinal, Found)| found.is_intact();
        let best = guesses.max_by_key(|records| records.iter().filter(is_intact).count());
        let number = chain.expected;
        let records = best.unwrap_or_else(|| Body::read(&directory, &Bytes::new(), 0).records);
        self.find(chain, (segment, gap.begin), number, Damage::Head(RecordName::lost(&records)));
        let held = &self.segments[segment];
        let place = FlushPlace {
            from: held.in_file(gap.begin),
            to: held.in_file(gap.end),
            is_corrupt: true,
            last_ordinal: Ordinal::default(),
        };
        chain.take((segment, gap.end), place, number, records);
        chain.tail = Some(Tail { number, hash: next.head.previous, directory });
    }

    /// Returns the possible body offsets of a headless flush of at most `bytes` bytes.
    fn guess_bodies(&self, directory: &[DirectoryLine], before: Option<&Tail>, bytes: usize) -> Vec<usize> {
        // Second copies are block-aligned, regardless of the head's length.
        if let Some(second) = second_copies(directory) {
            let blocks = (1..=bytes / BLOCK_BYTES).map(|block| block * BLOCK_BYTES);
            return blocks.filter_map(|block| block.checked_sub(second)).collect();
        }
        // The head's two directories are known, but its number of commit indexes is not.
        let Some(before) = before else { return Vec::new() };
        let lines = directory_bytes(directory) + directory_bytes(&before.directory);
        (0..=self.groups).map(|commits| HEAD_FIXED_BYTES + commits * COMMIT_BYTES + lines).collect()
    }

    /// Locates the missing flush before `next`. It follows the end of the chain, in the same
    /// segment or the next.
    fn gap_before(&self, reached: Option<(usize, usize)>, next: &Placed) -> (usize, Gap) {
        let (segment, at) = match reached {
            Some((segment, end)) if segment == next.segment => (segment, end),
            _ if next.at > 0 => (next.segment, 0),
            Some((segment, end)) if segment + 1 == next.segment => (segment, end),
            Some((segment, _)) => (segment + 1, 0),
            None => (0, 0),
        };
        let Segment { bytes, limit, .. } = &self.segments[segment];
        let end = if segment == next.segment { next.at } else { *limit };
        (segment, Gap { bytes: bytes.slice(at.min(end)..end), begin: at, end })
    }

    /// Returns true if the bytes after the last flush look like the start of another.
    fn begins_after(&self, chain: &Chain) -> bool {
        let (segment, at) = chain.reached.unwrap_or_default();
        let begins = |segment: &Segment, at: usize| {
            let bytes = segment.bytes.get(at..segment.limit);
            bytes.is_some_and(|bytes| begins_flush(bytes, segment.meta.generation))
        };
        let here = self.segments.get(segment).is_some_and(|open| begins(open, at));
        here || self.segments.get(segment + 1).is_some_and(|next| begins(next, 0))
    }

    /// Builds the fatal error for the case that the flushes from the expected one to `to` are lost
    /// and unidentified.
    fn unnamed(&self, chain: &Chain, to: u64) -> String {
        let (segment, at) = chain.reached.unwrap_or_default();
        let reached = self.segments.get(segment);
        let (slot, at) = reached.map_or((0, 0), |segment| (segment.meta.slot, segment.in_file(at)));
        let from = chain.expected;
        let which =
            if from == to { format!("flush {from} is") } else { format!("flushes {from} to {to} are") };
        let held = self.segments.get(segment).map_or_else(String::new, |segment| self.footer_says(segment));
        format!(
            "journal segment {slot}: {which} rotten behind offset {at}, and no flush names what was there{held}; replace \
             the node by a new one"
        )
    }

    /// Returns the footer of a sealed segment.
    fn footer(&self, segment: &Segment) -> Option<Footer> {
        if segment.meta.end.is_some() {
            return None;
        }
        let copy = footer_bytes(self.groups);
        let footers = segment.bytes.len().saturating_sub(2 * copy);
        segment.bytes[footers..]
            .chunks(copy)
            .find_map(|copy| Footer::from_layout(copy, segment.meta.generation))
    }

    /// Describes a sealed segment's footer for an error message.
    fn footer_says(&self, segment: &Segment) -> String {
        let Some(footer) = self.footer(segment) else { return String::new() };
        let groups = footer.groups.iter().map(|(group, op, ..)| format!("group {group} up to op {op}"));
        format!(" (its footer: {})", groups.collect::<Vec<_>>().join(", "))
    }
}

/// The bytes between two flushes, and their range in the segment.
struct Gap {
    bytes: Bytes,
    begin: usize,
    end: usize,
}

/// The part of the journal reconstructed so far.
#[derive(Debug)]
struct Chain {
    /// The number of the next flush.
    expected: u64,
    holdings: Holdings,
    last_ordinal: Ordinal,
    tail: Option<Tail>,
    /// The segment index and end offset of the last flush.
    reached: Option<(usize, usize)>,
    /// The end offset of each segment's last flush.
    ends: Vec<usize>,
    contents: Vec<SegmentContents>,
    records: Vec<(Ordinal, Found)>,
    commits: BTreeMap<GroupId, CommitIndex>,
    findings: Vec<Finding>,
}

impl Chain {
    fn new(first: u64, holdings: &Holdings, segments: impl Iterator<Item = SegmentMeta>) -> Self {
        let contents: Vec<_> = segments.map(|meta| SegmentContents::behind(0, meta)).collect();
        Self {
            expected: first,
            holdings: holdings.clone(),
            last_ordinal: Ordinal::default(),
            tail: None,
            reached: None,
            ends: vec![0; contents.len()],
            contents,
            records: Vec::new(),
            commits: BTreeMap::new(),
            findings: Vec::new(),
        }
    }

    /// Returns true if `head` is the next flush. The oldest flush's predecessor was freed, so that
    /// hash is not checked.
    fn is_continued_by(&self, head: &FlushHead) -> bool {
        head.number == self.expected && self.tail.as_ref().is_none_or(|tail| head.previous == tail.hash)
    }

    /// Appends the records of the next flush, which ends at offset `end` of `segment`.
    fn take(
        &mut self,
        (segment, end): (usize, usize),
        place: FlushPlace,
        number: u64,
        mut records: Vec<(Ordinal, Found)>,
    ) {
        self.reached = Some((segment, end));
        self.ends[segment] = end;
        let names = records.iter().map(|(ordinal, found)| (*ordinal, RecordName::of_found(found)));
        self.contents[segment].note(number, place, names, &self.holdings);
        self.last_ordinal = self.last_ordinal.max(self.contents[segment].last_ordinal());
        records.retain(|(ordinal, found)| match RecordName::of_found(found) {
            RecordName::Entry(group, _) | RecordName::Promise(group) | RecordName::Truncation(group, _) => {
                self.holdings.owns(group, *ordinal)
            }
        });
        self.records.append(&mut records);
        self.expected = number + 1;
    }

    fn finish(self) -> Result<ReadLog, String> {
        let last_ordinal = self.last_ordinal.max(self.holdings.last_ordinal);
        let groups = fold(self.records, self.commits)?;
        let promise = |(group, log): (&GroupId, &RecoveredLog)| Some((*group, log.hard_state.as_ref()?.0));
        let promised = groups.iter().filter_map(promise).collect();
        let place = |(contents, end): (&SegmentContents, &usize)| {
            (*end > 0).then(|| contents.meta.from + u64_of(*end))
        };
        let ends = self.contents.iter().zip(&self.ends).map(place).collect();
        let held = self.contents.into_iter().zip(&self.ends).filter(|(_, end)| **end > 0);
        let segments = held.map(|(contents, _)| contents).collect();
        let journal = JournalLog { tail: self.tail, segments, promised };
        Ok(ReadLog { journal, ends, last_ordinal, groups })
    }
}
