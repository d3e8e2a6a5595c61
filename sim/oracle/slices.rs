//! The snapshots by which reference executions compare states.

use chronon_core::kernel::{ChrApplication, Chunk, Cursor};

/// Returns the snapshot of a state. Equal states give equal slices.
pub(crate) fn saved<A: ChrApplication>(application: &A, state: &A::State) -> Vec<Chunk> {
    let mut slices = Vec::new();
    let mut cursor = Some(Cursor::START);
    while let Some(from) = cursor {
        let mut slice = Chunk::new();
        cursor = application.snapshot(state, from, &mut slice);
        slices.push(slice);
    }
    slices
}
