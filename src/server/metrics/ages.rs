//! Estimates the age of each group's oldest unfinished side effect.
//!
//! The age counts from the time at which this process applied the op that emitted it. It is limited
//! by the process's uptime and by the length of the recorded history.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use chronon_wire::status::StatusReport;

/// The age trackers of all groups. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct Ages(Arc<Mutex<BTreeMap<u32, Age>>>);

#[derive(Debug, Default)]
struct Age {
    /// The op of the oldest side effect, and the time at which it was applied.
    oldest: Option<(u64, Instant)>,
    /// Samples of the applied op, oldest first.
    applied: VecDeque<(u64, Instant)>,
}

impl Ages {
    /// Records the node's status at `now`.
    pub(super) fn note(&self, report: &StatusReport, now: Instant) {
        let mut ages = self.ages();
        for group in &report.groups {
            ages.entry(group.group).or_default().note(group.applied, group.oldest_side_effect, now);
        }
    }

    pub(super) fn of(&self, group: u32, now: Instant) -> Duration {
        let oldest = self.ages().get(&group).and_then(|age| age.oldest);
        oldest.map_or(Duration::ZERO, |(_, since)| now.saturating_duration_since(since))
    }

    fn ages(&self) -> MutexGuard<'_, BTreeMap<u32, Age>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Age {
    fn note(&mut self, applied: u64, oldest: Option<u64>, now: Instant) {
        let is_due =
            self.applied.back().is_none_or(|(_, at)| now.saturating_duration_since(*at) >= NOTE_EVERY);
        if is_due && self.applied.back().is_none_or(|(op, _)| *op < applied) {
            self.applied.push_back((applied, now));
            if self.applied.len() > NOTES_MAX {
                self.applied.pop_front();
            }
        }
        self.oldest = match (oldest, self.oldest) {
            (Some(op), Some((known, since))) if op == known => Some((op, since)),
            (Some(op), _) => {
                let later = self.applied.iter().find(|(applied, _)| *applied >= op);
                Some((op, later.map_or(now, |(_, at)| *at)))
            }
            (None, _) => None,
        };
    }
}

/// The sampling interval.
const NOTE_EVERY: Duration = Duration::from_secs(1);
/// The number of samples: one hour of history for a busy group.
const NOTES_MAX: usize = 3600;

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Age;

    #[test]
    fn the_oldest_age_is_reported_even_if_an_older_event_hid_it() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut age = Age::default();
        age.note(10, Some(9), start);
        assert_eq!(age.oldest, Some((9, start)));
        age.note(20, Some(9), start + 5 * second);
        age.note(30, Some(9), start + 10 * second);
        // Op 15 was applied no later than op 20.
        age.note(31, Some(15), start + 11 * second);
        assert_eq!(age.oldest, Some((15, start + 5 * second)));
        age.note(31, None, start + 12 * second);
        assert_eq!(age.oldest, None);
    }
}
