//! Tells how far a group has come with one retained event.

use super::{Group, Unsettled};
use crate::events::api::view::DeliveryState;
use crate::events::backlog::Ready;
use crate::events::status::EventStatus;

pub(in crate::events) fn delivery_state(group: &Group, seq: u64, ready: &Ready) -> DeliveryState {
    if !group.is_for(seq) {
        return DeliveryState::Skipped;
    }
    if let Some(open) = group.open(seq) {
        let member = open.member;
        let attempt = open.attempt;
        let until = open.until;
        return DeliveryState::Processing { member, attempt, until };
    }
    if let Some(backoff) = group.resting(seq) {
        let why = backoff.why.clone();
        return DeliveryState::FailedRetryable { attempts: backoff.attempts, until: backoff.until, why };
    }
    let unsettled = group.unsettled(seq);
    if unsettled == Some(Unsettled::Expired) {
        return DeliveryState::Expired;
    }
    match group.dead_letter(seq) {
        Some(letter) => DeliveryState::FailedTerminal(letter.clone()),
        // A discarded event is buffered again if a seek moves the group before it.
        None if group.is_settled(seq, ready.record.key) => match unsettled {
            Some(_) => DeliveryState::Discarded,
            None => DeliveryState::Processed,
        },
        None if ready.expired => DeliveryState::Expired,
        None => DeliveryState::Buffered,
    }
}

/// Returns the status of the delivery of a retained event to one group.
pub(in crate::events) fn delivery_status(group: &Group, seq: u64, ready: &Ready) -> EventStatus {
    match delivery_state(group, seq, ready) {
        DeliveryState::Buffered => EventStatus::Buffered,
        DeliveryState::Processing { .. } => EventStatus::Open,
        DeliveryState::FailedRetryable { .. } => EventStatus::Resting,
        DeliveryState::FailedTerminal(_) => EventStatus::Dead,
        DeliveryState::Expired => EventStatus::Expired,
        DeliveryState::Discarded => EventStatus::Discarded,
        DeliveryState::Processed => group.outcome(seq).unwrap_or(EventStatus::Processed),
        // The group may have had the event before an operator moved it past the event.
        DeliveryState::Skipped => match (group.outcome(seq), group.unsettled(seq)) {
            (Some(status), _) => status,
            (None, Some(Unsettled::Discarded)) => EventStatus::Discarded,
            (None, Some(Unsettled::Expired)) => EventStatus::Expired,
            (None, None) => EventStatus::Skipped,
        },
    }
}
