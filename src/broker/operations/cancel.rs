//! Cancels the events of a message id in any unfinished state.

use chronon_core::events::{BATCH_MAX, JobAnswer, JobCommand};

use super::ids;
use crate::api::{CallId, CancelUnfinished, Cancelled, Refused};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::u64_of;

pub(crate) fn unfinished(cx: &mut Context<'_>, call: CallId, request: &CancelUnfinished) -> Step<Cancelled> {
    let CancelUnfinished { topic, event } = request;
    let named = ids::known(cx, Some(call), topic, event)?;
    let partitions = named.partitions_with(|report| !report.statuses.event.is_final());
    let (cancelled, _) = cx.repeat((Cancelled::default(), 0), |cx, (cancelled, index)| {
        let Some(partition) = partitions.get(*index) else { return Ok(Next::Done) };
        match &*topics::job_command(cx, partition, &JobCommand::CancelNamed(event.clone()))? {
            JobAnswer::Cancelled(events) => {
                cancelled.add(events);
                *index += usize::from(u64_of(events.len()) < BATCH_MAX);
                Ok(Next::Again)
            }
            other => Err(Refused::unexpected(other).into()),
        }
    })?;
    if cancelled.count() > 0 {
        return Ok(cancelled);
    }
    // The events may have finished since the first lookup.
    Err(ids::known(cx, Some(call), topic, event)?.not_unfinished().into())
}
