//! Cancels the events of a message id in any unfinished state.

use chronon_db::events::{BATCH_MAX, command};

use super::ids;
use crate::api::{CallId, CancelUnfinished, Cancelled};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::u64_of;

pub(crate) fn unfinished(cx: &mut Context<'_>, call: CallId, request: &CancelUnfinished) -> Step<Cancelled> {
    let CancelUnfinished { topic, event } = request;
    let named = ids::known(cx, Some(call), topic, event)?;
    let partitions = named.partitions_with(|report| !report.statuses.event.is_final());
    let (cancelled, _) = cx.repeat((Cancelled::default(), 0), |cx, (cancelled, index)| {
        let Some(partition) = partitions.get(*index) else { return Ok(Next::Done) };
        let cancel = command::CancelUnfinished { topic: partition.name(), event: event.clone() };
        let events = topics::command(cx, partition, &cancel)?;
        cancelled.add(&events);
        *index += usize::from(u64_of(events.len()) < BATCH_MAX);
        Ok(Next::Again)
    })?;
    if cancelled.count() > 0 {
        return Ok(cancelled);
    }
    // The events may have finished since the first lookup.
    Err(ids::known(cx, Some(call), topic, event)?.not_unfinished().into())
}
