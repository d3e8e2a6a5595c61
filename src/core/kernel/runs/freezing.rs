//! Makes a run of a table's hot rows, a few in each step, while commands go on.
//!
//! The index is written first. A row leaves memory with the piece of its lane, and can be found from then on. So a
//! freeze may end after any piece, and needs no copy of the state.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use super::changes::{Change, End};
use super::filter::{STORED_TAG_BITS, stored_tag};
use super::piece::{Link, NewPiece, PieceWriter, Place, Section};
use super::row::{LANES, ListedRow, RowBatch, RowKey};
use super::tiered::Tiered;
use super::tuning::Tuning;
use crate::types::{Op, usize_of};

#[derive(Clone, Debug)]
pub(super) struct Freezing {
    pub table: u64,
    /// The rows that have been listed and must stay hot.
    pub skipped_rows: u64,
    /// `None` once all lanes have been listed.
    listing: Option<Listing>,
    /// The rows of the index by the first bits of their tags, the highest first. Each list is sorted in its turn.
    buckets: Vec<Vec<(RowKey, Link)>>,
    /// The sorted rest of the current bucket, the highest first.
    bucket: Vec<(RowKey, Link)>,
    lane_pieces: VecDeque<NewPiece>,
    /// The op of the first piece.
    run: Option<Op>,
    last_place: Option<Place>,
}

#[derive(Clone, Debug)]
struct Listing {
    lane: u8,
    after: Option<RowKey>,
    writer: PieceWriter,
    /// The hot rows that the piece so far stands for.
    weight: usize,
    /// A bit for each id so far. A row that has moved is listed twice, but a run can tell rows apart only by id.
    ids: BTreeMap<u64, u64>,
}

impl Freezing {
    pub(super) fn new(table: u64, tuning: &Tuning) -> Self {
        let writer = PieceWriter::new(Section::Lane(0), tuning);
        Self {
            table,
            skipped_rows: 0,
            listing: Some(Listing { lane: 0, after: None, writer, weight: 0, ids: BTreeMap::new() }),
            buckets: vec![Vec::new(); 1 << BUCKET_BITS],
            bucket: Vec::new(),
            lane_pieces: VecDeque::new(),
            run: None,
            last_place: None,
        }
    }

    pub(super) fn is_listing(&self) -> bool {
        self.listing.is_some()
    }

    pub(super) fn is_done(&self) -> bool {
        !self.is_listing() && self.lane_pieces.is_empty()
    }

    /// Returns the end that the run must have before the next piece.
    pub(super) fn end(&self) -> Option<End> {
        Some(End { run: self.run?, place: self.last_place })
    }

    pub(super) fn proposed(&mut self, op: Op) {
        assert!(self.last_place.is_some(), "a run begins with a piece");
        self.run.get_or_insert(op);
    }

    pub(super) fn list_further(&mut self, state: &dyn Tiered, tuning: &Tuning) {
        let Some(mut listing) = self.listing.take() else { return };
        let mut batch = RowBatch::after(listing.after, tuning);
        state.list(self.table, listing.lane, listing.after, &mut batch);
        self.skipped_rows += batch.skipped();
        for row in &batch.rows {
            self.add(&mut listing, row, &batch.values[row.value.clone()]);
        }
        listing.after = batch.last;
        if !batch.is_full() {
            self.lane_pieces.extend(listing.writer.take());
            listing.weight = 0;
            listing.lane += 1;
            listing.after = None;
            listing.writer.section = Section::Lane(listing.lane);
        }
        self.listing = (listing.lane < LANES).then_some(listing);
    }

    /// Returns the next piece, once the listing has ended.
    pub(super) fn next_piece(&mut self, tuning: &Tuning) -> Option<(Change, NewPiece)> {
        assert!(!self.is_listing(), "the index is complete before it is written");
        let piece = self.next_index_piece(tuning).or_else(|| self.lane_pieces.pop_front())?;
        let change =
            Change::Freeze { after: self.end(), shape: piece.shape, seals: self.lane_pieces.is_empty() };
        assert!(self.last_place < Some(piece.shape.place()), "the pieces of a run ascend");
        self.last_place = Some(piece.shape.place());
        Some((change, piece))
    }

    fn add(&mut self, listing: &mut Listing, row: &ListedRow, value: &[u8]) {
        let word = listing.ids.entry(row.key.id / 64).or_default();
        let bit = 1 << (row.key.id % 64);
        if *word & bit != 0 {
            return;
        }
        *word |= bit;
        listing.writer.push(row.key, value);
        listing.weight += row.weight;
        if listing.writer.is_full() || listing.weight >= PIECE_WEIGHT_MAX {
            listing.weight = 0;
            self.lane_pieces.extend(listing.writer.take());
        }
        let link = Link { lane: listing.lane, position: row.key.position };
        for tag in row.tags.into_iter().flatten().map(stored_tag) {
            let bucket = self.buckets.len() - 1 - usize_of(tag >> (STORED_TAG_BITS - BUCKET_BITS));
            self.buckets[bucket].push((RowKey { position: tag, id: row.key.id }, link));
        }
    }

    fn next_index_piece(&mut self, tuning: &Tuning) -> Option<NewPiece> {
        let mut writer = PieceWriter::new(Section::Index, tuning);
        let mut value = Vec::new();
        while !writer.is_full() {
            if let Some((key, link)) = self.bucket.pop() {
                value.clear();
                link.put(&mut value);
                writer.push(key, &value);
                continue;
            }
            let Some(bucket) = self.buckets.pop() else { break };
            self.bucket = bucket;
            self.bucket.sort_unstable_by_key(|(key, _)| core::cmp::Reverse(*key));
            // Both tags of a row may be equal.
            self.bucket.dedup();
        }
        writer.take()
    }
}

const BUCKET_BITS: u32 = 8;
/// The hot rows that one entry evicts.
const PIECE_WEIGHT_MAX: usize = 32_768;
