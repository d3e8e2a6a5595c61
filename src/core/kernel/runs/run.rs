//! The replicated state of one run: where its pieces lie, and which of its rows are still live.
//!
//! A row is live if its key is not below the head of its lane, and its id is not among the removed ones.
//!
//! The head serves rows that leave in order, such as timers. It has the row's value, so the application knows its
//! next wake-up without a read. The removed ids serve rows that leave at random, as by a cancel. No row shadows
//! another, so runs need no tombstones.

use core::ops::Bound;

use super::piece::{Link, Piece, Place, Section};
use super::row::{LANES, RowKey};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::types::{Blob, Op};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Run {
    /// The op of the entry that began it.
    pub number: Op,
    pub role: Role,
    pub heads: Heads,
    pub pieces: PersistentMap<Place, Piece>,
    /// A bit for each id, by the id divided by 64.
    pub removed: PersistentMap<u64, u64>,
    /// The least op of the pieces. This and the totals are derived.
    pub oldest: Option<Op>,
    totals: Totals,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) enum Role {
    /// A freeze is still adding pieces. Their rows are live at once.
    Open,
    Sealed,
    /// A merge is copying it.
    Input,
    /// A merge is writing it. It has no heads, and so no live rows, until it replaces the inputs.
    Output,
}

/// The first live row of each lane.
pub(super) type Heads = [Option<Head>; 6];

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Head {
    pub key: RowKey,
    pub value: Blob,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Totals {
    bytes: u64,
    index_rows: u64,
    lane_rows: u64,
    removed: u64,
}

impl Head {
    /// Copies the value, because a slice would keep its whole block in memory.
    pub(super) fn new(key: RowKey, value: &[u8]) -> Self {
        Self { key, value: Blob::from(value.to_vec()) }
    }
}

impl Run {
    pub(super) fn new(number: Op, role: Role) -> Self {
        Self {
            number,
            role,
            heads: Heads::default(),
            pieces: PersistentMap::default(),
            removed: PersistentMap::default(),
            oldest: None,
            totals: Totals::default(),
        }
    }

    pub(super) fn head(&self, lane: u8) -> Option<&Head> {
        self.heads.get(usize::from(lane))?.as_ref()
    }

    pub(super) fn has_live_rows(&self) -> bool {
        self.heads.iter().any(Option::is_some)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// Returns the place of the last row.
    pub(super) fn end(&self) -> Option<Place> {
        self.pieces.last().map(|(place, _)| *place)
    }

    /// Returns the first piece of a section that has a row from `key` on.
    pub(super) fn piece_from(&self, section: Section, key: RowKey) -> Option<&Piece> {
        self.pieces
            .ceiling(&(section, key))
            .map(|(_, piece)| piece)
            .filter(|piece| piece.shape.section == section)
    }

    /// Returns true if a row with this key would be live.
    pub(super) fn is_live(&self, lane: u8, key: RowKey) -> bool {
        self.head(lane).is_some_and(|head| head.key <= key) && !self.is_removed(key.id)
    }

    /// Like [`Self::is_live`], for a stored row of any section.
    pub(super) fn holds(&self, section: Section, key: RowKey, value: &[u8]) -> bool {
        if let Section::Lane(lane) = section {
            return self.is_live(lane, key);
        }
        let Link { lane, position } = Link::of(value);
        let key = RowKey { position, id: key.id };
        // The index comes first, so it names rows that an interrupted freeze has never written.
        self.is_live(lane, key) && self.piece_from(Section::Lane(lane), key).is_some()
    }

    /// Returns true if a copy would take much less memory or disk space.
    pub(super) fn is_sparse(&self) -> bool {
        let Totals { index_rows, lane_rows, removed, .. } = self.totals;
        4 * removed > lane_rows || index_rows > 8 * lane_rows
    }

    pub(super) fn remove_row(&mut self, id: u64) {
        self.add_removed(id / 64, 1 << (id % 64));
    }

    pub(super) fn add_removed(&mut self, word: u64, bits: u64) {
        let before = self.removed.get(&word).copied().unwrap_or_default();
        self.removed.insert(word, before | bits);
        self.totals.removed += u64::from((bits & !before).count_ones());
    }

    pub(super) fn add_piece(&mut self, piece: Piece) {
        let replaced = self.pieces.insert(piece.shape.place(), piece);
        assert!(replaced.is_none(), "no two pieces of a run end with the same row");
        self.totals.bytes += u64::from(piece.bytes);
        *self.totals.rows_of(piece.shape.section) += u64::from(piece.shape.rows);
        self.oldest = Some(self.oldest.map_or(piece.op, |oldest| oldest.min(piece.op)));
    }

    pub(super) fn remove_piece(&mut self, place: Place) {
        let piece = self.pieces.remove(&place).expect("only a listed piece is removed");
        self.totals.bytes -= u64::from(piece.bytes);
        *self.totals.rows_of(piece.shape.section) -= u64::from(piece.shape.rows);
        if self.oldest == Some(piece.op) {
            self.oldest = self.pieces.values().map(|piece| piece.op).min();
        }
    }

    /// Forgets the pieces below the heads, so that the archive can drop them.
    pub(super) fn drop_passed_pieces(&mut self) {
        for lane in 0..LANES {
            let head = self.head(lane).map(|head| head.key);
            while let Some(piece) = self.piece_from(Section::Lane(lane), RowKey::FIRST)
                && head.is_none_or(|head| piece.shape.last < head)
            {
                self.remove_piece(piece.shape.place());
            }
        }
    }

    pub(super) fn removed_after(&self, word: Option<u64>) -> impl Iterator<Item = (u64, u64)> {
        let from = word.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.removed.range(from).map(|(word, bits)| (*word, *bits))
    }

    fn is_removed(&self, id: u64) -> bool {
        self.removed.get(&(id / 64)).is_some_and(|bits| bits >> (id % 64) & 1 == 1)
    }
}

impl Totals {
    fn rows_of(&mut self, section: Section) -> &mut u64 {
        match section {
            Section::Index => &mut self.index_rows,
            Section::Lane(_) => &mut self.lane_rows,
        }
    }
}
