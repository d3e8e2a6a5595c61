//! Plans the schedules that do not make up for every missed occurrence.
//!
//! A partition fires whatever is planned, however late. These schedules are therefore not planned
//! ahead: an empty plan lasts until the next occurrence is due, and the broker then publishes it if
//! it is still in time. The end of such a plan is a due time, which includes the jitter.
//!
//! All times are milliseconds since the Unix epoch.

use super::attendance::Attendance;
use super::drift::AT_ONCE;
use crate::api::CatchUp;
use crate::recurrence::Series;
use crate::report::Skipped;

/// The next plan of a schedule.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Plan {
    /// The instant and the due time of each occurrence to publish.
    pub dues: Vec<(i64, i64)>,
    /// `None` once the schedule has ended.
    pub until_ms: Option<i64>,
    pub skipped: Option<Skipped>,
}

/// Returns the plan that follows one that ended at `until_ms`.
pub(super) fn plan(series: &Series<'_>, until_ms: i64, attendance: &Attendance) -> Result<Plan, String> {
    let now_ms = attendance.now_ms().max(until_ms);
    // A plan ends one millisecond before the occurrence that it waits for.
    let missed_at = |due_ms: i64| attendance.first_from(due_ms - 1) - series.terms.grace_ms();
    let first = series.due_after(until_ms, 1)?.pop();
    let missed_to = first.map_or(until_ms, |(_, due_ms)| until_ms.max(missed_at(due_ms)));
    let ahead = series.due_after(missed_to, AT_ONCE)?;
    let is_timely = |(_, due_ms): &(i64, i64)| *due_ms <= now_ms + 1 && *due_ms > missed_at(*due_ms);
    let dues: Vec<_> = ahead.iter().copied().take_while(is_timely).collect();
    if dues.is_empty()
        && series.terms.options.catch_up == CatchUp::Latest
        && let Some((at, due_ms)) = last_missed(series, until_ms, missed_to)?
    {
        // The partition asks for the next plan at once after one with a past occurrence.
        let skipped = series.skipped(until_ms, at - 1)?;
        return Ok(Plan { dues: vec![(at, due_ms)], until_ms: Some(missed_to), skipped });
    }
    let until = dues.last().map(|(_, due_ms)| *due_ms).or(ahead.first().map(|(_, due_ms)| due_ms - 1));
    Ok(Plan { dues, until_ms: until, skipped: series.skipped(until_ms, missed_to)? })
}

/// Returns the last occurrence that is due after `from_ms` and up to `to_ms`, by bisection.
fn last_missed(series: &Series<'_>, mut from_ms: i64, mut to_ms: i64) -> Result<Option<(i64, i64)>, String> {
    let mut last = None;
    let mut probe_ms = from_ms;
    while from_ms < to_ms {
        match series.due_after(probe_ms, 1)?.first().filter(|(_, due_ms)| *due_ms <= to_ms) {
            Some(found) => (last, from_ms) = (Some(*found), found.1),
            None => to_ms = probe_ms,
        }
        probe_ms = from_ms + (to_ms - from_ms) / 2;
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use chronon_db::events::Rule;
    use jiff::tz::TimeZone;

    use super::{Attendance, CatchUp, Series, plan};
    use crate::api::ScheduleOptions;
    use crate::recurrence::Terms;

    const HOUR: i64 = 3_600_000;

    /// Plans an hourly schedule as a partition asks for it, but not while the cluster is down.
    /// Returns the hours that fire.
    fn fired(options: ScheduleOptions, down: std::ops::Range<i64>) -> Vec<i64> {
        let rule = Rule::Every { ms: 3_600_000 };
        let zone = Ok(TimeZone::UTC);
        let terms =
            Terms::resolve(None, ScheduleOptions { count: Some(8), ..options }, &rule, &zone, 1).unwrap();
        let series = Series { topic: "t", name: "s", rule: &rule, zone: &zone, terms };
        let mut fired = Vec::new();
        let mut until_ms = 1;
        let mut now_ms = 1;
        let mut attendance = Attendance::default();
        let mut skipped = 0;
        loop {
            now_ms = if down.contains(&now_ms) { down.end } else { now_ms };
            attendance.note(now_ms, 8000);
            let next = plan(&series, until_ms, &attendance).unwrap();
            skipped += next.skipped.map_or(0, |skipped| skipped.count);
            assert!(next.dues.iter().all(|(at, due_ms)| at <= due_ms && *due_ms <= now_ms + 1));
            fired.extend(next.dues.iter().map(|(at, _)| at / HOUR));
            let Some(until) = next.until_ms else {
                assert_eq!(
                    crate::units::u64_of(fired.len()) + skipped,
                    8,
                    "each occurrence fires or is counted"
                );
                return fired;
            };
            assert!(until > until_ms, "a partition refuses a plan that does not reach further");
            until_ms = until;
            now_ms = if next.dues.is_empty() { until } else { now_ms + 1 };
        }
    }

    #[test]
    fn the_policy_decides_only_about_missed_occurrences() {
        for jitter_ms in [0, 600_000] {
            let of = |catch_up| ScheduleOptions { catch_up, jitter_ms, ..ScheduleOptions::default() };
            let down = 2 * HOUR + HOUR / 2..5 * HOUR + HOUR / 2;
            assert_eq!(fired(of(CatchUp::Skip), 0..0), [1, 2, 3, 4, 5, 6, 7, 8]);
            assert_eq!(fired(of(CatchUp::Latest), 0..0), [1, 2, 3, 4, 5, 6, 7, 8]);
            assert_eq!(fired(of(CatchUp::Skip), down.clone()), [1, 2, 6, 7, 8]);
            assert_eq!(fired(of(CatchUp::Latest), down), [1, 2, 5, 6, 7, 8]);
            assert_eq!(fired(of(CatchUp::Latest), HOUR + HOUR / 2..99 * HOUR), [1, 8]);
        }
    }

    #[test]
    fn a_backlog_of_planning_misses_nothing_but_a_break_in_it_does() {
        let rule = Rule::Every { ms: 3_600_000 };
        let zone = Ok(TimeZone::UTC);
        let options =
            ScheduleOptions { catch_up: CatchUp::Skip, grace_ms: Some(1000), ..ScheduleOptions::default() };
        let terms = Terms::resolve(None, options, &rule, &zone, 1).unwrap();
        let series = Series { topic: "t", name: "s", rule: &rule, zone: &zone, terms };
        let mut attendance = Attendance::default();
        for round in 0..10_000 {
            attendance.note(HOUR + 30 * round, 8000);
        }
        assert_eq!(plan(&series, HOUR - 1, &attendance).unwrap().dues, [(HOUR, HOUR)]);
        attendance.note(attendance.now_ms() + 9000, 8000);
        let after_break = plan(&series, HOUR - 1, &attendance).unwrap();
        assert_eq!(after_break.dues, []);
        assert_eq!(after_break.skipped.map(|skipped| skipped.count), Some(1));
    }

    #[test]
    fn an_occurrence_within_the_grace_period_fires_and_replaces_the_missed_ones() {
        for catch_up in [CatchUp::Skip, CatchUp::Latest] {
            let options = ScheduleOptions { catch_up, ..ScheduleOptions::default() };
            assert_eq!(fired(options, HOUR + 9..5 * HOUR + 59_000), [1, 5, 6, 7, 8]);
        }
    }
}
