//! Describes and watches the fates of the events that have a message id.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_db::events::{EventName, EventStatus, FateReport, query};

use super::ids::{self, DESCRIBED_MAX};
use crate::api::{CallId, DescribeEvents, Described, Fate, Item, Obstacle, Partition, WatchEvent};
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
        let is_final = current.report.statuses.event.is_final();
        let bytes = FATE_BYTES * (current.obstacles.len() + 1);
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
        let Some(changed) = next_report(cx, partition, event, report)? else {
            return cx.send(call, Item::Fate(None)).map(|()| Next::Done);
        };
        *report = changed;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Waits for the report of an event to change. Returns `None` once the partition has forgotten the event.
fn next_report(
    cx: &mut Context<'_>,
    partition: &Partition,
    event: &EventName,
    report: &FateReport,
) -> Step<Option<FateReport>> {
    let query = |known| query::Fate {
        topic: partition.name(),
        event: event.clone(),
        offset: report.view.offset,
        known,
    };
    let report_in = |answer: Option<Arc<Option<FateReport>>>| answer.and_then(Arc::unwrap_or_clone);
    let awaited = Freshness::Awaited { patience: nanos(cx.config().timeouts.long_poll) };
    cx.repeat(None, |cx, changed| {
        let (_, polled) = topics::ask_as(cx, partition.group, awaited, query(Some(report.clone())))?;
        if report_in(polled).as_ref() == Some(report) {
            // The long poll has timed out.
            return Ok(Next::Again);
        }
        // A replica that lags answers a long poll with an earlier state, so the answer only ends the wait.
        *changed = report_in(topics::ask(cx, partition, query(None))?);
        if changed.as_ref() == Some(report) {
            cx.sleep(LAG_PAUSE)?;
            return Ok(Next::Again);
        }
        Ok(Next::Done)
    })
}

/// Adds to a partition's report what its groups' settings explain: pauses, absent consumers and
/// filters.
pub(crate) fn fate(cx: &mut Context<'_>, partition: &Partition, original: &FateReport) -> Step<Fate> {
    let mut report = original.clone();
    let view = &original.view;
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

/// The pause after a replica that lags has ended a long poll.
pub(super) const LAG_PAUSE: Duration = Duration::from_millis(20);
/// The assumed size of a fate, and of each of its deliveries and attempts.
const FATE_BYTES: usize = 256;
