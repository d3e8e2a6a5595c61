//! The timestamps of the Kafka records that are much older or newer than their arrival. A log counts their age from those.

use core::ops::{Bound, Range};

use chronon_core::collections::PersistentMap;
use chronon_core::types::Timestamp;

/// The first sequence number of each stretch of such records and their timestamp, by its end.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Stamps(PersistentMap<u64, (u64, Timestamp)>);

impl Stamps {
    pub(in crate::events) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the newest record, with its timestamp rounded up to a minute. A negative one means that it has none.
    #[inline]
    pub(in crate::events) fn note(&mut self, seq: u64, timestamp_ms: i64, now: Timestamp) {
        let Ok(timestamp_ms) = u64::try_from(timestamp_ms) else { return };
        if timestamp_ms.abs_diff(now.as_nanos() / NANOS_PER_MS) <= MINUTE_MS {
            return;
        }
        let stamp =
            Timestamp::from_nanos(timestamp_ms.next_multiple_of(MINUTE_MS).saturating_mul(NANOS_PER_MS));
        match self.0.get(&seq) {
            Some(&(first, earlier)) if earlier == stamp => {
                self.0.remove(&seq);
                self.insert(first..seq + 1, stamp);
            }
            // Otherwise the record counts from its arrival.
            _ if self.0.len() < STRETCHES_MAX => self.insert(seq..seq + 1, stamp),
            _ => {}
        }
    }

    pub(in crate::events) fn insert(&mut self, seqs: Range<u64>, stamp: Timestamp) {
        self.0.insert(seqs.end, (seqs.start, stamp));
    }

    pub(in crate::events) fn from(&self, end: u64) -> impl Iterator<Item = (Range<u64>, Timestamp)> {
        self.0.range(Bound::Included(&end)).map(|(end, (first, stamp))| (*first..*end, *stamp))
    }

    pub(super) fn of(&self, seq: u64) -> Option<Timestamp> {
        let (_, &(first, stamp)) = self.0.ceiling(&(seq + 1))?;
        (first <= seq).then_some(stamp)
    }

    pub(super) fn drop_below(&mut self, seq: u64) {
        while self.0.first().is_some_and(|(end, _)| *end <= seq) {
            self.0.pop_first();
        }
    }
}

const NANOS_PER_MS: u64 = 1_000_000;
const MINUTE_MS: u64 = 60_000;
/// Eleven days of minutes.
const STRETCHES_MAX: usize = 16_384;
