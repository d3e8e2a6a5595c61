//! Decides whether planned occurrences still match their rule, and when to replace them.
//!
//! A plan drifts when the zone table changes, or when an earlier release made it. Replacing it at
//! the wrong moment is harmful: if 09:00 moves from 07:00Z to 08:00Z, a new plan at 07:30Z fires it
//! twice, and the opposite move loses it. So the leader waits for a gap between occurrences that is
//! longer than the move.
//!
//! All times are milliseconds since the Unix epoch.

use chronon_core::collections::sorted::{Order as _, SortedMap};

use crate::recurrence::Timetable;

/// The leader's next step for one schedule.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    /// The plan matches the rule.
    Keep,
    /// The plan has drifted, but replacing it now could lose or double an occurrence.
    Wait,
    Replace,
}

/// The state of a planned occurrence that is not simply waiting for its instant.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Exception {
    /// A user has cancelled it, or has had it fire early.
    Gone,
    /// It still waits and is due at this time: a user has moved it, or it is overdue.
    Due(i64),
}

/// Compares the instants of a plan, in ascending order, with the rule's timetable.
pub(super) fn judge(planned: &[i64], timetable: &Timetable, now_ms: i64) -> Verdict {
    let (past, future) = planned.split_at(planned.partition_point(|at| *at <= now_ms));
    let (Some(&first), Some(&last)) = (future.first(), future.last()) else { return Verdict::Keep };
    let meant: Vec<i64> = timetable.after(now_ms).take_while(|at| *at <= last).take(COMPARED_MAX).collect();
    // A plan also lacks the occurrences that users have cancelled, so an absence proves little. The
    // exception is the substitute for a skipped time, which earlier releases left out.
    let is_missing = |at: &i64| !future.contains(at) && timetable.is_substitute(*at);
    if future.iter().all(|at| timetable.contains(*at)) && !meant.iter().any(is_missing) {
        return Verdict::Keep;
    }

    let next = meant.first().map_or(first, |at| first.min(*at));
    if next - now_ms < MARGIN_MS {
        return Verdict::Wait;
    }
    // A follow-up plan forgets past occurrences, so the last one may have fired just now. Only a
    // schedule's initial plan has exactly `AT_ONCE` of them.
    let fired = past.last().copied().or((planned.len() != AT_ONCE).then_some(now_ms));
    let is_busy = fired.is_some_and(|at| next - at <= MOVE_MS_MAX)
        || timetable.after(next - MOVE_MS_MAX - 1).next().is_some_and(|at| at <= now_ms);
    let mut ahead = [future, meant.as_slice()].concat();
    ahead.push(timetable.after(last).next().unwrap_or(i64::MAX));
    ahead.order();
    // A rule without such gaps is an interval. One uneven step is unavoidable, as when clocks
    // change.
    let has_gap = ahead.windows(2).any(|pair| pair[1] - pair[0] > MOVE_MS_MAX);
    if is_busy && has_gap { Verdict::Wait } else { Verdict::Replace }
}

/// Applies the exceptions of the `old` plan to the `new` instants, which follow `after_ms`. Returns
/// the due time of each occurrence by the instant that names it.
pub(super) fn carry_over(
    old: &[i64],
    exceptions: &[(i64, Exception)],
    new: &[i64],
    after_ms: i64,
) -> SortedMap<i64, i64> {
    let mut plan: SortedMap<i64, i64> = new.iter().map(|at| (*at, *at)).collect();
    for &(at, exception) in exceptions {
        let moved_here = |new: &i64| *new == at || (!old.contains(new) && (new - at).abs() <= MOVE_MS_MAX);
        let successor = new.iter().copied().filter(moved_here).min_by_key(|new| (new - at).abs());
        let name = successor.filter(|_| at > after_ms).unwrap_or(at);
        match exception {
            Exception::Gone => plan.remove(&name),
            Exception::Due(due_ms) => plan.insert(name, due_ms),
        };
    }
    plan
}

/// The number of occurrences in one plan.
pub(super) const AT_ONCE: usize = crate::schedules::PLAN_INSTANTS;
/// The furthest that a new zone table is taken to move an occurrence.
const MOVE_MS_MAX: i64 = 3 * 3_600_000;
/// Time for the replacement to commit before the next occurrence fires.
const MARGIN_MS: i64 = 10_000;
const COMPARED_MAX: usize = 4 * AT_ONCE;
