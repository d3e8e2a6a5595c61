//! Tests of parsing and formatting rates.

use std::time::Duration;

use proptest::prelude::*;

use crate::rate::{parse, show};

#[test]
fn rates_are_read_as_people_write_them() {
    for text in ["10/m", "10/1m", "10/60s", " 10 / minute ", "10/min", "10/PT1M"] {
        assert_eq!(parse(text), Ok((10, Duration::from_secs(60))), "{text}");
    }
    assert_eq!(show(10, Duration::from_secs(60)), "10/1m");
    assert_eq!(show(5, Duration::from_secs(90)), "5/1m30s");
}

#[test]
fn a_refused_rate_gives_its_cause() {
    for (text, cause) in [
        ("10", "has no period"),
        ("10/", "no span"),
        ("10/30", "no span"),
        ("10/mo", "fixed length"),
        ("/m", "no whole number"),
        ("1.5/s", "no whole number"),
        ("-1/s", "no whole number"),
        ("4294967296/s", "too large"),
        ("0/s", "above zero"),
        ("1/0s", "above zero"),
        (&"1".repeat(129), "at most 128 bytes"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}

proptest! {
    #![proptest_config(super::seeded())]

    #[test]
    fn a_printed_rate_is_read_back_exactly(count in 1..=u32::MAX, ns: u64, shift in 0..64_u32) {
        let period = Duration::from_nanos((ns >> shift).max(1));
        prop_assert_eq!(parse(&show(count, period)), Ok((count, period)));
    }

    #[test]
    fn any_text_is_refused_or_survives_printing(text in "[-+ ]?[0-9]{0,11} ?/?[0-9]{0,4}[./]?(µs|s|m|M|h|d|mo|é|)") {
        match parse(&text) {
            Ok((count, period)) => prop_assert_eq!(parse(&show(count, period)), Ok((count, period))),
            Err(error) => prop_assert!(error.to_string().contains(text.trim())),
        }
    }
}
