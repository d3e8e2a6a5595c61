//! Tests of the reader and the writer, on a small format of their own.

use super::{
    Description, Kind, Table, describe, flag, number, parse, read, share, signed_span, span, text, word,
};
use crate::random::{Purpose, Randomness};
use crate::time::SECOND;

#[derive(Clone, Debug, Default, PartialEq)]
struct Trip {
    name: String,
    delay_ns: u64,
    loss_ppm: u32,
    seats: Option<u32>,
    stops: Vec<(&'static str, i64)>,
    is_late: bool,
}

fn keys(table: &mut Table<'_>, trip: &mut Trip) {
    table.required("name", text(), &mut trip.name, "the title");
    table.key("late", flag(), &mut trip.is_late, "starts late");
    table.table("road", "the way", |table| {
        table.key("delay", span(0..=SECOND), &mut trip.delay_ns, "typical latency");
        table.key("loss", share(), &mut trip.loss_ppm, "fraction that is lost");
        table.key("seats", number(1..=9).optional(), &mut trip.seats, "places");
    });
    let kinds = ["rest", "meal"].map(|name| Kind { name, meaning: "a stop", blank: (name, 0) });
    table.choices(
        "stop",
        "the stops",
        &mut trip.stops,
        &kinds,
        |stop| stop.0,
        |table, (_, by_ns)| {
            table.required("by", signed_span(0..=SECOND), by_ns, "the shift");
        },
    );
}

fn trip_of(text: &str) -> Result<Trip, String> {
    let mut trip = Trip::default();
    let entries = parse(text).map_err(|mistake| mistake.show("a", text))?;
    read(entries, RENAMED, |table| keys(table, &mut trip)).map_err(|mistakes| mistakes.show("a", text))?;
    Ok(trip)
}

fn description(mut trip: Trip) -> Description {
    describe(RENAMED, |table| keys(table, &mut trip))
}

fn saved(trip: &Trip) -> String {
    description(trip.clone()).text(&description(Trip::default()))
}

fn messages(text: &str) -> Vec<String> {
    trip_of(text).expect_err(text).lines().filter(|line| !line.starts_with(' ')).map(str::to_owned).collect()
}

const RENAMED: &[(&str, &str)] = &[("places", "seats"), ("lunch", "meal")];
const FULL: &str = "name = \"a\"\n\n[road]\nloss = 0.25\nseats = 2\n\n[[stop]]\nmeal = { by = \"-1ms\" }\n";

#[test]
fn a_saved_file_has_current_names_and_no_defaults() {
    let text =
        "name = 'a'\nlate = false\nroad = { places = 2, loss = 0.25 }\nstop = [{ lunch = { by = '-1ms' } }]";
    assert_eq!(saved(&trip_of(text).unwrap()), FULL);
}

#[test]
fn the_mistakes_of_a_file_come_together_in_its_order() {
    let text = "nmae = 'a'\nloss = 0.1\n[road]\nlatency = '1s'\nseats = 10\n\
                [[stop]]\nmael = {}\n[[stop]]\nrest = {}\n[[stop]]\n";
    let expected = [
        "a:1:1: unknown key `nmae`; did you mean `name`?",
        "a:2:1: unknown key `loss`; does it belong in [road]?",
        "a:4:1: unknown key `latency`; did you mean `delay`?",
        "a:5:9: 10: 1 to 9 are allowed",
        "a:7:1: unknown stop `mael`; did you mean `meal`?",
        "a:9:8: `rest` needs the key `by`: the shift",
        "a:10:1: a [[stop]] has no kind, but needs exactly one kind, as in rest = { ... }",
    ];
    assert_eq!(messages(text), expected);
}

#[test]
fn a_key_under_both_of_its_names_is_refused() {
    let found = messages("name = 'a'\nroad = { seats = 1, places = 1 }");
    assert_eq!(found, ["a:2:21: `places` and `seats` are the same key; remove one"]);
}

#[test]
fn only_the_first_mistakes_are_shown() {
    let text = format!("name = 'a'\n{}", "[[stop]]\n".repeat(1000));
    assert_eq!(messages(&text).last().unwrap(), "only the first 20 mistakes are shown");
}

#[test]
fn the_list_and_the_schema_have_the_real_defaults() {
    let usual = description(Trip { delay_ns: SECOND, ..Trip::default() });
    let tables = usual.tables();
    let headings = Vec::from_iter(tables.iter().map(|table| table.table.as_str()));
    assert_eq!(headings, ["the file", "[road]", "[[stop]]", "rest = { }", "meal = { }"]);
    assert_eq!(
        Vec::from_iter(tables[1].keys.iter().map(|key| key.usual.as_str())),
        ["\"1s\"", "0.0", "(none)"]
    );
    let schema = usual.schema("a trip");
    let road = &schema["properties"]["road"]["properties"];
    assert_eq!((&road["delay"]["default"], &road["places"]["deprecated"]), (&"1s".into(), &true.into()));
    assert_eq!(schema["required"], serde_json::json!(["name"]));
}

#[test]
fn a_word_without_a_near_miss_gets_the_choices() {
    let text = "colour = 'x'";
    let keys = |table: &mut Table<'_>| {
        _ = table.key("colour", word("colour", [(1, "red"), (2, "blue")]), &mut 1, "")
    };
    let shown = read(parse(text).unwrap(), &[], keys).unwrap_err().show("", text);
    assert!(shown.starts_with("line 1: unknown colour `x`; expected one of red, blue"), "{shown}");
}

#[test]
fn a_damaged_file_is_refused_or_is_saved_whole() {
    let mut draw = Randomness::new(1, 0).draw(Purpose::Plan, 0, &[]);
    let mut accepted_count = 0;
    for _ in 0..2000 {
        let mut damaged = FULL.to_owned();
        let at = draw.below(FULL.len() as u64) as usize;
        damaged
            .replace_range(at..=at, draw.pick::<&str>(&["", "0", "9", "-", " ", "é", "[", "\r\n", "1e99"]));
        if let Ok(trip) = trip_of(&damaged) {
            accepted_count += 1;
            assert_eq!(trip_of(&saved(&trip)), Ok(trip));
        }
    }
    assert!(accepted_count > 100, "{accepted_count}");
}
