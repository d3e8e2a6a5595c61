//! Finds the occurrences that an edit under schema 1 or 2 may drop, for its [`schedules::EditIntent`].

use std::iter;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::events::{EventName, EventState, EventView};

use super::older_schema::{due_in, require_id};
use crate::api::{Partition, Refused};
use crate::recurrence::{Series, instant_of, label};
use crate::schedules::{self, AtRisk, Definition};
use crate::task::{Context, Step};
use crate::units::{millis, span_ms};

/// The occurrences of a stored schedule that had not fired at one moment.
pub(super) struct Outstanding<'a> {
    partition: &'a Partition,
    stored: Arc<Definition>,
    next: Series<'a>,
    moment: Moment,
    /// The occurrences up to the horizon, by their instants.
    waiting: Vec<Waiting>,
}

/// A time of the log, and an earlier reading of the broker's monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub now_ms: i64,
    pub asked_at: Duration,
}

#[derive(Clone, Copy)]
struct Waiting {
    at: i64,
    due_ms: i64,
    /// The earliest time at which its id was or will be accepted.
    accepted_ms: i64,
}

impl Moment {
    /// Returns the latest time at which the edit is expected to commit.
    pub(super) fn horizon_ms(self) -> i64 {
        self.now_ms + schedules::COMMIT_MS_MAX
    }

    /// Returns the time by which a command that is sent now commits or times out. Fails if that is past the horizon.
    pub(super) fn commit_limit_ms(self, cx: &mut Context<'_>, schedule: &str) -> Step<i64> {
        let deadline = cx.now()? + cx.config().timeouts.request;
        let limit_ms = self.now_ms + span_ms(deadline - self.asked_at);
        if limit_ms > self.horizon_ms() {
            let why = format!("the change of schedule {schedule} has taken too long; try again");
            return Err(Refused::Unavailable(why).into());
        }
        Ok(limit_ms)
    }
}

impl<'a> Outstanding<'a> {
    /// The caller must have read `stored` after the moment, so that no later plan has an older id.
    pub(super) fn read(
        cx: &mut Context<'_>,
        partition: &'a Partition,
        stored: Arc<Definition>,
        next: Series<'a>,
        moment: Moment,
    ) -> Step<Self> {
        let mut outstanding = Self { partition, stored, next, moment, waiting: Vec::new() };
        let planned = &outstanding.stored.view.planned;
        let scheduled = cx.each(planned, |cx, name| outstanding.read_scheduled(cx, name))?;
        let unplanned = cx.once(|_| outstanding.unplanned().collect::<Arc<[_]>>())?;
        outstanding.waiting.extend(scheduled.iter().flatten().chain(unplanned.iter()));
        outstanding.waiting.order_by_key(|waiting| waiting.at);
        Ok(outstanding)
    }

    /// Returns true if an occurrence is due and still waits for its wake-up. It belongs to the stored version.
    pub(super) fn has_overdue(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.due_ms <= self.moment.now_ms)
    }

    /// Fails if a command that is sent now could lose an occurrence, or let one fire twice.
    pub(super) fn check(&self, cx: &mut Context<'_>) -> Step<()> {
        let now_ms = self.moment.now_ms;
        let committed_by_ms = self.moment.commit_limit_ms(cx, &self.stored.view.name)?;
        // No plan can take it over, and a pause would not stop an event outside the plan.
        let is_postponed = |waiting: &&Waiting| {
            waiting.at <= now_ms && waiting.due_ms > self.stored.series().due_ms(waiting.at)
        };
        if let Some(postponed) = self.waiting.iter().find(is_postponed) {
            return Err(Refused::Unavailable(format!(
                "this change would drop the postponed occurrence of schedule {} at {}; cancel it, try again \
                 after {}, or wait until every node has been upgraded",
                self.stored.view.name,
                label(postponed.at),
                label(postponed.due_ms)
            ))
            .into());
        }
        let Some(at_risk) = self.at_risk(cx)? else { return Ok(()) };
        // Only its id shows whether an occurrence has fired before the commit.
        for waiting in self.waiting.iter().take_while(|waiting| waiting.at <= committed_by_ms) {
            let Some(next_due_ms) = due_in(&self.next, waiting.at) else { continue };
            if waiting.due_ms.min(next_due_ms) <= committed_by_ms {
                let life = at_risk.accepted_ms..next_due_ms.max(committed_by_ms);
                require_id(self.partition, &self.stored, now_ms, waiting.at, life)?;
            }
        }
        Ok(())
    }

    /// An instant that the new version lacks is not owed, because the edit may take effect from the start of its call.
    pub(super) fn at_risk(&self, cx: &mut Context<'_>) -> Step<Option<AtRisk>> {
        cx.once(|_| {
            let owed = Vec::from_iter(
                self.waiting.iter().filter(|waiting| due_in(&self.next, waiting.at).is_some()),
            );
            Some(AtRisk {
                rule: self.stored.view.rule.clone(),
                first_ms: owed.first()?.at,
                last_ms: owed.last()?.at,
                accepted_ms: owed.iter().map(|waiting| waiting.accepted_ms).min()?,
                id_life_ms: schedules::id_life_ms(&self.partition.topic.topic.config),
            })
        })
    }

    fn read_scheduled(&self, cx: &mut Context<'_>, name: &EventName) -> Step<Option<Waiting>> {
        let Some(at) = instant_of(name).filter(|at| *at <= self.moment.horizon_ms()) else { return Ok(None) };
        Ok(match schedules::event_view(cx, self.partition, name)? {
            Some(EventView {
                state: EventState::Scheduled, open: Some((due_ms, _)), accepted_at, ..
            }) => Some(Waiting { at, due_ms, accepted_ms: millis(accepted_at) }),
            _ => None,
        })
    }

    /// Returns the occurrences that no plan had covered. A rule that cannot be evaluated has none.
    fn unplanned(&self) -> impl Iterator<Item = Waiting> {
        let series = self.stored.series();
        let first = self.stored.first_unplanned().unwrap_or_default().map(|(at, _)| at);
        let instants = iter::successors(first, move |at| series.instants(*at, 1).ok()?.pop());
        let waiting = move |at| Waiting { at, due_ms: series.due_ms(at), accepted_ms: self.moment.now_ms };
        instants.take_while(|at| *at <= self.moment.horizon_ms()).map(waiting)
    }
}
