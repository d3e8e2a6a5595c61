//! The log entries that change a table's runs.
//!
//! Each names the state that its primary built it for. If the table has gone on, as after a view change, the entry
//! changes nothing.
//!
//! | Change | Effect |
//! |---|---|
//! | `Freeze` | Adds a piece to a new run. Each replica evicts those of its rows that have not changed meanwhile. |
//! | `BeginMerge`, `Merged`, `FinishMerge` | Join runs of similar size, or copy one that is mostly dead |
//! | `Move` | Appends a piece again, so that the archive can drop the old one |
//! | `Seal` | Ends the freeze of an earlier primary |

use alloc::vec::Vec;

use bytes::Bytes;

use super::block::BlockRows;
use super::piece::{NewPiece, Piece, Place, Section, Shape};
use super::row::Row;
use super::run::{Head, Role, Run};
use super::table::ColdTable;
use super::tiered::Tiered;
use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::slices::{frame_contents, put_frame};
use crate::types::{Op, usize_of};

#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) enum Change {
    /// Adds a piece to the open run that ends here, or begins a new one. The rows of a lane leave memory.
    Freeze {
        after: Option<End>,
        shape: Shape,
        seals: bool,
    },
    /// Ends a freeze whose primary has gone.
    Seal,
    BeginMerge {
        inputs: Vec<Op>,
    },
    Merged {
        after: End,
        shape: Shape,
    },
    FinishMerge {
        after: End,
    },
    /// Replaces a piece with the copy in this entry, so that the archive can drop the old one.
    Move {
        run: Op,
        from: Op,
        shape: Shape,
    },
}

/// A run's number, and the place of its last row.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct End {
    pub run: Op,
    pub place: Option<Place>,
}

/// The effect of a change on the blocks that a node has cached.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outcome {
    KeepsBlocks,
    OutdatesBlocks,
}

impl Change {
    /// Returns the payload of the entry.
    pub(super) fn payload(&self, table: u64, piece: Option<&NewPiece>) -> Bytes {
        let frames = piece.map_or(&[][..], |piece| &piece.frames);
        let mut payload = Vec::new();
        put_frame(&mut payload, &codec::encode(&(table, self)));
        payload.reserve_exact(frames.len());
        payload.extend_from_slice(frames);
        payload.into()
    }
}

impl End {
    pub(super) fn is_of(self, table: &ColdTable, role: Role) -> bool {
        table.run(self.run).is_some_and(|run| run.role == role && run.end() == self.place)
    }
}

/// # Panics
/// If the payload is malformed. Its hash was verified, so that is a bug in the proposer.
pub(crate) fn apply_change(state: &mut dyn Tiered, op: Op, payload: &Bytes) -> Outcome {
    let first_frame = frame_contents(payload).next().unwrap_or_default();
    let (id, change): (u64, Change) = match codec::decode(&first_frame) {
        Ok(decoded) => decoded,
        Err(error) => panic!("op {op}: invalid change of a run: {error}"),
    };
    let bytes = u32::try_from(payload.len()).expect("an entry is shorter than 4 GiB");
    let Some(table) = state.table_mut(id) else { return Outcome::KeepsBlocks };
    let mut outcome = Outcome::KeepsBlocks;
    match change {
        Change::Freeze { after, shape, seals } if after.is_none_or(|end| end.is_of(table, Role::Open)) => {
            if after.is_none() {
                table.seal();
                table.runs.push(Run::new(op, Role::Open));
            }
            let number = after.map_or(op, |end| end.run);
            freeze(state, id, number, Piece { op, bytes, shape }, payload);
            if seals {
                table_of(state, id).seal();
            }
        }
        Change::Seal => table.seal(),
        Change::BeginMerge { inputs } => table.begin_merge(&inputs, op),
        Change::Merged { after, shape } if after.is_of(table, Role::Output) => {
            table.run_mut(after.run).expect("the output was just found").add_piece(Piece {
                op,
                bytes,
                shape,
            });
        }
        Change::FinishMerge { after } if after.is_of(table, Role::Output) => {
            table.finish_merge(after.run);
            outcome = Outcome::OutdatesBlocks;
        }
        Change::Move { run, from, shape } => {
            let has_piece =
                |run: &&mut Run| run.pieces.get(&shape.place()).is_some_and(|piece| piece.op == from);
            if let Some(run) = table.run_mut(run).filter(has_piece) {
                run.remove_piece(shape.place());
                run.add_piece(Piece { op, bytes, shape });
            }
        }
        Change::Freeze { .. } | Change::Merged { .. } | Change::FinishMerge { .. } => {}
    }
    table_of(state, id).tidy();
    state.follow_table(id);
    outcome
}

/// Evicts the rows of a piece. Those that have changed since the primary listed them stay hot, and are dead here.
fn freeze(state: &mut dyn Tiered, table: u64, number: Op, piece: Piece, payload: &Bytes) {
    let mut head = None;
    let mut changed_ids = Vec::new();
    if let Section::Lane(lane) = piece.shape.section {
        for block in frame_contents(payload).skip(usize_of(piece.shape.first_block_frame().into())) {
            let mut rows = BlockRows::new(block);
            while rows.advance() {
                if state.evict(table, Row { lane, key: rows.key, value: rows.value() }) {
                    head.get_or_insert_with(|| (lane, Head::new(rows.key, rows.value())));
                } else {
                    changed_ids.push(rows.key.id);
                }
            }
        }
    }
    let run = table_of(state, table).run_mut(number).expect("the caller has found the open run");
    assert!(run.role == Role::Open, "only an open run takes hot rows");
    run.add_piece(piece);
    changed_ids.into_iter().for_each(|id| run.remove_row(id));
    if let Some((lane, head)) = head {
        run.heads[usize::from(lane)].get_or_insert(head);
    }
}

fn table_of(state: &mut dyn Tiered, id: u64) -> &mut ColdTable {
    state.table_mut(id).expect("moving rows does not delete their table")
}
