//! Checks that events which keep failing starve neither new events nor each other.
//!
//! A *repeat* is an event that has failed at least twice, and whose backoff has ended.

use chronon_core::collections::sorted::SortedMap;

use crate::oracle::event_fates::broken::Broken;
use crate::oracle::time_step::StepBack;

/// The order of grants in one consumer group without ordering keys.
#[derive(Clone, Default)]
pub(super) struct Turns {
    /// The end of each waiting repeat's backoff, by sequence number.
    repeats: SortedMap<u64, u64>,
    /// The last event that had no attempt after the previous entry.
    newest_untried: Option<u64>,
    /// The grants of repeats that no first attempt has followed, while a new event waited.
    owed: usize,
}

/// The deliveries of a consumer group after one entry, each in sequence order.
#[derive(Default)]
pub(super) struct Grants {
    /// The events that the entry granted, with their attempt numbers.
    pub granted: Vec<(u64, u32)>,
    /// The events that wait for a credit, with their attempts so far if those are known.
    pub waiting: Vec<(u64, Option<u32>)>,
}

impl Turns {
    pub(super) fn note_backoff_end(&mut self, seq: u64, attempts: u32, at: u64) {
        if attempts >= 2 {
            self.repeats.insert(seq, at);
        }
    }

    /// Checks one entry. Returns the number of repeats that it granted.
    pub(super) fn check(&mut self, group: &str, grants: &Grants) -> Result<usize, Broken> {
        let repeated: Vec<(u64, u64)> =
            grants.granted.iter().filter_map(|(seq, _)| Some((self.repeats.remove(seq)?, *seq))).collect();
        self.repeats.retain(|seq, _| grants.waiting.iter().any(|(waiting, _)| waiting == seq));
        let longest_waiting = self.repeats.iter().map(|(seq, at)| (*at, *seq)).min();
        if let (Some(passed), Some(served)) = (longest_waiting, repeated.iter().max())
            && passed < *served
        {
            let what = format!(
                "expected consumer group {group} to retry event {} before event {}, whose backoff ended later",
                passed.1, served.1
            );
            return Err(Broken::new("RetriesTakeTurns", what));
        }

        let untried = grants.waiting.iter().filter(|(_, attempts)| *attempts == Some(0)).map(|(seq, _)| *seq);
        let kept_waiting = self.newest_untried.filter(|seq| untried.clone().any(|other| other == *seq));
        self.newest_untried = untried.max();
        let Some(seq) = kept_waiting else {
            self.owed = 0;
            return Ok(repeated.len());
        };
        let first_attempts = grants.granted.iter().filter(|(_, attempt)| *attempt == 1).count();
        self.owed = (self.owed + repeated.len()).saturating_sub(first_attempts);
        if self.owed > 1 {
            let what = format!(
                "expected consumer group {group} to deliver a new event after each repeated retry, but {} in a row went before event {seq}",
                self.owed
            );
            return Err(Broken::new("RetriesTakeTurns", what));
        }
        Ok(repeated.len())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        self.repeats.values_mut().for_each(|backoff_end| step.shift(backoff_end));
    }
}

#[cfg(test)]
mod tests {
    use super::{Grants, Turns};

    /// Returns true if the oracle accepts this order. Events 0 to 2 are repeats, and 3 to 5 are new.
    fn accepts(order: &[u64]) -> bool {
        let mut turns = Turns::default();
        (0..3).for_each(|seq| turns.note_backoff_end(seq, 2, 100 + seq));
        let attempts = |seq| if seq < 3 { 2 } else { 0 };
        let waiting = (0..6).map(|seq| (seq, Some(attempts(seq)))).collect();
        let mut grants = Grants { granted: Vec::new(), waiting };
        assert!(turns.check("g", &grants).is_ok());
        order.iter().all(|seq| {
            grants.granted = vec![(*seq, attempts(*seq) + 1)];
            grants.waiting.retain(|(other, _)| other != seq);
            turns.check("g", &grants).is_ok()
        })
    }

    #[test]
    fn repeats_must_alternate_with_new_events_and_keep_their_order() {
        assert!(accepts(&[0, 3, 1, 4, 2, 5]));
        assert!(!accepts(&[0, 1]));
        assert!(!accepts(&[0, 3, 2]));
    }
}
