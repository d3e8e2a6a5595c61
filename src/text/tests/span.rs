//! Tests of parsing and formatting spans.

use std::time::Duration;

use proptest::prelude::*;

use crate::{
    Span, Time, format_span, format_time_seconds, parse_seconds, parse_span, parse_span_or_number, zone,
};

#[test]
fn spans_are_read_as_people_write_them() {
    let cases: [(u64, &[&str]); 9] = [
        (0, &["0", "0s", "0.0ms", "PT0S", "0mo"]),
        (1, &["1ms", "1000us", "1000µs", "1 000 usec", "1000000nsec", "0.001s", "1MS"]),
        (1500, &["1.5s", "1,5s", "PT1.5S", "PT1,500S", "1.50000000000000000000000s"]),
        (
            90_000,
            &["1m30s", "1m 30s", " 90s\n", "30s 1m", "1.5min", "+90s", "00:01:30", "1 Minute, 30 Seconds"],
        ),
        (300_000, &["PT5M", "pt5m", "5 minutes", "2m3m"]),
        (9_000_000, &["2h 30m", "2.5h", "2H30m", "1.5h 1hr"]),
        (86_400_000, &["1d", "P1D", "1day", "24h", "1D"]),
        (129_600_000, &["1.5d", "P1DT12H"]),
        (907_200_000, &["1.5w", "1wk 3days 12hrs"]),
    ];
    for (ms, texts) in cases {
        for text in texts {
            assert_eq!(parse_span(text), Ok(Duration::from_millis(ms)), "{text}");
        }
    }
}

#[test]
fn every_unit_spelling_keeps_its_length() {
    let units = [
        (1, "nanos nsec ns"),
        (1_000, "usec us µs"),
        (1_000_000, "millis msec ms"),
        (1_000_000_000, "seconds second secs sec s"),
        (60_000_000_000, "minutes minute min mins m"),
        (3_600_000_000_000, "hours hour hr hrs h"),
        (86_400_000_000_000, "days day d"),
        (604_800_000_000_000, "weeks week wk wks w"),
        (2_630_016_000_000_000, "months month mo"),
        (31_557_600_000_000_000, "years year yr yrs y"),
    ];
    for (ns, labels) in units {
        for label in labels.split(' ') {
            let span = format!("3{label}").parse().map(Span::average);
            assert_eq!(span, Ok(Duration::from_nanos(3 * ns)), "{label}");
        }
    }
}

#[test]
fn a_refusal_names_the_value_and_the_cause() {
    let cases: [(&str, &[&str]); 8] = [
        ("is not a span", &["", "10", "s", "1h30", "1.s", "1..5s", "5 parsecs", "1 30m", "1m -5s", "P"]),
        ("5m for minutes or 5mo for months", &["5M", "1H 5M"]),
        ("decimals or thousands", &["1,500s"]),
        ("negative", &["-5m", "-PT5M", "5m ago"]),
        ("no fixed length", &["1mo", "1y", "P1M"]),
        ("fraction of a month", &["1.5months", "0.1y"]),
        ("shorter than 1ns", &["0.5ns"]),
        ("too long", &["99999999999999999999s", "999999999999999999999999999999999999999999y"]),
    ];
    for (cause, texts) in cases {
        for text in texts {
            let error = parse_span(text).expect_err(text).to_string();
            assert!(error.contains(cause) && error.contains(&format!("`{text}`")), "{text}: {error}");
        }
    }
    assert!(parse_span(&"1s".repeat(200)).unwrap_err().to_string().contains("at most 256 bytes"));
}

#[test]
fn a_bare_number_counts_the_unit_of_its_flag() {
    let second = Duration::from_secs(1);
    assert_eq!(parse_span_or_number("30", second), Ok(30 * second));
    assert_eq!(parse_span_or_number("2m", second), Ok(120 * second));
    assert_eq!((parse_seconds("600", 600), parse_seconds("1m30s", 600)), (Ok(600), Ok(90)));
    for wrong in ["0", "601", "1.5s"] {
        assert!(parse_seconds(wrong, 600).unwrap_err().to_string().contains("1..=600 whole seconds"));
    }
}

#[test]
fn calendar_units_follow_the_calendar() {
    for (start, span, name, end) in [
        ("2027-01-31T09:00Z", "1mo", "UTC", "2027-02-28T09:00:00Z"),
        ("2027-03-01T09:00Z", "1y", "UTC", "2028-03-01T09:00:00Z"),
        ("2027-01-01T09:00Z", "0.5y", "UTC", "2027-07-01T09:00:00Z"),
        ("2027-03-27T08:00Z", "1d", "Europe/Berlin", "2027-03-28T07:00:00Z"),
        ("2027-03-27T08:00Z", "24h", "Europe/Berlin", "2027-03-28T08:00:00Z"),
        ("2027-03-27T01:30Z", "1d", "Europe/Berlin", "2027-03-28T01:30:00Z"),
        ("2027-10-30T00:30Z", "1d", "Europe/Berlin", "2027-10-31T00:30:00Z"),
        // The start is the second 02:30 of that night.
        ("2027-10-31T01:30Z", "10m", "Europe/Berlin", "2027-10-31T01:40:00Z"),
    ] {
        let start = start.parse::<Time>().unwrap().resolve(None).unwrap();
        let length = span.parse::<Span>().unwrap().length_from(start, &zone(name).unwrap()).unwrap();
        assert_eq!(format_time_seconds(start + length), end, "{span} in {name}");
    }
    let far = "9000y".parse::<Span>().unwrap().length_from(std::time::UNIX_EPOCH, &zone("UTC").unwrap());
    assert!(far.unwrap_err().to_string().contains("9000y ends after the year 9999"));
}

#[test]
fn spans_are_printed_in_their_largest_units() {
    for (ms, text) in [(0, "0s"), (86_400_000, "1d"), (90_500, "1m 30s 500ms")] {
        assert_eq!(format_span(Duration::from_millis(ms)), text);
    }
}

proptest! {
    #![proptest_config(super::seeded())]

    #[test]
    fn a_printed_span_is_read_back_exactly(ns: u64, shift in 0..64_u32) {
        let span = Duration::from_nanos(ns >> shift);
        prop_assert_eq!(parse_span(&format_span(span)), Ok(span));
    }

    #[test]
    fn a_decimal_is_exact_to_the_nanosecond(whole in 1..5_000_000_u64, parts in 0..1_000_000_000_u64, unit in 0..6_usize) {
        let (label, ns) = [
            ("ns", 1), ("us", 1_000), ("ms", 1_000_000), ("s", 1_000_000_000), ("m", 60_000_000_000),
            ("h", 3_600_000_000_000),
        ][unit];
        let expected = u128::from(whole) * ns + u128::from(parts) * ns / 1_000_000_000;
        let read = parse_span(&format!("{whole}.{parts:09}{label}"));
        prop_assert_eq!(read.map(|span| span.as_nanos()), Ok(expected));
    }

    #[test]
    fn any_text_is_refused_or_survives_printing(text in "[-+P]?([0-9]{1,24}[., ]?[0-9]{0,24}(ns|µs|s|m|M|h|d|w|mo|y|T|é| )){0,3}") {
        match text.parse::<Span>() {
            Ok(span) => prop_assert_eq!(span.to_string().parse().map(Span::average), Ok(span.average())),
            Err(error) => prop_assert!(error.to_string().contains(text.trim())),
        }
    }
}
