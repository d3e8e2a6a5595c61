//! Reads spans of journal segments in order, with read-ahead. A failed read is split until only the
//! unreadable blocks are missing.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::engine::disk::{BLOCK_BYTES, DiskDone, DiskOp, DiskOpId, DiskOut, DiskOutcome, FileId};
use crate::engine::manifest::SegmentMeta;
use crate::types::{Mark, u64_of, usize_of};

/// The queued, pending and completed reads.
#[derive(Clone, Debug)]
pub(in crate::engine) struct SegmentReads {
    spans: VecDeque<Span>,
    /// The ranges that are not requested yet.
    unasked: VecDeque<Span>,
    /// The requested pieces, in order.
    pieces: VecDeque<Piece>,
    /// The bytes of the first span received so far.
    bytes: BytesMut,
    unreadable: Vec<usize>,
}

/// A block-aligned byte range of a segment.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::engine) struct Span {
    pub meta: SegmentMeta,
    pub from: u64,
    pub to: u64,
}

#[derive(Clone, Debug)]
struct Piece {
    id: DiskOpId,
    slot: u32,
    offset: u64,
    bytes: u64,
    /// Number of failed attempts.
    failures: u32,
    outcome: Option<DiskOutcome>,
}

/// A span that was read.
#[derive(Clone, Debug)]
pub(in crate::engine) struct ReadSpan {
    pub span: Span,
    pub bytes: Bytes,
    /// The file offsets of unreadable blocks, which are zeros in `bytes`.
    pub unreadable: Vec<usize>,
}

impl Span {
    /// Returns the span of an entire segment. Without a recorded end, it runs to the end of the
    /// file.
    pub(in crate::engine) fn whole(meta: &SegmentMeta) -> Self {
        Self { meta: *meta, from: meta.from, to: meta.end.unwrap_or(meta.bytes) }
    }
}

impl SegmentReads {
    pub(in crate::engine) fn new(spans: impl Iterator<Item = Span>) -> Self {
        let spans: VecDeque<_> = spans.collect();
        let unasked = spans.clone();
        let pieces = VecDeque::new();
        Self { spans, unasked, pieces, bytes: BytesMut::new(), unreadable: Vec::new() }
    }

    /// Returns true once every span has been returned.
    pub(in crate::engine) fn is_over(&self) -> bool {
        self.spans.is_empty()
    }

    /// Issues reads up to the read-ahead limit.
    pub(in crate::engine) fn read_ahead(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) {
        while self.pieces.len() < PIECES_AHEAD
            && let Some(span) = self.unasked.front_mut()
        {
            let slot = span.meta.slot;
            let offset = span.from;
            let bytes = PIECE_BYTES.min(span.to - offset);
            span.from += bytes;
            if span.from == span.to {
                self.unasked.pop_front();
            }
            self.pieces.push_back(Piece::ask(ids(), slot, (offset, bytes), 0, out));
        }
    }

    /// Stores a completion, if it belongs to one of these reads.
    pub(in crate::engine) fn take(&mut self, done: DiskDone) {
        if let Some(piece) = self.pieces.iter_mut().find(|piece| piece.id == done.id) {
            piece.outcome = Some(done.outcome);
        }
    }

    /// Returns the next span once it is complete.
    ///
    /// # Errors
    /// A message for the operator if the span can never be read, such as when its file is missing.
    pub(in crate::engine) fn next_span(
        &mut self,
        ids: &mut impl FnMut() -> DiskOpId,
        out: &mut DiskOut<'_>,
    ) -> Result<Option<ReadSpan>, String> {
        while let Some(outcome) = self.pieces.front_mut().and_then(|piece| piece.outcome.take()) {
            let (Some(piece), Some(span)) = (self.pieces.pop_front(), self.spans.front().copied()) else {
                return Ok(None);
            };
            let wanted = span.to - span.from;
            match outcome {
                DiskOutcome::Read(data) if u64_of(data.as_slice().len()) == wanted => {
                    self.spans.pop_front();
                    return Ok(Some(ReadSpan { span, bytes: data.0, unreadable: Vec::new() }));
                }
                DiskOutcome::Read(data) => self.bytes.extend_from_slice(data.as_slice()),
                DiskOutcome::Failed if piece.bytes > u64_of(BLOCK_BYTES) => {
                    self.ask_in_parts(&piece, ids, out);
                }
                DiskOutcome::Failed if piece.failures < BLOCK_RETRIES_MAX => {
                    let place = (piece.offset, piece.bytes);
                    let failures = piece.failures + 1;
                    self.pieces.push_front(Piece::ask(ids(), piece.slot, place, failures, out));
                }
                DiskOutcome::Failed => {
                    out.marks.hit(Mark::BlockUnreadable);
                    self.unreadable.push(usize_of(piece.offset));
                    self.bytes.extend_from_slice(&[0; BLOCK_BYTES]);
                }
                DiskOutcome::Done | DiskOutcome::Missing | DiskOutcome::Full => {
                    return Err(format!("journal segment {}: {outcome}", span.meta.slot));
                }
            }
            if u64_of(self.bytes.len()) == wanted {
                self.spans.pop_front();
                let bytes = core::mem::take(&mut self.bytes).freeze();
                let unreadable = core::mem::take(&mut self.unreadable);
                return Ok(Some(ReadSpan { span, bytes, unreadable }));
            }
        }
        Ok(None)
    }

    /// Retries a failed piece in smaller parts, and finally block by block.
    fn ask_in_parts(&mut self, piece: &Piece, ids: &mut impl FnMut() -> DiskOpId, out: &mut DiskOut<'_>) {
        let part = if piece.bytes > PART_BYTES { PART_BYTES } else { u64_of(BLOCK_BYTES) };
        for from in (0..piece.bytes).step_by(usize_of(part)).collect::<Vec<_>>().into_iter().rev() {
            let place = (piece.offset + from, part.min(piece.bytes - from));
            self.pieces.push_front(Piece::ask(ids(), piece.slot, place, 0, out));
        }
    }
}

impl Piece {
    fn ask(
        id: DiskOpId,
        slot: u32,
        (offset, bytes): (u64, u64),
        failures: u32,
        out: &mut DiskOut<'_>,
    ) -> Self {
        let asked = u32::try_from(bytes).unwrap_or(u32::MAX);
        out.push(DiskOp::Read { id, file: FileId::Segment(slot), offset, bytes: asked });
        Self { id, slot, offset, bytes, failures, outcome: None }
    }
}

/// Maximum size of a read. It covers a large segment, so that no reassembly is needed.
const PIECE_BYTES: u64 = 128 << 20;
/// Size of the parts in which a failed read is retried.
const PART_BYTES: u64 = 1 << 20;
/// Maximum number of pieces in flight, retries aside. Two are read while one is verified.
const PIECES_AHEAD: usize = 3;
/// Number of retries for an unreadable block.
const BLOCK_RETRIES_MAX: u32 = 2;
