//! Keeps the limits of consumer groups with the partitions that have work.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::events::{FateQuery, JobQuery, JobView};
use chronon_core::model::Feature;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::api::{Refused, topic_of};
use crate::portions::{ACTION, Survey, Turn};
use crate::task::{Context, Next, Step};
use crate::topics;

/// The names of a topic and of its consumer group.
type Key = (String, String);

/// Serves the consumer groups that have a partition in a consensus group, while this node leads that.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat(SortedMap::<Key, Turn>::new(), |cx, turns| {
        let reconcile = cx.config().timeouts.reconcile;
        cx.sleep(if turns.is_empty() { reconcile * 2 } else { reconcile / 2 })?;
        let is_able = cx.leads(group)?
            && topics::local_schema(cx, group)?.is_some_and(|schema| schema.has(Feature::SafeDefaults));
        let keys = if is_able {
            cx.attempt(ACTION, |cx| divided(cx, group))?.unwrap_or_default()
        } else {
            Vec::new()
        };
        let next_turns = cx.each(&keys, |cx, key| {
            let turn = turns.get(key).copied().unwrap_or_default();
            Ok(cx.attempt(ACTION, |cx| serve(cx, group, key, turn))?.unwrap_or(turn))
        })?;
        *turns = keys.into_iter().zip(next_turns.iter().copied()).collect();
        Ok(Next::Again)
    })?;
    Ok(())
}

fn divided(cx: &mut Context<'_>, group: GroupId) -> Step<Vec<Key>> {
    let (_, found) = cx.collect(0, |cx, after, found| {
        let query = FateQuery::Jobs(JobQuery::Divided { after: *after });
        let view = topics::fates_as(cx, group, Freshness::Stale, &query)?;
        let Some(JobView::Divided { groups, next }) = topics::job_view_in(&view) else {
            return Err(Refused::unexpected(&view).into());
        };
        found.extend(groups.iter().map(|(partition, name)| (topic_of(partition).to_owned(), name.clone())));
        *after = next.unwrap_or_default();
        Ok(Next::again_if(next.is_some()))
    })?;
    Ok(Vec::from_iter(SortedSet::from_iter(found.iter().cloned())))
}

fn serve(cx: &mut Context<'_>, group: GroupId, (topic, name): &Key, mut turn: Turn) -> Step<Turn> {
    let Some(known) = cx.once(|shared| shared.catalog.get(topic).cloned())? else { return Ok(turn) };
    let survey = Survey::read(cx, &cx.placement().partitions(&known), name, turn)?;
    if survey.mover().is_some_and(|partition| partition.group == group) {
        survey.balance(cx, &mut turn)?;
    }
    Ok(turn)
}
