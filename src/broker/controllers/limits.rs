//! Keeps the limits of consumer groups with the partitions that have work.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::events::{query, view};
use chronon_db::model::Feature;

use crate::portions::{self, ACTION, Turns};
use crate::task::{Context, Next, Step};
use crate::topics;

/// The names of a topic and of its consumer group.
type Key = (String, String);

/// Serves the consumer groups that have a partition in a consensus group, while this node leads that.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat((SortedMap::<Key, Turns>::new(), false), |cx, (turns, may_borrow)| {
        let reconcile = cx.config().timeouts.reconcile;
        cx.sleep(if turns.is_empty() && !*may_borrow { reconcile * 2 } else { reconcile / 2 })?;
        let is_able = cx.leads(group)?
            && topics::local_schema(cx, group)?.is_some_and(|schema| schema.has(Feature::SafeDefaults));
        let found = if is_able { cx.attempt(ACTION, |cx| divided(cx, group))? } else { None };
        let keys;
        (keys, *may_borrow) = found.unwrap_or_default();
        let next_turns = cx.each(&keys, |cx, key| {
            let known = || turns.get(key).cloned().unwrap_or_default();
            Ok(cx.attempt(ACTION, |cx| serve(cx, group, key, known()))?.unwrap_or_else(known))
        })?;
        *turns = keys.into_iter().zip(next_turns.iter().cloned()).collect();
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Returns the consumer groups that need a broker now, and whether any may need one at short notice.
fn divided(cx: &mut Context<'_>, group: GroupId) -> Step<(Vec<Key>, bool)> {
    let ((_, may_borrow), found) = cx.collect((0, false), |cx, (after, any_may_borrow), found| {
        let page = topics::ask_group(cx, group, Freshness::Stale, query::Divided { after: *after })?;
        let view::Divided { groups, may_borrow, next } = &*page;
        found.extend(groups.iter().map(|(partition, name)| (partition.topic.clone(), name.clone())));
        *any_may_borrow |= may_borrow;
        *after = next.unwrap_or_default();
        Ok(Next::again_if(next.is_some()))
    })?;
    Ok((Vec::from_iter(SortedSet::from_iter(found.iter().cloned())), may_borrow))
}

fn serve(cx: &mut Context<'_>, group: GroupId, (topic, name): &Key, turns: Turns) -> Step<Turns> {
    let Some(known) = cx.once(|shared| shared.catalog.get(topic).cloned())? else { return Ok(turns) };
    let partitions = cx.placement().partitions(&known);
    portions::balance(cx, &partitions, name, turns, |first| first.group == group)
}
