//! Validates the seven fields of an expression and rewrites them as plain lists for croner, which
//! knows no `5/15`, `FRI-MON`, `L-2` or full names, and accepts any name in any field.

use chronon_core::collections::sorted::SortedSet;

use super::calendar::Calendar;

/// The meaning of weekday numbers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Numbering {
    /// Unix: 0 and 7 are Sunday.
    SundayIsZero,
    /// Quartz and AWS: 1 is Sunday, 7 is Saturday.
    SundayIsOne,
}

/// Valid fields in croner's syntax.
#[derive(Debug)]
pub(super) struct Fields {
    /// Seconds, minutes and hours.
    times: String,
    /// The day field for months of 28, 29, 30 and 31 days.
    days: [String; 4],
    months: String,
    weekdays: String,
    years: String,
    follows_elapsed_time: bool,
    /// The fault of a step that is longer than its field. Stored rules may have one.
    long_step: Option<String>,
}

/// The values that one field accepts.
struct Field {
    name: &'static str,
    min: u16,
    max: u16,
    /// The number of values after which a range wraps around; years do not wrap.
    cycle: Option<u16>,
    /// Full names, the first of which stands for `min`.
    names: &'static [&'static str],
    /// The unit of a span that is as long as one value.
    unit: Option<&'static str>,
}

impl Fields {
    /// Reads second, minute, hour, day, month, weekday and year.
    pub(super) fn read(words: [&str; 7], numbering: Numbering) -> Result<Self, String> {
        let [second, minute, hour, day, month, weekday, year] = words.map(str::to_ascii_uppercase);
        let times = [SECOND.list(&second)?, MINUTE.list(&minute)?, HOUR.list(&hour)?].join(" ");
        let stepped = [
            (SECOND, &second),
            (MINUTE, &minute),
            (HOUR, &hour),
            (DAY, &day),
            (MONTH, &month),
            (WEEKDAY, &weekday),
        ];
        Ok(Self {
            long_step: stepped.iter().find_map(|(field, text)| field.long_step(text)),
            times,
            days: [days(&day, 28)?, days(&day, 29)?, days(&day, 30)?, days(&day, 31)?],
            months: MONTH.list(&month)?,
            weekdays: weekdays(&weekday, numbering)?,
            years: years(&year)?,
            follows_elapsed_time: Calendar::is_interval(&minute, &hour),
        })
    }

    /// Refuses a step such as `*/90` in minutes, which names only the first value.
    pub(super) fn check_steps(&self) -> Result<(), String> {
        self.long_step.clone().map_or(Ok(()), Err)
    }

    /// The weekday field, with names in place of numbers.
    pub(super) fn weekdays(&self) -> &str {
        &self.weekdays
    }

    pub(super) fn calendar(&self) -> Result<Calendar, String> {
        let Self { times, days, months, weekdays, years, follows_elapsed_time, .. } = self;
        let expressions = days.each_ref().map(|days| format!("{times} {days} {months} {weekdays} {years}"));
        Calendar::by_month_length(&expressions, *follows_elapsed_time)
    }
}

/// Returns true if a word could be a weekday or year field, as opposed to a command.
pub(super) fn looks_like_field(word: &str) -> bool {
    let word = word.to_ascii_uppercase();
    let is_known = |letters: &str| {
        let name = letters.strip_suffix('L').unwrap_or(letters);
        name.is_empty() || name == "H" || WEEKDAY.named(name).is_some()
    };
    !word.starts_with('#')
        && word.split(|c: char| c.is_ascii_digit() || "*?/,-#+()".contains(c)).all(is_known)
}

fn days(text: &str, month_length: u16) -> Result<String, String> {
    if matches!(text, "*" | "?") {
        return Ok("*".to_owned());
    }
    let items = DAY.items(text)?;
    // Croner drops the `L` of this pair, and stored rules keep croner's reading.
    if items.contains(&"L") && items.contains(&"LW") {
        return Err("the day field cannot list both L and LW; write L-0 for L".to_owned());
    }
    let mut list = Vec::new();
    for item in items {
        let (day, nearest) = item.strip_suffix('W').map_or((item, ""), |day| (day, "W"));
        let before_last = if day == "L" { Some("0") } else { day.strip_prefix("L-") };
        if let Some(offset) = before_last {
            let offset = number(offset).filter(|offset| *offset <= 30);
            let offset = offset.ok_or_else(|| format!("the day {item:?} must be from L-0 to L-30"))?;
            // A month too short for the offset has no 31st either, so the item matches nothing.
            let day = if offset < month_length { month_length - offset } else { 31 };
            list.push(format!("{day}{nearest}"));
        } else if nearest.is_empty() {
            list.extend(DAY.expand(&item.replace('?', "*"))?.iter().map(u16::to_string));
        } else {
            let day =
                DAY.value(day).map_err(|_| format!("W in {item:?} needs one day before it, as in 15W"))?;
            list.push(format!("{day}W"));
        }
    }
    Ok(list.join(","))
}

fn weekdays(text: &str, numbering: Numbering) -> Result<String, String> {
    // With a leading `+`, a date must match both the day and the weekday.
    let (both, text) = text.strip_prefix('+').map_or(("", text), |rest| ("+", rest));
    if matches!(text, "*" | "?") {
        return Ok("*".to_owned());
    }
    let field = if numbering == Numbering::SundayIsOne { &WEEKDAY_FROM_ONE } else { &WEEKDAY };
    let mut list = SortedSet::new();
    for item in field.items(text)? {
        let (range, nth) = match item.split_once('#') {
            Some((range, "L")) => (range, "L".to_owned()),
            Some((range, nth)) => match number(nth) {
                Some(nth @ 1..=5) => (range, format!("#{nth}")),
                _ => {
                    return Err(format!("# in the weekday {item:?} needs a number from 1 to 5, as in FRI#3"));
                }
            },
            None if item == "L" && numbering == Numbering::SundayIsOne => ("SAT", String::new()),
            None if item == "L" => {
                return Err("L alone is not a weekday; write SAT for the last day of the week, or FRIL for \
                            the last Friday of the month"
                    .to_owned());
            }
            None => item.strip_suffix('L').map_or((item, String::new()), |range| (range, "L".to_owned())),
        };
        let bounds = range.split('/').next().and_then(|bounds| bounds.split_once('-'));
        if bounds.is_some_and(|(first, last)| last.starts_with("SUN") && field.value(first) == Ok(field.min))
        {
            return Err(format!("the weekday {item:?} means one day or seven; write SUN or *"));
        }
        let values = field.expand(&range.replace('?', "*"))?;
        list.extend(values.into_iter().map(|value| (usize::from(value - field.min), nth.clone())));
    }
    let names: Vec<String> =
        list.iter().map(|(day, nth)| format!("{}{nth}", &field.names[*day][..3])).collect();
    Ok(format!("{both}{}", names.join(",")))
}

fn years(text: &str) -> Result<String, String> {
    let lacks_start = |item: &str| matches!(item.split_once('/'), Some(("*" | "", step)) if step != "1");
    if text.split(',').any(lacks_start) {
        return Err(format!(
            "schedulers count the years {text:?} from different starts; name the first year, as in 2028/2"
        ));
    }
    YEAR.list(text)
}

impl Field {
    /// Rewrites a field without modifiers.
    fn list(&self, text: &str) -> Result<String, String> {
        if text == "*" {
            return Ok("*".to_owned());
        }
        let mut values = SortedSet::new();
        for item in self.items(text)? {
            values.extend(self.expand(item)?);
        }
        Ok(values.iter().map(u16::to_string).collect::<Vec<_>>().join(","))
    }

    fn long_step(&self, text: &str) -> Option<String> {
        let Self { name, cycle, unit, .. } = self;
        let cycle = (*cycle)?;
        let mut steps = text.split(',').filter_map(|item| number(item.split_once('/')?.1));
        let step = steps.find(|step| *step > cycle)?;
        let remedy = match unit {
            Some(unit) => format!("use an interval, as in --every {step}{unit} or \"@every {step}{unit}\""),
            None => "list the months, and the years if need be".to_owned(),
        };
        Some(format!(
            "the {name} field starts again after {cycle} values, so it has no step of {step}; {remedy}"
        ))
    }

    fn items<'a>(&self, text: &'a str) -> Result<Vec<&'a str>, String> {
        let items: Vec<&str> = text.split(',').filter(|item| !item.is_empty()).collect();
        if items.is_empty() {
            return Err(format!("the {} field {text:?} has no value", self.name));
        }
        if items.iter().any(|item| item.split(['/', '(']).next() == Some("H")) {
            return Err(format!(
                "Jenkins' H in the {} field is a hash of the job's name, which is not supported; \
                 write a number instead",
                self.name
            ));
        }
        Ok(items)
    }

    /// Lists the values of `*`, `A` or `A-B`, each with an optional `/STEP`.
    fn expand(&self, item: &str) -> Result<Vec<u16>, String> {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => {
                let bad =
                    || format!("the step in the {} {item:?} must be a number from 1 to 65535", self.name);
                (range, Some(number(step).filter(|step| *step > 0).ok_or_else(bad)?))
            }
            None => (item, None),
        };
        let end = self.cycle.map_or(self.max, |cycle| self.min + cycle - 1);
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (self.value(first)?, self.value(last)?),
            None if range == "*" || (range.is_empty() && step.is_some()) => (self.min, end),
            None => {
                let first = self.wrap(self.value(range)?);
                (first, if step.is_some() { end } else { first })
            }
        };
        let last = match self.cycle {
            _ if first <= last => last,
            Some(cycle) => last + cycle,
            None => return Err(format!("the {} range {item:?} ends before it starts", self.name)),
        };
        Ok((first..=last).step_by(usize::from(step.unwrap_or(1))).map(|value| self.wrap(value)).collect())
    }

    fn wrap(&self, value: u16) -> u16 {
        self.cycle.map_or(value, |cycle| self.min + (value - self.min) % cycle)
    }

    fn value(&self, text: &str) -> Result<u16, String> {
        let Self { name, min, max, names, .. } = self;
        number(text).filter(|value| (min..=max).contains(&value)).or_else(|| self.named(text)).ok_or_else(
            || {
                let or_name = names.first().map(|first| format!(", or a name such as {}", &first[..3]));
                format!(
                    "the {name} {text:?} must be a number from {min} to {max}{}",
                    or_name.unwrap_or_default()
                )
            },
        )
    }

    /// Accepts a full name, or at least its first three letters.
    fn named(&self, text: &str) -> Option<u16> {
        let found =
            self.names.iter().zip(self.min..).find(|(name, _)| text.len() >= 3 && name.starts_with(text));
        found.map(|(_, value)| value)
    }
}

fn number(text: &str) -> Option<u16> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

const SECOND: Field = Field { name: "second", min: 0, max: 59, cycle: Some(60), names: &[], unit: Some("s") };
const MINUTE: Field = Field { name: "minute", unit: Some("m"), ..SECOND };
const HOUR: Field = Field { name: "hour", min: 0, max: 23, cycle: Some(24), names: &[], unit: Some("h") };
const DAY: Field = Field { name: "day", min: 1, max: 31, cycle: Some(31), names: &[], unit: Some("d") };
const MONTH: Field = Field { name: "month", min: 1, max: 12, cycle: Some(12), names: &MONTHS, unit: None };
const WEEKDAY: Field =
    Field { name: "weekday", min: 0, max: 7, cycle: Some(7), names: &WEEKDAYS, unit: Some("d") };
const WEEKDAY_FROM_ONE: Field = Field { min: 1, ..WEEKDAY };
const YEAR: Field = Field { name: "year", min: 1, max: 5000, cycle: None, names: &[], unit: None };

const WEEKDAYS: [&str; 7] = ["SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY"];
const MONTHS: [&str; 12] = [
    "JANUARY",
    "FEBRUARY",
    "MARCH",
    "APRIL",
    "MAY",
    "JUNE",
    "JULY",
    "AUGUST",
    "SEPTEMBER",
    "OCTOBER",
    "NOVEMBER",
    "DECEMBER",
];
