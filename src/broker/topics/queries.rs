//! Asks events groups about their partitions. A partition or a consumer group that does not exist gives `None`.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::events::{EventsQuery, EventsView, GroupView, PartitionView, Request, query};
use chronon_db::model::PartitionName;

use crate::api::{Partition, Refused};
use crate::task::{Context, Patience, Step, Value};

/// One of the types in [`query`].
pub(crate) trait TypedQuery: Request<EventsQuery, Reply = EventsView, Answer: Value> {}

impl<Q: Request<EventsQuery, Reply = EventsView, Answer: Value>> TypedQuery for Q {}

/// Asks a partition. The answer reflects every acknowledged command.
pub(crate) fn ask<Q: TypedQuery>(
    cx: &mut Context<'_>,
    partition: &Partition,
    query: Q,
) -> Step<Option<Arc<Q::Answer>>> {
    Ok(ask_as(cx, partition.group, Freshness::Linearizable, query)?.1)
}

/// Like [`ask`], with any freshness. Also returns the op that the answer reflects.
pub(crate) fn ask_as<Q: TypedQuery>(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    query: Q,
) -> Step<(Op, Option<Arc<Q::Answer>>)> {
    cx.query(
        (group, freshness),
        || BuiltinQuery::events(query),
        |view| Ok(answer_in::<Q>(view)?.map(Arc::new)),
    )
}

/// Like [`ask_as`], for a query that every group can answer.
pub(crate) fn ask_group<Q: TypedQuery>(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    query: Q,
) -> Step<Arc<Q::Answer>> {
    Ok(ask_as(cx, group, freshness, query)?.1.ok_or_else(|| Refused::unexpected(&EventsView::Unknown))?)
}

/// Like [`ask`], for many partitions at once.
pub(crate) fn ask_all<Q: TypedQuery>(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(&Partition) -> Q,
) -> Step<Arc<Vec<Option<Q::Answer>>>> {
    cx.query_each(
        partitions,
        |partition| (partition.group, BuiltinQuery::events(query(partition))),
        answer_in::<Q>,
    )
}

/// The answer of one of several partitions.
pub(crate) type Prompt<T> = Result<Option<T>, Refused>;

/// Like [`ask_all`], with a result for each partition. It does not wait for a stalled consensus group.
pub(crate) fn ask_promptly<Q: TypedQuery>(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(&Partition) -> Q,
) -> Step<Arc<Vec<Prompt<Q::Answer>>>> {
    let addressed = |partition: &Partition| (partition.group, BuiltinQuery::events(query(partition)));
    cx.try_query_each(partitions, Patience::Short, addressed, answer_in::<Q>)
}

/// Takes the answer to a query out of a node's reply.
pub(crate) fn answer_in<Q: TypedQuery>(view: BuiltinView) -> Result<Option<Q::Answer>, Refused> {
    match view.events() {
        Some(EventsView::Unknown) => Ok(None),
        Some(view) => Q::answer(view).map(Some).map_err(|other| Refused::unexpected(&other)),
        None => Err(Refused::Unavailable(
            "a node runs version 0.3.0, which lacks this query; upgrade it".to_owned(),
        )),
    }
}

/// Returns the last op that a replica of a group has applied. Until that changes, no answer does.
pub(crate) fn applied_op(cx: &mut Context<'_>, group: GroupId) -> Step<Op> {
    // No topic has the empty name, so the answer costs nothing.
    Ok(ask_as(cx, group, Freshness::Stale, query::Partition { topic: PartitionName::default() })?.0)
}

/// Returns the state of a partition, or `None` if it has never been used.
pub(crate) fn partition_view(
    cx: &mut Context<'_>,
    partition: &Partition,
) -> Step<Option<Arc<PartitionView>>> {
    ask(cx, partition, query::Partition { topic: partition.name() })
}

/// Like [`partition_view`], for many partitions at once.
pub(crate) fn partition_views(
    cx: &mut Context<'_>,
    partitions: &[Partition],
) -> Step<Vec<Option<PartitionView>>> {
    Ok(ask_all(cx, partitions, |partition| query::Partition { topic: partition.name() })?.to_vec())
}

/// Returns the state of a consumer group, if the partition has it.
pub(crate) fn group_view(
    cx: &mut Context<'_>,
    partition: &Partition,
    group: &str,
) -> Step<Option<GroupView>> {
    let view = partition_view(cx, partition)?;
    Ok(view.and_then(|view| view.groups.iter().find(|known| known.name == group).cloned()))
}
