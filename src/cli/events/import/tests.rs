//! Tests of the parsers, from the bytes of a file to its events.

use std::io::Cursor;
use std::time::SystemTime;

use chronon_text::{TimeZone, format_time_ms};
use clap::CommandFactory as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::dates::DateOrder;
use super::encoding::Encoding;
use super::lines::{Lines, ROW_BYTES_MAX};
use super::row::Reading;
use super::rows::Rows;
use crate::Cli;
use chronon_wire::proto::cronos_db as pb;

type Parsed = Vec<(u64, Result<pb::Event, String>)>;

fn parse(file: impl Into<Vec<u8>>, order: Option<DateOrder>) -> anyhow::Result<Parsed> {
    let mut rows = Rows::new(Lines::new(Box::new(Cursor::new(file.into())), None)?)?;
    let mut reading = Reading::new("t", Some(TimeZone::UTC), order, &[], SystemTime::UNIX_EPOCH);
    let mut parsed = Vec::new();
    while let Some((line, row)) = rows.next()? {
        parsed.push((line, row.and_then(|row| reading.event(row)).map(|event| event.message)));
    }
    Ok(parsed)
}

fn due(text: &str, order: Option<DateOrder>) -> Result<String, String> {
    let (_, event) = parse(format!("id;at\na;{text}"), order).unwrap().remove(0);
    event.map(|event| format_time_ms(event.schedule_ts)[..16].to_owned())
}

/// Returns the first error of a file, with its line.
fn error(file: &str) -> String {
    match parse(file, None) {
        Ok(rows) => {
            rows.into_iter().find_map(|(line, row)| Some(format!("line {line}: {}", row.err()?))).unwrap()
        }
        Err(error) => error.to_string(),
    }
}

/// Returns the text of each line, or `None` for one that is invalid.
fn decoded(file: &[u8], given: Option<Encoding>) -> anyhow::Result<Vec<Option<String>>> {
    let mut lines = Lines::new(Box::new(Cursor::new(file.to_vec())), given)?;
    let mut texts = Vec::new();
    while let Some(line) = lines.next()? {
        texts.push(line.is_valid.then(|| line.text.trim_end().to_owned()));
    }
    Ok(texts)
}

#[test]
fn an_encoding_without_a_mark_needs_its_flag() {
    let expected = [Some("a".to_owned()), Some("€".to_owned())];
    for (file, encoding, remedy) in [
        (b"a\0\n\0\xac\x20", Encoding::Utf16Le, "--encoding utf-16le"),
        (b"\0a\0\n\x20\xac", Encoding::Utf16Be, "--encoding utf-16be"),
    ] {
        assert!(decoded(file, None).unwrap_err().to_string().ends_with(remedy));
        assert_eq!(decoded(file, Some(encoding)).unwrap(), expected);
    }
    assert_eq!(decoded(b"a\n\x80", None).unwrap(), [Some("a".to_owned()), None]);
    assert_eq!(decoded(b"a\n\x80", Some(Encoding::Windows1252)).unwrap(), expected);
    assert_eq!(decoded("\u{feff}a\n€".as_bytes(), Some(Encoding::Windows1252)).unwrap(), expected);
}

#[test]
fn only_the_line_with_a_damaged_character_is_invalid() {
    assert_eq!(decoded(b"\xff\xfe\0\xd8\n\0a\0", None).unwrap(), [None, Some("a".to_owned())]);
    assert_eq!(decoded(b"\xff\xfea\0\n\0b", None).unwrap(), [Some("a".to_owned()), None]);
    assert_eq!(
        decoded(b"\xef\xbb\xbf\xff\n\xef\xbf\xbd", None).unwrap(),
        [None, Some("\u{fffd}".to_owned())]
    );
}

#[test]
fn a_row_takes_a_priority_and_a_flow_but_a_plain_csv_column_keeps_its_meaning() {
    let job = |file: &str| parse(file, None).unwrap().remove(0).1.unwrap().job;
    for file in [
        "id,payload,job.priority,Job.Flow\na,x,1,acme",
        "id;payload;job.priority;job.flow\na;x;1,0;acme",
        r#"{"id": "a", "priority": 1.0, "flow": "acme"}"#,
    ] {
        let job = job(file).unwrap();
        assert_eq!((job.priority, job.flow.as_str()), (Some(1), "acme"), "{file}");
    }
    assert_eq!(job("id,in,payload,priority,flow\na,1s,x,high,acme"), None);
    assert!(error("id,payload,job.priority\na,x,6").contains("`priority` must be 1, the most urgent, to 5"));
    assert!(error("id,payload,job.priority\na,x,1.5").ends_with("but is `1.5`"));
}

#[test]
fn dates_are_read_as_spreadsheets_write_them() {
    for text in [
        "2027/12/25 21:05",
        "25.12.2027 21:05:00",
        "12/25/2027 9:05 PM",
        "12/25/2027, 9:05:00\u{202f}pm",
        "25-Dec-2027 22:05 +01:00",
        "Saturday, December 25, 2027 9:05PM",
        "2027-12-25 4:05 PM America/New_York",
    ] {
        assert_eq!(due(text, None).as_deref(), Ok("2027-12-25T21:05"), "{text}");
    }
    assert_eq!(due("1/2/27 12:30 AM", Some(DateOrder::Mdy)).as_deref(), Ok("2027-01-02T00:30"));
    for (text, cause) in [
        ("1/2/2027", "before or after the month"),
        ("25/12/27", "two digits"),
        ("46392,375", "count of days"),
        ("31.02.2027", "2027-02-31"),
        ("Dec 25 21:05", "not a time"),
        ("25.12.2027 13:00 PM", "not a time"),
    ] {
        assert!(due(text, None).unwrap_err().contains(cause), "{text}: {:?}", due(text, None));
    }
}

#[test]
fn an_error_names_its_line_and_cause() {
    let deep = format!("{{\"id\":\"a\",\"payload\":{}{}}}", "[".repeat(64), "]".repeat(64));
    let long = format!("id,payload\na,{}", "x".repeat(ROW_BYTES_MAX));
    for (file, expected) in [
        ("id,due,payload\n", "line 1: the column `due` is unknown, and there is no column `at`"),
        ("Title\nat,payload\n", "line 2: the header needs `id`"),
        ("id,ID,payload\n", "line 1: there are two columns `ID`"),
        ("id,payload\n\na,b,c\n", "line 3: the cell `c` is beyond"),
        ("id,at,payload\na,2027-01-05", "line 2: the row ends before the column `payload`"),
        ("id,payload\na,\"b\nc,d\n", "line 2: a quote is not closed"),
        ("id,payload\na,\"b\nc,\"d\"\n", "line 2: cell 2 has text or blanks outside"),
        ("id,payload\r\na,\"b\r\nc\"\r\nTotal,\r\n", "line 4: the row has neither"),
        ("id,payload\n1.23E+17,b\n", "line 2: the id `1.23E+17` was rounded"),
        ("{\"id\":\"a\"}\n{\"id\":\"b\",\"when\":1}", "line 2: the field `when` is unknown"),
        ("{\"id\":\"a\",\"ID\":\"b\"}", "line 1: the field `ID` is given twice"),
        ("id,payload,ttl\na,b,0s", "line 2: the time to live is zero"),
        ("id,at,zone\na,2027-07-05 09:00,EST", "line 2: `zone`: the time zone \"EST\" is ambiguous"),
        ("{\"payload\":1}", "line 1: `id` is missing"),
        ("[{\"id\":\"a\"}]", "this is a JSON array"),
        ("# note\n{\"id\":\"a\"}", "line 2 is JSON, but"),
        (r#"{"id":"a","meta":{"\u0000chronon-record":"x"}}"#, "line 1: the meta has the key"),
        (&deep, "line 1: the JSON is nested more than 64"),
        (&long, "line 2 has more than"),
    ] {
        assert!(error(file).starts_with(expected), "{expected}: {}", error(file));
    }
}

#[test]
fn every_argument_of_publish_applies_to_an_import_or_is_refused() {
    let mut root = Cli::command();
    root.build();
    let publish = root.find_subcommand("publish").unwrap();
    let file = publish.get_arguments().find(|arg| arg.get_id() == "file").unwrap();
    let refused = publish.get_arg_conflicts_with(file);
    let others = publish.get_arguments().filter(|arg| {
        !refused.contains(arg) && !arg.is_global_set() && arg.get_help_heading() != Some(super::HEADING)
    });
    let others: Vec<_> = others.map(|arg| arg.get_id().as_str()).collect();
    let of_jobs = "priority flow max_attempts backoff max_backoff backoff_jitter attempt_timeout";
    assert_eq!(
        others.join(" "),
        format!("topic meta {of_jobs} zone help"),
        "add the others to `OF_ONE_EVENT`"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn a_table_is_read_back_however_it_is_saved(
        payloads in vec("[a ,;\t|\"\r\nü😀]{1,8}", 1..5),
        delimiter in select(vec![",", ";", "\t", "|"]),
        ending in select(vec!["\n", "\r\n", "\r"]),
        encoding in 0..4,
    ) {
        let mut text = format!("Title{ending}{delimiter}{ending}ID{delimiter}Payload");
        for (id, payload) in payloads.iter().enumerate() {
            text += &format!("{ending}{ending}{id}{delimiter}\"{}\"", payload.replace('"', "\"\""));
        }
        let marked = format!("\u{feff}{text}");
        let file: Vec<u8> = match encoding {
            0 => text.into(),
            1 => marked.into(),
            2 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        };
        let read = parse(file, None).unwrap().into_iter().map(|(_, event)| event.unwrap().payload);
        prop_assert_eq!(Vec::from_iter(read), payloads);
    }

    #[test]
    fn a_json_payload_is_stored_as_it_was_written(text in ".{0,8}", number: u128) {
        let payload = format!("{{\"b\": {number}.10, \"a\": [{}]}}", serde_json::Value::from(text));
        let (_, event) = parse(format!("{{\"id\": 1, \"payload\": {payload}}}"), None).unwrap().remove(0);
        prop_assert_eq!(event.unwrap().payload, payload);
    }

    #[test]
    fn day_and_month_are_never_guessed(day in 1..=28, month in 1..=12, separator in "[/.-]") {
        let expected = Ok(format!("2027-{month:02}-{day:02}T00:00"));
        for (order, first, second) in [(DateOrder::Dmy, day, month), (DateOrder::Mdy, month, day)] {
            let text = format!("{first}{separator}{second}{separator}2027");
            prop_assert_eq!(&due(&text, Some(order)), &expected);
            prop_assert_eq!(due(&text, None).ok(), expected.clone().ok().filter(|_| day > 12 || day == month));
        }
    }

    #[test]
    fn any_input_gives_rows_in_order_or_an_error_with_a_line(
        head in select(vec!["id,at,payload\n", "{\"id\":"]),
        rest in vec(select(b"a1,\"\n\r/: {}[]\\\xff\xc3\xbc".to_vec()), 0..40),
    ) {
        match parse([head.as_bytes(), &rest].concat(), None) {
            Ok(rows) => prop_assert!(rows.is_sorted_by(|a, b| a.0 < b.0)),
            Err(error) => prop_assert!(error.to_string().starts_with("line "), "{}", error),
        }
    }
}
