//! Sends the commands and queries about jobs to partitions.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::events::{GroupLimits, Share, WORKLOAD_PARTITIONS_MAX, Workload, command, query};
use chronon_db::model::PartitionName;

use super::partition::command;
use super::queries::{TypedQuery, ask, ask_group};
use super::schema::{has_newest_schema, require_newest_schema};
use crate::api::{Partition, Refused};
use crate::task::{Catch, Context, Step};

/// Like [`ask`], for a query about the history that only schema 4 records.
pub(crate) fn ask_history<Q: TypedQuery>(
    cx: &mut Context<'_>,
    partition: &Partition,
    query: Q,
) -> Step<Option<Arc<Q::Answer>>> {
    if has_newest_schema(cx, partition.group)? { ask(cx, partition, query) } else { Ok(None) }
}

/// Describes the work of the consumer groups in some partitions of one consensus group, which has schema 4.
pub(crate) fn workloads(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    partitions: &[PartitionName],
) -> Step<Vec<Workload>> {
    let chunks = Vec::from_iter(partitions.chunks(WORKLOAD_PARTITIONS_MAX));
    let pages =
        cx.each(&chunks, |cx, chunk| ask_group(cx, group, freshness, query::Workloads(chunk.to_vec())))?;
    Ok(pages.iter().flat_map(|page| page.iter().cloned()).collect())
}

/// Gives each of a topic's partitions its share of a consumer group's limits. A copy passes over those without the group.
pub(crate) fn divide_limits(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    (group, limits): (&str, &GroupLimits),
    is_copy: bool,
) -> Step<()> {
    let count = crate::units::u32_of(partitions.len());
    cx.each(partitions, |cx, partition| {
        if limits.has_named() {
            require_newest_schema(cx, partition.group)?;
        }
        let share = Share { position: partition.position(), count };
        let limit = command::Limit {
            topic: partition.name(),
            group: group.to_owned(),
            limits: limits.clone(),
            share,
            is_copy,
        };
        match command(cx, partition, &limit).catch()? {
            Ok(()) => Ok(()),
            Err(Refused::NotFound(_)) if is_copy => Ok(()),
            Err(error) => Err(error.into()),
        }
    })?;
    Ok(())
}
