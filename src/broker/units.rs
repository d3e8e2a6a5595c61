//! Saturating conversions between units of time and between integer types.

use std::time::Duration;

use chronon_core::types::{Nanos, Timestamp};

/// Converts a duration, saturating at the 584 years that [`Nanos`] holds.
pub(crate) fn nanos(span: Duration) -> Nanos {
    Nanos::from_nanos(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX))
}

/// Reverses [`nanos`].
pub(crate) fn duration(span: Nanos) -> Duration {
    Duration::from_nanos(span.as_nanos())
}

/// Converts a count, saturating.
pub(crate) fn usize_of(count: impl TryInto<usize>) -> usize {
    count.try_into().unwrap_or(usize::MAX)
}

/// Converts a count, saturating.
pub(crate) fn u32_of(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Converts a count, saturating.
pub(crate) fn u64_of(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Converts a count, saturating.
pub(crate) fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Returns a time in milliseconds since the Unix epoch.
pub(crate) fn millis(at: Timestamp) -> i64 {
    signed(at.as_nanos() / 1_000_000)
}

/// Returns a duration in milliseconds, saturating.
pub(crate) fn span_ms(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}
