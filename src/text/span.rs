//! Spans of time: `1m30s`, `2 hours`, `1.5d`, `PT5M`, `1mo`.
//!
//! jiff reads the ISO 8601 and "friendly" forms. It wants units in descending order and a fraction
//! only on the last one, so other sums (`30m 2h`, `1.5d`) are given to it term by term.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::{Error, bounded, is_digits};

/// A span that is not negative. Months and days are kept apart, because their length depends on
/// the date and the zone.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Span {
    months: u32,
    days: u32,
    clock: Duration,
}

/// Reads a span of fixed length. A day is 24 hours and a week is 7 days.
///
/// # Errors
/// The text is no span, or it has months or years.
pub fn parse_span(text: &str) -> Result<Duration, Error> {
    text.parse::<Span>()?.fixed().ok_or_else(|| {
        Error(format!("`{text}` has no fixed length, because months and years vary; use days, as in 30d"))
    })
}

/// Like [`parse_span`], but a bare whole number counts `unit`s.
///
/// # Errors
/// Those of [`parse_span`].
pub fn parse_span_or_number(text: &str, unit: Duration) -> Result<Duration, Error> {
    match text.trim().parse::<u64>() {
        Ok(count) => {
            unit.as_nanos().checked_mul(count.into()).and_then(duration).ok_or_else(|| too_long(text))
        }
        Err(_) => parse_span(text),
    }
}

/// Reads 1 to `most` whole seconds, given as a bare number or as a span.
///
/// # Errors
/// Those of [`parse_span`], or the span is out of range or has a fraction of a second.
pub fn parse_seconds(text: &str, most: u64) -> Result<u64, Error> {
    let span = parse_span_or_number(text, Duration::from_secs(1))?;
    if span.subsec_nanos() == 0 && (1..=most).contains(&span.as_secs()) {
        return Ok(span.as_secs());
    }
    Err(Error(format!("`{text}` is not in 1..={most} whole seconds")))
}

/// Formats a span exactly, as in `1d 2h 30m`. [`parse_span`] reads the result.
pub fn format_span(span: Duration) -> String {
    let mut left = span.as_nanos();
    let mut terms = Vec::new();
    for (unit, nanos) in PRINTED_UNITS {
        if left >= nanos {
            terms.push(format!("{}{unit}", left / nanos));
            left %= nanos;
        }
    }
    if terms.is_empty() { "0s".to_owned() } else { terms.join(" ") }
}

/// [`format_span`] for a number of milliseconds.
pub fn format_span_ms(ms: u64) -> String {
    format_span(Duration::from_millis(ms))
}

impl Span {
    /// The length with 24-hour days; `None` if the span has months or years.
    pub fn fixed(self) -> Option<Duration> {
        (self.months == 0).then(|| self.average())
    }

    /// The length with 24-hour days, months of 30.44 days and years of 365.25 days.
    pub fn average(self) -> Duration {
        let years = u64::from(self.months / 12);
        let months = u64::from(self.months % 12);
        let seconds = years * 31_557_600 + months * 2_630_016 + u64::from(self.days) * 86_400;
        self.clock.saturating_add(Duration::from_secs(seconds))
    }

    /// Returns true if the span has days or larger units, whose length can depend on the zone.
    pub fn has_calendar_units(self) -> bool {
        self.months > 0 || self.days > 0
    }

    /// The length of the span when it begins at `start`, by the calendar of `zone`.
    ///
    /// Months and days keep the local time of day. A day that the month lacks becomes its last
    /// day. A skipped local time moves forward by the gap, and a repeated one is the first.
    ///
    /// # Errors
    /// The span ends after the year 9999.
    pub fn length_from(self, start: SystemTime, zone: &TimeZone) -> Result<Duration, Error> {
        let length = || {
            let start = Timestamp::try_from(start)?.to_zoned_datetime(zone.clone());
            let calendar = jiff::Span::new().try_months(self.months)?.try_days(self.days)?;
            let end = start.checked_add(calendar)?.checked_add(self.clock)?;
            Duration::try_from(end.duration_since(&start))
        };
        length().map_err(|_| Error(format!("a span of {self} ends after the year 9999; use a shorter one")))
    }

    fn of(span: jiff::Span) -> Option<Self> {
        let clock = span.years(0).months(0).weeks(0).days(0);
        Some(Self {
            months: u32::try_from(i32::from(span.get_years()) * 12 + span.get_months()).ok()?,
            days: u32::try_from(span.get_weeks() * 7 + span.get_days()).ok()?,
            clock: Duration::try_from(clock).ok()?,
        })
    }

    fn plus(self, other: Self) -> Option<Self> {
        Some(Self {
            months: self.months.checked_add(other.months)?,
            days: self.days.checked_add(other.days)?,
            clock: self.clock.checked_add(other.clock)?,
        })
    }

    /// Multiplies a single unit by `digits / scale`. A fraction of a day becomes clock time.
    fn times(self, digits: u128, scale: u128) -> Option<Self> {
        let days = digits.checked_mul(self.days.into())?;
        let nanos = digits.checked_mul(self.clock.as_nanos())?.checked_add(days % scale * DAY_NS)?;
        Some(Self {
            months: u32::try_from(digits.checked_mul(self.months.into())? / scale).ok()?,
            days: u32::try_from(days / scale).ok()?,
            clock: duration(nanos / scale)?,
        })
    }
}

impl FromStr for Span {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = bounded(text)?;
        if text == "0" {
            return Ok(Self::default());
        }
        if text.starts_with('-') || text.ends_with(" ago") {
            return Err(Error(format!("`{text}` is negative; a span is zero or longer, as in 90s")));
        }
        if has_ambiguous_comma(text) {
            return Err(Error(format!(
                "`{text}` is ambiguous: the comma can mark decimals or thousands; write 1.5s or 1500s"
            )));
        }
        let span = match text.parse::<jiff::Span>() {
            Ok(span) => Self::of(span).ok_or_else(|| too_long(text))?,
            Err(_) => sum_of_terms(text)?,
        };
        if span == Self::default() && text.contains(|c| matches!(c, '1'..='9')) {
            return Err(Error(format!("`{text}` is shorter than 1ns, the smallest span; use 0s or 1ns")));
        }
        if span.average() > SPAN_MAX { Err(too_long(text)) } else { Ok(span) }
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calendar = [(self.months / 12, "y"), (self.months % 12, "mo")];
        let present = calendar.iter().filter(|(count, _)| *count > 0);
        let mut terms: Vec<String> = present.map(|(count, unit)| format!("{count}{unit}")).collect();
        let rest = Self { months: 0, ..*self }.average();
        if terms.is_empty() || !rest.is_zero() {
            terms.push(format_span(rest));
        }
        f.write_str(&terms.join(" "))
    }
}

/// Adds up `NUMBER UNIT` terms, in any order.
fn sum_of_terms(text: &str) -> Result<Span, Error> {
    let mut sum = Span::default();
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    loop {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic).unwrap_or(rest.len()));
        let (label, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let (digits, scale) = decimal(number).ok_or_else(|| not_a_span(text))?;
        if label == "M" {
            let number = number.trim();
            return Err(Error(format!(
                "`{text}` is ambiguous: write {number}m for minutes or {number}mo for months"
            )));
        }
        let unit = unit(label).ok_or_else(|| not_a_span(text))?;
        let term = unit.times(digits, scale).ok_or_else(|| too_long(text))?;
        if !(digits * u128::from(unit.months)).is_multiple_of(scale) {
            return Err(Error(format!("`{text}` has a fraction of a month; use days, as in 1mo 15d")));
        }
        sum = sum.plus(term).ok_or_else(|| too_long(text))?;
        if after.is_empty() {
            return Ok(sum);
        }
        rest = after.strip_prefix(',').unwrap_or(after);
    }
}

/// Reads `1.25` as `(125, 100)`. Blanks may separate thousands, as in `1 000`.
fn decimal(number: &str) -> Option<(u128, u128)> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let groups: Vec<&str> = whole.split_whitespace().collect();
    let whole = groups.concat();
    let fraction = fraction.trim();
    if !is_digits(&whole) || !is_digits(fraction) || groups[1..].iter().any(|group| group.len() != 3) {
        return None;
    }
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    // Digits alone fail to parse only by overflow, which the caller reports as too long.
    let digits = format!("{whole}{fraction}").parse().unwrap_or(u128::MAX);
    Some((digits, 10_u128.pow(u32::try_from(fraction.len()).ok()?)))
}

/// The span of one `label`, such as `min` or `Days`.
fn unit(label: &str) -> Option<Span> {
    let label = label.to_lowercase().replace(['µ', 'μ'], "u");
    Span::of(format!("1{label}").parse().ok()?)
}

/// Returns true for `1,500s`, which jiff would read as 1.5 seconds.
fn has_ambiguous_comma(text: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    !text.starts_with(['P', 'p'])
        && text.match_indices(',').any(|(at, _)| {
            text[..at].ends_with(is_digit) && text[at + 1..].chars().take_while(|c| is_digit(*c)).count() == 3
        })
}

fn duration(nanos: u128) -> Option<Duration> {
    (nanos <= Duration::MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos))
}

fn not_a_span(text: &str) -> Error {
    Error(format!(
        "`{text}` is not a span: give each number a unit (ns, us, ms, s, m, h, d, w, mo, y), as in 250ms, 1m30s or PT5M"
    ))
}

fn too_long(text: &str) -> Error {
    Error(format!("`{text}` is too long: a span is at most 100 million years"))
}

/// Keeps every span within an `i64` of milliseconds.
const SPAN_MAX: Duration = Duration::from_secs(100_000_000 * 31_557_600);
/// Further digits are below a nanosecond in every unit.
const FRACTION_DIGITS_MAX: usize = 18;
const DAY_NS: u128 = 86_400_000_000_000;
const PRINTED_UNITS: [(&str, u128); 7] = [
    ("d", DAY_NS),
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];
