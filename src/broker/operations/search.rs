//! Looks at the events of an id in full, and at events across all topics that the caller may read.

use std::sync::Arc;

use super::ids::{self, DESCRIBED_MAX};
use super::page::Found;
use super::{fates, listing};
use crate::access::Viewer;
use crate::api::internal::{
    CallId, Fate, FindEvents, InspectEvent, Inspected, KnownTopic, ListDue, Page, Refused, StoredEvent,
};
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::topics::Outage;

pub(crate) fn inspect(cx: &mut Context<'_>, call: CallId, request: &InspectEvent) -> Step<Inspected> {
    let named = ids::known(cx, Some(call), &request.topic, &request.event)?;
    let first = &named.events[..named.events.len().min(DESCRIBED_MAX)];
    let fates = cx.each(first, |cx, (partition, report)| fates::fate(cx, partition, report))?;
    let (partition, report) = &first[0];
    let read =
        |(due_ms, stored)| Found { partition, offset: report.view.offset, due_ms, stored }.read_for(cx, call);
    Ok(Inspected { event: report.view.open.map(read).transpose()?, fates: fates.to_vec() })
}

pub(crate) fn find(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &FindEvents,
) -> Step<Page<Fate>> {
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
        let named = ids::find_among(cx, &outage.spared(&cx.placement().partitions(&known)), &request.event)?;
        if let Some((partition, report)) = named.events.first() {
            rows.push(fates::fate(cx, partition, report)?);
        }
        Ok(Next::Again)
    })?;
    let next = if end < all.len() { all[end - 1].name.clone() } else { String::new() };
    Ok(Page { rows: rows.to_vec(), next })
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
