//! Finishes the splits that the catalog has recorded as pending.
//!
//! Every step is idempotent, so any broker that needs the result may take them: the one that began the
//! split, one that has met a fence, or the topic controller.
//!
//! 1. `BeginSplit` records the split in the catalog as pending, and chooses the child's group.
//! 2. `Open` and `Inherit` create the child, and copy the parent's consumer groups once.
//! 3. `Fence` makes the parent answer a new event of a moved key with "moved".
//! 4. `EndSplit` puts the split in force.
//!
//! A call that changes a consumer group ends by finishing any pending split, and by repeating the change in new
//! children. A child may have copied its parent before the change.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::catalog::{LayoutCommand, Split};
use chronon_db::events::{Encoding, EventsCommand, GroupView, InheritedGroup, query};
use chronon_db::model::{PartitionName, Retention};

use super::catalog::change_layout;
use super::jobs::divide_limits;
use super::logs::hold_all;
use super::partition::{current, open_all};
use super::queries::{ask_all, partition_views};
use crate::api::{KnownTopic, Partition};
use crate::task::{Context, Next, Step, refused};

/// Opens the children of the pending splits, fences their parents, and puts the splits in force.
/// Returns the topic as it is afterwards.
pub(crate) fn finish_split(cx: &mut Context<'_>, topic: &Arc<KnownTopic>) -> Step<Arc<KnownTopic>> {
    if topic.layout.pending.is_empty() {
        return Ok(Arc::clone(topic));
    }
    take_split_steps(cx, topic, &topic.layout.pending)?;
    let end = LayoutCommand::EndSplit {
        name: topic.name.clone(),
        number: topic.topic.number,
        from: topic.topic.partitions,
    };
    change_layout(cx, &topic.name, &end)
}

/// Opens the children of some splits with their parents' consumer groups, and fences the parents.
pub(crate) fn take_split_steps(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, splits: &[Split]) -> Step<()> {
    let number = topic.topic.number;
    let (parents, children): (Vec<_>, Vec<_>) = splits
        .iter()
        .map(|Split { parent, child, .. }| {
            (cx.placement().nth(topic, *parent), cx.placement().nth(topic, *child))
        })
        .unzip();
    cx.scope(|cx| open_all(cx, &[&parents[..], &children[..]].concat()))?;
    cx.scope(|cx| {
        let views = partition_views(cx, &parents)?;
        execute_all(cx, &children, |index, topic| {
            let groups = views[index].iter().flat_map(|view| &view.groups).map(inherited).collect();
            EventsCommand::Inherit { topic, id: number, groups }
        })
    })?;
    cx.each(&children, hold_for_kafka_groups)?;
    cx.scope(|cx| divide_group_limits(cx, topic, splits, &parents))?;
    execute_all(cx, &parents, |index, topic| EventsCommand::Fence {
        topic,
        id: number,
        half: splits[index].half,
    })
}

/// Returns a topic with every split in force that has begun so far.
pub(crate) fn settled(cx: &mut Context<'_>, cached: &KnownTopic) -> Step<Arc<KnownTopic>> {
    cx.scope(|cx| {
        let topic = current(cx, cached)?;
        finish_split(cx, &topic)
    })
}

/// Applies a change of consumer groups to all partitions of a topic, and then to those that concurrent
/// splits have added. The child of a later split inherits the change.
pub(crate) fn across_splits(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    change: impl Fn(&mut Context<'_>, &[Partition]) -> Step<()>,
) -> Step<()> {
    cx.repeat((Arc::clone(topic), 0), |cx, (topic, done)| {
        let partitions = cx.placement().partitions(topic);
        change(cx, &partitions[*done..])?;
        let before = topic.topic.partitions;
        (*topic, *done) = (settled(cx, topic)?, partitions.len());
        Ok(Next::again_if(topic.topic.partitions > before))
    })?;
    Ok(())
}

/// Lets the child of a queue keep its first events. Its primary's broker ends that hold unless a Kafka group needs it.
fn hold_for_kafka_groups(cx: &mut Context<'_>, child: &Partition) -> Step<()> {
    let is_queue = child.topic.topic.config.retention != Retention::Log;
    if is_queue {
        hold_all(cx, child)?;
    }
    Ok(())
}

/// Gives the children the limits of their parents' consumer groups, and all partitions their smaller shares.
fn divide_group_limits(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    splits: &[Split],
    parents: &[Partition],
) -> Step<()> {
    let limits = ask_all(cx, parents, |parent| query::Limits(parent.name()))?;
    let limited: Vec<_> =
        limits.iter().flatten().flatten().cloned().collect::<SortedMap<_, _>>().into_iter().collect();
    let count = splits.iter().map(|split| split.child + 1).fold(topic.topic.partitions, u32::max);
    let partitions: Vec<_> = (0..count).map(|position| cx.placement().nth(topic, position)).collect();
    cx.each(&limited, |cx, (group, limits)| divide_limits(cx, &partitions, (group, limits), true))?;
    Ok(())
}

/// Executes a command in each partition. `command` gets its index and its name in the state.
fn execute_all(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn(usize, PartitionName) -> EventsCommand,
) -> Step<()> {
    let indexed: Vec<_> = partitions.iter().enumerate().collect();
    let answers = cx.execute_each(
        &indexed,
        |(_, partition)| partition.group,
        |(index, partition)| Encoding::default().encode(command(*index, partition.name())),
    )?;
    answers
        .iter()
        .find_map(|answer| answer.as_ref().err())
        .map_or(Ok(()), |failure| Err(refused(failure).into()))
}

fn inherited(GroupView { name, options, is_paused, .. }: &GroupView) -> InheritedGroup {
    InheritedGroup { name: name.clone(), options: options.clone(), is_paused: *is_paused }
}
