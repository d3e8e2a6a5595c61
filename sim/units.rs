//! Seeds, spans and shards as people write them.

use std::borrow::Cow;
use std::fmt;

use chronon_core::types::View;

use crate::time::{MICROSECOND, MILLISECOND, SECOND};

/// Reads a seed: decimal or 0x hex, 64 bits.
///
/// # Errors
/// What was found and what is allowed.
pub fn parse_seed(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) if !hex.starts_with('+') => u64::from_str_radix(hex, 16),
        None if !text.starts_with('+') => text.parse(),
        _ => "".parse(),
    };
    parsed.map_err(|_| {
        format!("`{text}` is not a seed: decimal or 0x hex, at most 64 bits, such as 17 or 0x11")
    })
}

/// Reads a span such as `10s`, `1.5ms`, `1m30s` or `PT5M`; in nanoseconds.
///
/// # Errors
/// What was found and what is allowed.
pub fn parse_span(text: &str) -> Result<u64, String> {
    let total = chronon_text::parse_span(text).map_err(|error| error.to_string())?.as_nanos();
    u64::try_from(total).map_err(|_| format!("`{text}` is longer than 64 bits of nanoseconds"))
}

/// A span as [`parse_span`] reads it, exactly.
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

/// A share of the seeds: those whose number modulo `of` is `index - 1`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Shard {
    /// Which, from 1.
    pub index: u64,
    /// Of how many.
    pub of: u64,
}

impl Shard {
    /// Reads `I/N`.
    ///
    /// # Errors
    /// What was found and what is allowed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let refuse = || format!("`{text}` is not a shard: I/N with 1 <= I <= N, such as 2/8");
        let (index, of) = text.split_once('/').ok_or_else(refuse)?;
        let shard =
            Self { index: index.parse().map_err(|_| refuse())?, of: of.parse().map_err(|_| refuse())? };
        if shard.index == 0 || shard.index > shard.of { Err(refuse()) } else { Ok(shard) }
    }

    /// Whether the seed belongs to the share.
    pub fn takes(self, seed: u64) -> bool {
        seed % self.of == self.index - 1
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.of)
    }
}

/// A view for people: its epoch, unless that is the first, is a word of its own.
pub fn in_words(view: View) -> String {
    match view.epoch().get() {
        0 => view.to_string(),
        epoch => format!("{} of epoch {epoch}", view.in_epoch()),
    }
}

/// The text with each view that it names by its number, such as `view 17`, as [`in_words`] has it.
pub fn with_epochs(text: &str) -> String {
    let mut parts = text.split(VIEW);
    let mut told = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len());
        let view =
            part[..end].parse().map_or_else(|_| part[..end].to_owned(), |view| in_words(View::new(view)));
        told += VIEW;
        told += &view;
        told += &part[end..];
    }
    told
}

const VIEW: &str = "view ";

/// The name of a file as a command takes it for one, whatever it begins with.
pub fn as_file(name: &str) -> Cow<'_, str> {
    if name.starts_with('-') { Cow::Owned(format!("./{name}")) } else { Cow::Borrowed(name) }
}

/// `word` as a shell takes it for one word.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:=,+@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use chronon_core::types::View;

    use super::{Shard, as_file, in_words, parse_seed, parse_span, quoted, show_span, with_epochs};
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
    fn a_view_is_told_with_its_epoch() {
        assert_eq!(in_words(View::new(7)), "7");
        assert_eq!(in_words(View::new(3_298_534_883_331)), "3 of epoch 3");
        assert_eq!(
            with_epochs("view 3298534883331 follows view 2, in view of op 3298534883331"),
            "view 3 of epoch 3 follows view 2, in view of op 3298534883331"
        );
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
