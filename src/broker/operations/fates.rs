//! Describes and watches the fates of the events that have a message id.

use chronon_core::events::{EventStatus, FateQuery, FateReport, FateView};
use chronon_core::node::Freshness;

use super::ids::{self, DESCRIBED_MAX};
use crate::api::internal::{CallId, DescribeEvents, Described, Fate, Item, Obstacle, Partition, WatchEvent};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::nanos;

pub(crate) fn describe(cx: &mut Context<'_>, call: CallId, request: &DescribeEvents) -> Step<Described> {
    let named = ids::find(cx, Some(call), &request.topic, &request.event)?;
    let (first, rest) =
        named.events.split_at(named.events.len().min(if request.in_full { DESCRIBED_MAX } else { 1 }));
    let events = cx.each(first, |cx, (partition, report)| fate(cx, partition, report))?;
    Ok(Described {
        other_partition_keys: if request.in_full { ids::other_keys(cx, &named)? } else { Vec::new() },
        events: events.to_vec(),
        others: rest.iter().map(|(_, report)| report.statuses.event).collect(),
        more: named.more,
    })
}

pub(crate) fn watch(
    cx: &mut Context<'_>,
    call: CallId,
    WatchEvent { topic, event }: &WatchEvent,
) -> Step<()> {
    let (partition, report) = ids::known(cx, Some(call), topic, event)?.events[0].clone();
    cx.send(call, Item::Opened)?;
    cx.repeat((partition, report, Vec::new()), |cx, (partition, report, finished)| {
        let current = fate(cx, partition, report)?;
        let (is_final, bytes) =
            (current.report.statuses.event.is_final(), FATE_BYTES * (current.obstacles.len() + 1));
        let bytes = bytes + FATE_BYTES * current.report.attempts.iter().map(Vec::len).sum::<usize>();
        cx.emit(call, |_| Ok((Item::Fate(Some(Box::new(current.clone()))), bytes)))?;
        if is_final {
            finished.push((partition.id, report.view.offset));
            let named = ids::find(cx, None, topic, event)?;
            let next = named.events.iter().find(|(partition, report)| {
                !report.statuses.event.is_final() && !finished.contains(&(partition.id, report.view.offset))
            });
            let Some(next) = next else { return Ok(Next::Done) };
            (*partition, *report) = next.clone();
            return Ok(Next::Again);
        }
        let (topic, event, offset) = (partition.state_name(), event.clone(), report.view.offset);
        let query = FateQuery::Event { topic, event, offset, known: Some(report.clone()) };
        let awaited = Freshness::Awaited { patience: nanos(cx.config().timeouts.long_poll) };
        let changed = cx.repeat(None, |cx, changed| {
            let view = topics::fates_as(cx, partition.group, awaited, &query)?;
            *changed = if let FateView::Event(now) = &*view { now.clone() } else { None };
            // An unchanged report means that the long poll has timed out.
            Ok(Next::again_if(changed.as_ref() == Some(report)))
        })?;
        let Some(changed) = changed else { return cx.send(call, Item::Fate(None)).map(|()| Next::Done) };
        *report = changed;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Adds to a partition's report what its groups' settings explain: pauses, absent consumers and
/// filters.
pub(super) fn fate(cx: &mut Context<'_>, partition: &Partition, original: &FateReport) -> Step<Fate> {
    let (mut report, view) = (original.clone(), &original.view);
    let state = if view.deliveries.is_empty() { None } else { topics::partition_view(cx, partition)? };
    let groups = state.as_ref().map_or(&[][..], |state| &state.groups);
    let group = |name: &str| groups.iter().find(|group| group.name == name);
    let statuses = &mut report.statuses;
    // The partition learns of a filter's verdict only when a broker has been granted the event.
    if let Some((_, stored)) = view.open
        && groups.iter().any(|group| !group.options.filter.is_empty())
    {
        let event = cx.event(partition.group, stored)?;
        for ((name, _), status) in view.deliveries.iter().zip(&mut statuses.deliveries) {
            if *status != EventStatus::Skipped
                && group(name).is_some_and(|group| !event.matches(&group.options.filter))
            {
                *status = EventStatus::Filtered;
            }
        }
        if statuses.deliveries != original.statuses.deliveries && statuses.event != EventStatus::Expired {
            statuses.event = EventStatus::of_deliveries(&statuses.deliveries);
        }
    }
    let obstacles =
        view.deliveries.iter().zip(&statuses.deliveries).map(|((name, _), status)| match group(name) {
            _ if *status != EventStatus::Buffered => None,
            _ if state.as_ref().is_some_and(|state| state.config.is_paused) => Some(Obstacle::TopicPaused),
            Some(group) if group.is_paused => Some(Obstacle::GroupPaused),
            Some(group) if group.members == 0 => Some(Obstacle::NoConsumer),
            _ => None,
        });
    Ok(Fate { partition: partition.clone(), obstacles: obstacles.collect(), report })
}

/// The assumed size of a fate, and of each of its deliveries and attempts.
const FATE_BYTES: usize = 256;
