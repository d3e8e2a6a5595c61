//! Converts the core's reports on the outcome of an event (its fate) into protobuf messages.
//!
//! `state` keeps the words that clients already match on. A dropped or discarded dead letter is
//! therefore `FAILED_TERMINAL` and a filtered delivery `SKIPPED`; `why` and `status` tell them
//! apart.

use chronon_db::events::{DeliveryAttempt, DeliveryState, EventStatus, FateReport};

use super::convert::{millis, signed};
use chronon_broker::api::{Cancellation, Fate, Obstacle};
use chronon_wire::proto::ext::{self, AttemptHistory, DeliveryFate, DescribedEvent, EventFate};

pub(crate) fn described(fate: &Fate) -> DescribedEvent {
    let statuses = &fate.report.statuses;
    DescribedEvent {
        fate: Some(event_fate(fate)),
        status: statuses.event.word().to_owned(),
        delivery_statuses: statuses.deliveries.iter().map(|status| status.word().to_owned()).collect(),
        histories: fate
            .report
            .attempts
            .iter()
            .map(|all| AttemptHistory { attempts: all.iter().map(attempt).collect() })
            .collect(),
    }
}

/// Adds the deliveries that had made attempts when their event was cancelled.
pub(crate) fn add_cancelled_deliveries(event: &mut DescribedEvent, cancellation: &Cancellation) {
    for (group, attempts) in &cancellation.attempts {
        event.fate.get_or_insert_default().deliveries.push(DeliveryFate {
            consumer_group: group.clone(),
            state: state_word(EventStatus::Cancelled).to_owned(),
            ..DeliveryFate::default()
        });
        event.delivery_statuses.push(EventStatus::Cancelled.word().to_owned());
        event.histories.push(AttemptHistory { attempts: attempts.iter().map(attempt).collect() });
    }
}

fn attempt(attempt: &DeliveryAttempt) -> ext::DeliveryAttempt {
    ext::DeliveryAttempt {
        number: attempt.number,
        ended_ts: millis(attempt.at),
        outcome: attempt.outcome.word().to_owned(),
        http_status: attempt.status.map_or(0, u32::from),
        reason: attempt.reason.clone(),
    }
}

pub(crate) fn event_fate(Fate { partition, report, obstacles }: &Fate) -> EventFate {
    let FateReport { view, statuses, .. } = report;
    let deliveries = view.deliveries.iter().zip(&statuses.deliveries).zip(obstacles);
    let deliveries = deliveries.map(|(((name, state), status), obstacle)| {
        let fate = delivery_fate(name, state, *status);
        let why = match obstacle {
            Some(Obstacle::TopicPaused) => "the topic is paused",
            Some(Obstacle::GroupPaused) => "the group is paused",
            Some(Obstacle::NoConsumer) => "the group has no consumer",
            None => return fate,
        };
        DeliveryFate { why: why.to_owned(), ..fate }
    });
    EventFate {
        found: true,
        state: state_word(statuses.event).to_owned(),
        offset: signed(view.offset),
        partition_id: partition.shown_id,
        accepted_ts: millis(view.accepted_at),
        schedule_ts: view.open.map_or(0, |(due_ms, _)| due_ms),
        deliveries: deliveries.collect(),
        why: reason(statuses.event, &statuses.deliveries).to_owned(),
    }
}

pub(crate) fn delivery_fate(group: &str, state: &DeliveryState, status: EventStatus) -> DeliveryFate {
    let (attempts, until_ts, why) = match (status, state) {
        (EventStatus::Filtered, _) => (0, 0, "the group's filter excludes it"),
        (EventStatus::Skipped, _) => (0, 0, "the group starts after this event"),
        (EventStatus::Discarded, _) => (0, 0, "it was dead-lettered, and its dead letter was discarded"),
        (EventStatus::Dropped, _) => (0, 0, DROPPED),
        (EventStatus::Expired, _) => (0, 0, "it expired or passed its retention before it was settled"),
        (EventStatus::Buffered, _) => (0, 0, "it waits for a consumer with free credits"),
        (_, DeliveryState::Processing { attempt, until, .. }) => {
            (*attempt, millis(*until), "a consumer has it")
        }
        (_, DeliveryState::FailedRetryable { attempts, until, why }) => {
            (*attempts, millis(*until), why.as_str())
        }
        (_, DeliveryState::FailedTerminal(dead)) => (dead.attempts, millis(dead.at), dead.why.as_str()),
        _ => (0, 0, ""),
    };
    let consumer_group = group.to_owned();
    let state = state_word(status).to_owned();
    DeliveryFate { consumer_group, state, attempts, until_ts, why: why.to_owned() }
}

/// Reads a status by its word or by its `state` word, in any case, with `-` or `_`.
pub(crate) fn read_status(text: &str) -> Option<EventStatus> {
    let text = text.trim().replace('-', "_");
    let find = |word: fn(EventStatus) -> &'static str| {
        EventStatus::ALL.iter().copied().find(|status| word(*status).eq_ignore_ascii_case(&text))
    };
    find(EventStatus::word).or_else(|| find(state_word))
}

fn state_word(status: EventStatus) -> &'static str {
    match status {
        EventStatus::Scheduled => "SCHEDULED",
        EventStatus::Buffered => "BUFFERED",
        EventStatus::Open => "PROCESSING",
        EventStatus::Resting => "FAILED_RETRYABLE",
        EventStatus::Dead | EventStatus::Discarded | EventStatus::Dropped => "FAILED_TERMINAL",
        EventStatus::Processed => "PROCESSED",
        EventStatus::Skipped | EventStatus::Filtered => "SKIPPED",
        EventStatus::Expired => "EXPIRED",
        EventStatus::Cancelled => "CANCELLED",
        _ => "READY",
    }
}

/// Explains an event's status. `deliveries` is empty once the event is no longer retained.
fn reason(status: EventStatus, deliveries: &[EventStatus]) -> &'static str {
    match status {
        EventStatus::Scheduled => "it is not due yet",
        EventStatus::Dead => "a consumer group has dead-lettered it",
        EventStatus::Dropped => DROPPED,
        EventStatus::Discarded => "a consumer group has dead-lettered it, and its dead letter was discarded",
        EventStatus::Processed if deliveries.is_empty() => "every consumer group is done with it",
        EventStatus::Processed if deliveries.iter().all(|status| *status == EventStatus::Processed) => {
            "every consumer group has settled it; it is retained for replay and new groups"
        }
        EventStatus::Processed => "every consumer group that it applies to has settled it",
        EventStatus::Filtered => "it was filtered out: no consumer group's filter matches it",
        EventStatus::Skipped if deliveries.is_empty() => {
            "it was skipped: no consumer acknowledged it, or the last run of its schedule was unfinished"
        }
        EventStatus::Skipped => {
            "it was skipped: every consumer group starts after it; `chronon consumers seek` moves a group back"
        }
        EventStatus::Cancelled => "it was cancelled",
        EventStatus::Expired => {
            "it expired or passed its retention before every consumer group had settled it"
        }
        _ if deliveries.is_empty() => "it is due, and the topic has no consumer group",
        _ => "it is due, and not settled by every consumer group",
    }
}

const DROPPED: &str = "it was dead-lettered, and its dead letter was dropped at the topic's limit";

#[cfg(test)]
mod tests {
    use super::{EventStatus, read_status, state_word};

    #[test]
    fn only_an_acknowledgement_is_called_processed() {
        let processed = EventStatus::ALL.iter().filter(|status| state_word(**status) == "PROCESSED");
        assert_eq!(processed.collect::<Vec<_>>(), [&EventStatus::Processed]);
    }

    #[test]
    fn every_spelling_of_a_status_is_read() {
        for status in EventStatus::ALL {
            assert_eq!(read_status(&status.word().to_uppercase()), Some(*status));
        }
        let old = ["failed-retryable", "FAILED_TERMINAL", "Processing", "nonsense"].map(read_status);
        assert_eq!(old, [Some(EventStatus::Resting), Some(EventStatus::Dead), Some(EventStatus::Open), None]);
    }
}
