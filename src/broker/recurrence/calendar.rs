//! Finds the civil times that an expression matches. Croner matches dates; no time zone is
//! involved.

use croner::{Cron, CronComponent, CronPattern, Weekday, YEAR_UPPER_LIMIT};
use jiff::civil::{Date, DateTime, Time};

/// A set of civil times.
#[derive(Debug)]
pub(super) struct Calendar {
    /// One pattern for all months, or one each for months of 28, 29, 30 and 31 days.
    patterns: Vec<CronPattern>,
    hours: Vec<i8>,
    minutes: Vec<i8>,
    seconds: Vec<i8>,
    /// True if the rule fires whenever a wall clock shows a match, false if it names fixed times.
    pub follows_elapsed_time: bool,
}

impl Calendar {
    /// Reads an expression in croner's own syntax.
    pub(super) fn parse(expression: &str) -> Result<Self, String> {
        let pattern = pattern(expression)?;
        // The pattern's text has nicknames expanded.
        let words: Vec<&str> = pattern.as_str().split_whitespace().collect();
        let minute = usize::from(words.len() > 5);
        let follows_elapsed_time = Self::is_interval(words[minute], words[minute + 1]);
        Ok(Self::new(vec![pattern], follows_elapsed_time))
    }

    /// Reads expressions in croner's syntax for months of 28 to 31 days. Only their days differ.
    pub(super) fn by_month_length(
        expressions: &[String; 4],
        follows_elapsed_time: bool,
    ) -> Result<Self, String> {
        let count = if expressions.iter().all(|other| *other == expressions[0]) { 1 } else { 4 };
        let patterns = expressions[..count].iter().map(|text| pattern(text)).collect::<Result<_, _>>()?;
        Ok(Self::new(patterns, follows_elapsed_time))
    }

    /// Returns true if the minute or the hour field has a `*` or a step.
    pub(super) fn is_interval(minute: &str, hour: &str) -> bool {
        minute.contains(['*', '/']) || hour.contains(['*', '/'])
    }

    fn new(patterns: Vec<CronPattern>, follows_elapsed_time: bool) -> Self {
        let values = |field: &CronComponent| -> Vec<i8> {
            field.values().into_iter().filter_map(|value| i8::try_from(value).ok()).collect()
        };
        let CronPattern { hours, minutes, seconds, .. } = &patterns[0];
        let hours = values(hours);
        let minutes = values(minutes);
        let seconds = values(seconds);
        Self { patterns, hours, minutes, seconds, follows_elapsed_time }
    }

    /// Returns the first match at or after `from`, which is a whole second.
    pub(super) fn first_from(&self, from: DateTime) -> Option<DateTime> {
        if self.has_date(from.date())
            && let Some(time) = self.first_time_from(from.time())
        {
            return Some(from.date().to_datetime(time));
        }
        let time = self.first_time_from(Time::midnight())?;
        Some(self.first_date_from(from.date().tomorrow().ok()?)?.to_datetime(time))
    }

    fn first_time_from(&self, from: Time) -> Option<Time> {
        let start = (from.hour(), from.minute(), from.second());
        for &hour in self.hours.iter().filter(|hour| **hour >= start.0) {
            for &minute in self.minutes.iter().filter(|minute| (hour, **minute) >= (start.0, start.1)) {
                if let Some(&second) = self.seconds.iter().find(|second| (hour, minute, **second) >= start) {
                    return Time::new(hour, minute, second, 0).ok();
                }
            }
        }
        None
    }

    fn first_date_from(&self, from: Date) -> Option<Date> {
        // Years come in 14 kinds, by length and first weekday. Searching each kind once keeps the
        // search short for an expression that never matches.
        let mut searched = Vec::new();
        let years = (from.year()..).take_while(|year| i32::from(*year) <= YEAR_UPPER_LIMIT);
        for year in years.filter(|year| self.has_year(*year)) {
            let new_year = Date::new(year, 1, 1).ok()?;
            let kind = (new_year.in_leap_year(), new_year.weekday());
            if new_year >= from {
                if searched.contains(&kind) {
                    continue;
                }
                searched.push(kind);
            }
            let dates = std::iter::successors(Some(new_year.max(from)), |date| date.tomorrow().ok());
            if let Some(date) = dates.take_while(|date| date.year() == year).find(|date| self.has_date(*date))
            {
                return Some(date);
            }
        }
        None
    }

    fn has_year(&self, year: i16) -> bool {
        matches!(self.patterns[0].year_match(year.into()), Ok(true))
    }

    /// Croner fails only for dates that do not exist, which a [`Date`] cannot hold.
    fn has_date(&self, date: Date) -> bool {
        let unsigned = |value: i8| u32::from(value.unsigned_abs());
        let by_length = usize::from(date.days_in_month().unsigned_abs()) - 28;
        let pattern = self.patterns.get(by_length).unwrap_or(&self.patterns[0]);
        let month = unsigned(date.month());
        let day = unsigned(date.day());
        let weekday = || Weekday::from_days_from_sunday(unsigned(date.weekday().to_sunday_zero_offset()));
        self.has_year(date.year())
            && matches!(pattern.month_match(month), Ok(true))
            && matches!(pattern.day_match(date.year().into(), month, day, weekday()), Ok(true))
    }
}

fn pattern(expression: &str) -> Result<CronPattern, String> {
    expression.parse::<Cron>().map(|cron| cron.pattern).map_err(|error| error.to_string())
}
