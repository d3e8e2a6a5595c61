//! Moves the rest of a schedule's count to the corrected time, after an operator has set the log's time back.
//!
//! A count is stored as a period. One that began under the wrong time would otherwise wait until that time comes.

use std::sync::Arc;

use chronon_db::events::{Declaration, EventState};

use crate::api::{Partition, Refused};
use crate::format::Packer;
use crate::recurrence::instant_of;
use crate::schedules::{self, Definition};
use crate::task::{Context, Step};

/// Declares the schedule again, which withdraws its plan. The partition refuses that if a user has changed the
/// schedule meanwhile, and the next sweep then reads it again.
pub(super) fn recount(
    cx: &mut Context<'_>,
    partition: &Partition,
    schedule: &Definition,
    now_ms: i64,
) -> Step<()> {
    let spent = spent_instants(cx, partition, schedule)?;
    let terms = cx.once(|_| schedule.series().recounted(&spent, now_ms))?.map_err(Refused::invalid)?;
    let mut template = terms.stored_in(schedule.template.clone());
    if schedule.left_ms.is_some() {
        template.fields_mut().schedule_left_ms = schedule.left_ms;
    }
    let mut packer = Packer::default();
    let declaration = Declaration {
        topic: partition.name(),
        schedule: schedule.view.name.clone(),
        rule: schedule.view.rule.clone(),
        event: packer.pack(template),
        revision: Some(schedule.view.revision),
        after_ms: None,
        stale_from_ms: None,
        kept: Vec::new(),
        transfer: None,
    };
    schedules::revise(cx, partition, &declaration, &packer.fields).map(drop)
}

/// Returns the instants up to the last whose id is known, without those that still wait.
fn spent_instants(cx: &mut Context<'_>, partition: &Partition, schedule: &Definition) -> Step<Arc<Vec<i64>>> {
    let instants =
        cx.once(|_| schedule.series().counted_instants().map(Arc::new))?.map_err(Refused::invalid)?;
    let mut holders = cx.placement().partitions(&partition.topic);
    // A schedule that has moved may have spent a part of its count in any partition.
    holders.retain(|holder| holder.id == partition.id || schedule.left_ms.is_some());
    let known = schedules::known_occurrences(cx, &holders, &schedule.view.name, &instants)?;
    let reached_count = known.iter().rposition(|is_known| *is_known).map_or(0, |last| last + 1);
    let waiting = cx.each(&schedule.view.planned, |cx, name| {
        let state = schedules::event_view(cx, partition, name)?.map(|event| event.state);
        Ok(instant_of(name).filter(|_| state == Some(EventState::Scheduled)))
    })?;
    let spent = instants[..reached_count].iter().filter(|at| !waiting.contains(&Some(**at)));
    Ok(Arc::new(spent.copied().collect()))
}
