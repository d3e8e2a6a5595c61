//! A step back of a log's time, as the reference models follow it.

use chronon_core::types::Timestamp;
use chronon_db::events::DeliveryState;

/// The timestamps of two consecutive entries, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(in crate::oracle) struct StepBack {
    pub from: u64,
    pub to: u64,
}

impl StepBack {
    pub(in crate::oracle) fn between(from: u64, to: u64) -> Option<Self> {
        (to < from).then_some(Self { from, to })
    }

    /// A timeout keeps the time that it had left.
    pub(in crate::oracle) fn shift(self, deadline: &mut u64) {
        if *deadline != u64::MAX {
            *deadline = deadline.saturating_sub(self.from - self.to);
        }
    }

    pub(in crate::oracle) fn shift_delivery(self, state: &mut DeliveryState) {
        if let DeliveryState::Processing { until, .. } | DeliveryState::FailedRetryable { until, .. } = state
        {
            let mut nanos = until.as_nanos();
            self.shift(&mut nanos);
            *until = Timestamp::from_nanos(nanos);
        }
    }

    /// Nothing has happened in the future.
    pub(in crate::oracle) fn clamp(self, past: &mut u64) {
        *past = self.to.min(*past);
    }

    pub(in crate::oracle) fn to_ms(self) -> i64 {
        (self.to / crate::time::MILLISECOND) as i64
    }
}
