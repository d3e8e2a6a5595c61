//! Tests of rules, and their helpers.

mod clock_changes;
mod dialects;
mod reference;

use chronon_db::events::{Due, EventData, EventName, Rule};
use jiff::Timestamp;

use jiff::tz::TimeZoneDatabase;

use super::{Series, Terms, label, zone_name};
use crate::api::ScheduleOptions;
use crate::io::Zone;

fn zone(name: &str) -> Zone {
    let found = TimeZoneDatabase::bundled().get(name.trim()).ok().filter(|zone| !zone.is_unknown());
    found.ok_or_else(|| format!("no such time zone: {name:?}"))
}

fn instants(rule: &Rule, after_ms: i64, count: usize) -> Result<Vec<i64>, String> {
    super::instants(rule, &zone(zone_name(rule)), after_ms, count)
}

fn cron(expression: &str, zone: &str) -> Rule {
    Rule::Cron { expression: expression.to_owned(), zone: zone.to_owned() }
}

fn ms(time: &str) -> i64 {
    time.parse::<Timestamp>().unwrap().as_millisecond()
}

/// The next instants, separated by blanks.
fn labels(rule: &Rule, after: &str, count: usize) -> String {
    instants(rule, ms(after), count).unwrap().into_iter().map(label).collect::<Vec<_>>().join(" ")
}

/// A seeded generator (Knuth's MMIX constants).
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }

    fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }
}

#[test]
fn a_count_goes_on_from_a_corrected_time_and_passes_the_instants_that_have_fired() {
    let rule = Rule::Every { ms: 600_000 };
    let zone = zone("UTC");
    let options = ScheduleOptions { count: Some(5), ..ScheduleOptions::default() };
    let terms = Terms::resolve(None, options, &rule, &zone, ms("2030-01-01T12:25:00Z")).unwrap();
    let series = Series { topic: "t", name: "s", rule: &rule, zone: &zone, terms };
    let now_ms = ms("2030-01-01T12:05:00Z");
    assert!(terms.counts_from_wrong_time(now_ms));

    let fired = &series.counted_instants().unwrap()[..2];
    let terms = series.recounted(fired, now_ms).unwrap();
    assert!(!terms.counts_from_wrong_time(now_ms));
    let mut rest = Series { terms, ..series }.instants(now_ms, 10).unwrap();
    rest.retain(|at| !fired.contains(at));
    assert_eq!(rest, ["12:10", "12:20", "12:50"].map(|time| ms(&format!("2030-01-01T{time}:00Z"))));
}

#[test]
fn the_last_instants_end_at_the_given_time() {
    let rule = cron("0 9 * * 1", "UTC");
    let series = Series { topic: "t", name: "s", rule: &rule, zone: &zone("UTC"), terms: Terms::default() };
    let last = series.last_instants(ms("2030-01-14T09:00:00Z"), 2).unwrap();
    assert_eq!(last, [ms("2030-01-07T09:00:00Z"), ms("2030-01-14T09:00:00Z")]);
}

#[test]
fn an_interval_counts_from_its_start_unless_it_was_stored_without_an_anchor() {
    let rule = Rule::Every { ms: 7 * 86_400_000 };
    let zone = zone("UTC");
    let now_ms = ms("2030-01-01T00:00:00Z");
    let next = |terms| {
        Series { topic: "t", name: "s", rule: &rule, zone: &zone, terms }.instants(now_ms, 2).unwrap()
    };
    let options =
        ScheduleOptions { start_ms: Some(ms("2030-01-14T09:00:00Z")), ..ScheduleOptions::default() };
    let event = EventData {
        name: EventName { partition_key: String::new(), message_id: "s".to_owned() },
        ordering_key: String::new(),
        due: Due::In(0),
        expires: None,
        payload: Vec::new().into(),
        meta: Vec::new(),
        allow_duplicate: false,
        fields: None,
    };
    let mut template = Terms::resolve(None, options, &rule, &zone, now_ms).unwrap().stored_in(event);
    let terms = Terms::of(&template).unwrap();
    assert_eq!(next(terms), [ms("2030-01-14T09:00:00Z"), ms("2030-01-21T09:00:00Z")]);
    assert_eq!(next(terms.unbounded())[0], ms("2030-01-07T09:00:00Z"));

    template.fields_mut().schedule_anchor_ms = None;
    let stored = Terms::of(&template).unwrap();
    let edit = ScheduleOptions { jitter_ms: 1000, ..options };
    for terms in [stored, Terms::resolve(Some(stored), edit, &rule, &zone, now_ms).unwrap()] {
        assert_eq!(next(terms), [ms("2030-01-17T00:00:00Z"), ms("2030-01-24T00:00:00Z")]);
    }
}

#[test]
fn a_misleading_step_or_zone_is_refused_only_for_a_new_rule() {
    for (expression, name, remedy, stored_next) in [
        ("*/90 * * * *", "UTC", "--every 90m", "2030-07-01T01:00:00Z"),
        ("0 0/36 * * *", "UTC", "--every 36h", "2030-07-02T00:00:00Z"),
        ("0 9 * * *", "EST", "America/New_York", "2030-07-01T14:00:00Z"),
    ] {
        let rule = cron(expression, name);
        let why = super::check(&rule, &zone(name), 0).unwrap_err();
        assert!(why.contains(remedy), "{why}");
        assert_eq!(labels(&rule, "2030-07-01T00:00:00Z", 1), stored_next);
    }
    assert_eq!(super::check(&cron("*/60 */24 * * *", "UTC"), &zone("UTC"), 0), Ok(()));
}
