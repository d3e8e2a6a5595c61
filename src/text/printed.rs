//! Rewrites the times that Go and JavaScript print by default, so that the ISO 8601 parser reads them.
//!
//! ```text
//! 2027-01-05 09:00:00 +0100 CET m=+0.001
//! Tue Jan 05 2027 09:00:00 GMT+0100 (Central European Standard Time)
//! ```
//!
//! Names such as `CST` are ambiguous, so a name is dropped only after a numeric offset.

use jiff::civil::Date;

use crate::is_digits;

/// Returns `text` with a numeric date and a plain offset. Other forms keep their words.
pub(crate) fn normalize(text: &str) -> String {
    let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    if let Some(date) = words.get(..4).and_then(|start| Date::strptime("%a %b %d %Y", start.join(" ")).ok()) {
        words.drain(1..4);
        words[0] = date.to_string();
    }
    let found = words.iter().enumerate().skip(1).find_map(|(index, word)| Some((index, offset(word)?)));
    if let Some((index, offset)) = found {
        words[index] = offset;
        // Go appends the reading of its monotonic clock.
        words.pop_if(|word| word.strip_prefix("m=").is_some_and(|seconds| seconds.parse::<f64>().is_ok()));
        if is_zone_label(&words[index + 1..].join(" "), &words[index]) {
            words.truncate(index + 1);
        }
    }
    words.join(" ")
}

/// Rewrites `+0200`, `GMT+2` or `UTC+2:00` as `+02:00`.
fn offset(word: &str) -> Option<String> {
    let signed = UTC_NAMES.iter().find_map(|name| word.strip_prefix(name)).unwrap_or(word);
    let digits = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "00"),
    };
    let is_valid = is_digits(hours) && hours.len() <= 2 && is_digits(minutes) && minutes.len() == 2;
    is_valid.then(|| format!("{}{hours:0>2}:{minutes}", &signed[..1]))
}

/// Returns true if `label` only names the zone of the offset before it.
fn is_zone_label(label: &str, written_offset: &str) -> bool {
    // `UTC` stays, because the parser compares it with the offset.
    let is_abbreviation = (3..=5).contains(&label.len())
        && label.starts_with(char::is_uppercase)
        && label.ends_with(char::is_uppercase)
        && label.bytes().all(|byte| byte.is_ascii_alphabetic())
        && !UTC_NAMES.contains(&label);
    let is_comment = label.starts_with('(') && label.ends_with(')');
    // Go repeats the offset of a zone that has no abbreviation.
    is_abbreviation || is_comment || offset(label).as_deref() == Some(written_offset)
}

pub(crate) const UTC_NAMES: [&str; 4] = ["UTC", "utc", "GMT", "gmt"];
