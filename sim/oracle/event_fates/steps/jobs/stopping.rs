//! Follows the cancelled deliveries whose workers have not been told. They still run, so they count against the limits.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::MemberId;

use crate::oracle::time_step::StepBack;

/// By position. `None` is a delivery that may have been open, with an unknown worker.
#[derive(Clone, Default)]
pub(in super::super) struct Stopping(SortedMap<u64, Option<Lease>>);

#[derive(Clone, Copy)]
pub(in super::super) struct Lease {
    pub member: MemberId,
    pub until: u64,
}

impl Stopping {
    pub(super) fn add(&mut self, seq: u64, lease: Option<Lease>) {
        self.0.insert(seq, lease);
    }

    /// The answer to any settlement tells the worker.
    pub(in super::super) fn tell(&mut self, seq: u64, member: MemberId) {
        if self.0.get(&seq).is_some_and(|lease| lease.is_some_and(|lease| lease.member == member)) {
            self.0.remove(&seq);
        }
    }

    pub(super) fn wake(&mut self, now: u64) {
        self.0.retain(|_, lease| lease.is_none_or(|lease| lease.until > now));
    }

    pub(super) fn certain(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter(|(_, lease)| lease.is_some()).map(|(seq, _)| *seq)
    }

    pub(super) fn possible(&self) -> impl Iterator<Item = u64> {
        self.0.keys().copied()
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        self.0.values_mut().flatten().for_each(|lease| step.shift(&mut lease.until));
    }
}
