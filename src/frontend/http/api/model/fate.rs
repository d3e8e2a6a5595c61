//! The history of an event: its state, its deliveries and their attempts.

use chronon_db::events::{ATTEMPT_REASON_BYTES_MAX, DeliveryAttempt, EventState, EventTrail, FateReport};
use serde::Serialize;

use super::event::{DeliveryStatus, State};
use super::numbers::{Count, Uint64};
use super::times::{DateTime, span_ms};
use crate::shared::fates::event_fate;
use chronon_broker::api::{AttemptDetail, Fate};

/// The history of an event.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct EventFate {
    topic: String,
    id: String,
    state: State,
    /// An explanation of the state, for people.
    reason: String,
    accepted: DateTime,
    /// The time of its cancel. Only `getEvent` has it, for the latest cancels of a partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    cancelled: Option<DateTime>,
    /// The due time, while the event is scheduled or retained, or has `cancelled`.
    due: Option<DateTime>,
    partition: i32,
    offset: Uint64,
    /// Its position in the order of falling due, while it is retained. Its dead letters are `PARTITION:SEQ`.
    seq: Option<Uint64>,
    deliveries: Vec<DeliveryStatus>,
    /// The last attempts of each delivery that have ended, oldest first.
    attempts: Vec<Attempt>,
    /// Its redrives, oldest first. Only `getEvent` has them, for the latest redrives of a partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    redrives: Vec<EventRedrive>,
    /// The workers that hold it now. Only `getEvent` has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    workers: Vec<EventWorker>,
    /// The scope of its id, if it has one. Only `findEvents` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    partition_key: Option<String>,
}

/// The redrive of an event's dead letter.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct EventRedrive {
    group: String,
    at: DateTime,
}

/// A worker that holds a delivery.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct EventWorker {
    group: String,
    worker: String,
}

/// An attempt to deliver an event.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Attempt {
    /// The consumer group. That of an endpoint is `endpoint:NAME`.
    group: String,
    /// Its number, from 1. A redrive starts the count again.
    number: u32,
    /// The time at which it ended.
    at: DateTime,
    /// `succeeded`, `failed`, or `released` if it does not count.
    outcome: &'static str,
    /// The HTTP status with which a webhook's receiver answered.
    status: Option<u16>,
    reason: Option<String>,
    /// True if the reason fills the 160 bytes that an attempt keeps of it, so that its end may be missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason_cut: Option<bool>,
    /// The name under which the worker claimed it. Only an outcome has this and the following fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    worker: Option<String>,
    /// The time from the claim to its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    duration_ms: Option<Count>,
    /// The stack trace that came with the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    stack: Option<String>,
}

impl Attempt {
    pub(crate) fn of(group: &str, attempt: &DeliveryAttempt) -> Self {
        Self {
            group: group.to_owned(),
            number: attempt.number,
            at: DateTime::of(attempt.at),
            outcome: attempt.outcome.word(),
            status: attempt.status,
            reason: Some(attempt.reason.clone()).filter(|reason| !reason.is_empty()),
            // A cut never splits a character, which has up to 4 bytes.
            reason_cut: (attempt.reason.len() + 4 > ATTEMPT_REASON_BYTES_MAX).then_some(true),
            worker: None,
            duration_ms: None,
            stack: None,
        }
    }

    pub(crate) fn with_detail(self, AttemptDetail { worker, duration, trace, .. }: AttemptDetail) -> Self {
        Self {
            worker: Some(worker).filter(|worker| !worker.is_empty()),
            duration_ms: duration.map(|duration| Count(span_ms(duration))),
            stack: Some(trace).filter(|trace| !trace.is_empty()),
            ..self
        }
    }
}

impl EventFate {
    pub(crate) fn of(id: &str, fate: &Fate) -> Self {
        let FateReport { view, statuses, attempts, .. } = &fate.report;
        let worded = event_fate(fate);
        let deliveries = worded.deliveries.into_iter().zip(&statuses.deliveries);
        let deliveries = deliveries.map(|(worded, status)| DeliveryStatus::of(worded, *status));
        let attempts =
            view.deliveries.iter().zip(attempts).flat_map(|((group, _), attempts)| {
                attempts.iter().map(|attempt| Attempt::of(group, attempt))
            });
        let mut attempts: Vec<Attempt> = attempts.collect();
        attempts.sort_by_key(|attempt| attempt.at.0);
        Self {
            topic: fate.partition.topic.name.clone(),
            id: id.to_owned(),
            state: State(statuses.event),
            reason: worded.why,
            accepted: DateTime::of(view.accepted_at),
            cancelled: None,
            due: view.open.map(|(due_ms, _)| DateTime(due_ms)),
            partition: fate.partition.shown_id,
            offset: Uint64(view.offset),
            seq: if let EventState::Ready { seq } = view.state { Some(Uint64(seq)) } else { None },
            deliveries: deliveries.collect(),
            attempts,
            redrives: Vec::new(),
            workers: Vec::new(),
            partition_key: None,
        }
    }

    pub(crate) fn with_trail(mut self, EventTrail { cancellation, redrives, workers }: EventTrail) -> Self {
        if let Some(cancellation) = cancellation {
            self.cancelled = Some(DateTime::of(cancellation.at));
            self.due = Some(DateTime(cancellation.due_ms));
            for (group, attempts) in &cancellation.attempts {
                self.attempts.extend(attempts.iter().map(|attempt| Attempt::of(group, attempt)));
            }
            self.attempts.sort_by_key(|attempt| attempt.at.0);
        }
        for redrive in redrives {
            self.redrives.push(EventRedrive { group: redrive.group, at: DateTime::of(redrive.at) });
        }
        self.workers = workers.into_iter().map(|(group, worker)| EventWorker { group, worker }).collect();
        self
    }

    pub(crate) fn under_key(self, partition_key: String) -> Self {
        Self { partition_key: Some(partition_key).filter(|key| !key.is_empty()), ..self }
    }
}
