//! Plans the schedules that do not make up for every missed occurrence.
//!
//! A partition fires whatever is planned, however late. These schedules are therefore not planned
//! ahead: an empty plan lasts until the next occurrence is due, and the broker then publishes it if
//! it is still in time. The end of such a plan is a due time, which includes the jitter.
//!
//! All times are milliseconds since the Unix epoch.

use super::drift::AT_ONCE;
use crate::api::CatchUp;
use crate::recurrence::Series;

/// The next plan of a schedule.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Plan {
    /// The instant and the due time of each occurrence to publish.
    pub dues: Vec<(i64, i64)>,
    /// `None` once the schedule has ended.
    pub until_ms: Option<i64>,
}

/// Returns the plan that follows one that ended at `until_ms`, at the log's time `now_ms`.
pub(super) fn plan(series: &Series<'_>, until_ms: i64, now_ms: i64) -> Result<Plan, String> {
    let now_ms = now_ms.max(until_ms);
    let missed_to = until_ms.max(now_ms - series.terms.grace_ms());
    let ahead = series.due_after(missed_to, AT_ONCE)?;
    // A plan ends one millisecond before the occurrence that it waits for.
    let mut dues: Vec<_> = ahead.iter().copied().filter(|(_, due_ms)| *due_ms <= now_ms + 1).collect();
    let until = dues.last().map(|(_, due_ms)| *due_ms).or(ahead.first().map(|(_, due_ms)| due_ms - 1));
    if dues.is_empty() && series.terms.options.catch_up == CatchUp::Latest {
        dues.extend(last_missed(series, until_ms, missed_to)?);
        // The partition asks for the next plan at once after one with a past occurrence.
        if !dues.is_empty() {
            return Ok(Plan { dues, until_ms: Some(missed_to) });
        }
    }
    Ok(Plan { dues, until_ms: until })
}

/// Returns the last occurrence that is due after `from_ms` and up to `to_ms`, by bisection.
fn last_missed(series: &Series<'_>, mut from_ms: i64, mut to_ms: i64) -> Result<Option<(i64, i64)>, String> {
    let (mut last, mut probe_ms) = (None, from_ms);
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
    use chronon_core::events::Rule;
    use jiff::tz::TimeZone;

    use super::{CatchUp, Series, plan};
    use crate::api::ScheduleOptions;
    use crate::recurrence::Terms;

    const HOUR: i64 = 3_600_000;

    /// Plans an hourly schedule as a partition asks for it, but not while the cluster is down.
    /// Returns the hours that fire.
    fn fired(options: ScheduleOptions, down: std::ops::Range<i64>) -> Vec<i64> {
        let (rule, zone) = (Rule::Every { ms: 3_600_000 }, Ok(TimeZone::UTC));
        let terms = Terms::resolve(ScheduleOptions { count: Some(8), ..options }, &rule, &zone, 1).unwrap();
        let series = Series { topic: "t", name: "s", rule: &rule, zone: &zone, terms };
        let (mut fired, mut until_ms, mut now_ms) = (Vec::new(), 1, 1);
        loop {
            now_ms = if down.contains(&now_ms) { down.end } else { now_ms };
            let next = plan(&series, until_ms, now_ms).unwrap();
            assert!(next.dues.iter().all(|(at, due_ms)| at <= due_ms && *due_ms <= now_ms + 1));
            fired.extend(next.dues.iter().map(|(at, _)| at / HOUR));
            let Some(until) = next.until_ms else { return fired };
            assert!(until > until_ms, "a partition refuses a plan that does not reach further");
            (until_ms, now_ms) = (until, if next.dues.is_empty() { until } else { now_ms + 1 });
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
    fn an_occurrence_within_the_grace_period_fires_and_replaces_the_missed_ones() {
        for catch_up in [CatchUp::Skip, CatchUp::Latest] {
            let options = ScheduleOptions { catch_up, ..ScheduleOptions::default() };
            assert_eq!(fired(options, HOUR + 9..5 * HOUR + 59_000), [1, 5, 6, 7, 8]);
        }
    }
}
