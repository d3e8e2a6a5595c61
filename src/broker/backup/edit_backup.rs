//! Keeps a backup without a cut from falling between the edit of a schedule and its repair.
//!
//! Before schema 3, an edit may drop occurrences, which a broker publishes afterwards. A restore continues the schedule
//! behind the last occurrence in the backup, so it would never fill such a gap.

use std::sync::Arc;

use chronon_core::events::RecurringView;

use crate::api::{Coverage, Partition, Refused};
use crate::schedules;
use crate::task::{Catch, Context, Next, Step};
use crate::topics;

/// Runs `read` at a moment when the partition has every occurrence that an edit has dropped. A backup that may be partial
/// goes on without such a moment.
pub(super) fn between_edits<T: Clone + Send + Sync + 'static>(
    cx: &mut Context<'_>,
    partition: &Partition,
    coverage: Coverage,
    read: impl Fn(&mut Context<'_>) -> Step<T>,
) -> Step<T> {
    match read_when_repaired(cx, partition, &read).catch()? {
        Err(Refused::Unavailable(_)) if coverage == Coverage::Partial => read(cx),
        result => Ok(result?),
    }
}

fn read_when_repaired<T: Clone + Send + Sync + 'static>(
    cx: &mut Context<'_>,
    partition: &Partition,
    read: impl Fn(&mut Context<'_>) -> Step<T>,
) -> Step<T> {
    let topic = &partition.topic.name;
    let deadline = cx.now()? + cx.config().timeouts.request;
    let result = cx.repeat(None, |cx, result| {
        let before = schedules(cx, partition)?;
        if !before.is_empty()
            && let Some(name) = schedules::finish_edits_of_all(cx, topic, &before)?
        {
            return Err(Refused::Unavailable(format!(
                "topic {topic} still lacks occurrences that an edit of schedule {name} has dropped, and the node's log \
                 says why; raise the topic's limits if it is full, or pass --partial"
            ))
            .into());
        }
        *result = Some(read(cx)?);
        let after = schedules(cx, partition)?;
        if cx.once(|_| after.iter().map(|view| view.made).eq(before.iter().map(|view| view.made)))? {
            return Ok(Next::Done);
        }
        if cx.now()? >= deadline {
            let why = format!("the schedules of topic {topic} keep changing; try again, or pass --partial");
            return Err(Refused::Unavailable(why).into());
        }
        Ok(Next::Again)
    })?;
    Ok(result.expect("the loop ends only with a result"))
}

fn schedules(cx: &mut Context<'_>, partition: &Partition) -> Step<Arc<Vec<RecurringView>>> {
    schedules::all_schedules(cx, &partition.state_name(), &|cx, query| topics::fates(cx, partition, query))
}
