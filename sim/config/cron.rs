//! Recurring schedules of simulated users, and synthetic time zones that change during a run.
//!
//! [`Cron::fires_at`] follows `docs/guides/cron.md` and shares no code with the broker, so an oracle can
//! compare the two.

/// A daily cron rule in a simulated time zone.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Cron {
    text: String,
    zone: SimZone,
    /// Bit sets of the matching seconds, minutes and hours.
    fields: [u64; 3],
    /// True if the hour and the minute have neither `*` nor a step.
    is_fixed: bool,
}

/// A time zone. The two that change show 12:00:00 at the start of a run, and change 20 s later.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum SimZone {
    /// A run starts at 00:00:00.
    Utc,
    /// Clocks skip from 12:00:20 to 13:00:20.
    Forward,
    /// Clocks go back from 12:00:20 to 11:00:20.
    Back,
}

impl SimZone {
    /// Every zone with its name.
    pub(crate) const WORDS: [(Self, &'static str); 3] =
        [(Self::Utc, "UTC"), (Self::Forward, "Sim/Forward"), (Self::Back, "Sim/Back")];

    pub(crate) fn name(self) -> &'static str {
        Self::WORDS[self as usize].1
    }

    /// Returns the zone's rule in the format of the POSIX variable `TZ`.
    pub(crate) fn posix(self) -> &'static str {
        match self {
            Self::Utc => "UTC0",
            Self::Forward => "STD-12DST,J1/12:00:20,J180",
            Self::Back => "STD-11DST,J300,J1/12:00:20",
        }
    }

    /// Returns the offsets from UTC before and after the change, in seconds.
    fn offsets(self) -> (i64, i64) {
        match self {
            Self::Utc => (0, 0),
            Self::Forward => (12 * HOUR, 13 * HOUR),
            Self::Back => (12 * HOUR, 11 * HOUR),
        }
    }
}

impl Cron {
    /// Parses `SECOND MINUTE HOUR * * *`, where each field is `*`, `*/STEP` or a list of numbers.
    ///
    /// # Errors
    /// The rule has another form.
    pub fn parse(text: &str, zone: SimZone) -> Result<Self, String> {
        let wrong = || {
            format!(
                "cannot simulate the rule `{text}`; write `SECOND MINUTE HOUR * * *`, with `*`, `*/STEP` \
                 or a list of numbers in each field"
            )
        };
        let [second, minute, hour, "*", "*", "*"] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(wrong());
        };
        let [Some(seconds), Some(minutes), Some(hours)] =
            [field(second, 60), field(minute, 60), field(hour, 24)]
        else {
            return Err(wrong());
        };
        let is_fixed = !minute.starts_with('*') && !hour.starts_with('*');
        Ok(Self { text: text.to_owned(), zone, fields: [seconds, minutes, hours], is_fixed })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn zone(&self) -> SimZone {
        self.zone
    }

    /// Returns the rule's instants in a period. All are in milliseconds since the Unix epoch.
    pub(crate) fn instants(&self, period_ms: std::ops::RangeInclusive<i64>) -> impl Iterator<Item = i64> {
        let seconds = (period_ms.start() + 999) / 1000..=period_ms.end() / 1000;
        seconds.filter(|second| self.fires_at(*second)).map(|second| second * 1000)
    }

    fn fires_at(&self, second: i64) -> bool {
        let (before, after) = self.zone.offsets();
        let shown = second + if second < CHANGE { before } else { after };
        let is_second_pass = second >= CHANGE && shown < CHANGE + before;
        let was_skipped = || (CHANGE + before..CHANGE + after).any(|skipped| self.matches(skipped));
        if self.is_fixed {
            self.matches(shown) && !is_second_pass || second == CHANGE && was_skipped()
        } else {
            self.matches(shown)
        }
    }

    fn matches(&self, shown: i64) -> bool {
        let values = [shown % 60, shown / 60 % 60, shown / HOUR % 24];
        self.fields.iter().zip(values).all(|(set, value)| set >> value & 1 == 1)
    }
}

/// Returns the bit set of a field whose values are below `end`.
fn field(text: &str, end: u64) -> Option<u64> {
    let number = |text: &str| text.parse::<u64>().ok().filter(|number| *number < end);
    let step = match text.strip_prefix("*/") {
        Some(step) => number(step).filter(|step| *step > 0)?,
        None if text == "*" => 1,
        None => return text.split(',').try_fold(0, |set, value| Some(set | 1 << number(value)?)),
    };
    Some((0..end).step_by(step as usize).fold(0, |set, value| set | 1 << value))
}

const HOUR: i64 = 3600;
/// 2026-01-01T00:00:20Z, in seconds since the Unix epoch.
const CHANGE: i64 = 1_767_225_620;

#[cfg(test)]
mod tests {
    use super::{CHANGE, Cron, SimZone};

    fn first_minute(rule: &str, zone: SimZone) -> Vec<i64> {
        let cron = Cron::parse(rule, zone).expect("the rule is valid");
        (0..60).filter(|second| cron.fires_at(CHANGE - 20 + second)).collect()
    }

    #[test]
    fn fixed_times_fire_once_across_a_clock_change() {
        assert_eq!(first_minute("10,30 0 12 * * *", SimZone::Forward), [10, 20]);
        assert_eq!(first_minute("10,30 0 11,12 * * *", SimZone::Back), [10]);
    }

    #[test]
    fn wildcards_follow_the_local_clock() {
        assert_eq!(first_minute("10,30 * 12 * * *", SimZone::Forward), [10]);
        assert_eq!(first_minute("10,30 * 11,12 * * *", SimZone::Back), [10, 30]);
    }

    #[test]
    fn other_forms_are_refused() {
        for rule in ["", "* * * * *", "60 * * * * *", "*/0 * * * * *", "1-3 * * * * *", "0 0 0 1 * *"] {
            assert!(Cron::parse(rule, SimZone::Utc).is_err(), "{rule}");
        }
    }
}
