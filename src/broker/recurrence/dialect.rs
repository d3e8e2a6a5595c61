//! Recognizes the dialect of a cron expression: Unix, Quartz, Spring, Go's robfig/cron or AWS.

use super::fields::{self, Fields, Numbering};

/// Removes quotes and a `CRON_TZ=` or `TZ=` prefix. Returns the prefix's zone and the rest.
pub(super) fn split_zone(text: &str) -> (Option<&str>, &str) {
    let text = unquote(text);
    let Some(rest) = strip_prefix(text, "CRON_TZ=").or_else(|| strip_prefix(text, "TZ=")) else {
        return (None, text);
    };
    let (zone, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    (Some(unquote(zone)), unquote(rest))
}

/// Returns the interval of `@every SPAN` or `rate(N UNIT)`, and `None` for any other expression.
pub(super) fn interval_ms(expression: &str) -> Result<Option<u64>, String> {
    if let Some(span) = strip_prefix(expression, "@every").filter(|rest| !rest.starts_with('_')) {
        let span = chronon_text::parse_span(span.trim()).map_err(|error| error.to_string())?;
        if span.subsec_nanos() % 1_000_000 != 0 {
            return Err("the interval must be a whole number of milliseconds".to_owned());
        }
        // The partition checks the range of an interval.
        return Ok(Some(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)));
    }
    let Some(rate) = arguments(expression, "rate") else { return Ok(None) };
    let usage = || "a rate is a number of minutes, hours or days, as in rate(5 minutes)".to_owned();
    let (count, unit) = rate.split_at(rate.find(|c: char| !c.is_ascii_digit()).ok_or_else(usage)?);
    let unit_ms: u64 = match unit.trim().to_ascii_lowercase().as_str() {
        "minute" | "minutes" => 60_000,
        "hour" | "hours" => 3_600_000,
        "day" | "days" => 86_400_000,
        _ => return Err(usage()),
    };
    Ok(Some(count.parse::<u64>().map_err(|_| usage())?.saturating_mul(unit_ms)))
}

/// Reads the fields of an expression. Refuses one that schedulers read in different ways.
pub(super) fn fields(expression: &str) -> Result<Fields, String> {
    if arguments(expression, "at").is_some() {
        return Err("at(...) is a single time; publish an ordinary event for that time".to_owned());
    }
    if let Some(inner) = arguments(expression, "cron") {
        return aws(&inner.split_whitespace().collect::<Vec<_>>());
    }
    let words: Vec<&str> = expression.split_whitespace().collect();
    match words.as_slice() {
        [name, rest @ ..] if name.starts_with('@') => {
            let meaning = nickname(name)?;
            if rest.is_empty() { fields(meaning) } else { Err(remove_command(rest)) }
        }
        _ => plain(&words).map_err(|why| match hint(&words) {
            Some(hint) => format!("{why}; {hint}"),
            None => why,
        }),
    }
}

/// Reads five fields, six with seconds first, or seven with the year last.
fn plain(words: &[&str]) -> Result<Fields, String> {
    let all = match *words {
        [minute, hour, day, month, weekday] => {
            return Fields::read(["0", minute, hour, day, month, weekday, "*"], Numbering::SundayIsZero);
        }
        [second, minute, hour, day, month, weekday] => [second, minute, hour, day, month, weekday, "*"],
        [second, minute, hour, day, month, weekday, year] => {
            [second, minute, hour, day, month, weekday, year]
        }
        _ => {
            return Err(format!(
                "it has {} fields, but needs 5 (minute, hour, day, month, weekday), 6 (seconds first) \
                 or 7 (year last)",
                words.len()
            ));
        }
    };
    // A blank inside a list shifts all fields, and the result may well be valid.
    if words.windows(2).any(|pair| pair[0].ends_with(',') || pair[1].starts_with(',')) {
        return Err("a blank next to a comma starts a new field; remove the blank".to_owned());
    }
    let unix = Fields::read(all, Numbering::SundayIsZero)?;
    // Quartz accepts weekdays only after a `?` for the day. Spring accepts the same text.
    // Schedulers that take a year follow Quartz's numbering, some without the `?`.
    let [_, _, _, day, _, weekday, _] = all;
    if (day == "?" || words.len() == 7)
        && let Ok(quartz) = Fields::read(all, Numbering::SundayIsOne)
        && quartz.weekdays() != unix.weekdays()
    {
        return Err(format!(
            "the weekday {weekday:?} is ambiguous: it means {} in Quartz (1 is Sunday) and {} in Unix cron \
             (1 is Monday); write names instead of numbers",
            quartz.weekdays(),
            unix.weekdays()
        ));
    }
    Ok(unix)
}

fn aws(words: &[&str]) -> Result<Fields, String> {
    let [minute, hour, day, month, weekday, year] = *words else {
        return Err(format!(
            "cron(...) has {} fields, but needs 6: minute, hour, day, month, weekday, year",
            words.len()
        ));
    };
    if ![day, weekday].iter().any(|word| matches!(*word, "?" | "*")) {
        return Err("cron(...) takes a day or a weekday, not both; write ? for one of them".to_owned());
    }
    Fields::read(["0", minute, hour, day, month, weekday, year], Numbering::SundayIsOne)
}

fn nickname(name: &str) -> Result<&'static str, String> {
    match name.to_ascii_lowercase().as_str() {
        "@yearly" | "@annually" => Ok("0 0 1 1 *"),
        "@monthly" => Ok("0 0 1 * *"),
        "@weekly" => Ok("0 0 * * SUN"),
        "@daily" | "@midnight" => Ok("0 0 * * *"),
        "@hourly" => Ok("0 * * * *"),
        "@minutely" | "@every_minute" => Ok("* * * * *"),
        "@secondly" | "@every_second" => Ok("* * * * * *"),
        "@reboot" => Err("@reboot names no time, and a cluster has no single boot; publish an event when \
                          your program starts"
            .to_owned()),
        _ => Err(format!(
            "{name:?} is not a nickname; use @yearly, @monthly, @weekly, @daily, @midnight, @hourly, \
             @minutely or @every SPAN"
        )),
    }
}

/// Guesses what the author of an unreadable expression has pasted.
fn hint(words: &[&str]) -> Option<String> {
    if let Some(end) = (5..words.len().min(8)).find(|place| !fields::looks_like_field(words[*place])) {
        return plain(&words[..end]).is_ok().then(|| remove_command(&words[end..]));
    }
    let is_aws = words.len() == 6 && (words[2] == "?" || words[4] == "?") && aws(words).is_ok();
    is_aws
        .then(|| format!("six fields start with seconds, so write an AWS rule as cron({})", words.join(" ")))
}

fn remove_command(rest: &[&str]) -> String {
    if let [zone] = rest
        && jiff::tz::TimeZoneDatabase::bundled().get(zone).is_ok()
    {
        return format!("pass the time zone separately (--zone {zone}), or start with CRON_TZ={zone}");
    }
    format!(
        "if {:?} is the command or comment of a crontab line, remove it: a schedule only publishes events",
        rest.join(" ")
    )
}

/// Returns the text between the parentheses of `name(...)`.
fn arguments<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    Some(strip_prefix(text, name)?.trim_start().strip_prefix('(')?.strip_suffix(')')?.trim())
}

/// Like [`str::strip_prefix`], but ignores letter case.
fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn unquote(text: &str) -> &str {
    let text = text.trim();
    let inside = |(open, close): &(char, char)| text.strip_prefix(*open)?.strip_suffix(*close);
    QUOTES.iter().find_map(inside).map_or(text, unquote)
}

const QUOTES: [(char, char); 5] = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];
