//! Prepares the edit of a schedule in a group that is still under schema 2.
//!
//! That schema's edit withdraws the occurrences that have not fired, and plans all that are due after its commit.
//! Only an occurrence's id keeps it from firing twice, so the edit is refused while the topic may forget one too soon.

use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::events::internal::EventData;
use chronon_core::events::{
    Due, EventState, EventView, EventsCommand, NameHash, PastEnd, PastName, Published, TopicConfig,
};
use chronon_core::types::{Nanos, Timestamp};

use crate::api::internal::{ErrorCode, Refused, error_text};
use crate::recurrence::{Series, label, occurrence, occurrence_name};
use crate::task::{Catch, Context, Step};
use crate::topics::{self, Definition, ScheduleRecord};
use crate::units::{duration, millis, signed};

/// A stored schedule and the version that replaces it.
pub(super) struct Succession<'a> {
    pub record: &'a ScheduleRecord,
    pub stored: &'a Definition,
    pub next: Series<'a>,
    /// The time to which a count takes the next plan back.
    pub count_start_ms: Option<i64>,
    pub now_ms: i64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Preparation {
    Done,
    /// An occurrence has been moved, and the edit would withdraw it until it has fired.
    Pending,
}

impl Succession<'_> {
    /// Makes sure that each recent occurrence fires once, whether the edit commits or breaks off.
    pub(super) fn prepare(&self, cx: &mut Context<'_>) -> Step<Preparation> {
        let committed_by_ms = self.now_ms + span_ms(cx.config().timeouts.request);
        for at in self.instants_in_doubt(committed_by_ms) {
            let name = occurrence_name(&self.stored.view.name, at);
            let known = topics::event_view(cx, &self.record.partition, &name)?;
            let next_due_ms = due_in(&self.next, at).unwrap_or(at);
            let Some(held_until_ms) = self.held_until(at, known.as_ref()) else {
                self.require_id(at, known.as_ref(), next_due_ms)?;
                if known.is_none() && at <= self.now_ms {
                    self.remember(cx, at)?;
                }
                continue;
            };
            // The next version fires it.
            if held_until_ms.min(next_due_ms) > committed_by_ms {
                continue;
            }
            self.require_id(at, known.as_ref(), held_until_ms.max(next_due_ms))?;
            if known.is_some() {
                return self.move_to_now(cx, at).map(|()| Preparation::Pending);
            }
            self.publish_now(cx, at)?;
        }
        Ok(Preparation::Done)
    }

    /// Returns the instants that the stored schedule holds back, and those that both versions may fire. A rule that
    /// cannot be evaluated is not planned, so it has none.
    fn instants_in_doubt(&self, committed_by_ms: i64) -> Vec<i64> {
        let stored = self.stored.series();
        let is_running = !self.stored.view.is_paused;
        let last_ms = if is_running { committed_by_ms } else { self.now_ms };
        let plan_start_ms = self.count_start_ms.map_or(self.now_ms, |start_ms| start_ms.min(self.now_ms));
        let is_repeatable = |(at, due_ms): &(i64, i64)| {
            *at <= last_ms && (due_ms > at || self.count_start_ms.is_some()) && due_in(&stored, *at).is_some()
        };
        // The ids of later instants last at least as long as these.
        let repeatable =
            self.next.due_after(plan_start_ms, 2).unwrap_or_default().into_iter().filter(is_repeatable);
        let held = stored.due_after(self.now_ms, 1).unwrap_or_default();
        let held = held.into_iter().filter(|(at, _)| is_running && *at <= self.now_ms);
        let mut instants = Vec::from_iter(repeatable.chain(held).map(|(at, _)| at));
        instants.order();
        instants.dedup();
        instants
    }

    /// Returns the due time of an occurrence whose instant has passed, unless it has fired or been left out.
    fn held_until(&self, at: i64, known: Option<&EventView>) -> Option<i64> {
        let due_ms = match known {
            Some(EventView { state: EventState::Scheduled, open, .. }) => open.map(|(due_ms, _)| due_ms),
            Some(_) => None,
            None => self
                .stored
                .first_unplanned()
                .ok()?
                .filter(|(first, _)| *first == at)
                .map(|(_, due_ms)| due_ms),
        };
        due_ms.filter(|_| at <= self.now_ms)
    }

    /// Fails unless the topic knows the id of an occurrence until a planner has passed `due_ms`. An id that it does
    /// not know yet counts from now.
    fn require_id(&self, at: i64, known: Option<&EventView>, due_ms: i64) -> Result<(), Refused> {
        let config = &self.record.partition.topic.topic.config;
        let accepted_ms = known.map_or(self.now_ms, |event| millis(event.accepted_at));
        let forgotten_ms = accepted_ms.saturating_add(span_ms(duration(config.dedup_window)));
        if has_room_for_ids(config) && forgotten_ms >= due_ms + PLAN_DELAY_MS_MAX {
            return Ok(());
        }
        let remedy = if at > self.now_ms {
            "pause it first".to_owned()
        } else {
            format!("try again after {}", label(due_ms))
        };
        Err(Refused::Unavailable(format!(
            "this change could repeat the occurrence of schedule {} at {}, because the topic may forget its id; \
             {remedy}, or wait until every node has been upgraded",
            self.stored.view.name,
            label(at)
        )))
    }

    fn remember(&self, cx: &mut Context<'_>, at: i64) -> Step<()> {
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

    fn publish_now(&self, cx: &mut Context<'_>, at: i64) -> Step<()> {
        let event = EventData {
            due: Due::At(self.now_ms),
            ..occurrence(&self.stored.view, &self.stored.template, at)
        };
        let guard = Some(self.record.guard());
        let mut receipts = topics::publish_occurrences(cx, &self.record.partition, guard, vec![event])?;
        match receipts.swap_remove(0).published {
            Published::Accepted { .. } | Published::Duplicate { .. } => Ok(()),
            Published::Refused(refusal) => Err(Refused::invalid(error_text::of_refusal(&refusal)).into()),
        }
    }
}

/// Returns true if the limit on ids does not end a topic's window early.
pub(super) fn has_room_for_ids(config: &TopicConfig) -> bool {
    config.strict || config.dedup_ids_max >= 1_000_000
}

/// Returns the due time of an instant, if the series has it.
fn due_in(series: &Series<'_>, at: i64) -> Option<i64> {
    (series.instants(at - 1, 1).ok()? == [at]).then(|| series.terms.due_ms((series.topic, series.name), at))
}

fn span_ms(span: Duration) -> i64 {
    signed(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
}

/// The time within which a planner is expected to deal with an occurrence that is due.
const PLAN_DELAY_MS_MAX: i64 = 60_000;
