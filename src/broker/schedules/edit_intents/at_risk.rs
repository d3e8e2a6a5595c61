//! Publishes the occurrences that an edit has dropped, as their missing ids show.

use std::sync::Arc;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_db::events::{Due, EventData, Published, Rule};

use crate::api::{CatchUp, Refused, error_text};
use crate::recurrence::{self, Series, Terms, label, occurrence};
use crate::report::{Report, ScheduleNotice, Skipped};
use crate::schedules::definition::{Definition, PLAN_INSTANTS};
use crate::schedules::occurrence_ids::{id_life_ms, known_occurrences};
use crate::schedules::records::ScheduleRecord;
use crate::task::{Context, Step};
use crate::topics::log_time_ms;
use crate::topics::publish_occurrences;
use crate::units::{span_ms, u64_of};

/// Consecutive instants of a rule, each of which must have an occurrence.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct AtRisk {
    pub rule: Rule,
    pub first_ms: i64,
    pub last_ms: i64,
    /// No id of these instants is older.
    pub accepted_ms: i64,
    /// The time for which the topic kept an id when the edit began.
    pub id_life_ms: i64,
}

/// Publishes occurrences of a schedule outside its plan. Each has an instant and a due time.
fn publish_unplanned(
    cx: &mut Context<'_>,
    record: &ScheduleRecord,
    schedule: &Definition,
    dues: &[(i64, i64)],
) -> Step<()> {
    let event = |&(at, due_ms): &(i64, i64)| EventData {
        due: Due::At(due_ms),
        ..occurrence(&schedule.view, &schedule.template, at)
    };
    let batches = Vec::from_iter(dues.chunks(PLAN_INSTANTS));
    cx.each(&batches, |cx, batch| {
        let events = batch.iter().map(event).collect();
        for receipt in publish_occurrences(cx, &record.partition, Some(record.guard()), events)? {
            if let Published::Refused(refusal) = receipt.published {
                return Err(Refused::invalid(error_text::of_refusal(&refusal)).into());
            }
        }
        Ok(())
    })
    .map(drop)
}

impl AtRisk {
    pub(super) fn publish_dropped(&self, cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<()> {
        let partition = &record.partition;
        let current = Definition::read(cx, partition.group, &record.view)?;
        let left_behind = self.left_behind(cx, &current)?;
        // The schedule may have moved since the edit.
        let mut holders = cx.placement().partitions(&partition.topic);
        holders.retain(|holder| holder.id == partition.id || record.left_ms.is_some());
        let instants = Vec::from_iter(left_behind.iter().map(|(at, _)| *at));
        let known = known_occurrences(cx, &holders, &record.view.name, &instants)?;
        let missing = left_behind.iter().zip(known).filter(|(_, is_known)| !is_known);
        let missing = Vec::from_iter(missing.map(|(due, _)| *due));
        if missing.is_empty() {
            return Ok(());
        }
        let now_ms = log_time_ms(cx, partition)?;
        let forgotten_ms = self.accepted_ms + self.id_life_ms.min(id_life_ms(&partition.topic.topic.config));
        if forgotten_ms < now_ms + span_ms(cx.config().timeouts.request) {
            return report(cx, record, &missing, ScheduleNotice::InDoubt);
        }
        let missed_count = missing.partition_point(|(_, due_ms)| is_missed(&current, *due_ms, now_ms));
        let (missed, wanted) = missing.split_at(missed_count);
        publish_unplanned(cx, record, &current, wanted)?;
        report(cx, record, missed, ScheduleNotice::Missed)
    }

    /// Returns the instants that both versions have, and that the current one will not plan, with their due times.
    fn left_behind(&self, cx: &mut Context<'_>, current: &Definition) -> Step<Arc<Vec<(i64, i64)>>> {
        let zone = cx.zone(recurrence::zone_name(&self.rule))?;
        let series = current.series();
        let earlier = Series { rule: &self.rule, zone: &zone, terms: Terms::default(), ..series };
        let until_ms = current.declared_ms.min(current.view.until_ms);
        let found = cx.once(|_| {
            let first_ms = self.first_ms;
            let last_ms = self.last_ms.min(until_ms);
            let owed = instants_between(&earlier, first_ms, last_ms)?;
            let dues =
                instants_between(&series, first_ms, last_ms)?.into_iter().map(|at| (at, series.due_ms(at)));
            Ok::<_, String>(Arc::new(
                dues.filter(|(at, due_ms)| owed.contains(at) && *due_ms <= until_ms).collect(),
            ))
        })?;
        Ok(found.map_err(Refused::invalid)?)
    }
}

fn instants_between(series: &Series<'_>, first_ms: i64, last_ms: i64) -> Result<Vec<i64>, String> {
    let mut instants = Vec::new();
    while instants.len() < INSTANTS_MAX {
        let mut next = series.instants(instants.last().copied().unwrap_or(first_ms - 1), PLAN_INSTANTS)?;
        next.retain(|at| *at <= last_ms);
        if next.is_empty() {
            break;
        }
        instants.append(&mut next);
    }
    Ok(instants)
}

/// Returns true if the catch-up policy no longer fires an occurrence at `now_ms`.
fn is_missed(current: &Definition, due_ms: i64, now_ms: i64) -> bool {
    let is_late = due_ms <= now_ms - current.terms.grace_ms();
    let is_due = |next: Vec<(i64, i64)>| next.iter().any(|(_, next_ms)| *next_ms <= now_ms);
    match current.terms.options.catch_up {
        CatchUp::All => false,
        CatchUp::Latest => is_late && current.series().due_after(due_ms, 1).is_ok_and(is_due),
        CatchUp::Skip => is_late,
    }
}

fn report(
    cx: &mut Context<'_>,
    record: &ScheduleRecord,
    dues: &[(i64, i64)],
    notice: fn(Skipped) -> ScheduleNotice,
) -> Step<()> {
    let Some(((first, _), (last, _))) = dues.first().zip(dues.last()) else { return Ok(()) };
    let skipped =
        Skipped { count: u64_of(dues.len()), has_more: false, from: label(*first), to: label(*last) };
    let topic = record.partition.topic.name.clone();
    cx.report(Report::Schedule { topic, schedule: record.view.name.clone(), notice: notice(skipped) })
}

/// The instants of one commit fit, at the shortest interval.
const INSTANTS_MAX: usize = 1024;
