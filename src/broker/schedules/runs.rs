//! Lists the latest runs of a schedule, with their fates.

use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::{EventName, query};

use super::definition::Definition;
use super::records::locate_schedule;
use crate::api::{CallId, ListRuns, Partition, Refused, Run};
use crate::operations::{fates, ids};
use crate::recurrence::{instant_of, occurrence_name};
use crate::task::{Context, Next, Step};
use crate::topics::{self, Outage};

pub(crate) fn runs(
    cx: &mut Context<'_>,
    call: CallId,
    ListRuns { topic, name }: &ListRuns,
) -> Step<Vec<Run>> {
    let record = locate_schedule(cx, topic, name)?;
    let record = record.ok_or_else(|| Refused::NotFound(format!("no such schedule: {name}")))?;
    let schedule = Definition::read(cx, record.partition.group, &record.view)?;
    let instants = past_instants(cx, &record.partition, &schedule)?;
    let partitions = cx.placement().partitions(&record.partition.topic);
    let partitions = Outage::left_out(cx, call, &partitions)?.spared(&partitions);
    let (_, runs) = cx.collect(0_usize, |cx, index, runs| {
        let Some(&at_ms) = instants.get(*index) else { return Ok(Next::Done) };
        *index += 1;
        let event = occurrence_name(name, at_ms);
        let named = ids::find_among(cx, &partitions, &event)?;
        if let Some((partition, report)) = named.events.first() {
            runs.push(Run { message_id: event.message_id, at_ms, fate: fates::fate(cx, partition, report)? });
        }
        Ok(Next::again_if(runs.len() < RUNS_MAX))
    })?;
    Ok(runs.to_vec())
}

/// Returns the instants at which a schedule may have run, newest first.
fn past_instants(cx: &mut Context<'_>, partition: &Partition, schedule: &Definition) -> Step<Vec<i64>> {
    let query = query::Runs { topic: partition.name(), schedule: schedule.view.name.clone() };
    let recorded = topics::ask_history(cx, partition, query)?.unwrap_or_default();
    let now_ms = cx.wall_ms()?;
    // The record stays behind when a schedule moves, and no backup has it, so the rule names further instants.
    let by_rule =
        cx.once(|_| schedule.series().last_instants(now_ms, RUNS_MAX))?.map_err(Refused::invalid)?;
    let recorded =
        recorded.iter().cloned().map(|message_id| EventName { partition_key: String::new(), message_id });
    let names = recorded.chain(schedule.view.planned.iter().cloned());
    let instants: SortedSet<i64> = names.filter_map(|name| instant_of(&name)).chain(by_rule).collect();
    let mut past: Vec<i64> = instants.into_iter().filter(|at_ms| *at_ms <= now_ms).collect();
    past.reverse();
    Ok(past)
}

/// With 256 deliveries each, the runs stay below 4 MiB.
const RUNS_MAX: usize = 16;
