//! Publishes the occurrences that an edit has dropped under schema 1 or 2.
//!
//! Those schemas' edit withdraws each occurrence that has not fired, and plans only later due times. It cannot refuse
//! to commit late, so the broker reads what is outstanding first, and makes up for it afterwards.

use std::iter;
use std::sync::Arc;

use chronon_core::collections::sorted::Order as _;
use chronon_core::events::{EventName, EventState, EventView};

use super::older_schema::{due_in, publish_unplanned, require_id};
use crate::api::internal::{CatchUp, Partition, Refused};
use crate::recurrence::{Series, instant_of, label, occurrence_name};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Catch, Context, Step};
use crate::topics::{self, Definition};
use crate::units::millis;

/// The occurrences of a stored schedule that had not fired at `now_ms`.
pub(super) struct Outstanding<'a> {
    partition: &'a Partition,
    stored: Arc<Definition>,
    next: Series<'a>,
    now_ms: i64,
    scheduled: Vec<Scheduled>,
}

#[derive(Clone, Copy)]
struct Scheduled {
    at: i64,
    due_ms: i64,
    accepted_ms: i64,
    offset: u64,
}

impl<'a> Outstanding<'a> {
    /// The caller must have read `stored` after `now_ms`, so that no later plan has an older id.
    pub(super) fn read(
        cx: &mut Context<'_>,
        partition: &'a Partition,
        stored: Arc<Definition>,
        next: Series<'a>,
        now_ms: i64,
    ) -> Step<Self> {
        let mut outstanding = Self { partition, stored, next, now_ms, scheduled: Vec::new() };
        let planned = &outstanding.stored.view.planned;
        let scheduled = cx.each(planned, |cx, name| outstanding.read_scheduled(cx, name))?;
        outstanding.scheduled.extend(scheduled.iter().flatten());
        Ok(outstanding)
    }

    fn read_scheduled(&self, cx: &mut Context<'_>, name: &EventName) -> Step<Option<Scheduled>> {
        let Some(at) = instant_of(name).filter(|at| *at <= self.horizon_ms()) else { return Ok(None) };
        Ok(match topics::event_view(cx, self.partition, name)? {
            Some(EventView {
                state: EventState::Scheduled,
                open: Some((due_ms, _)),
                offset,
                accepted_at,
                ..
            }) => Some(Scheduled { at, due_ms, accepted_ms: millis(accepted_at), offset }),
            _ => None,
        })
    }

    /// Fails if an edit that commits by this time could not fire each occurrence once.
    pub(super) fn check(&self, committed_by_ms: i64) -> Result<(), Refused> {
        for &Scheduled { at, due_ms, accepted_ms, .. } in &self.scheduled {
            // No plan can take it over, and a pause would not stop an event outside the plan.
            if at <= self.now_ms && due_ms > self.stored_due_ms(at).max(self.now_ms) {
                return Err(Refused::Unavailable(format!(
                    "this change would drop the postponed occurrence of schedule {} at {}; cancel it, try again \
                     after {}, or wait until every node has been upgraded",
                    self.stored.view.name,
                    label(at),
                    label(due_ms)
                )));
            }
            let next_due_ms = due_in(&self.next, at).unwrap_or(at);
            if due_ms <= committed_by_ms && next_due_ms > self.stored_due_ms(at) {
                self.require_id(at, accepted_ms, next_due_ms)?;
            }
        }
        self.unplanned(committed_by_ms).try_for_each(|at| self.require_new_id(at, committed_by_ms))
    }

    /// Follows an edit that has committed at `until_ms`, and has withdrawn the events with these offsets.
    pub(super) fn make_up(&self, cx: &mut Context<'_>, until_ms: i64, withdrawn: &[u64]) -> Step<()> {
        let Err(error) = cx.scope(|cx| self.publish_dropped(cx, until_ms, withdrawn)).catch()? else {
            return Ok(());
        };
        // A retry would find the schedule changed, and do nothing.
        let instants = self.scheduled.iter().map(|scheduled| scheduled.at).chain(self.unplanned(until_ms));
        Err(Refused::invalid(format!(
            "schedule {} is changed, but its occurrences from {} to {} may be missing; backfill those that are: {error}",
            self.stored.view.name,
            label(instants.fold(self.now_ms, i64::min)),
            label(until_ms)
        ))
        .into())
    }

    fn publish_dropped(&self, cx: &mut Context<'_>, until_ms: i64, withdrawn: &[u64]) -> Step<()> {
        // Under schema 1, another edit may have withdrawn it first. If it has fired instead, its id says so.
        let may_be_dropped = |scheduled: &&Scheduled| {
            withdrawn.contains(&scheduled.offset)
                || self.require_id(scheduled.at, scheduled.accepted_ms, until_ms).is_ok()
        };
        let planned = self.scheduled.iter().filter(may_be_dropped).map(|scheduled| scheduled.at);
        let unplanned = Vec::from_iter(self.unplanned(until_ms));
        let (wanted, missed): (Vec<_>, Vec<_>) =
            unplanned.iter().partition(|at| self.is_wanted(**at, until_ms, unplanned.last() == Some(at)));
        let provable = wanted.iter().copied().filter(|at| self.require_new_id(*at, until_ms).is_ok());

        let instants = planned.chain(provable).filter(|at| self.is_left_behind(*at, until_ms));
        let mut dues = Vec::from_iter(instants.map(|at| (at, self.stored_due_ms(at).min(until_ms))));
        dues.order();
        // No later version of the schedule plans these instants, in any partition, so they need no guard.
        publish_unplanned(cx, self.partition, None, &self.stored, &dues)?;

        cx.each(&missed, |cx, at| self.report_missed(cx, *at, until_ms))?;
        wanted.iter().try_for_each(|at| self.require_new_id(*at, until_ms))?;
        let beyond = self.stored.series().instants(self.horizon_ms(), 1).unwrap_or_default();
        if !self.stored.view.is_paused && beyond.first().is_some_and(|at| *at <= until_ms) {
            return Err(Refused::Unavailable("the change has taken more than a minute".to_owned()).into());
        }
        Ok(())
    }

    /// Returns true if the catch-up policy still fires an occurrence at `until_ms`.
    fn is_wanted(&self, at: i64, until_ms: i64, is_last: bool) -> bool {
        let is_timely = self.stored_due_ms(at) > until_ms - self.stored.terms.grace_ms();
        match self.stored.terms.options.catch_up {
            CatchUp::All => true,
            CatchUp::Latest => is_timely || is_last,
            CatchUp::Skip => is_timely,
        }
    }

    /// Returns true if an instant has passed and must fire, but the new version will not plan it.
    fn is_left_behind(&self, at: i64, until_ms: i64) -> bool {
        due_in(&self.next, at).map_or(at <= self.now_ms, |due_ms| due_ms <= until_ms)
    }

    /// Returns the instants up to `to_ms` that no plan had covered. A rule that cannot be evaluated has none.
    fn unplanned(&self, to_ms: i64) -> impl Iterator<Item = i64> {
        let first = self.stored.first_unplanned().unwrap_or_default().map(|(at, _)| at);
        let last_ms = to_ms.min(self.horizon_ms());
        let instants = iter::successors(first, |at| self.stored.series().instants(*at, 1).ok()?.pop());
        instants.take_while(move |at| *at <= last_ms)
    }

    /// A planner may fire an unplanned instant that is due before the commit, and only its id shows that.
    fn require_new_id(&self, at: i64, until_ms: i64) -> Result<(), Refused> {
        if self.stored_due_ms(at) > until_ms {
            return Ok(());
        }
        match due_in(&self.next, at) {
            None if at > self.now_ms => Ok(()),
            next_due_ms => self.require_id(at, self.now_ms, next_due_ms.unwrap_or(at).max(until_ms)),
        }
    }

    fn require_id(&self, at: i64, accepted_ms: i64, due_ms: i64) -> Result<(), Refused> {
        require_id(self.partition, &self.stored, self.now_ms, at, accepted_ms..due_ms)
    }

    fn report_missed(&self, cx: &mut Context<'_>, at: i64, until_ms: i64) -> Step<()> {
        let schedule = self.stored.view.name.clone();
        if !self.is_left_behind(at, until_ms)
            || topics::event_view(cx, self.partition, &occurrence_name(&schedule, at))?.is_some()
        {
            return Ok(());
        }
        let due_ms = self.stored_due_ms(at);
        let skipped = self.stored.series().skipped(due_ms - 1, due_ms).map_err(Refused::invalid)?;
        let Some(notice) = skipped.map(ScheduleNotice::Missed) else { return Ok(()) };
        cx.report(Report::Schedule { topic: self.partition.topic.name.clone(), schedule, notice })
    }

    fn stored_due_ms(&self, at: i64) -> i64 {
        let series = self.stored.series();
        series.terms.due_ms((series.topic, series.name), at)
    }

    /// Returns the last instant that is made up for, which limits the work after a jump of the time.
    fn horizon_ms(&self) -> i64 {
        self.now_ms + topics::COMMIT_MS_MAX
    }
}
