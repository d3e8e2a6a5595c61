//! Re-reads journal blocks that look torn, corrupt or final, so that one bad read cannot truncate
//! the log.
//!
//! A read can return a flipped bit or the wrong block. If the second read of a span differs from
//! the first, its entire segment is read twice more, and a majority vote decides each block.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::collections::sorted::SortedSet;
use crate::engine::disk::BLOCK_BYTES;
use crate::engine::recovery::log_reader::{Assembled, LogReader, ReadLog};
use crate::engine::recovery::segment_reads::{ReadSpan, Span};
use crate::types::{Mark, Marks, usize_of};

/// The state of verifying the journal's first read.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ReadVerifier {
    reader: LogReader,
    /// The maximum size of a flush.
    flush_bytes: usize,
    /// The cached reconstruction, cleared when the bytes change.
    assembled: Option<Assembled>,
    /// The verified blocks, by generation and offset.
    confirmed: SortedSet<(u64, u64)>,
    /// The segments in which a second read differed from the first.
    suspect: Vec<Span>,
    /// The results so far, while those segments are read twice more.
    twice_more: Option<Vec<ReadSpan>>,
}

/// The next step of verification.
#[derive(Debug)]
pub(in crate::engine) enum Next {
    /// Read these spans.
    Read(Vec<Span>),
    /// Verification has finished with this result.
    Over(Result<ReadLog, alloc::string::String>),
}

impl ReadVerifier {
    pub(in crate::engine) fn new(reader: LogReader, flush_bytes: usize) -> Self {
        let assembled = None;
        let confirmed = SortedSet::new();
        Self { reader, flush_bytes, assembled, confirmed, suspect: Vec::new(), twice_more: None }
    }

    /// Accepts a completed read.
    pub(in crate::engine) fn take(&mut self, read: ReadSpan) {
        match &mut self.twice_more {
            Some(taken) => taken.push(read),
            None => self.compare(&read),
        }
    }

    /// Decides the next step. Call it once all requested spans have arrived.
    pub(in crate::engine) fn next(&mut self, marks: &mut dyn Marks) -> Next {
        if let Some(taken) = self.twice_more.take() {
            self.settle(&taken, marks);
        }
        if !self.suspect.is_empty() {
            self.twice_more = Some(Vec::new());
            return Next::Read(self.suspect.iter().flat_map(|span| [*span; 2]).collect());
        }
        let assembled = self.assembled.get_or_insert_with(|| self.reader.assemble(marks));
        let is_confirmed = |span: &Span| blocks(span).all(|block| self.confirmed.contains(&block));
        let mut doubtful = self.reader.doubtful(assembled, self.flush_bytes);
        doubtful.retain(|span| !is_confirmed(span));
        if !doubtful.is_empty() {
            return Next::Read(doubtful.into_iter().flat_map(pieces).collect());
        }
        let assembled = self.assembled.take();
        Next::Over(assembled.map_or_else(|| self.reader.assemble(marks).read, |assembled| assembled.read))
    }

    /// Compares a second read with the first. Any difference makes the entire segment suspect,
    /// because the first read may also have hidden flushes.
    fn compare(&mut self, second: &ReadSpan) {
        let first = self.reader.held(&second.span);
        let whole = Span::whole(&second.span.meta);
        if (&first.bytes, &first.unreadable) == (&second.bytes, &second.unreadable) {
            self.confirmed.extend(blocks(&second.span));
        } else if !self.suspect.contains(&whole) {
            self.suspect.push(whole);
        }
    }

    /// Replaces each block of the suspect segments with the majority of its three reads.
    fn settle(&mut self, twice_more: &[ReadSpan], marks: &mut dyn Marks) {
        marks.hit(Mark::ReadsDiffer);
        self.suspect.clear();
        let mut agreed = Vec::new();
        for pair in twice_more.chunks(2) {
            if let [second, third] = pair {
                agreed.push(majority([&self.reader.held(&second.span), second, third]));
            }
        }
        self.confirmed.extend(agreed.iter().flat_map(|read| blocks(&read.span)));
        self.reader = self.reader.with(&agreed);
        self.assembled = None;
    }
}

/// Splits a span, so that one piece is compared while the next is read and buffers are reused.
fn pieces(span: Span) -> impl Iterator<Item = Span> {
    const PIECE_BYTES: u64 = 2 << 20;
    let begins = (span.from..span.to).step_by(usize_of(PIECE_BYTES));
    begins.map(move |from| Span { from, to: span.to.min(from + PIECE_BYTES), ..span })
}

/// Iterates over a span's blocks, as (generation, offset).
fn blocks(span: &Span) -> impl Iterator<Item = (u64, u64)> {
    let generation = span.meta.generation;
    (span.from..span.to).step_by(BLOCK_BYTES).map(move |at| (generation, at))
}

/// Takes a majority vote on each block. If all three reads differ, the first successful one wins.
fn majority(reads: [&ReadSpan; 3]) -> ReadSpan {
    let span = reads[0].span;
    let mut bytes = BytesMut::with_capacity(usize_of(span.to - span.from));
    let mut unreadable = Vec::new();
    for (_, at) in blocks(&span) {
        let said = reads.map(|read| block_of(read, at));
        let twice = said.iter().find(|one| said.iter().filter(|other| other == one).count() >= 2);
        match twice.cloned().unwrap_or_else(|| said.into_iter().flatten().next()) {
            Some(block) => bytes.extend_from_slice(&block),
            None => {
                unreadable.push(usize_of(at));
                bytes.extend_from_slice(&[0; BLOCK_BYTES]);
            }
        }
    }
    ReadSpan { span, bytes: bytes.freeze(), unreadable }
}

/// Returns the block at offset `at`, or `None` if it was unreadable.
fn block_of(read: &ReadSpan, at: u64) -> Option<Bytes> {
    let from = usize_of(at - read.span.from);
    (!read.unreadable.contains(&usize_of(at))).then(|| read.bytes.slice(from..from + BLOCK_BYTES))
}

#[cfg(test)]
mod tests {
    use super::{BLOCK_BYTES, ReadSpan, Span, blocks, majority, pieces};
    use crate::engine::manifest::SegmentMeta;

    #[test]
    fn the_pieces_of_a_long_span_cover_each_block_once() {
        let meta = SegmentMeta { slot: 1, bytes: 32 << 20, generation: 7, from: 0, end: None };
        let span = Span { meta, from: 4096, to: 5 << 20 };
        let pieces: alloc::vec::Vec<Span> = pieces(span).collect();
        assert_eq!(pieces.len(), 3);
        assert!(pieces.iter().flat_map(blocks).eq(blocks(&span)));
    }

    #[test]
    fn a_block_is_unreadable_only_if_all_three_reads_failed() {
        let meta = SegmentMeta { slot: 1, bytes: 32 << 20, generation: 7, from: 0, end: None };
        let span = Span { meta, from: 0, to: crate::types::u64_of(2 * BLOCK_BYTES) };
        let read = |unreadable: &[usize]| ReadSpan {
            span,
            bytes: alloc::vec![7; 2 * BLOCK_BYTES].into(),
            unreadable: unreadable.to_vec(),
        };
        let both = read(&[0, BLOCK_BYTES]);
        let second = read(&[BLOCK_BYTES]);
        let voted = majority([&both, &second, &second]);
        assert_eq!((voted.bytes[0], voted.unreadable), (7, alloc::vec![BLOCK_BYTES]));
    }
}
