//! Bounds the grants under one kind of rate from both sides.

use chronon_core::collections::sorted::SortedMap;

use crate::oracle::time_step::StepBack;
use crate::time::MILLISECOND;

/// The paces of the flows of a consumer group. The pace of a whole group is that of a single flow.
#[derive(Clone, Default)]
pub(super) struct Paces {
    /// The time that one grant costs, if there is a rate.
    pub interval: Option<u64>,
    /// For each flow, the earliest time at which its grants are paid off.
    paid_until: SortedMap<String, u64>,
    /// For each flow, the latest time until which its rate may hold its events.
    held_until: SortedMap<String, u64>,
    /// The same for all flows, after grants that the model has not seen.
    all_held_until: u64,
}

impl Paces {
    /// Records a grant. Returns false if it exceeds the rate.
    pub(super) fn charge(&mut self, flow: &str, now: u64) -> bool {
        let Some(interval) = self.interval else { return true };
        let paid_until = self.paid_until.entry(flow.to_owned()).or_default();
        let is_allowed = *paid_until < now + BURST_NS;
        *paid_until = now.max(*paid_until) + interval;
        self.held_until.insert(flow.to_owned(), now + BURST_NS + interval);
        is_allowed
    }

    pub(super) fn refund(&mut self, flow: &str) {
        if let Some((paid_until, interval)) = self.paid_until.get_mut(flow).zip(self.interval) {
            *paid_until = paid_until.saturating_sub(interval);
        }
    }

    /// Records that any flow may have had up to `count` grants beyond its rate.
    pub(super) fn lose_sight(&mut self, count: u64, now: u64) {
        let Some(interval) = self.interval else { return };
        let latest = self.held_until.values().copied().fold(self.all_held_until, u64::max);
        self.all_held_until = latest.max(now + BURST_NS + interval) + count * interval;
    }

    /// Records that the grants of another partition may hold all flows until then.
    pub(super) fn hold_all(&mut self, until: u64) {
        self.all_held_until = self.all_held_until.max(until);
    }

    /// Forgets the grants so far, as a new rate does.
    pub(super) fn restart(&mut self) {
        *self = Self { interval: self.interval, ..Self::default() };
    }

    /// Records that the timers up to `now` have fired.
    pub(super) fn wake(&mut self, now: u64) {
        self.held_until.retain(|_, until| *until > now);
        if self.all_held_until <= now {
            self.all_held_until = 0;
        }
    }

    pub(super) fn may_hold(&self, flow: &str) -> bool {
        self.all_held_until > 0 || self.held_until.contains_key(flow)
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        let times = self.paid_until.values_mut().chain(self.held_until.values_mut());
        times.chain([&mut self.all_held_until]).for_each(|until| step.shift(until));
    }
}

/// The documented burst: a rate grants the deliveries of this much time at once.
const BURST_NS: u64 = 100 * MILLISECOND;
