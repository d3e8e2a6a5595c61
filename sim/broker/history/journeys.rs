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
    /// The index of the first step in which the publisher learned that the event is stored.
    accepted: Option<usize>,
    /// The entry that stores the event. Only a delivery tells that.
    stored: Option<(GroupId, Op)>,
    is_delivered: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub at: WorldTime,
    pub what: String,
    /// The log entry that caused the step, if a user has learned it.
    pub entry: Option<(GroupId, Op)>,
}

impl Journey {
    /// Says where the event's way ended, unless it reached a receiver.
    pub(crate) fn shortfall(&self) -> Option<&'static str> {
        match (self.is_delivered, self.accepted) {
            (true, _) => None,
            (false, Some(_)) => Some("not delivered"),
            (false, None) => Some("not accepted"),
        }
    }

    /// Returns the log entry of the step at `index`.
    pub(crate) fn entry(&self, index: usize) -> Option<(GroupId, Op)> {
        if self.accepted == Some(index) { self.stored } else { self.steps[index].entry }
    }
}

impl Journeys {
    pub(super) fn note(&mut self, at: WorldTime, label: &str, what: String, entry: Option<(GroupId, Op)>) {
        self.journey(label).steps.push(Step { at, what, entry });
    }

    /// Notes the answer to a publish.
    pub(super) fn answered(&mut self, at: WorldTime, label: &str, what: String, is_accepted: bool) {
        let journey = self.journey(label);
        if is_accepted {
            journey.accepted.get_or_insert(journey.steps.len());
        }
        journey.steps.push(Step { at, what, entry: None });
    }

    /// Notes the entry from which an event was delivered.
    pub(super) fn stored(&mut self, label: &str, entry: (GroupId, Op)) {
        let journey = self.journey(label);
        journey.stored.get_or_insert(entry);
        journey.is_delivered = true;
    }

    pub(super) fn posted(
        &mut self,
        at: WorldTime,
        label: &str,
        grant: Option<(GroupId, Op)>,
        outcome: &PostOutcome,
    ) {
        let answer = match outcome {
            PostOutcome::Accepted { .. } => "status 200",
            PostOutcome::Failed { why, .. } | PostOutcome::Rejected { why, .. } => why,
        };
        self.note(at, label, format!("posted to the webhook: {answer}"), grant);
        self.journey(label).is_delivered = true;
    }

    fn journey(&mut self, label: &str) -> &mut Journey {
        if !self.indexes.contains_key(label) {
            self.indexes.insert(label.to_owned(), self.all.len());
            self.all.push(Journey {
                label: label.to_owned(),
                steps: Vec::new(),
                accepted: None,
                stored: None,
                is_delivered: false,
            });
        }
        &mut self.all[self.indexes[label]]
    }
}

#[cfg(test)]
mod tests {
    use super::{GroupId, Journeys, Op, WorldTime};

    #[test]
    fn the_entry_of_an_event_belongs_to_the_call_that_succeeded() {
        let entry = (GroupId::new(3), Op::new(7));
        let mut journeys = Journeys::default();
        journeys.answered(WorldTime::ZERO, "e1", "refused".to_owned(), false);
        assert_eq!(journeys.all[0].shortfall(), Some("not accepted"));
        journeys.answered(WorldTime::ZERO, "e1", "accepted".to_owned(), true);
        assert_eq!(journeys.all[0].shortfall(), Some("not delivered"));
        journeys.stored("e1", entry);
        let journey = &journeys.all[0];
        assert_eq!((journey.entry(0), journey.entry(1), journey.shortfall()), (None, Some(entry), None));
    }
}
