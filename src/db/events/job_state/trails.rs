//! The latest cancels and redrives of a partition, and the latest runs of each of its schedules.
//!
//! Invariants:
//! * Nothing is decided by them, and they hold no part of the log.
//! * They are empty before schema 4.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::events::api::trail::{Cancellation, Redrive};
use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::Order as _;

/// The first three maps number their entries in order of arrival.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Trails {
    /// The cancels of events that had attempts. They are apart, so that a mass cancel of waiting events spares them.
    pub(super) attempted: PersistentMap<u64, Cancellation>,
    pub(super) unattempted: PersistentMap<u64, Cancellation>,
    pub(super) redrives: PersistentMap<u64, Redrive>,
    /// By the number of the schedule: the times in the ids of its runs, newest first, with a blank between two.
    pub(super) runs: PersistentMap<u64, String>,
}

impl Trails {
    pub(in crate::events) fn note_cancel(&mut self, cancellation: Cancellation) {
        let cancels =
            if cancellation.attempts.is_empty() { &mut self.unattempted } else { &mut self.attempted };
        push(cancels, cancellation);
    }

    pub(in crate::events) fn note_redrive(&mut self, redrive: Redrive) {
        push(&mut self.redrives, redrive);
    }

    /// `label` is a time in RFC 3339, in UTC.
    pub(in crate::events) fn note_run(&mut self, schedule: u32, label: &str) {
        let mut labels: Vec<&str> = self.runs_of(schedule).chain([label]).collect();
        // Without its `Z`, a whole second sorts before its fractions.
        labels.order_by_key(|label| Reverse(label.trim_end_matches('Z')));
        labels.dedup();
        labels.truncate(RUNS_KEPT);
        let joined = labels.join(" ");
        self.runs.insert(u64::from(schedule), joined);
    }

    pub(in crate::events) fn forget_runs(&mut self, schedule: u32) {
        self.runs.remove(&u64::from(schedule));
    }

    pub(in crate::events) fn cancel_of(&self, offset: u64) -> Option<&Cancellation> {
        self.attempted.values().chain(self.unattempted.values()).find(|cancel| cancel.offset == offset)
    }

    pub(in crate::events) fn redrives_of(&self, offset: u64) -> impl Iterator<Item = &Redrive> {
        self.redrives.values().filter(move |redrive| redrive.offset == offset)
    }

    pub(in crate::events) fn runs_of(&self, schedule: u32) -> impl Iterator<Item = &str> {
        self.runs.get(&u64::from(schedule)).into_iter().flat_map(|labels| labels.split(' '))
    }

    /// Drops one record of a deleted topic. Returns false if there is none.
    pub(super) fn forget_any(&mut self) -> bool {
        self.attempted.pop_first().is_some()
            || self.unattempted.pop_first().is_some()
            || self.redrives.pop_first().is_some()
            || self.runs.pop_first().is_some()
    }
}

fn push<T: Clone>(latest: &mut PersistentMap<u64, T>, entry: T) {
    let number = latest.last().map_or(0, |(last, _)| last + 1);
    latest.insert(number, entry);
    if latest.len() > ENTRIES_KEPT {
        latest.pop_first();
    }
}

/// A query reads them all.
const ENTRIES_KEPT: usize = 1000;
const RUNS_KEPT: usize = 16;
