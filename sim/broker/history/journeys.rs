//! The steps of each event from its publish to its acknowledgements, for the HTML report.

use chronon_broker::io::PostOutcome;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupId, Op};

use crate::time::WorldTime;

/// The journeys of all events, in the order of their first steps.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journeys {
    pub all: Vec<Journey>,
    indexes: SortedMap<String, usize>,
}

/// The steps of one event, as its users saw them.
#[derive(Clone, Debug)]
pub(crate) struct Journey {
    pub label: String,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub at: WorldTime,
    pub what: String,
    /// The log entry that caused the step, if a user has learned it.
    pub entry: Option<(GroupId, Op)>,
}

impl Journeys {
    pub(super) fn note(&mut self, at: WorldTime, label: &str, what: String, entry: Option<(GroupId, Op)>) {
        if !self.indexes.contains_key(label) {
            self.indexes.insert(label.to_owned(), self.all.len());
            self.all.push(Journey { label: label.to_owned(), steps: Vec::new() });
        }
        self.all[self.indexes[label]].steps.push(Step { at, what, entry });
    }

    /// Links the first step of an event to the entry that stores it. Only a delivery tells that.
    pub(super) fn stored(&mut self, label: &str, entry: (GroupId, Op)) {
        if let Some(index) = self.indexes.get(label) {
            self.all[*index].steps[0].entry.get_or_insert(entry);
        }
    }

    pub(super) fn posted(&mut self, at: WorldTime, label: &str, grant: (GroupId, Op), outcome: &PostOutcome) {
        let answer = match outcome {
            PostOutcome::Accepted { .. } => "status 200",
            PostOutcome::Failed { why, .. } | PostOutcome::Rejected { why, .. } => why,
        };
        self.note(at, label, format!("posted to the webhook: {answer}"), Some(grant));
    }
}
