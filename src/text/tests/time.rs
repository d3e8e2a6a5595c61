//! Tests of parsing and formatting times.

use std::time::{Duration, SystemTime};

use proptest::prelude::*;

use crate::{Error, Time, format_time_ms, format_time_seconds, given_zone};

fn read(text: &str, name: Option<&str>) -> Result<SystemTime, Error> {
    text.parse::<Time>()?.resolve(name.map(given_zone).transpose()?.as_ref())
}

#[test]
fn times_are_read_as_people_write_them() {
    for text in [
        "2027-01-05Z",
        "2027-01-05 UTC",
        " 2027-01-05 00:00Z\n",
        "2027-01-05  0:00Z",
        "2027-01-05t00:00:00z",
        "2027-01-05 00:00:00 Z",
        "2027-01-05T00:00:00UTC",
        "2027-01-05 00:00:00 +0000 UTC",
        "2027-01-05 00:00 Etc/UTC",
        "2027-01-05T00:00:00.0000000001Z",
        "20270105T000000Z",
        "2027-01-05 01:00:00 +0100 CET",
        "2027-01-05 00:00:00 +0000 UTC m=+0.000012",
        "2027-01-05 05:45:00 +0545 +0545",
        "2027-01-04 21:00:00 -0300 -03",
        "Tue Jan 05 2027 01:00:00 GMT+0100 (Mitteleuropäische Normalzeit)",
        "2027-01-05 02:00 GMT+2",
        "2027-01-04 22:00 Etc/GMT+2",
        "2027-01-05T09:00:00.000000+09:00",
        "2027-01-05T09:00+0900",
        "2027-01-05 09:00:00 +09",
        "2027-01-04T19:00:00,0-05:00",
        "2027-01-05T01:00[Europe/Berlin]",
        "2027-01-05 01:00 [Europe/Berlin]",
        "2027-01-05 01:00 europe/berlin",
        "2027-01-05T01:00+01:00[Europe/Berlin]",
        "2027-01-05T00:00Z[Europe/Berlin]",
    ] {
        assert_eq!(
            read(text, None),
            Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(1_799_107_200)),
            "{text}"
        );
    }
}

#[test]
fn a_zone_applies_to_civil_times_and_agrees_with_offsets() {
    for (text, expected) in [
        ("2027-01-05", "2027-01-04T23:00:00Z"),
        ("2027-07-05 09:00", "2027-07-05T07:00:00Z"),
        ("2027-07-05 09:00+02:00", "2027-07-05T07:00:00Z"),
        ("2027-07-05 09:00Z", "2027-07-05T09:00:00Z"),
        ("2027-10-31T02:30:00+02", "2027-10-31T00:30:00Z"),
        ("2027-10-31T02:30:00+01", "2027-10-31T01:30:00Z"),
    ] {
        assert_eq!(read(text, Some("Europe/Berlin")).map(format_time_seconds).as_deref(), Ok(expected));
    }
}

#[test]
fn a_refusal_names_the_cause() {
    for (text, name, cause) in [
        ("2027-03-28 02:30", Some("Europe/Berlin"), "does not exist in Europe/Berlin"),
        ("2027-10-31 02:30", Some("Europe/Berlin"), "2027-10-31T02:30:00+02 for the first"),
        ("2027-01-05 09:00+09:00", Some("Europe/Berlin"), "Europe/Berlin is at +01"),
        ("2027-01-05 09:00+09:00[Europe/Berlin]", None, "Europe/Berlin is at +01"),
        ("2027-01-05 09:00[Asia/Tokyo]", Some("Europe/Berlin"), "Europe/Berlin is at +01"),
        ("2027-01-05 09:00", None, "has no time zone; write 2027-01-05T09:00:00Z"),
        ("2027-01-05", None, "has no time zone"),
        ("2027-07-05 09:00", Some("est"), "use America/New_York"),
        ("2027-07-05 09:00[MST]", None, "use America/Denver"),
        ("2027-01-05 09:00[Mars/Olympus]", None, "no such time zone"),
        ("2027-01-05", Some("Etc/Unknown"), "no such time zone"),
        ("2027-01-05 09:00 +0900 UTC", None, "both an offset and UTC"),
        ("2027-01-05 09:00 +0100 PM", None, "only an offset or an IANA zone"),
        ("2027-01-05 09:00 +0100 +02", None, "only an offset or an IANA zone"),
        ("2027-01-05 25:00", None, "no valid time of day"),
        ("2027-13-05 09:00", None, "a valid year, month and day"),
        ("1799107200", None, "a bare number"),
        ("2027-02-30", None, "is not a time"),
        ("2027-01-05 09:00 PM", None, "is not a time"),
        ("2027-01-05 09:00 PST", None, "is not a time"),
        ("2027-01-05 09 30", None, "is not a time"),
        ("09:00", None, "it needs a date"),
        ("01/05/2027", None, "is not a time"),
        ("", None, "is not a time"),
    ] {
        let error = read(text, name).expect_err(text).to_string();
        assert!(error.contains(cause), "{text}: {error}");
    }
}

#[test]
fn the_ends_of_the_range_are_read_and_printed() {
    for text in ["1969-12-31T23:59:59Z", "1970-01-01T00:00:00Z", "9999-12-31T23:59:59Z"] {
        assert_eq!(read(text, None).map(format_time_seconds).as_deref(), Ok(text));
    }
    assert_eq!(format_time_ms(0), "1970-01-01T00:00:00.000Z");
    assert_eq!(format_time_ms(i64::MAX), "9223372036854775807 ms");
}

#[test]
fn an_empty_date_is_no_due_time() {
    let due = |text: &str| text.parse::<Time>().unwrap().resolve_due(None);
    for text in ["0001-01-01T00:00:00Z", "1899-12-30Z", "1970-01-01T00:00:00-08:00"] {
        assert!(due(text).unwrap_err().to_string().contains("looks like an empty date"), "{text}");
    }
    assert_eq!(due("2001-01-01Z").map(format_time_seconds).as_deref(), Ok("2001-01-01T00:00:00Z"));
}

proptest! {
    #![proptest_config(super::seeded())]

    #[test]
    fn a_fraction_and_an_offset_are_both_kept(ms in 86_400_000..250_000_000_000_000_i64, minutes in -840..=840_i64) {
        let local = format_time_ms(ms + minutes * 60_000).replace('Z', "456");
        let sign = if minutes < 0 { '-' } else { '+' };
        let text = format!("{local}{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60);
        let expected = SystemTime::UNIX_EPOCH + Duration::from_micros(ms.unsigned_abs() * 1000 + 456);
        prop_assert_eq!(read(&text, None), Ok(expected));
    }

    #[test]
    fn a_printed_offset_means_the_same_as_in_iso_8601(sign in "[+-]", hours in 0..14, minutes in 0..60) {
        let expected = read(&format!("2027-01-05T09:00{sign}{hours:02}:{minutes:02}"), None).unwrap();
        for text in [
            format!("2027-01-05 09:00:00 {sign}{hours:02}{minutes:02} CST m=-1.5"),
            format!("Tue Jan 05 2027 09:00:00 GMT{sign}{hours:02}{minutes:02} (Some Time)"),
            format!("2027-01-05 09:00 UTC{sign}{hours}:{minutes:02}"),
        ] {
            prop_assert_eq!(read(&text, None), Ok(expected));
        }
    }

    #[test]
    fn any_tail_is_refused_or_stays_near_its_date(tail in "([T ][0-9]{1,2}:[0-9]{2})?[-+0-9:. Zé/\\[\\]]{0,12}") {
        let midnight = read("2027-01-05Z", None).unwrap();
        match read(&format!("2027-01-05{tail}"), Some("UTC")).or_else(|_| read(&format!("2027-01-05{tail}"), None)) {
            Ok(at) => {
                let distance = at.duration_since(midnight).unwrap_or_else(|before| before.duration());
                prop_assert!(distance < Duration::from_secs(50 * 3600));
            }
            Err(error) => prop_assert!(!error.to_string().is_empty()),
        }
    }
}
