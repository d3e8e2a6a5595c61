//! A disk's limit on writes a second, as cloud volumes have.

use std::num::NonZeroU32;

use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The interval at which the bucket is refilled.
const PERIOD_NS: u64 = 20 * MILLISECOND;

/// A token bucket. Writes that find it empty wait for a refill, in order. Unused tokens expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimit {
    per_second: u64,
    /// The number of the first unused token, counted from the start of the run.
    next_token: u64,
}

impl WriteLimit {
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        Self { per_second: per_second.get().into(), next_token: 0 }
    }

    /// Takes a token for a write submitted at `now`. Returns the time at which the write starts.
    pub(crate) fn admit(&mut self, now: WorldTime) -> WorldTime {
        let periods_a_second = SECOND / PERIOD_NS;
        let first_of_period = (now.as_nanos() / PERIOD_NS * self.per_second).div_ceil(periods_a_second);
        let token = self.next_token.max(first_of_period);
        self.next_token = token + 1;
        now.max(WorldTime::from_nanos(token * periods_a_second / self.per_second * PERIOD_NS))
    }
}

#[cfg(test)]
mod tests {
    use super::{MILLISECOND, NonZeroU32, WorldTime, WriteLimit};

    #[test]
    fn writes_beyond_the_limit_wait_for_the_next_refill() {
        let mut limit = WriteLimit::new(NonZeroU32::new(100).expect("it is not zero"));
        let start_ms = |ms| limit.admit(WorldTime::from_nanos(ms * MILLISECOND)).as_nanos() / MILLISECOND;
        assert_eq!([1, 2, 3, 4, 5, 205, 205, 205].map(start_ms), [1, 2, 20, 20, 40, 205, 205, 220]);
    }
}
