//! Validates and begins the split of a topic's partitions. `topics/split.rs` takes the further steps.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::catalog::{LayoutCommand, LayoutError, PARTITIONS_MAX};

use super::topics::prepare_partitions;
use crate::access::{Viewer, reserve_growth};
use crate::api::{KnownTopic, Refused, SplitTopic, TopicSplit};
use crate::shared::Footprint;
use crate::task::{Catch, Context, Step};
use crate::topics;
use crate::units::u32_of;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Caller {
    Client,
    Restore,
}

/// Repeats a split that a backup records.
pub(crate) fn split_restored(cx: &mut Context<'_>, request: &SplitTopic) -> Step<TopicSplit> {
    split(cx, &Viewer::default(), request, Caller::Restore)
}

pub(crate) fn split_as(cx: &mut Context<'_>, viewer: &Viewer, request: &SplitTopic) -> Step<TopicSplit> {
    split(cx, viewer, request, Caller::Client)
}

fn split(cx: &mut Context<'_>, viewer: &Viewer, request: &SplitTopic, caller: Caller) -> Step<TopicSplit> {
    let SplitTopic { topic: name, partition_ids, moves_keys, from } = request;
    let known = cx.scope(|cx| {
        let known = topics::existing(cx, name)?;
        // A restore returns each event and id to its partition by position, which must still own the same keys.
        if known.restore.is_some() && caller == Caller::Client {
            return Err(Refused::invalid(format!(
            "topic {name} cannot be split until its restore has ended; if that was interrupted, run it again"
        ))
        .into());
        }
        topics::finish_split(cx, &known)
    })?;
    let number = known.topic.number;
    let actual = known.topic.partitions;
    let from = from.unwrap_or(actual);
    if !(1..=actual).contains(&from) {
        return Err(Refused::invalid(LayoutError::OtherCount { expected: from, actual }.to_string()).into());
    }
    let parents = positions(&known, partition_ids, from)?;
    // With a lower count, the catalog tells a repeated call from an outdated one.
    if from == actual {
        cx.scope(|cx| check_possible(cx, &known, &parents))?;
        let size = Footprint::new(actual + u32_of(parents.len()), known.layout.dedicated.is_some());
        reserve_growth(cx, viewer, name, size)?;
    }
    let begin = LayoutCommand::BeginSplit {
        name: name.clone(),
        number,
        from,
        parents: parents.clone(),
        moves_keys: *moves_keys,
    };
    let begun = topics::change_layout(cx, name, &begin)?;
    let topic = topics::finish_split(cx, &begun).catch()?.map_err(|error| match error {
        Refused::NotFound(_) => error,
        _ => Refused::Unavailable(format!("the split has begun, and the cluster will finish it: {error}")),
    })?;
    let id = |position| cx.placement().nth(&topic, position).shown_id;
    let splits = parents.into_iter().zip(from..).map(|(parent, child)| (id(parent), id(child))).collect();
    Ok(TopicSplit { topic, splits })
}

/// Resolves ids or positions among a topic's first `count` partitions to ascending positions.
fn positions(known: &KnownTopic, ids: &[i32], count: u32) -> Result<Vec<u32>, Refused> {
    if ids.is_empty() {
        return Ok((0..count).collect());
    }
    let mut positions = SortedSet::new();
    for id in ids {
        let own =
            u32::try_from(*id).ok().filter(|id| [0, known.topic.number].contains(&(id / PARTITIONS_MAX)));
        let position = own.map(|id| id % PARTITIONS_MAX).filter(|position| *position < count);
        let unknown = || Refused::NotFound(format!("topic {} has no partition {id}", known.name));
        if !positions.insert(position.ok_or_else(unknown)?) {
            return Err(Refused::invalid(format!("partition {id} is given twice; one call splits it once")));
        }
    }
    Ok(positions.into_iter().collect())
}

/// Refuses a split that could not be finished, because one that has begun cannot be undone.
fn check_possible(cx: &mut Context<'_>, known: &Arc<KnownTopic>, parents: &[u32]) -> Step<()> {
    let count = known.topic.partitions + u32_of(parents.len());
    if count > PARTITIONS_MAX {
        return Err(Refused::invalid(LayoutError::TooWide(count.into()).to_string()).into());
    }
    prepare_partitions(cx, &known.name, count)
}
