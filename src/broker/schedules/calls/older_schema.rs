//! Prepares the edit of a schedule in a group that is still under schema 2.
//!
//! That schema's edit withdraws the occurrences that have not fired, and plans all that are due after its commit.
//! Only an occurrence's id keeps it from firing twice, so the edit is refused while the topic may forget one too soon.

use std::ops::Range;

use chronon_core::collections::sorted::Order as _;
use chronon_core::events::{Due, EventState, EventView, EventsCommand, NameHash, PastEnd, PastName};
use chronon_core::types::{Nanos, Timestamp};

use crate::api::{ErrorCode, Partition, Refused};
use crate::recurrence::{Series, label, occurrence_name};
use crate::schedules::{self, Definition, ScheduleRecord};
use crate::task::{Catch, Context, Step};
use crate::topics;
use crate::units::{millis, span_ms};

/// A stored schedule and the version that replaces it.
pub(super) struct Succession<'a> {
    pub record: &'a ScheduleRecord,
    pub stored: &'a Definition,
    pub next: Series<'a>,
    pub now_ms: i64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Preparation {
    Done,
    /// The edit must read the schedule again.
    Pending,
}

/// The state of an instant under the stored schedule.
#[derive(Clone, Copy)]
enum Standing {
    /// The instant has not passed, but may before the commit.
    Future,
    /// Its jitter holds the occurrence back.
    Held { due_ms: i64 },
    /// It has not fired, and a resumption or the plan of a new count will still find it.
    Owed,
    /// It has fired or been left out.
    Spent,
}

impl Succession<'_> {
    /// Makes sure that each recent occurrence fires once, whether the edit commits or breaks off.
    pub(super) fn prepare(&self, cx: &mut Context<'_>) -> Step<Preparation> {
        let committed_by_ms = self.now_ms + span_ms(cx.config().timeouts.request);
        let count_start_ms = schedules::start_of_young_count(self.next.terms, self.now_ms);
        let instants = self.instants_in_doubt(count_start_ms, committed_by_ms);
        // The instants of a count that are not among these were planned after its start.
        if let Some((start_ms, first)) = count_start_ms.zip(instants.first()) {
            self.require_id(*first, start_ms, start_ms + schedules::COMMIT_MS_MAX)?;
        }
        for at in instants {
            if cx.scope(|cx| self.prepare_instant(cx, at, committed_by_ms))? == Preparation::Pending {
                return Ok(Preparation::Pending);
            }
        }
        Ok(Preparation::Done)
    }

    fn prepare_instant(&self, cx: &mut Context<'_>, at: i64, committed_by_ms: i64) -> Step<Preparation> {
        let name = occurrence_name(&self.stored.view.name, at);
        let known = schedules::event_view(cx, &self.record.partition, &name)?;
        // Another edit may have withdrawn it for its next plan.
        if known.is_none() && !self.record.is_unchanged(cx)? {
            return Ok(Preparation::Pending);
        }
        let accepted_ms = known.as_ref().map_or(self.now_ms, |event| millis(event.accepted_at));
        let next_due_ms = due_in(&self.next, at).unwrap_or(at);
        match self.standing(at, known.as_ref()) {
            Standing::Owed => {}
            Standing::Future => self.require_id(at, accepted_ms, next_due_ms)?,
            Standing::Spent => {
                self.require_id(at, accepted_ms, next_due_ms.max(self.now_ms))?;
                if known.is_none() {
                    self.remember(cx, at)?;
                }
            }
            // The next version fires it.
            Standing::Held { due_ms } if due_ms.min(next_due_ms) > committed_by_ms => {}
            Standing::Held { due_ms } => {
                self.require_id(at, accepted_ms, due_ms.max(next_due_ms))?;
                if known.is_some() {
                    // The edit would withdraw it until it has fired.
                    return self.move_to_now(cx, at).map(|()| Preparation::Pending);
                }
                schedules::publish_unplanned(cx, self.record, self.stored, &[(at, self.now_ms)])?;
            }
        }
        Ok(Preparation::Done)
    }

    /// Returns the instants that the stored schedule holds back, and the first that both versions may fire. A rule
    /// that cannot be evaluated is not planned, so it has none.
    fn instants_in_doubt(&self, count_start_ms: Option<i64>, committed_by_ms: i64) -> Vec<i64> {
        let stored = self.stored.series();
        let is_running = !self.stored.view.is_paused;
        let last_ms = if is_running { committed_by_ms } else { self.now_ms };
        let is_repeatable = |(at, due_ms): &(i64, i64)| {
            *at <= last_ms && (due_ms > at || count_start_ms.is_some()) && due_in(&stored, *at).is_some()
        };
        let replanned = match count_start_ms {
            Some(start_ms) => self.next.due_after(start_ms, 2 * schedules::PLAN_INSTANTS),
            None => self.next.due_after(self.now_ms, 2),
        };
        let repeatable = replanned.unwrap_or_default().into_iter().filter(is_repeatable);
        let held = stored.due_after(self.now_ms, 1).unwrap_or_default();
        let held = held.into_iter().filter(|(at, _)| is_running && *at <= self.now_ms);
        let mut instants = Vec::from_iter(repeatable.chain(held).map(|(at, _)| at));
        instants.order();
        instants.dedup();
        instants
    }

    fn standing(&self, at: i64, known: Option<&EventView>) -> Standing {
        let stored = self.stored;
        match known {
            _ if at > self.now_ms => Standing::Future,
            Some(EventView { state: EventState::Scheduled, open: Some((due_ms, _)), .. }) => {
                Standing::Held { due_ms: *due_ms }
            }
            Some(_) => Standing::Spent,
            None if stored.view.is_paused && due_in(&stored.series(), at) > Some(self.now_ms) => {
                Standing::Owed
            }
            None if stored
                .start_of_count()
                .is_ok_and(|start_ms| start_ms.is_some_and(|start_ms| start_ms < at)) =>
            {
                Standing::Owed
            }
            None => match stored.first_unplanned() {
                Ok(Some((first, due_ms))) if first == at => Standing::Held { due_ms },
                _ => Standing::Spent,
            },
        }
    }

    fn require_id(&self, at: i64, accepted_ms: i64, due_ms: i64) -> Result<(), Refused> {
        require_id(&self.record.partition, self.stored, self.now_ms, at, accepted_ms..due_ms)
    }

    fn remember(&self, cx: &mut Context<'_>, at: i64) -> Step<()> {
        // The previous edit may have withdrawn the occurrence, and be about to publish it again.
        let made_up_by_ms = self.stored.declared_ms + span_ms(cx.config().timeouts.request);
        if at <= self.stored.declared_ms && self.now_ms < made_up_by_ms {
            return Err(Refused::Unavailable(format!(
                "schedule {} has just been changed; try again after {}",
                self.stored.view.name,
                label(made_up_by_ms)
            ))
            .into());
        }
        let partition = &self.record.partition;
        let name = NameHash::of(&occurrence_name(&self.stored.view.name, at));
        let accepted_at = Timestamp::from_nanos(Nanos::from_millis(self.now_ms.unsigned_abs()).as_nanos());
        let past = PastName { name, accepted_at, end: PastEnd::Settled };
        let remember = EventsCommand::Remember { topic: partition.state_name(), names: vec![past] };
        topics::command(cx, partition, &remember).map(drop)
    }

    fn move_to_now(&self, cx: &mut Context<'_>, at: i64) -> Step<()> {
        let partition = &self.record.partition;
        let event = occurrence_name(&self.stored.view.name, at);
        let reschedule = EventsCommand::Reschedule { topic: partition.state_name(), event, due: Due::In(0) };
        match topics::command(cx, partition, &reschedule).catch()? {
            // It has fired or been withdrawn first.
            Err(error) if matches!(error.code(), ErrorCode::NotScheduled | ErrorCode::NotFound) => Ok(()),
            result => Ok(result.map(drop)?),
        }
    }
}

/// Fails unless the topic knows the id of an occurrence for its whole `life`: from its acceptance until a planner
/// has passed its due time.
pub(super) fn require_id(
    partition: &Partition,
    stored: &Definition,
    now_ms: i64,
    at: i64,
    life: Range<i64>,
) -> Result<(), Refused> {
    let forgotten_ms = life.start + schedules::id_life_ms(&partition.topic.topic.config);
    let due_ms = life.end;
    if forgotten_ms >= due_ms + PLAN_DELAY_MS_MAX {
        return Ok(());
    }
    let remedy =
        if at > now_ms { "pause it first".to_owned() } else { format!("try again after {}", label(due_ms)) };
    Err(Refused::Unavailable(format!(
        "this change could repeat the occurrence of schedule {} at {}, because the topic may forget its id; \
         {remedy}, or wait until every node has been upgraded",
        stored.view.name,
        label(at)
    )))
}

/// Returns the due time of an instant, if the series has it.
pub(super) fn due_in(series: &Series<'_>, at: i64) -> Option<i64> {
    (series.instants(at - 1, 1).ok()? == [at]).then(|| series.due_ms(at))
}

/// The time within which a planner is expected to deal with an occurrence that is due.
const PLAN_DELAY_MS_MAX: i64 = 60_000;
