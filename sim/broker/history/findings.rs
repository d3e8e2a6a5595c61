//! Collects the comparisons and violations of the end-to-end oracles.

use crate::oracle::prose::in_words;
use crate::oracle::{Counts, Violation};

/// The results of all checks so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    pub counts: Counts,
    pub violations: Vec<Violation>,
}

impl Findings {
    /// Counts one comparison, and records a violation unless it `holds`.
    #[track_caller]
    pub(crate) fn check(&mut self, invariant: &'static str, holds: bool, what: impl FnOnce() -> String) {
        self.counts.add(invariant, 1);
        if !holds {
            self.violations.push(Violation::new(invariant, in_words(&what())));
        }
    }

    /// Counts a check that was switched off or excused. `waiver` names the check and the reason.
    pub(crate) fn waive(&mut self, waiver: &'static str) {
        self.counts.waive(waiver, 1);
    }
}
