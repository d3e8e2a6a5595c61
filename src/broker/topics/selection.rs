//! Resolves the partition ids in requests to partitions. [`Partition`] describes the ids.

use std::sync::Arc;

use chronon_core::types::GroupId;
use chronon_db::catalog::PARTITIONS_MAX;

use super::catalog::{list, named_or_all};
use crate::api::{KnownTopic, Partition, Refused, Selected};
use crate::config::Config;
use crate::shared::Shared;
use crate::task::{Context, Step};

/// Returns the partition with the cluster-wide `id`.
pub(crate) fn partition(cx: &mut Context<'_>, id: i32) -> Step<Partition> {
    let unknown = || Refused::no_partition(id);
    let id = u32::try_from(id).map_err(|_| unknown())?;
    let number = id / PARTITIONS_MAX;
    let position = id % PARTITIONS_MAX;
    let topic = match cx.once(|shared| shared.catalog.by_number(number).cloned())? {
        Some(topic) if position < topic.topic.partitions => Some(topic),
        // The topic or the partition may be newer than the cache.
        _ => list(cx)?.iter().find(|known| known.topic.number == number).cloned(),
    };
    let topic = topic.filter(|known| position < known.topic.partitions).ok_or_else(unknown)?;
    Ok(cx.placement().nth(&topic, position))
}

/// Returns the consensus group of the partition with this id, if the cached catalog has it.
pub(crate) fn cached_group(shared: &Shared, id: i32) -> Option<GroupId> {
    let id = u32::try_from(id).ok()?;
    let position = id % PARTITIONS_MAX;
    let topic = shared.catalog.by_number(id / PARTITIONS_MAX)?;
    (position < topic.topic.partitions).then(|| shared.placement.nth(topic, position).group)
}

/// Returns all partitions of a topic if `id` is -1. Otherwise returns the one with that id or, for
/// older clients, at that position. An id of 0 means all partitions, except with ChronosDB's ids,
/// where it is the first.
pub(crate) fn some_partitions(
    cx: &Context<'_>,
    topic: &Arc<KnownTopic>,
    id: i32,
) -> Result<Vec<Partition>, Refused> {
    let all = cx.placement().partitions(topic);
    if means_all(cx.config(), id) {
        return Ok(all);
    }
    let by_position = usize::try_from(id).ok().and_then(|position| all.get(position)).cloned();
    let found = all.into_iter().find(|partition| partition.id == id).or(by_position);
    let unknown = || Refused::NotFound(format!("topic {} has no partition {id}", topic.name));
    Ok(vec![found.ok_or_else(unknown)?])
}

/// Returns true if a call that names a topic and this id concerns all of its partitions.
pub(crate) fn means_all(config: &Config, id: i32) -> bool {
    // An unset protobuf field reads as 0, which is not a partition id.
    id == -1 || (id == 0 && !config.policy.numbers_from_zero)
}

/// Like [`some_partitions`], but a listed id beyond the topic's partitions is empty instead of
/// unknown: a ChronosDB client replays every listed id.
pub(crate) fn replayed_partitions(
    cx: &Context<'_>,
    topic: &Arc<KnownTopic>,
    id: i32,
) -> Result<Vec<Partition>, Refused> {
    match shared_group(cx, id) {
        Some(group) => Ok(across(cx, std::slice::from_ref(topic), id, group).partitions),
        None => some_partitions(cx, topic, id),
    }
}

/// Resolves the partition id of a call that names no topic.
pub(crate) fn select(cx: &mut Context<'_>, id: i32) -> Step<Selected> {
    match shared_group(cx, id) {
        Some(group) => {
            let topics = list(cx)?;
            Ok(across(cx, &topics, id, group))
        }
        None => Ok(one(id, partition(cx, id)?)),
    }
}

/// Lists the partitions of one topic, or of all.
pub(crate) fn select_all(cx: &mut Context<'_>, topic: Option<&str>) -> Step<Vec<Selected>> {
    let topics = named_or_all(cx, topic)?;
    if topic.is_none() && cx.config().policy.numbers_from_zero {
        let groups = (0..).zip(cx.placement().groups.iter());
        return Ok(groups.map(|(id, group)| across(cx, &topics, id, *group)).collect());
    }
    let partitions = topics.iter().flat_map(|topic| cx.placement().partitions(topic));
    Ok(partitions.map(|partition| one(partition.shown_id, partition)).collect())
}

/// Returns the only partition for an operation on offsets, which each topic counts by itself.
pub(crate) fn at_most_one(selected: &Selected, operation: &str) -> Result<Option<Partition>, Refused> {
    let Selected { id, partitions, .. } = selected;
    if partitions.len() <= 1 {
        return Ok(partitions.first().cloned());
    }
    let named = partitions.iter().take(EXAMPLES_MAX);
    let ids: Vec<String> = named.map(|of| format!("{} for {:?}", of.id, of.topic.name)).collect();
    Err(Refused::invalid(format!(
        "{operation} needs one topic, and {} topics have a partition {id}: use a topic's own id, such as {}",
        partitions.len(),
        ids.join(", ")
    )))
}

fn one(id: i32, partition: Partition) -> Selected {
    Selected { id, group: partition.group, partitions: vec![partition] }
}

/// Returns the group at position `id` if that is one of ChronosDB's ids on this node.
fn shared_group(cx: &Context<'_>, id: i32) -> Option<GroupId> {
    let position = usize::try_from(id).ok().filter(|_| cx.config().policy.numbers_from_zero)?;
    cx.placement().groups.get(position).copied()
}

fn across(cx: &Context<'_>, topics: &[Arc<KnownTopic>], id: i32, otherwise: GroupId) -> Selected {
    let all = topics.iter().flat_map(|topic| cx.placement().partitions(topic));
    let partitions: Vec<Partition> = all.filter(|partition| partition.shown_id == id).collect();
    Selected { id, group: partitions.first().map_or(otherwise, |first| first.group), partitions }
}

/// Topics that an error message lists.
const EXAMPLES_MAX: usize = 20;
