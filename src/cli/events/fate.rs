//! Formats an event's delivery state (its fate) as text and JSON.

use chronon_text::escape_line;
use serde_json::{Value, json};

use super::time;
use crate::output::Answer;
use chronon_wire::proto::ext;

/// Shows every event of an id. The JSON is that of the first, with the rest under `others`.
pub(super) fn of_id(description: &ext::IdDescription) -> Answer {
    let answers: Vec<Answer> = description.events.iter().map(described).collect();
    let mut text = answers.first().map(|first| first.text.clone()).unwrap_or_default();
    for (answer, event) in answers.iter().zip(&description.events).skip(1) {
        let ext::EventFate { partition_id, offset, .. } = event.fate.clone().unwrap_or_default();
        text.push_str(&format!(
            "\n\nanother event with this id, partition {partition_id}, offset {offset}:\n{}",
            answer.text
        ));
    }
    if description.more {
        text.push_str("\n\nmore events have this id");
    }
    let keys = &description.other_partition_keys;
    if !keys.is_empty() {
        text.push_str(&format!("\n\nthis id is also scheduled under {}", key_flags(keys)));
    }
    let mut rows = answers.into_iter().map(|answer| answer.json);
    let mut json = rows.next().unwrap_or_default();
    json["others"] = rows.collect();
    json["other_partition_keys"] = json!(keys);
    Answer { text, json }
}

pub(super) fn of_event(fate: &ext::EventFate) -> Answer {
    with_attempts(fate, &[])
}

/// Shows a fate. `histories` is empty, or has one for each delivery.
fn with_attempts(fate: &ext::EventFate, histories: &[ext::AttemptHistory]) -> Answer {
    let word = if fate.deliveries.iter().any(|delivery| word_of(delivery) == Some("dead"))
        && fate.state == "FAILED_TERMINAL"
    {
        " (dead)"
    } else {
        ""
    };
    let mut text = format!("{}: {}{word}", fate.state, escape_line(&fate.why));
    if fate.schedule_ts > 0 {
        text.push_str(&format!("\ndue {}", time(fate.schedule_ts)));
    }
    for (place, delivery) in fate.deliveries.iter().enumerate() {
        text.push_str(&format!("\n{}: {}", escape_line(&delivery.consumer_group), delivery.state));
        if delivery.attempts > 0 {
            text.push_str(&format!(", attempt {}", delivery.attempts));
        }
        if !delivery.why.is_empty() {
            text.push_str(&format!(", {}", escape_line(&delivery.why)));
        }
        text.push_str(&word_suffix(delivery));
        text.extend(histories.get(place).into_iter().flat_map(|history| &history.attempts).map(attempt_line));
    }
    let json = json!({
        "state": fate.state, "why": fate.why, "reason": fate.why,
        "offset": fate.offset, "partition": fate.partition_id,
        "accepted": fate.accepted_ts, "due": fate.schedule_ts,
        "deliveries": fate.deliveries.iter().map(delivery).collect::<Vec<Value>>(),
    });
    Answer { text, json }
}

pub(super) fn delivery(delivery: &ext::DeliveryFate) -> Value {
    json!({
        "group": delivery.consumer_group, "state": delivery.state, "attempts": delivery.attempts,
        "until": delivery.until_ts, "why": delivery.why, "reason": delivery.why,
    })
}

/// Returns the status word in parentheses if it differs from the protocol's `state`. It goes at the
/// end of the line, so that the columns that scripts read do not move.
pub(super) fn word_suffix(delivery: &ext::DeliveryFate) -> String {
    word_of(delivery).map(|word| format!(" ({word})")).unwrap_or_default()
}

/// Returns the flags that select each of these partition keys.
pub(super) fn key_flags(keys: &[String]) -> String {
    keys.iter().map(|key| format!("--partition-key {key:?}")).collect::<Vec<_>>().join(", ")
}

fn described(event: &ext::DescribedEvent) -> Answer {
    let mut answer = with_attempts(&event.fate.clone().unwrap_or_default(), &event.histories);
    answer.json["status"] = event.status.as_str().into();
    for (place, status) in event.delivery_statuses.iter().enumerate() {
        if let Some(delivery) = answer.json["deliveries"].get_mut(place) {
            delivery["status"] = status.as_str().into();
            delivery["history"] = event
                .histories
                .get(place)
                .into_iter()
                .flat_map(|history| &history.attempts)
                .map(attempt_row)
                .collect();
        }
    }
    answer
}

fn attempt_line(
    ext::DeliveryAttempt { number, ended_ts, outcome, http_status, reason }: &ext::DeliveryAttempt,
) -> String {
    // A receiver's empty body leaves a separator.
    let reason = reason.trim_end_matches(": ");
    // The reason of a failed post usually begins with its status.
    let status =
        Some(http_status.to_string()).filter(|status| *http_status > 0 && !reason.starts_with(status));
    let details: Vec<&str> =
        status.as_deref().into_iter().chain(Some(reason).filter(|reason| !reason.is_empty())).collect();
    let colon = if details.is_empty() { "" } else { ": " };
    let line = format!("#{number} {} {outcome}{colon}{}", time(*ended_ts), details.join(", "));
    format!("\n  {}", escape_line(&line))
}

fn attempt_row(attempt: &ext::DeliveryAttempt) -> Value {
    json!({
        "attempt": attempt.number, "ended": attempt.ended_ts, "outcome": attempt.outcome,
        "http_status": (attempt.http_status > 0).then_some(attempt.http_status), "reason": attempt.reason,
    })
}

/// Returns the status word of a delivery. A discarded or dropped dead letter gets none: it has no
/// attempts, and its `why` names its status.
fn word_of(delivery: &ext::DeliveryFate) -> Option<&'static str> {
    match delivery.state.as_str() {
        "PROCESSING" => Some("open"),
        "FAILED_RETRYABLE" => Some("resting"),
        "FAILED_TERMINAL" if delivery.attempts > 0 => Some("dead"),
        _ => None,
    }
}
