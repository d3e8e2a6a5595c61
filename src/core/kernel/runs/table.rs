//! The runs of one table.

use alloc::vec::Vec;

use super::row::{LANES, Row, RowKey};
use super::run::{Head, Role, Run};
use crate::types::Op;

/// The rows of a table that are on disk. It takes about 200 bytes of memory for each MiB of them, and clones cheaply.
///
/// Only the node changes it. Replacing it with the default deletes all those rows.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ColdTable {
    /// Ascending by number. At most one is open, and at most one is an output.
    pub(super) runs: Vec<Run>,
}

impl ColdTable {
    /// Returns true if the table has no run.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the first row of a lane that is on disk. That takes no read.
    #[inline]
    pub fn first(&self, lane: u8) -> Option<Row<'_>> {
        let head = self.runs.iter().filter_map(|run| run.head(lane)).min_by_key(|head| head.key)?;
        Some(Row { lane, key: head.key, value: head.value.as_slice() })
    }

    pub(super) fn run(&self, number: Op) -> Option<&Run> {
        self.runs.iter().find(|run| run.number == number)
    }

    pub(super) fn run_mut(&mut self, number: Op) -> Option<&mut Run> {
        self.runs.iter_mut().find(|run| run.number == number)
    }

    pub(super) fn runs_as(&self, role: Role) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.role == role)
    }

    /// Records that a live row has been admitted. The heads must have passed it already, if it was one of them.
    pub(super) fn remove_row(&mut self, number: Op, lane: u8, key: RowKey) {
        let run = self.run_mut(number).expect("a search finds rows in the runs of its state");
        if run.is_live(lane, key) {
            run.remove_row(key.id);
        }
        // The output may have a copy, and will start at the first head of the inputs.
        if run.role == Role::Input && self.first_input_head(lane).is_some_and(|head| head.key <= key) {
            let output = self.runs.iter_mut().find(|run| run.role == Role::Output);
            output.expect("inputs have an output").remove_row(key.id);
        }
    }

    pub(super) fn seal(&mut self) {
        for run in self.runs.iter_mut().filter(|run| run.role == Role::Open) {
            run.role = Role::Sealed;
        }
    }

    pub(super) fn begin_merge(&mut self, inputs: &[Op], number: Op) {
        let is_sealed = |input: &Op| self.run(*input).is_some_and(|run| run.role == Role::Sealed);
        if inputs.is_empty() || !inputs.iter().all(is_sealed) || self.runs_as(Role::Output).next().is_some() {
            return;
        }
        for run in self.runs.iter_mut().filter(|run| inputs.contains(&run.number)) {
            run.role = Role::Input;
        }
        self.runs.push(Run::new(number, Role::Output));
    }

    pub(super) fn finish_merge(&mut self, number: Op) {
        let heads: Vec<Option<Head>> = (0..LANES).map(|lane| self.first_input_head(lane).cloned()).collect();
        self.runs.retain(|run| run.role != Role::Input);
        let output = self.run_mut(number).expect("the caller has found the output");
        assert!(output.role == Role::Output, "only an output replaces the inputs of a merge");
        output.role = Role::Sealed;
        output.heads.clone_from_slice(&heads);
    }

    /// Forgets the runs and pieces that have no live row.
    pub(super) fn tidy(&mut self) {
        self.runs.retain(|run| run.role != Role::Sealed || run.has_live_rows());
        // The last piece of an open run or an output tells which one may follow.
        for run in self.runs.iter_mut().filter(|run| matches!(run.role, Role::Sealed | Role::Input)) {
            run.drop_passed_pieces();
        }
    }

    fn first_input_head(&self, lane: u8) -> Option<&Head> {
        self.runs_as(Role::Input).filter_map(|run| run.head(lane)).min_by_key(|head| head.key)
    }
}
