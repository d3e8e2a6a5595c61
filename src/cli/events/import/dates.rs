//! Reads times as spreadsheets write them, such as `25.12.2027 9:00` or `Dec 25, 2027 9:00 PM`.
//!
//! They are rewritten to ISO 8601, which `chronon_text` then validates. Day and month are never
//! guessed, not even from other rows.

use chronon_text::Time;
use clap::ValueEnum;

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum DateOrder {
    /// Day, month, year.
    Dmy,
    /// Month, day, year.
    Mdy,
}

#[derive(Clone)]
pub(super) struct Dates {
    order: Option<DateOrder>,
    is_order_used: bool,
    /// True if the first date that could be read in only one way had its day first.
    was_day_first: Option<bool>,
}

impl Dates {
    pub(super) fn new(order: Option<DateOrder>) -> Self {
        Self { order, is_order_used: false, was_day_first: None }
    }

    pub(super) fn is_order_unused(&self) -> bool {
        self.order.is_some() && !self.is_order_used
    }

    pub(super) fn read(&mut self, text: &str) -> Result<Time, String> {
        let error = match text.parse::<Time>() {
            Ok(time) => return Ok(time),
            Err(error) if text.len() > TEXT_BYTES_MAX => return Err(error.to_string()),
            Err(error) => error,
        };
        if text.replace(',', ".").parse::<f64>().is_ok() {
            return Err(format!(
                "`{text}` is a number, which may be a spreadsheet's count of days or a Unix time; write it as 2027-01-05 09:00Z"
            ));
        }
        let Some((parts, rest)) = split_date(text) else { return Err(error.to_string()) };
        let (year, month, day) = self.date(text, parts)?.ok_or_else(|| error.to_string())?;
        let clock = clock(rest).ok_or_else(|| error.to_string())?;
        format!("{year}-{month:02}-{day:02} {clock}")
            .parse()
            .map_err(|why| format!("`{text}` was read as: {why}"))
    }

    /// Returns the year, month and day, or `None` if the parts are not a date.
    fn date(&mut self, text: &str, [a, b, c]: [&str; 3]) -> Result<Option<(u16, u8, u8)>, String> {
        let number = |part: &str| part.parse::<u8>().ok().filter(|_| part.len() <= 2);
        if let (4, Ok(year)) = (a.len(), a.parse()) {
            return Ok(number(b).or_else(|| month(b)).zip(number(c)).map(|(month, day)| (year, month, day)));
        }
        let year = match (c.len(), c.parse::<u16>()) {
            (4, Ok(year)) => year,
            (2, Ok(year)) if self.order.is_some() => {
                self.is_order_used = true;
                2000 + year
            }
            (2, Ok(_)) => {
                return Err(format!(
                    "`{text}` is ambiguous: its year has two digits; give --date-order dmy or mdy, or write it as 2027-01-05"
                ));
            }
            _ => return Ok(None),
        };
        let Some((first, second)) = number(a).zip(number(b)) else {
            let named = month(a).zip(number(b)).or_else(|| month(b).zip(number(a)));
            return Ok(named.map(|(month, day)| (year, month, day)));
        };
        self.is_order_used = true;
        let is_day_first = match self.order {
            Some(order) => order == DateOrder::Dmy,
            None if first == second || first.max(second) > 12 => first > 12,
            None => {
                return Err(format!(
                    "`{text}` is ambiguous: the day may come before or after the month; give --date-order dmy or mdy, or write it as 2027-01-05"
                ));
            }
        };
        if first != second && *self.was_day_first.get_or_insert(is_day_first) != is_day_first {
            return Err(format!(
                "`{text}` has day and month in another order than an earlier row; correct one"
            ));
        }
        Ok(Some(if is_day_first { (year, second, first) } else { (year, first, second) }))
    }
}

/// Returns the first three words or numbers after any weekday, and the text after them.
fn split_date(mut text: &str) -> Option<([&str; 3], &str)> {
    let mut next = || {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || "/.-,".contains(c));
        let is_number = text.starts_with(|c: char| c.is_ascii_digit());
        let ends = |c: char| if is_number { !c.is_ascii_digit() } else { !c.is_ascii_alphabetic() };
        let part;
        (part, text) = text.split_at(text.find(ends).unwrap_or(text.len()));
        Some(part).filter(|part| !part.is_empty())
    };
    let first = next()?;
    let first = if position(&WEEKDAYS, first).is_some() { next()? } else { first };
    let parts = [first, next()?, next()?];
    // A third number that is followed by a colon is an hour.
    (!text.starts_with(':')).then_some((parts, text))
}

/// Rewrites the time of day for a 24-hour clock, and keeps any offset or zone after it.
fn clock(text: &str) -> Option<String> {
    let text = text.trim_start_matches(|c: char| c.is_whitespace() || c == ',' || c == 'T');
    let (digits, rest) =
        text.split_at(text.find(|c: char| !matches!(c, '0'..='9' | ':' | '.')).unwrap_or(text.len()));
    let half = rest.trim_start().split_at_checked(2).map(|(half, zone)| (half.to_ascii_lowercase(), zone));
    let (hours_more, zone) = match half.filter(|(_, zone)| !zone.starts_with(char::is_alphabetic)) {
        Some((half, zone)) if half == "am" => (0, zone),
        Some((half, zone)) if half == "pm" => (12, zone),
        _ => return Some(text.to_owned()),
    };
    let (hour, minutes) = digits.split_once(':').unwrap_or((digits, "00"));
    let hour = hour.parse::<u8>().ok().filter(|hour| (1..=12).contains(hour))?;
    Some(format!("{:02}:{minutes}{zone}", hour % 12 + hours_more))
}

fn month(word: &str) -> Option<u8> {
    u8::try_from(position(&MONTHS, word)? + 1).ok()
}

/// Finds an English name by at least its first three letters.
fn position(names: &[&str], word: &str) -> Option<usize> {
    let word = word.to_ascii_lowercase();
    names.iter().position(|name| word.len() >= 3 && name.starts_with(&word))
}

/// The limit of `chronon_text`.
const TEXT_BYTES_MAX: usize = 256;
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
