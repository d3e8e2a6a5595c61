//! Cancels the events of a message id in any unfinished state.

use chronon_core::events::{BATCH_MAX, CancelledEvent, CancelledStage, JobAnswer, JobCommand};
use chronon_core::model::Form;
use chronon_core::node::Freshness;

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
        if topics::ask_form(cx, partition.group, Freshness::Linearizable)? == Form::Folded {
            // An earlier schema can cancel only what is scheduled.
            if named.partitions_with(ids::is_scheduled).iter().any(|other| other.id == partition.id) {
                let scheduled =
                    |offset: &u64| CancelledEvent { offset: *offset, stage: CancelledStage::Scheduled };
                cancelled.add(&Vec::from_iter(ids::cancel_in(cx, partition, event)?.iter().map(scheduled)));
            }
            *index += 1;
            return Ok(Next::Again);
        }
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
