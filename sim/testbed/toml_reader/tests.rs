use std::collections::BTreeMap;

use toml::Spanned;

use super::from_toml;
use crate::random::{Purpose, Randomness};

/// A file with each construct that the real ones use. Those would bring back the code that the reader saves.
#[derive(Debug, PartialEq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Sample {
    share: Option<f64>,
    counts: Option<BTreeMap<String, u64>>,
    evens: Option<Vec<Spanned<Even>>>,
    fault: Option<Kind>,
}

#[derive(Debug, PartialEq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Crash(Crash),
}

#[derive(Debug, PartialEq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Crash {
    at: Spanned<Even>,
}

/// A value that is refused only after it has been read.
#[derive(Debug, PartialEq, serde::Deserialize)]
#[serde(try_from = "u64")]
struct Even(u64);

impl TryFrom<u64> for Even {
    type Error = &'static str;

    fn try_from(number: u64) -> Result<Self, Self::Error> {
        if number.is_multiple_of(2) { Ok(Self(number)) } else { Err("odd") }
    }
}

#[test]
fn values_spans_and_errors_equal_those_of_toml() {
    let places = [
        "share = @",
        "counts = { a = @ }",
        "evens = @",
        "evens = [2,\n @]",
        "fault = @",
        "fault.crash = @",
        "[fault]\ncrash = { at = @ }",
        "other = @",
        "# @",
    ];
    let values = [
        "2",
        "3",
        "-4",
        "0x10",
        "18446744073709551614",
        "18446744073709551616",
        "200000000000000000000000000000000000000",
        "900000000000000000000000000000000000000",
        "0.5",
        "1e999",
        "-inf",
        "true",
        "'crash'",
        "\"a\\n\"",
        "07:32:00",
        "[]",
        "[2]",
        "[3, 2]",
        "{}",
        "{ at = 2 }",
        "{ at = 2, b = 1 }",
        "",
    ];
    let lines: Vec<String> =
        places.iter().flat_map(|place| values.map(|value| place.replace('@', value))).collect();
    let mut draw = Randomness::new(1, 0).draw(Purpose::Config, 0, &[]);
    let shown = |result: Result<Sample, toml::de::Error>| match result {
        // Only the `Debug` text includes the spans.
        Ok(sample) => format!("{sample:?}"),
        Err(error) => format!("{:?} {error}", error.span()),
    };
    for line in &lines {
        for text in [line.clone(), format!("{}\n{line}", draw.pick(&lines))] {
            assert_eq!(shown(from_toml(&text)), shown(toml::from_str(&text)), "{text}");
        }
    }
}
