//! Rows that would be due at once without asking for it, and the warnings about them.
//!
//! A delivery cannot be taken back, so each warning comes before its rows are published. A file is
//! counted beforehand. A pipe can be read only once, so its warning names just the first such row.

use std::collections::{BTreeMap, BTreeSet};

use super::past::Past;
use super::row::{Immediate, Reading};
use super::rows::Rows;
use crate::output::counted;

/// Words one warning for each cause.
pub(super) struct Warnings {
    /// The value of `--past`.
    past: Option<Past>,
    warned: BTreeSet<Immediate>,
}

impl Warnings {
    pub(super) fn new(past: Option<Past>) -> Self {
        Self { past, warned: BTreeSet::new() }
    }

    /// Reads all rows, and returns their warnings. The import itself meets and reports the errors.
    pub(super) fn of_file(&mut self, mut rows: Rows, mut reading: Reading<'_>) -> Vec<String> {
        let mut causes = BTreeMap::new();
        while let Ok(Some((line, row))) = rows.next() {
            if let Ok(event) = row.and_then(|row| reading.event(row))
                && let Some(cause) = event.immediate
            {
                let (_first_line, count) = causes.entry(cause).or_insert((line, 0_u64));
                *count += 1;
            }
        }
        let mut warnings = Vec::new();
        for (cause, (first_line, count)) in causes {
            warnings.extend(self.once(cause, first_line, &counted(count, "such row")));
        }
        warnings
    }

    /// Returns the warning for a row, unless its cause has had one.
    pub(super) fn of_row(&mut self, cause: Immediate, line: u64) -> Option<String> {
        self.once(cause, line, "every such row")
    }

    fn once(&mut self, cause: Immediate, line: u64, rows: &str) -> Option<String> {
        if !self.warned.insert(cause) {
            return None;
        }
        let effect = match (self.past, cause) {
            (None | Some(Past::Skip), Immediate::NoTime) => {
                "due at once; choose with --past publish or refuse"
            }
            (None, _) => "due at once; choose with --past publish, skip or refuse",
            (Some(Past::Skip), Immediate::EmptyTime) => "skipped; to publish one at once, set its `in` to 0",
            (Some(_), _) => return None,
        };
        Some(format!("line {line}: {cause}, so {rows} will be {effect}"))
    }
}
