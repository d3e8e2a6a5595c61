//! Formats an event's delivery state (its fate) as text and JSON.

use chronon_text::{escape_block, escape_line, format_span_ms};
use serde_json::{Value, json};

use super::{put_bytes, text, time};
use crate::output::{Answer, hanging};
use chronon_wire::proto::ext;

/// Shows every event of an id. The JSON is that of the first, with the rest under `others`.
/// `outcome` is that of the first.
pub(super) fn of_id(description: &ext::IdDescription, outcome: Option<&ext::EventOutcome>) -> Answer {
    let first = outcome.map(of_outcome);
    let others =
        description.events.iter().skip(usize::from(first.is_some())).map(|event| described(event, &[]));
    let answers: Vec<Answer> = first.into_iter().chain(others).collect();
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
    with_attempts(fate, &[], &[])
}

/// Adds the results of an outcome to an answer.
pub(super) fn add_results(answer: &mut Answer, outcome: &ext::EventOutcome) {
    let mut rows = Vec::new();
    for ext::JobResult { consumer_group, result } in &outcome.results {
        answer.text += &format!("\nresult of {}: {}", escape_line(consumer_group), hanging(&text(result)));
        let mut row = json!({ "group": consumer_group });
        put_bytes("result", result, &mut row);
        rows.push(row);
    }
    if outcome.may_lack_results {
        answer.text += "\nnewer results of the partition may have displaced one of this event";
    }
    answer.json["results"] = Value::Array(rows);
    answer.json["may_lack_results"] = json!(outcome.may_lack_results);
}

fn of_outcome(outcome: &ext::EventOutcome) -> Answer {
    let mut answer = described(&outcome.event.clone().unwrap_or_default(), &outcome.attempts);
    // The details of an attempt outlast its event's history.
    let mut rows = Vec::new();
    for detail in outcome.attempts.iter().filter(|detail| detail.number == 0) {
        let line = format!("earlier attempt of {}, {}", detail.consumer_group, time(detail.ended_ts));
        answer.text += &format!("\n{}{}", escape_line(&line), detail_text(detail));
        let mut row = json!({ "group": detail.consumer_group, "ended": detail.ended_ts });
        put_detail(detail, &mut row);
        rows.push(row);
    }
    answer.json["earlier_attempts"] = Value::Array(rows);
    add_results(&mut answer, outcome);
    answer
}

/// Shows a fate. `histories` is empty, or has one for each delivery.
fn with_attempts(
    fate: &ext::EventFate,
    histories: &[ext::AttemptHistory],
    details: &[ext::AttemptDetail],
) -> Answer {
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
        for attempt in histories.get(place).into_iter().flat_map(|history| &history.attempts) {
            text.push_str(&attempt_line(attempt));
            text.extend(detail_of(details, &delivery.consumer_group, attempt).map(detail_text));
        }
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
    let flag = |key: &String| {
        // A separate word that starts with a dash would be read as a flag.
        let separator = if key.starts_with('-') { '=' } else { ' ' };
        format!("--partition-key{separator}{}", chronon_text::shell_word(key))
    };
    keys.iter().map(flag).collect::<Vec<_>>().join(", ")
}

fn described(event: &ext::DescribedEvent, details: &[ext::AttemptDetail]) -> Answer {
    let mut answer = with_attempts(&event.fate.clone().unwrap_or_default(), &event.histories, details);
    answer.json["status"] = event.status.as_str().into();
    for (place, status) in event.delivery_statuses.iter().enumerate() {
        if let Some(delivery) = answer.json["deliveries"].get_mut(place) {
            delivery["status"] = status.as_str().into();
            let group = delivery["group"].as_str().unwrap_or_default().to_owned();
            delivery["history"] = event
                .histories
                .get(place)
                .into_iter()
                .flat_map(|history| &history.attempts)
                .map(|attempt| attempt_row(attempt, detail_of(details, &group, attempt)))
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

fn detail_of<'a>(
    details: &'a [ext::AttemptDetail],
    group: &str,
    attempt: &ext::DeliveryAttempt,
) -> Option<&'a ext::AttemptDetail> {
    details.iter().find(|detail| {
        detail.consumer_group == group
            && detail.number == attempt.number
            && detail.ended_ts == attempt.ended_ts
    })
}

/// Returns the lines below an attempt. Those of a stack trace have a bar, so that none looks like an attempt.
fn detail_text(detail: &ext::AttemptDetail) -> String {
    let worker = (!detail.worker.is_empty()).then(|| format!("worker {}", escape_line(&detail.worker)));
    let duration = detail.duration_ms.map(|ms| format!("took {}", format_span_ms(ms)));
    let head = Vec::from_iter(worker.into_iter().chain(duration)).join(", ");
    let stack = detail.stack.lines().map(|line| format!("| {}", escape_block(line)));
    let lines = Some(head).filter(|head| !head.is_empty()).into_iter().chain(stack);
    lines.map(|line| format!("\n     {line}")).collect()
}

fn put_detail(detail: &ext::AttemptDetail, row: &mut Value) {
    let given = |text: &str| if text.is_empty() { Value::Null } else { json!(text) };
    row["worker"] = given(&detail.worker);
    row["duration_ms"] = json!(detail.duration_ms);
    row["stack"] = given(&detail.stack);
}

fn attempt_row(attempt: &ext::DeliveryAttempt, detail: Option<&ext::AttemptDetail>) -> Value {
    let mut row = json!({
        "attempt": attempt.number, "ended": attempt.ended_ts, "outcome": attempt.outcome,
        "http_status": (attempt.http_status > 0).then_some(attempt.http_status), "reason": attempt.reason,
    });
    if let Some(detail) = detail {
        put_detail(detail, &mut row);
    }
    row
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
