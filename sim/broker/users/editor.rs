//! A user who cancels, reschedules, replaces, describes and watches published events, and who edits,
//! pauses and backfills schedules. It changes each id at most once, and repeats a change until it gets
//! a definite answer.

use chronon_broker::api::{
    Backfill, CancelEvents, Coverage, DescribeEvents, PauseSchedule, Publish, Refused, ReplaceEvent, Request,
    RescheduleEvents, Response, UpdateSchedule, WatchEvent, WhenFull,
};
use chronon_db::events::{Due, EventData, EventName, Published};

use super::super::names::{self, NEVER_MS, ORDERS, START_MS, TICK_KEYS, TICKS};
use super::calls::{Caller, Turn};
use super::publisher::with_content;
use super::setup::event;
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Editor {
    is_active: bool,
    /// The calls to make, each with its earliest time.
    planned: Vec<(WorldTime, Request)>,
    /// The time of its next edit of a schedule, if it makes any.
    updates_at: Option<WorldTime>,
    schedules: u64,
}

impl Editor {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let mut planned = Vec::new();
        let at = |seconds| WorldTime::ZERO.after(seconds * SECOND);
        if setup.edits && !setup.schedules.is_empty() {
            let from_ms = START_MS - 15_000;
            let to_ms = START_MS + 10_000;
            let backfill = Backfill {
                topic: TICKS.to_owned(),
                name: names::schedule(0),
                from_ms,
                to_ms,
                is_job: false,
                allows_repeats: false,
            };
            planned.push((at(12), backfill.into()));
        }
        if setup.edits && setup.schedules.len() > 1 {
            planned.push((
                at(8),
                PauseSchedule { topic: TICKS.to_owned(), name: names::schedule(1), pauses: true }.into(),
            ));
        }
        let updates_at = (setup.edits && !setup.schedules.is_empty()).then_some(WorldTime::ZERO);
        Self { is_active: setup.edits, planned, updates_at, schedules: setup.schedules.len() as u64 }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        for (_, request) in self.planned.extract_if(.., |(at, _)| *at <= now) {
            turn.call(Caller::Editor, request);
        }
        if !turn.is_healed && self.updates_at.is_some_and(|at| now >= at) {
            self.updates_at = Some(turn.in_about(3 * SECOND));
            let name = names::schedule(turn.draw.below(self.schedules) as usize);
            // A second edit races the first.
            (0..turn.draw.between(1, 2)).for_each(|_| edit_schedule(&name, turn));
        }
    }

    /// Plans the calls about an event that was published by itself.
    pub(super) fn published(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let (Request::Publish(call), Ok(Response::Publish(receipt)), true) =
            (request, result, self.is_active)
        else {
            return;
        };
        if matches!(receipt.published, Published::Refused(_)) {
            return;
        }
        let topic = ORDERS.to_owned();
        let name = &call.event.name;
        if let Some(edit) = edit(&call.event, turn) {
            self.planned.push((turn.in_about(300 * MILLISECOND), edit));
        }
        match turn.draw.below(6) {
            0 | 1 => self.planned.push((turn.in_about(SECOND), describe(name.clone()))),
            2 => turn.call(Caller::Nobody, WatchEvent { topic, event: name.clone() }),
            _ => {}
        }
    }

    pub(super) fn ended(
        &mut self,
        request: Request,
        result: &Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let (pause_ns, next) = match (request, result) {
            (Request::DescribeEvents(_), _) => return,
            (Request::Publish(twin), Ok(_)) => {
                (0, CancelEvents { topic: twin.topic, event: twin.event.name }.into())
            }
            (request @ Request::Publish(_), Err(_)) => (300 * MILLISECOND, request),
            (request, Err(Refused::Unavailable(_) | Refused::Overloaded(_))) => (300 * MILLISECOND, request),
            // No event is replaced across partitions.
            (Request::ReplaceEvent(call), Err(_)) => {
                (0, CancelEvents { topic: call.topic, event: call.event.name }.into())
            }
            (Request::PauseSchedule(call), Ok(_)) if call.pauses => {
                (8 * SECOND, PauseSchedule { pauses: false, ..call }.into())
            }
            _ => return,
        };
        self.planned.push((turn.in_about(pause_ns), next));
    }
}

/// Changes a schedule's meta and perhaps its key, and publishes a single event with that key.
fn edit_schedule(name: &str, turn: &mut Turn<'_>) {
    let ordering_key = (*turn.draw.pick(&TICK_KEYS)).to_owned();
    let update = UpdateSchedule {
        topic: TICKS.to_owned(),
        name: name.to_owned(),
        meta: Some(vec![("edited".to_owned(), turn.wall_ms.to_string())]),
        ordering_key: (turn.draw.below(4) > 0).then(|| ordering_key.clone()),
        ..UpdateSchedule::default()
    };
    turn.call(Caller::Nobody, update);
    let id = format!("by-hand-{}", turn.calls.last().0);
    let event = EventData { ordering_key, ..event(&id, 1) };
    turn.call(Caller::Nobody, Publish { topic: TICKS.to_owned(), event, when_full: WhenFull::Wait });
}

/// Draws the change of an event. One that is never due always gets one.
fn edit(event: &EventData, turn: &mut Turn<'_>) -> Option<Request> {
    let topic = ORDERS.to_owned();
    let name = event.name.clone();
    let is_parked = event.due == Due::At(NEVER_MS);
    let due = Due::At(turn.wall_ms + turn.draw.between(500, 3000) as i64);
    Some(match turn.draw.below(if is_parked { 4 } else { 6 }) {
        // A second event of the id, perhaps in another partition. One call then cancels both.
        0 if is_parked && turn.draw.coin() => {
            let twin = with_content(event.clone(), &format!("{}'", name.message_id), turn);
            Publish { topic, event: twin, when_full: WhenFull::Wait }.into()
        }
        0 => CancelEvents { topic, event: name }.into(),
        1 if event.expires.is_none() => RescheduleEvents { topic, event: name, due }.into(),
        _ if is_parked => {
            let replacement = EventData { due, allow_duplicate: true, ..event.clone() };
            ReplaceEvent {
                topic,
                event: with_content(replacement, &format!("{}+", name.message_id), turn),
                rearms: false,
                coverage: Coverage::Safe,
            }
            .into()
        }
        _ => return None,
    })
}

fn describe(event: EventName) -> Request {
    DescribeEvents { topic: ORDERS.to_owned(), event, in_full: true }.into()
}
