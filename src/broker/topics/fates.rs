//! Asks partitions about the fates of their events.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{FateQuery, FateView};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::api::{Partition, Refused};
use crate::task::{Context, Step};

/// The answer reflects every acknowledged command.
pub(crate) fn fates(cx: &mut Context<'_>, partition: &Partition, query: &FateQuery) -> Step<Arc<FateView>> {
    fates_as(cx, partition.group, Freshness::Linearizable, query)
}

/// Like [`fates`], with any freshness.
pub(crate) fn fates_as(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    query: &FateQuery,
) -> Step<Arc<FateView>> {
    let (_, view) = cx.query(
        (group, freshness),
        || BuiltinQuery::fates(query),
        |view| view.fates().map(Arc::new).ok_or_else(|| Refused::unexpected(&view)),
    )?;
    Ok(view)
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
