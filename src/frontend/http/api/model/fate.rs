//! The history of an event: its state, its deliveries and their attempts.

use chronon_core::events::FateReport;
use serde::Serialize;
use utoipa::ToSchema;

use super::event::{DeliveryStatus, State};
use super::numbers::Uint64;
use super::times::DateTime;
use crate::shared::fates::event_fate;
use chronon_broker::api::internal::Fate;

/// The history of an event.
#[derive(Serialize, ToSchema)]
pub(crate) struct EventFate {
    topic: String,
    id: String,
    state: State,
    /// An explanation of the state, for people.
    reason: String,
    accepted: DateTime,
    /// The due time, while the event is scheduled or retained.
    due: Option<DateTime>,
    partition: i32,
    offset: Uint64,
    deliveries: Vec<DeliveryStatus>,
    /// The last attempts of each delivery that have ended, oldest first.
    attempts: Vec<Attempt>,
}

/// An attempt to deliver an event.
#[derive(Serialize, ToSchema)]
struct Attempt {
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
}

impl EventFate {
    pub(crate) fn of(id: &str, fate: &Fate) -> Self {
        let (FateReport { view, statuses, attempts, .. }, worded) = (&fate.report, event_fate(fate));
        let deliveries = worded.deliveries.into_iter().zip(&statuses.deliveries);
        let deliveries = deliveries.map(|(worded, status)| DeliveryStatus::of(worded, *status));
        let attempts = view.deliveries.iter().zip(attempts).flat_map(|((group, _), attempts)| {
            attempts.iter().map(|attempt| Attempt {
                group: group.clone(),
                number: attempt.number,
                at: DateTime::of(attempt.at),
                outcome: attempt.outcome.word(),
                status: attempt.status,
                reason: Some(attempt.reason.clone()).filter(|reason| !reason.is_empty()),
            })
        });
        let mut attempts: Vec<Attempt> = attempts.collect();
        attempts.sort_by_key(|attempt| attempt.at.0);
        Self {
            topic: fate.partition.topic.name.clone(),
            id: id.to_owned(),
            state: State(statuses.event),
            reason: worded.why,
            accepted: DateTime::of(view.accepted_at),
            due: view.open.map(|(due_ms, _)| DateTime(due_ms)),
            partition: fate.partition.shown_id,
            offset: Uint64(view.offset),
            deliveries: deliveries.collect(),
            attempts,
        }
    }
}
