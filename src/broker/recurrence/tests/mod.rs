//! Tests of rules, and their helpers.

mod clock_changes;
mod dialects;
mod reference;

use chronon_core::events::Rule;
use jiff::Timestamp;

use jiff::tz::TimeZoneDatabase;

use super::{label, zone_name};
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
