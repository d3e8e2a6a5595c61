//! Compares random rules with a cron daemon that reads a wall clock once a minute.
//!
//! The daemon shares no code with the subject. It draws its own sets of values together with their
//! text, and asks the zone table for nothing but the local time of an instant.

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use super::super::rule;
use super::{Dice, instants};

const MINUTE: SignedDuration = SignedDuration::from_mins(1);

/// The text of a field, and a flag for each value that it means.
struct Drawn(String, [bool; 60]);

impl Drawn {
    /// Draws values mostly close to `near`, where the clock changes.
    fn new(dice: &mut Dice, (min, count): (usize, usize), near: i8, stars_in_ten: usize) -> Self {
        if dice.below(10) < stars_in_ten {
            return Self("*".to_owned(), [true; 60]);
        }
        let mut items = Vec::new();
        let mut set = [false; 60];
        for _ in 0..=dice.below(3) {
            let first = (usize::try_from(near).unwrap() - min + count - 1 + dice.below(3)) % count;
            let first = if dice.below(4) == 0 { dice.below(count) } else { first };
            let length = dice.below(count / 2);
            let step = 1 + dice.below(count / 2);
            let a = min + first;
            let b = min + (first + length) % count;
            let (text, first, length, step) = match dice.below(12) {
                0 => (format!("*/{step}"), 0, count - 1, step),
                1 => (format!("{a}/{step}"), first, count - 1 - first, step),
                2 => (format!("{a}-{b}/{step}"), first, length, step),
                3..=5 => (format!("{a}-{b}"), first, length, 1),
                _ => (a.to_string(), first, 0, 1),
            };
            (0..=length).step_by(step).for_each(|nth| set[min + (first + nth) % count] = true);
            items.push(text);
        }
        Self(items.join(","), set)
    }

    fn has(&self, value: i8) -> bool {
        self.1[usize::try_from(value).unwrap()]
    }
}

/// Minute, hour, day, month and weekday.
struct Daemon([Drawn; 5]);

impl Daemon {
    fn matches(&self, at: DateTime) -> bool {
        let [minute, hour, day, month, weekday] = &self.0;
        minute.has(at.minute()) && hour.has(at.hour()) && month.has(at.month()) && {
            let days = [day.has(at.day()), weekday.has(at.weekday().to_sunday_zero_offset())];
            if day.0 == "*" || weekday.0 == "*" { days == [true; 2] } else { days != [false; 2] }
        }
    }

    /// Fixed times are caught up from the latest time that the clock has ever shown.
    fn run(&self, clock: &[(i64, DateTime)]) -> Vec<i64> {
        let is_fixed = !self.0[..2].iter().any(|field| field.0.contains(['*', '/']));
        let mut latest = clock[0].1;
        let mut fired = Vec::new();
        for &(at, shown) in &clock[1..] {
            let mut fires = !is_fixed && self.matches(shown);
            while is_fixed && latest < shown {
                latest += MINUTE;
                fires |= self.matches(latest);
            }
            fired.extend(fires.then_some(at));
        }
        fired
    }
}

/// Tries `rules` random rules in the 26 hours on either side of a change.
fn compare(dice: &mut Dice, name: &str, change: Timestamp, rules: usize) {
    let zone = TimeZone::get(name).unwrap();
    let minutes = (-26 * 60..26 * 60).map(|nth| change + MINUTE * nth);
    let clock: Vec<(i64, DateTime)> = minutes.map(|at| (at.as_millisecond(), zone.to_datetime(at))).collect();
    let near = zone.to_datetime(change - MINUTE) + MINUTE;
    for _ in 0..rules {
        let daemon = Daemon([
            Drawn::new(dice, (0, 60), near.minute(), 0),
            Drawn::new(dice, (0, 24), near.hour(), 2),
            Drawn::new(dice, (1, 31), near.day(), 7),
            Drawn::new(dice, (1, 12), near.month(), 8),
            Drawn::new(dice, (0, 7), near.weekday().to_sunday_zero_offset(), 7),
        ]);
        let expression = daemon.0.each_ref().map(|field| field.0.as_str()).join(" ");
        let rule = rule(&expression, name, 0).unwrap();
        let fired = daemon.run(&clock);
        let close = change.as_millisecond() - 3_600_000 + i64::try_from(dice.below(7_200_000)).unwrap();
        for after in [clock[0].0, close] {
            let expected: Vec<i64> = fired.iter().copied().filter(|at| *at > after).collect();
            let mut found = instants(&rule, after, expected.len() + 1).unwrap();
            found.retain(|at| *at <= clock[clock.len() - 1].0);
            assert_eq!(found, expected, "{expression:?} in {name} after {after}");
        }
    }
}

fn changes(name: &str, from: &str, count: usize) -> Vec<Timestamp> {
    let zone = TimeZone::get(name).unwrap();
    zone.following(from.parse().unwrap()).take(count).map(|change| change.timestamp()).collect()
}

#[test]
fn random_rules_agree_with_the_daemon_at_unusual_changes() {
    let mut dice = Dice(3);
    for (name, from) in [
        ("Australia/Lord_Howe", "2025-01-01T00:00Z"),
        ("America/Santiago", "2025-01-01T00:00Z"),
        ("America/Havana", "2025-01-01T00:00Z"),
        ("Asia/Beirut", "2025-01-01T00:00Z"),
        ("America/Nuuk", "2025-01-01T00:00Z"),
        ("Antarctica/Troll", "2025-01-01T00:00Z"),
        ("Pacific/Chatham", "2025-01-01T00:00Z"),
        ("Africa/Casablanca", "2025-01-01T00:00Z"),
        ("Europe/Dublin", "2100-01-01T00:00Z"),
        ("America/St_Johns", "2005-01-01T00:00Z"),
        ("Pacific/Apia", "2011-12-01T00:00Z"),
        ("Pacific/Kwajalein", "1969-01-01T00:00Z"),
    ] {
        let changes = changes(name, from, 2);
        assert_eq!(changes.len(), 2, "{name}");
        changes.into_iter().for_each(|change| compare(&mut dice, name, change, 15));
    }
}

#[test]
fn random_rules_agree_with_the_daemon_in_every_zone() {
    let mut dice = Dice(4);
    let mut compared = 0;
    for name in jiff::tz::TimeZoneDatabase::bundled().available() {
        let changes = changes(name.as_str(), "2010-01-01T00:00Z", 30);
        if !changes.is_empty() {
            let change = *dice.pick(&changes);
            compare(&mut dice, name.as_str(), change, 1);
            compared += 1;
        }
    }
    assert!(compared > 250, "{compared}");
}
