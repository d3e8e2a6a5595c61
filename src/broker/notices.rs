//! Writes the notices of failures as events. A backup holds those that still wait in the same form.

use std::sync::Arc;

use chronon_db::events::{Due, EventData, EventName, Notice, NoticeSubject, Stored, WrittenNotice};
use serde_json::json;

use crate::api::Partition;
use crate::recurrence::label;
use crate::task::{Context, Step};
use crate::units::millis;

/// A notice with its number, and with the location of its event while that is retained.
pub(crate) type Row = (u64, Notice, Option<Stored>);

/// Writes each notice of a partition. The failure of a notice gives `None`, because it must not cause another.
pub(crate) fn write_all(
    cx: &mut Context<'_>,
    source: &Partition,
    rows: &[Row],
) -> Step<Arc<Vec<Option<WrittenNotice>>>> {
    let numbered = Vec::from_iter(rows.iter().enumerate());
    cx.each(&numbered, |cx, (index, row)| write(cx, source, row, &rows[index + 1..]))
}

pub(crate) fn event_of(notice: &WrittenNotice) -> EventData {
    let meta = [("content-type", "application/json"), (KIND_KEY, &notice.kind)];
    EventData {
        name: EventName { partition_key: String::new(), message_id: notice.message_id.clone() },
        ordering_key: String::new(),
        due: Due::In(0),
        expires: None,
        payload: notice.body.clone().into_bytes().into(),
        meta: meta.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        allow_duplicate: false,
        fields: None,
    }
}

fn write(
    cx: &mut Context<'_>,
    source: &Partition,
    (number, notice, stored): &Row,
    later: &[Row],
) -> Step<Option<WrittenNotice>> {
    let Notice { target, group, at, why, subject, dropped_before } = notice;
    let kind = match subject {
        NoticeSubject::DeadLetter { .. } => "dead_letter",
        NoticeSubject::PausedEndpoint => "endpoint_paused",
        NoticeSubject::Restored(written) => return Ok(Some(WrittenNotice::clone(written))),
    };
    let mut body = json!({
        "type": kind,
        "topic": source.topic.name,
        "partition": source.shown_id,
        "group": group,
        "at": label(millis(*at)),
        "reason": why,
        "dropped_before": dropped_before,
    });
    if let NoticeSubject::DeadLetter { seq, offset, attempts } = subject {
        body["seq"] = json!(seq);
        body["offset"] = json!(offset);
        body["attempts"] = json!(attempts);
    }
    let upcoming = later.iter().filter_map(|(_, _, stored)| *stored);
    if let Some((_, failed)) =
        stored.map(|stored| cx.next_event(source.group, stored, upcoming)).transpose()?
    {
        if failed.meta.iter().any(|(key, _)| key == KIND_KEY) {
            return Ok(None);
        }
        body["id"] = json!(failed.name.message_id);
        body["partition_key"] = json!(failed.name.partition_key);
        body["flow"] = json!(failed.flow());
    }
    Ok(Some(WrittenNotice {
        target: target.clone(),
        // A restored cluster has the same partition ids, so the time tells its notices apart.
        message_id: format!("notice:{}:{number}:{:x}", source.id, at.as_nanos()),
        kind: kind.to_owned(),
        body: body.to_string(),
    }))
}

/// The meta key that marks an event as a notice, and has its type.
const KIND_KEY: &str = "chronon-notice";
