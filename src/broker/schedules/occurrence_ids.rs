//! Copies the ids of a schedule's occurrences to the partition in which it runs next.
//!
//! A partition deduplicates only by its own ids. Without these, it would plan the occurrences again that have
//! fired ahead of its clock or of the plan, and those that stay behind or were cancelled.

use std::sync::Arc;

use chronon_core::types::{GroupId, Timestamp};
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{
    EventName, EventState, EventStatus, EventView, MovedEvent, NameHash, PastEnd, PastName, TopicConfig,
    command, query, view,
};

use super::definition::Definition;
use super::records::partition_of_schedule;
use crate::api::{Partition, Refused};
use crate::recurrence::{Series, label, occurrence_name};
use crate::task::{Context, Next, Patience, Step};
use crate::topics::ask_all;
use crate::topics::{ask, command, log_time_ms};
use crate::units::{duration, signed, span_ms};

/// The copy of one schedule's ids.
pub(super) struct IdCopy<'a> {
    pub series: Series<'a>,
    pub sources: &'a [Partition],
    pub target: &'a Partition,
    /// The time after which the target's plan starts, unless its clock is earlier.
    pub after_ms: Option<i64>,
    /// The search ends at the first page after this time that has no id.
    pub stopped_ms: i64,
    /// The time up to which any partition may be the only one that knows an id.
    pub left_ms: Option<i64>,
}

impl IdCopy<'_> {
    /// Returns the partitions to ask, when the target's clock shows `now_ms`.
    fn sources_at(&self, cx: &mut Context<'_>, now_ms: i64) -> Step<Vec<Partition>> {
        let mut sources = self.sources.to_vec();
        let pending_ms = self.left_ms.filter(|left_ms| now_ms < *left_ms);
        // A source holds the ids of earlier partitions only from its own time on. A target whose clock is
        // behind needs older ones too.
        if now_ms < self.stopped_ms || pending_ms.is_some() {
            let is_new = |sibling: &Partition| self.sources.iter().all(|source| source.id != sibling.id);
            sources.extend(answering_siblings(cx, self.target)?.into_iter().filter(is_new));
        }
        if let Some(left_ms) = pending_ms {
            require_all_siblings(cx, self.target, &sources, self.series.name, left_ms)?;
        }
        Ok(sources)
    }

    /// Returns the last instant that the copy covers. Asks `is_wanted` before each command, and returns `None` as
    /// soon as that returns false.
    pub(super) fn run(
        &self,
        cx: &mut Context<'_>,
        is_wanted: &dyn Fn(&mut Context<'_>) -> Step<bool>,
    ) -> Step<Option<i64>> {
        let now_ms = log_time_ms(cx, self.target)?;
        let start_ms =
            self.after_ms.unwrap_or(now_ms).min(now_ms) - signed(self.series.terms.options.jitter_ms);
        let accepted_at = Timestamp::from_nanos(u64::try_from(now_ms).unwrap_or_default() * NANOS_PER_MS);
        let sources = self.sources_at(cx, now_ms)?;
        let wide_page = cx.config().limits.page_items(WIDE_PAGE_INSTANTS).max(PAGE_INSTANTS);
        let (copied_ms, .., is_current) =
            cx.repeat((start_ms, 0, PAGE_INSTANTS, true), |cx, (after_ms, covered, width, is_current)| {
                let instants =
                    cx.once(|_| self.series.instants(*after_ms, *width))?.map_err(Refused::invalid)?;
                let Some(last) = instants.last() else {
                    *after_ms = i64::MAX;
                    return Ok(Next::Done);
                };
                let holders = holders_of(cx, &sources, self.series.name, &instants)?;
                let known: Vec<(i64, usize)> =
                    instants.iter().zip(holders).filter_map(|(at, holder)| Some((*at, holder?))).collect();
                *width = if known.is_empty() { wide_page } else { PAGE_INSTANTS };
                // One command holds the ids of a narrow page only.
                if known.len() > PAGE_INSTANTS {
                    return Ok(Next::Again);
                }
                let names = cx.each(&known, |cx, (at, holder)| {
                    let event = occurrence_name(self.series.name, *at);
                    let end = match event_view(cx, &sources[*holder], &event)?.map(|event| event.state) {
                        Some(EventState::Cancelled) => PastEnd::Cancelled,
                        _ => PastEnd::Settled,
                    };
                    Ok(PastName { name: NameHash::of(&event), accepted_at, end })
                })?;
                if !names.is_empty() {
                    *is_current = is_wanted(cx)?;
                    if !*is_current {
                        return Ok(Next::Done);
                    }
                    let remember = command::Remember {
                        topic: self.target.name(),
                        names: names.iter().map(|past| (*past, EventStatus::Processed)).collect(),
                    };
                    command(cx, self.target, &remember)?;
                }
                *after_ms = *last;
                *covered += instants.len();
                // The planner asks about any instants before `left_ms` that these pages do not reach.
                let is_ahead = self.left_ms.is_some_and(|left_ms| now_ms.max(*last) < left_ms);
                let may_have_more = is_ahead || !names.is_empty() || instants[0] <= self.stopped_ms;
                Ok(Next::again_if(*covered < INSTANTS_MAX && may_have_more))
            })?;
        Ok(is_current.then_some(copied_ms))
    }
}

/// Returns the instants of a plan that have fired in a partition which the schedule has left.
///
/// A move copies only the ids from the end of the plan on. A reset of the time takes the plan back behind that,
/// so the planner asks the other partitions until it has copied their ids.
pub(crate) fn fired_elsewhere(
    cx: &mut Context<'_>,
    group: GroupId,
    schedule: &Definition,
    mut instants: Vec<i64>,
    now_ms: i64,
) -> Step<Vec<i64>> {
    let copied_ms = schedule.copied_until(now_ms);
    instants.retain(|at| copied_ms < Some(*at) && Some(*at) <= schedule.left_ms);
    let Some(left_ms) = schedule.left_ms.filter(|_| !instants.is_empty()) else { return Ok(Vec::new()) };
    let partition = partition_of_schedule(cx, group, &schedule.view)?;
    let siblings = answering_siblings(cx, &partition)?;
    if now_ms < left_ms {
        require_all_siblings(cx, &partition, &siblings, &schedule.view.name, left_ms)?;
    }
    let holders = holders_of(cx, &siblings, &schedule.view.name, &instants)?;
    Ok(instants.into_iter().zip(holders).filter_map(|(at, holder)| holder.map(|_| at)).collect())
}

/// Fails unless `sources` has all other partitions, since any of them may know an id from before `left_ms`.
fn require_all_siblings(
    cx: &mut Context<'_>,
    partition: &Partition,
    sources: &[Partition],
    name: &str,
    left_ms: i64,
) -> Step<()> {
    let is_silent = |sibling: &Partition| {
        sibling.id != partition.id && sources.iter().all(|source| source.id != sibling.id)
    };
    let Some(silent) = cx.placement().partitions(&partition.topic).into_iter().find(is_silent) else {
        return Ok(());
    };
    let reason = format!(
        "schedule {name} may have fired in partition {}, which does not answer; try again when it does, or after {}",
        silent.position(),
        label(left_ms)
    );
    Err(Refused::Unavailable(reason).into())
}

/// Returns the topic's other partitions, without those of stalled consensus groups.
pub(super) fn answering_siblings(cx: &mut Context<'_>, partition: &Partition) -> Step<Vec<Partition>> {
    let mut siblings = cx.placement().partitions(&partition.topic);
    siblings.retain(|sibling| sibling.id != partition.id);
    let query = |sibling: &Partition| (sibling.group, BuiltinQuery::events(query::Schema));
    let answers = cx.try_query_each(&siblings, Patience::Short, query, |_| Ok(()))?;
    let answering = siblings.into_iter().zip(answers.iter()).filter(|(_, answer)| answer.is_ok());
    Ok(answering.map(|(sibling, _)| sibling).collect())
}

/// Returns for each instant whether one of these partitions knows the id of the schedule's occurrence.
pub(crate) fn known_occurrences(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    name: &str,
    instants: &[i64],
) -> Step<Vec<bool>> {
    Ok(holders_of(cx, partitions, name, instants)?.iter().map(Option::is_some).collect())
}

pub(crate) fn event_view(
    cx: &mut Context<'_>,
    partition: &Partition,
    event: &EventName,
) -> Step<Option<EventView>> {
    let query = query::Event { topic: partition.name(), event: event.clone() };
    Ok(ask(cx, partition, query)?.and_then(Arc::unwrap_or_clone))
}

/// Returns the time for which a topic surely knows an id. A low limit on ids may end its window at any time.
pub(crate) fn id_life_ms(config: &TopicConfig) -> i64 {
    let has_room = config.strict || config.dedup_ids_max >= 1_000_000;
    if has_room { span_ms(duration(config.dedup_window)) } else { 0 }
}

/// Returns for each instant the index of a partition that knows the id of its occurrence.
fn holders_of(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    name: &str,
    instants: &[i64],
) -> Step<Vec<Option<usize>>> {
    cx.scope(|cx| {
        let event = |at: &i64| MovedEvent { name: NameHash::of(&occurrence_name(name, *at)), grant: None };
        let events: Arc<[MovedEvent]> = cx.once(|_| instants.iter().map(event).collect())?;
        let views = ask_all(cx, partitions, |partition| query::MayKnow {
            topic: partition.name(),
            source: None,
            events: events.to_vec(),
        })?;
        let knows = |view: &Option<view::MayKnow>, index: usize| {
            view.as_ref().is_some_and(|view| view.events.get(index) == Some(&true))
        };
        Ok((0..instants.len()).map(|index| views.iter().position(|view| knows(view, index))).collect())
    })
}

/// A page covers more than the occurrences that are planned ahead.
const PAGE_INSTANTS: usize = 64;
/// The page after one without ids. Each page takes a round trip, and until the copy ends, an outage of another
/// partition stops the schedule.
const WIDE_PAGE_INSTANTS: usize = 1024;
/// These cover one backfill.
const INSTANTS_MAX: usize = 10_240;
const NANOS_PER_MS: u64 = 1_000_000;
