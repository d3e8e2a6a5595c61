//! Commands and queries of schema 2, with their fallbacks for a group that is still at schema 1.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{
    EventsAnswer, EventsCommand, ExtendedAnswer, ExtendedCommand, FateQuery, FateView,
};
use chronon_core::model::Feature;
use chronon_core::node::Freshness;

use super::activation::{decide_schema, fates_as, least_schema};
use super::partition::execute;
use crate::api::{Partition, Refused};
use crate::task::{Context, Step};

/// Executes a command of schema 2. Returns `None` if the partition's group is still at schema 1.
pub(crate) fn extended(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &ExtendedCommand,
) -> Step<Option<ExtendedAnswer>> {
    // Settlements are too frequent to attempt the activation for each.
    let is_active = match command {
        ExtendedCommand::Settle { .. } => {
            least_schema(cx, partition.group, Freshness::Stale)?.has(Feature::Fates)
        }
        _ => decide_schema(cx, partition.group)?,
    };
    if !is_active {
        return Ok(None);
    }
    Ok(Some(execute(cx, partition, |encoding| encoding.encode(command.clone()))?.1))
}

/// Executes a command of schema 2, or its counterpart if the group is still at schema 1.
pub(crate) fn extended_or(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &ExtendedCommand,
    fallback: impl Fn() -> EventsCommand,
) -> Step<EventsAnswer> {
    match extended(cx, partition, command)? {
        Some(ExtendedAnswer::Base(answer)) => Ok(answer),
        Some(other) => Err(Refused::unexpected(&other).into()),
        None => Ok(execute(cx, partition, |encoding| encoding.encode(fallback()))?.1),
    }
}

/// Asks a partition about fates. The answer reflects every acknowledged command.
pub(crate) fn fates(cx: &mut Context<'_>, partition: &Partition, query: &FateQuery) -> Step<Arc<FateView>> {
    fates_as(cx, partition.group, Freshness::Linearizable, query)
}

/// Like [`fates`], for many partitions at once. `query` gets each partition's name in the state.
pub(crate) fn fates_of_all(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(String) -> FateQuery,
) -> Step<Arc<Vec<FateView>>> {
    cx.query_each(
        partitions,
        |partition| (partition.group, BuiltinQuery::fates(&query(partition.state_name()))),
        |view| view.fates().ok_or_else(|| Refused::unexpected(&view)),
    )
}
