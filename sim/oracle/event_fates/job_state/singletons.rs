//! Follows the events that are skipped because the last one with their singleton key is unfinished.
//!
//! No answer tells of a skip, and the audits do not know the state of an event between two commands. So the model
//! reads each such verdict from the state, and `steps/jobs` then requires a cause for it (`SingletonHolds`).

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::{EventName, EventStatus, EventsQuery, EventsState, EventsView, KeptFrom};
use chronon_db::model::PartitionName;

#[derive(Clone, Debug, Default)]
pub(in crate::oracle::event_fates) struct Singletons {
    /// The name and the singleton key of each event that has a key and is not due yet, by offset.
    keys: SortedMap<u64, (EventName, String)>,
    /// The position of the last ready event with each key.
    last: SortedMap<String, u64>,
    pub skipped: SortedSet<u64>,
    /// The verdicts of the current entry.
    pub overlaps: Vec<Overlap>,
    /// The topic's name, and the states around the current entry.
    pub states: Option<(PartitionName, Arc<States>)>,
}

/// The verdict on an event that fell due after another with its key.
#[derive(Clone, Copy, Debug)]
pub(in crate::oracle::event_fates) struct Overlap {
    pub offset: u64,
    /// The position of the other event.
    pub last_seq: u64,
    pub is_skipped: bool,
}

/// The states of a consensus group around one entry.
#[derive(Debug)]
pub(in crate::oracle::event_fates) struct States {
    pub before: EventsState,
    pub after: EventsState,
}

impl Singletons {
    pub(in crate::oracle::event_fates) fn add(&mut self, offset: u64, name: &EventName, key: &str) {
        self.keys.insert(offset, (name.clone(), key.to_owned()));
    }

    pub(in crate::oracle::event_fates) fn roll_back(&mut self, accepted: u64) {
        self.keys.retain(|offset, _| *offset < accepted);
    }

    /// Lets the next event of a key run, as a restore does.
    pub(in crate::oracle::event_fates) fn spare(&mut self, key: &str) {
        self.last.remove(key);
    }

    /// Records that an event falls due, and would get position `seq`. Returns true if it is skipped instead.
    pub(in crate::oracle::event_fates) fn skips(&mut self, offset: u64, seq: u64) -> bool {
        let Some((name, key)) = self.keys.remove(&offset) else { return false };
        if let Some(&last_seq) = self.last.get(&key) {
            let (topic, states) = self.states.as_ref().expect("only an executed entry has options");
            let is_skipped = states.have_skipped(topic, (&name, offset), seq, last_seq);
            self.overlaps.push(Overlap { offset, last_seq, is_skipped });
            if is_skipped {
                self.skipped.insert(offset);
                return true;
            }
        }
        self.last.insert(key, seq);
        false
    }
}

impl States {
    fn have_skipped(
        &self,
        topic: &PartitionName,
        (name, offset): (&EventName, u64),
        seq: u64,
        last_seq: u64,
    ) -> bool {
        let was_unfinished = || {
            Some(last_seq) >= next_seq(&self.before, topic)
                || event_at(&self.before, topic, last_seq).is_some_and(|(_, status)| !status.is_final())
        };
        // The entry has closed the partition.
        let Some(end) = next_seq(&self.after, topic) else { return was_unfinished() };
        if let Some((holder, _)) = event_at(&self.after, topic, seq) {
            return holder != offset;
        }
        if seq >= end {
            return true;
        }
        // The entry has removed the event at that position again.
        let EventsView::Named(named) =
            self.after.view(&EventsQuery::Named { topic: topic.clone(), event: name.clone() })
        else {
            return false;
        };
        let report = named.events.iter().find(|report| report.view.offset == offset);
        was_unfinished() && report.is_none_or(|report| report.statuses.event == EventStatus::Skipped)
    }
}

/// Returns the offset and the status of a retained event.
fn event_at(state: &EventsState, topic: &PartitionName, seq: u64) -> Option<(u64, EventStatus)> {
    let query = EventsQuery::Kept { topic: topic.clone(), group: String::new(), from: KeptFrom::Seq(seq) };
    let EventsView::Kept { rows, statuses, .. } = state.view(&query) else {
        return None;
    };
    rows.first().filter(|row| row.seq == seq).map(|row| (row.offset, statuses[0].event))
}

fn next_seq(state: &EventsState, topic: &PartitionName) -> Option<u64> {
    let query = EventsQuery::Partition { topic: topic.clone() };
    match state.view(&query) {
        EventsView::Partition(view) => Some(view.next_seq),
        _ => None,
    }
}
