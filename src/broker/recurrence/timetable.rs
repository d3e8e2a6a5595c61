//! Maps civil times to instants across changes of a zone's offset.
//!
//! A fixed time fires once: at the first valid instant if clocks skip it, and on the first pass if
//! they repeat it. Times that land on the same instant fire once together. A rule with `*` or a
//! step in its hour or minute fires whenever a wall clock shows a match.

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::calendar::Calendar;

/// The instants of a cron expression in one zone, in milliseconds since the Unix epoch.
#[derive(Debug)]
pub struct Timetable {
    calendar: Calendar,
    zone: TimeZone,
}

impl Timetable {
    /// Reads a stored expression.
    pub fn new(expression: &str, zone: TimeZone) -> Result<Self, String> {
        Ok(Self { calendar: super::calendar(expression)?, zone })
    }

    /// Yields the instants after `after_ms` in ascending order.
    pub fn after(&self, mut after_ms: i64) -> impl Iterator<Item = i64> {
        std::iter::from_fn(move || {
            let last = Timestamp::from_second(after_ms.div_euclid(1000)).ok()?;
            let next = if self.calendar.follows_elapsed_time {
                self.next_on_the_clock(last)
            } else {
                self.next_fixed(last)
            };
            after_ms = next?.as_millisecond();
            Some(after_ms)
        })
    }

    pub fn contains(&self, at_ms: i64) -> bool {
        self.after(at_ms.saturating_sub(1)).next() == Some(at_ms)
    }

    /// Returns true if an instant of this timetable only stands in for a time that clocks skip.
    pub fn is_substitute(&self, at_ms: i64) -> bool {
        Timestamp::from_millisecond(at_ms).is_ok_and(|at| {
            let civil = self.zone.to_datetime(at);
            self.calendar.first_from(civil) != Some(civil)
        })
    }

    fn next_fixed(&self, last: Timestamp) -> Option<Timestamp> {
        let mut civil = self.zone.to_datetime(last);
        loop {
            civil = self.calendar.first_from(civil.checked_add(SECOND).ok()?)?;
            let at = self.first_instant(civil)?;
            // A search that starts in the second pass of a repeated hour finds times that are over.
            if at > last {
                return Some(at);
            }
        }
    }

    /// Returns the first instant at which a wall clock shows `civil` or a later time.
    fn first_instant(&self, civil: DateTime) -> Option<Timestamp> {
        match self.zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Fold { before: offset, .. } => {
                offset.to_timestamp(civil).ok()
            }
            AmbiguousOffset::Gap { after, .. } => {
                let mut changes = self.zone.following(after.to_timestamp(civil).ok()?);
                changes.find(|change| change.offset() == after).map(|change| change.timestamp())
            }
        }
    }

    /// Searches one period of constant offset after the other.
    fn next_on_the_clock(&self, last: Timestamp) -> Option<Timestamp> {
        let mut from = last.checked_add(SECOND).ok()?;
        loop {
            let offset = self.zone.to_offset(from);
            let civil = self.calendar.first_from(offset.to_datetime(from));
            let found = civil.and_then(|civil| offset.to_timestamp(civil).ok());
            let change = self.zone.following(from).next().map(|change| change.timestamp());
            let Some(change) = change.filter(|change| found.is_none_or(|found| *change <= found)) else {
                return found;
            };
            // Only a change close to `from` can bring back a civil time before it. Otherwise the
            // search may skip all periods up to the match.
            from = if change.duration_since(from) <= SHIFT_MAX {
                change
            } else {
                change.max(found?.checked_sub(SHIFT_MAX).ok()?)
            };
        }
    }
}

const SECOND: SignedDuration = SignedDuration::from_secs(1);
/// More than any two offsets of a zone differ.
const SHIFT_MAX: SignedDuration = SignedDuration::from_hours(52);
