//! Looks at the events of an id in full, and at events across all topics that the caller may read.

use std::sync::Arc;

use chronon_db::events::{Cancellation, EventName, EventState, EventTrail, FateReport, query};

use super::ids::{self, DESCRIBED_MAX, Named};
use super::page::Found;
use super::{fates, listing};
use crate::access::Viewer;
use crate::api::{
    CallId, FindEvents, FoundEvent, InspectEvent, Inspected, KnownTopic, ListDue, Page, Partition, Refused,
    StoredEvent,
};
use crate::task::{Catch, Context, Next, Patience, Step};
use crate::topics;
use crate::topics::Outage;

pub(crate) fn inspect(cx: &mut Context<'_>, call: CallId, request: &InspectEvent) -> Step<Inspected> {
    let named = ids::known(cx, Some(call), &request.topic, &request.event)?;
    let first = &named.events[..named.events.len().min(DESCRIBED_MAX)];
    let fates = cx.each(first, |cx, (partition, report)| fates::fate(cx, partition, report))?;
    let trails = cx.each(first, |cx, (partition, report)| trail(cx, partition, report))?;
    let (partition, report) = &first[0];
    let event = match (report.view.open, &trails[0].cancellation) {
        (Some((due_ms, stored)), _) => {
            Some(Found { partition, offset: report.view.offset, due_ms, stored }.read_for(cx, call)?)
        }
        (None, Some(cancellation)) => read_cancelled(cx, call, partition, cancellation)?,
        (None, None) => None,
    };
    Ok(Inspected { event, fates: fates.to_vec(), trails: trails.to_vec() })
}

/// Reads the history of an event beside its report.
pub(super) fn trail(cx: &mut Context<'_>, partition: &Partition, report: &FateReport) -> Step<EventTrail> {
    let seq = match report.view.state {
        EventState::Scheduled => return Ok(EventTrail::default()),
        EventState::Ready { seq } => Some(seq),
        EventState::Settled | EventState::Cancelled | EventState::Expired { .. } => None,
    };
    let query = query::Trail { topic: partition.name(), offset: report.view.offset, seq };
    let Some(mut trail) = topics::ask_history(cx, partition, query)?.map(Arc::unwrap_or_clone) else {
        return Ok(EventTrail::default());
    };
    if report.view.state != EventState::Cancelled {
        // The cancel has come after the report, which still has the attempts.
        trail.cancellation = None;
    }
    Ok(trail)
}

/// Returns `None` once the log no longer has the event, which nothing holds there.
fn read_cancelled(
    cx: &mut Context<'_>,
    call: CallId,
    partition: &Partition,
    cancellation: &Cancellation,
) -> Step<Option<StoredEvent>> {
    let Cancellation { offset, due_ms, stored, .. } = *cancellation;
    let read = cx.scope(|cx| {
        cx.holder(partition.group, stored, [], Patience::Short)?;
        Found { partition, offset, due_ms, stored }.read_for(cx, call)
    });
    match read.catch()? {
        Ok(event) => Ok(Some(event)),
        Err(Refused::Unavailable(_) | Refused::NotFound(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn find(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &FindEvents,
) -> Step<Page<FoundEvent>> {
    let all = readable(cx, viewer)?;
    let outage = Outage::of_topics(cx, call, &all)?;
    let start = all.partition_point(|known| known.name <= request.page);
    let (end, rows) = cx.collect(start, |cx, index, rows| {
        let Some(known) = all.get(*index).filter(|_| rows.len() < DESCRIBED_MAX) else {
            return Ok(Next::Done);
        };
        *index += 1;
        let known = match topics::existing(cx, &known.name).catch()? {
            // The topic has been deleted since it was listed.
            Err(Refused::NotFound(_)) => return Ok(Next::Again),
            known => known?,
        };
        let partitions = outage.spared(&cx.placement().partitions(&known));
        rows.extend(find_in(cx, &partitions, &request.event)?);
        Ok(Next::Again)
    })?;
    let next = if end < all.len() { all[end - 1].name.clone() } else { String::new() };
    Ok(Page { rows: rows.to_vec(), next })
}

/// Returns the foremost event of a name. One without a partition key stands for any that a partition can tell.
fn find_in(cx: &mut Context<'_>, partitions: &[Partition], event: &EventName) -> Step<Vec<FoundEvent>> {
    let foremost = |cx: &mut Context<'_>, named: &Named, partition_key: &str| -> Step<Option<FoundEvent>> {
        let Some((partition, report)) = named.events.first() else { return Ok(None) };
        let fate = fates::fate(cx, partition, report)?;
        Ok(Some(FoundEvent { partition_key: partition_key.to_owned(), fate }))
    };
    let named = ids::find_among(cx, partitions, event)?;
    let mut found = Vec::from_iter(foremost(cx, &named, &event.partition_key)?);
    if event.partition_key.is_empty() {
        for partition_key in ids::other_keys(cx, &named)? {
            let keyed = EventName { partition_key, message_id: event.message_id.clone() };
            let named = ids::find_among(cx, partitions, &keyed)?;
            found.extend(foremost(cx, &named, &keyed.partition_key)?);
        }
    }
    Ok(found)
}

pub(crate) fn due(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &ListDue,
) -> Step<Page<StoredEvent>> {
    let all = readable(cx, viewer)?;
    listing::scheduled_in(cx, call, &all, request.limit, &request.page)
}

fn readable(cx: &mut Context<'_>, viewer: &Viewer) -> Step<Arc<Vec<Arc<KnownTopic>>>> {
    let all = topics::list(cx)?;
    cx.once(|_| Arc::new(all.iter().filter(|known| viewer.reads(&known.name)).cloned().collect()))
}
