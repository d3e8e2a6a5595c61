//! Detects that the journal is nearly idle ("calm").
//!
//! A busy node retains sealed segments and spare files, because they save it snapshots and
//! allocations. An idle node has time for both, and frees that space.

use crate::types::{Monotonic, Nanos};

/// The journal is calm after this long with few writes.
pub(in crate::engine) const CALM_AFTER: Nanos = Nanos::from_secs(10);
/// A calm period may write at most one segment divided by this.
const SEGMENT_SHARE: u64 = 32;

/// Tracks the journal's write rate.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Calm {
    /// The start of the current period, and the total bytes written at that time.
    since: Option<(Monotonic, u64)>,
    is_on: bool,
}

impl Calm {
    /// Records that the journal has written `written` bytes in total. It is calm after a `period` with few of them.
    pub(in crate::engine) fn observe(
        &mut self,
        now: Monotonic,
        written: u64,
        segment_bytes: u64,
        period: Nanos,
    ) {
        let current = self.since.filter(|(_, before)| written - before <= segment_bytes / SEGMENT_SHARE);
        let (since, before) = current.unwrap_or((now, written));
        self.since = Some((since, before));
        self.is_on = now.since(since) >= period;
    }

    pub(in crate::engine) fn is_on(&self) -> bool {
        self.is_on
    }
}

#[cfg(test)]
mod tests {
    use super::{CALM_AFTER, Calm};
    use crate::types::Monotonic;

    #[test]
    fn a_trickle_counts_as_idle_and_a_burst_does_not() {
        let mut calm = Calm::default();
        let mut is_on = |second: u64, written| {
            calm.observe(Monotonic::from_nanos(second * 1_000_000_000), written, 3200, CALM_AFTER);
            calm.is_on()
        };
        assert!(!is_on(100, 0) && !is_on(109, 50));
        assert!(is_on(110, 100));
        assert!(!is_on(111, 101) && !is_on(120, 101));
        assert!(is_on(121, 101));
    }
}
