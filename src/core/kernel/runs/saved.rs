//! The snapshot rows of a table's runs.

use alloc::boxed::Box;
use core::ops::Bound;

use super::piece::{Piece, Place};
use super::run::{Heads, Role, Run};
use super::table::ColdTable;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Op;

/// A small part of a [`ColdTable`], for a snapshot.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct TablePart(Content);

/// The place of a [`TablePart`] among those of its table. The parts ascend by it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct TablePartKey(Op, KeyInRun);

/// Pieces and removed ids belong to the last run before them.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
enum Content {
    Run(Op, Role, Box<Heads>),
    Piece(Box<Piece>),
    Removed(u64, u64),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
enum KeyInRun {
    Run,
    Piece(Place),
    Removed(u64),
}

impl ColdTable {
    /// Returns the parts that follow `after`, or all of them, for [`write_rows`](crate::kernel::write_rows).
    pub fn parts(&self, after: Option<TablePartKey>) -> impl Iterator<Item = (TablePartKey, TablePart)> {
        let runs = self.runs.iter().filter(move |run| after.is_none_or(|after| after.0 <= run.number));
        runs.flat_map(move |run| {
            let after = after.filter(|after| after.0 == run.number).map(|after| after.1);
            parts_of(run, after).map(|(key, content)| (TablePartKey(run.number, key), TablePart(content)))
        })
    }

    /// Restores the next part. Returns false if it cannot follow the earlier ones.
    #[must_use]
    pub fn restore(&mut self, part: TablePart) -> bool {
        match (part.0, self.runs.last_mut()) {
            (Content::Run(number, role, heads), _) => {
                let mut run = Run::new(number, role);
                run.heads = *heads;
                self.runs.push(run);
            }
            (Content::Piece(piece), Some(run)) if run.end() < Some(piece.shape.place()) => {
                run.add_piece(*piece)
            }
            (Content::Removed(word, bits), Some(run)) => run.add_removed(word, bits),
            (Content::Piece(_) | Content::Removed(..), _) => return false,
        }
        true
    }
}

fn parts_of(run: &Run, after: Option<KeyInRun>) -> impl Iterator<Item = (KeyInRun, Content)> {
    let first = after.is_none().then(|| Content::Run(run.number, run.role, Box::new(run.heads.clone())));
    let pieces = match &after {
        None | Some(KeyInRun::Run) => Some(run.pieces.range(Bound::Unbounded)),
        Some(KeyInRun::Piece(place)) => Some(run.pieces.range(Bound::Excluded(place))),
        Some(KeyInRun::Removed(_)) => None,
    };
    let pieces = pieces.into_iter().flatten();
    let pieces = pieces.map(|(place, piece)| (KeyInRun::Piece(*place), Content::Piece(Box::new(*piece))));
    let last_word = if let Some(KeyInRun::Removed(word)) = after { Some(word) } else { None };
    let removed = run.removed_after(last_word);
    let removed = removed.map(|(word, bits)| (KeyInRun::Removed(word), Content::Removed(word, bits)));
    first.map(|content| (KeyInRun::Run, content)).into_iter().chain(pieces).chain(removed)
}
