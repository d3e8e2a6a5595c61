//! Plans made with one zone table and judged with another.

use chronon_core::collections::sorted::SortedMap;
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use super::drift::{AT_ONCE, Exception, Verdict, carry_over, judge};
use crate::recurrence::Timetable;

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// The timetable under a zone table that gives the zone this offset.
fn table(expression: &str, minutes: i32) -> Timetable {
    Timetable::new(expression, TimeZone::fixed(Offset::from_seconds(minutes * 60).unwrap())).unwrap()
}

fn plan(timetable: &Timetable, after_ms: i64) -> Vec<i64> {
    timetable.after(after_ms).take(AT_ONCE).collect()
}

fn ms(time: &str) -> i64 {
    time.parse::<Timestamp>().unwrap().as_millisecond()
}

#[test]
fn a_matching_plan_is_kept_even_without_a_cancelled_occurrence() {
    let daily = table("0 9 * * *", 120);
    let mut planned = plan(&daily, 0);
    assert_eq!(judge(&planned, &daily, 3 * DAY), Verdict::Keep);
    planned.remove(5);
    assert_eq!(judge(&planned, &daily, 0), Verdict::Keep);
}

#[test]
fn a_plan_without_future_occurrences_is_left_to_catch_up() {
    let planned = plan(&table("0 9 * * *", 120), 0);
    assert_eq!(judge(&planned, &table("0 9 * * *", 60), 20 * DAY), Verdict::Keep);
    assert_eq!(judge(&[], &table("0 9 * * *", 60), 0), Verdict::Keep);
}

#[test]
fn a_drifted_plan_is_replaced_except_between_the_old_and_the_new_instant() {
    for (old, new) in [(120, 60), (60, 120)] {
        let planned = plan(&table("0 9 * * *", old), 0);
        let new = table("0 9 * * *", new);
        let verdicts = [6 * HOUR, 7 * HOUR - 1000, 7 * HOUR, 8 * HOUR - MINUTE, 8 * HOUR]
            .map(|now| judge(&planned, &new, now));
        assert_eq!(
            verdicts,
            [Verdict::Replace, Verdict::Wait, Verdict::Wait, Verdict::Wait, Verdict::Replace]
        );
    }
}

#[test]
fn an_interval_without_a_long_gap_is_replaced_at_once() {
    let planned = plan(&table("0 * * * *", 0), 0);
    assert_eq!(judge(&planned, &table("0 * * * *", 30), 70 * MINUTE), Verdict::Replace);
}

#[test]
fn a_plan_that_skips_or_repeats_a_time_at_a_clock_change_is_replaced() {
    let berlin = Timetable::new("30 2,14 * * *", TimeZone::get("Europe/Berlin").unwrap()).unwrap();
    let now = ms("2026-03-27T06:00Z");
    let mut spring = plan(&berlin, now);
    assert_eq!(judge(&spring, &berlin, now), Verdict::Keep);
    spring.retain(|at| *at != ms("2026-03-29T01:00Z"));
    assert_eq!(judge(&spring, &berlin, now), Verdict::Replace);

    let now = ms("2026-10-23T06:00Z");
    let mut autumn = plan(&berlin, now);
    autumn.push(ms("2026-10-25T01:30Z"));
    autumn.sort_unstable();
    assert_eq!(judge(&autumn, &berlin, now), Verdict::Replace);
}

/// Plays the leader for an update at each time of a day, with first and with follow-up plans.
#[test]
fn no_moment_of_an_update_loses_or_doubles_an_occurrence() {
    for (expression, per_day) in
        [("0 9 * * *", 1), ("0 9,10 * * *", 2), ("0 9,12 * * *", 2), ("0 9-14 * * *", 6)]
    {
        for minutes in [-180, -60, -30, 30, 60, 120] {
            let old = table(expression, 0);
            let new = table(expression, minutes);
            for (update, forgets) in (0..32).map(|nth| (nth * 47 * MINUTE, nth % 2 == 1)) {
                let planned = |now: i64| -> Vec<i64> {
                    if forgets { old.after(now).take(23).collect() } else { plan(&old, 0) }
                };
                let is_replaced = |now: &i64| judge(&planned(*now), &new, *now) == Verdict::Replace;
                let replaced = (0..200).map(|nth| update + nth * 7 * MINUTE).find(is_replaced).unwrap();
                let before = old.after(0).take_while(|at| *at <= replaced).count();
                let after = new.after(replaced).take_while(|at| *at < 3 * DAY).count();
                assert_eq!(
                    before + after,
                    3 * per_day,
                    "{expression}, {minutes} minutes, update at {update}"
                );
                assert_eq!(judge(&plan(&new, replaced), &new, replaced), Verdict::Keep);
            }
        }
    }
}

#[test]
fn cancelled_moved_and_overdue_occurrences_carry_over() {
    let old = [0, DAY, 2 * DAY, 3 * DAY];
    let new = [DAY + HOUR, 2 * DAY + HOUR, 3 * DAY + HOUR];
    let exceptions =
        [(0, Exception::Due(9 * HOUR)), (DAY, Exception::Gone), (2 * DAY, Exception::Due(5 * DAY))];
    let expected = SortedMap::from([(0, 9 * HOUR), (new[1], 5 * DAY), (new[2], new[2])]);
    assert_eq!(carry_over(&old, &exceptions, &new, 5 * HOUR), expected);
}

#[test]
fn cancelling_the_second_of_a_doubled_occurrence_leaves_the_first() {
    let plan = carry_over(&[DAY, DAY + HOUR], &[(DAY + HOUR, Exception::Gone)], &[DAY], 0);
    assert_eq!(plan, SortedMap::from([(DAY, DAY)]));
}
