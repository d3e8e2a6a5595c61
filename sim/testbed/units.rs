//! Parsing and formatting of seeds, durations, shards and shell words.

use std::borrow::Cow;
use std::fmt;

use crate::time::{MICROSECOND, MILLISECOND, SECOND};

/// Parses a 64-bit seed in decimal or 0x hex.
///
/// # Errors
/// A message with the invalid text and the expected form.
pub fn parse_seed(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) if !hex.starts_with('+') => u64::from_str_radix(hex, 16),
        None if !text.starts_with('+') => text.parse(),
        _ => "".parse(),
    };
    parsed.map_err(|_| {
        format!("`{text}` is not a seed: expected a 64-bit number in decimal or 0x hex, such as 17 or 0x11")
    })
}

/// Parses a duration such as `10s`, `1.5ms`, `1m30s` or `PT5M` into nanoseconds.
///
/// # Errors
/// A message with the invalid text and the expected form.
pub fn parse_span(text: &str) -> Result<u64, String> {
    let total = chronon_text::parse_span(text).map_err(|error| error.to_string())?.as_nanos();
    u64::try_from(total).map_err(|_| format!("`{text}` is too long: the maximum is about 584 years"))
}

/// Formats a duration so that [`parse_span`] reads it back exactly.
pub fn show_span(ns: u64) -> String {
    let (word, scale) = match ns {
        0..MICROSECOND => ("ns", 1),
        MICROSECOND..MILLISECOND => ("us", MICROSECOND),
        MILLISECOND..SECOND => ("ms", MILLISECOND),
        _ => ("s", SECOND),
    };
    let digits = scale.ilog10() as usize;
    let fraction = format!("{:0digits$}", ns % scale);
    match fraction.trim_end_matches('0') {
        "" => format!("{}{word}", ns / scale),
        rest => format!("{}.{rest}{word}", ns / scale),
    }
}

/// A subset of the seeds: those whose remainder modulo `of` is `index - 1`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Shard {
    /// The shard's number, from 1.
    pub index: u64,
    /// The total number of shards.
    pub of: u64,
}

impl Shard {
    /// Parses `I/N`.
    ///
    /// # Errors
    /// A message with the invalid text and the expected form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let refuse = || format!("`{text}` is not a shard: expected I/N with 1 <= I <= N, such as 2/8");
        let (index, of) = text.split_once('/').ok_or_else(refuse)?;
        let shard =
            Self { index: index.parse().map_err(|_| refuse())?, of: of.parse().map_err(|_| refuse())? };
        if shard.index == 0 || shard.index > shard.of { Err(refuse()) } else { Ok(shard) }
    }

    /// Returns true if `seed` belongs to this shard.
    pub fn takes(self, seed: u64) -> bool {
        seed % self.of == self.index - 1
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.of)
    }
}

/// Returns `count` and `noun`, with an "s" unless the count is 1.
pub fn plural(count: impl fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Prefixes `./` to a file name that would otherwise parse as an option.
pub fn as_file(name: &str) -> Cow<'_, str> {
    if name.starts_with('-') { Cow::Owned(format!("./{name}")) } else { Cow::Borrowed(name) }
}

/// Quotes `word` for a shell, if necessary.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:=,+@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use super::{Shard, as_file, parse_seed, parse_span, quoted, show_span};
    use crate::time::{MILLISECOND, SECOND};

    #[test]
    fn seeds_are_decimal_or_hex() {
        assert_eq!(parse_seed("17"), Ok(17));
        assert_eq!(parse_seed("0x1F"), Ok(31));
        assert_eq!(parse_seed("0xffffffffffffffff"), Ok(u64::MAX));
        for wrong in ["", "x", "0x", "12z", "-1", "+1", "0x+1", "18446744073709551616", "1 "] {
            let error = parse_seed(wrong).expect_err(wrong);
            assert!(error.contains(&format!("`{wrong}`")), "{error}");
        }
    }

    #[test]
    fn spans_have_a_unit() {
        assert_eq!(parse_span("10s"), Ok(10 * SECOND));
        assert_eq!(parse_span("1.5ms"), Ok(1_500_000));
        assert_eq!(parse_span("1m30s"), Ok(90 * SECOND));
        assert_eq!(parse_span("2m"), Ok(120 * SECOND));
        assert_eq!(parse_span("0.000001s"), Ok(MILLISECOND / 1000));
        for wrong in ["", "10", "s", "1.s", ".5s", "1..5s", "1mo", "5M", "-1s", "99999999999h"] {
            assert!(parse_span(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_span_that_is_shown_is_read_back_exactly() {
        for ns in [0, 1, 999, 1000, 1_500_000, 250 * MILLISECOND, 61_234_567_890, 3 * SECOND, u64::MAX] {
            assert_eq!(parse_span(&show_span(ns)), Ok(ns), "{}", show_span(ns));
        }
        assert_eq!(show_span(1_500_000), "1.5ms");
        assert_eq!(show_span(20 * SECOND), "20s");
    }

    #[test]
    fn shards_count_from_one_and_share_every_seed() {
        let shards: Vec<_> = (1..=3).map(|i| Shard::parse(&format!("{i}/3")).expect("a shard")).collect();
        for seed in 0..30 {
            assert_eq!(shards.iter().filter(|shard| shard.takes(seed)).count(), 1);
        }
        assert!(shards[0].takes(0) && shards[1].takes(1));
        for wrong in ["0/3", "4/3", "1", "1/0", "a/b", "1/2/3"] {
            assert!(Shard::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn no_file_is_taken_for_an_option() {
        assert_eq!(as_file("-x.toml"), "./-x.toml");
        assert_eq!(as_file("seeds/-x.toml"), "seeds/-x.toml");
    }

    #[test]
    fn a_word_stays_one_word_in_a_shell() {
        assert_eq!(quoted("seeds/a-b.toml"), "seeds/a-b.toml");
        assert_eq!(quoted("a b.toml"), "'a b.toml'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
        assert_eq!(quoted(""), "''");
    }
}
