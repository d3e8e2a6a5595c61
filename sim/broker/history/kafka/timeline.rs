//! The order of calls and replies, and numbers that only grow in that order.

/// Counts the starts and ends of calls.
pub(super) type Moment = u64;

/// The duration of a call.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub began: Moment,
    pub ended: Moment,
}

/// The highest value that had been seen at each moment.
#[derive(Clone, Default)]
pub(super) struct Rising<T>(Vec<(Moment, T)>);

impl<T: Copy + Default + Ord> Rising<T> {
    pub(super) fn raise(&mut self, now: Moment, value: T) {
        if value > self.last() {
            self.0.push((now, value));
        }
    }

    pub(super) fn before(&self, moment: Moment) -> T {
        self.0.iter().rfind(|(at, _)| *at < moment).map(|(_, value)| *value).unwrap_or_default()
    }

    pub(super) fn last(&self) -> T {
        self.before(Moment::MAX)
    }
}
