//! Sends commands and queries to partitions. The first command opens a partition in its group.

use std::sync::Arc;

use chronon_core::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use chronon_core::codec;
use chronon_core::codec::wire::Decode;
use chronon_core::events::{
    EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, GroupView, PartitionView,
};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Op};

use super::activation::activate_schema;
use super::catalog::existing;
use crate::api::{KnownTopic, Partition, Refused};
use crate::scheduler::Failure;
use crate::task::{Context, Step, Value, encoded, refused};
use crate::units::{millis, nanos};

/// Executes a command in a partition.
pub(crate) fn command(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &EventsCommand,
) -> Step<(Op, EventsAnswer)> {
    execute(cx, partition, || encoded(command))
}

/// Like [`command`], for any body and type of answer.
pub(crate) fn execute<A: Decode<()> + Value>(
    cx: &mut Context<'_>,
    partition: &Partition,
    body: impl Fn() -> Blob,
) -> Step<(Op, A)> {
    let mut executed = cx.execute(partition.group, &body)?;
    if matches!(&executed, Err(Failure::Refused(error)) if is_unknown_topic(error)) {
        // The topic may have been changed, deleted, or even created again since it was cached.
        let current = existing(cx, &partition.topic.name)?;
        if current.topic.number != partition.topic.topic.number {
            let why = format!("topic {} was deleted and created again; try again", current.name);
            return Err(Refused::Unavailable(why).into());
        }
        open(cx, &current, partition.group)?;
        executed = cx.execute(partition.group, &body)?;
    }
    Ok(executed.map_err(|failure| refused(&failure))?)
}

/// Opens the topic's partition in a group, or updates its configuration there.
pub(crate) fn open(cx: &mut Context<'_>, known: &KnownTopic, group: GroupId) -> Step<()> {
    execute_open(cx, known, group)?;
    // In a new cluster, this tracks fates from the first event on.
    cx.attempt("activate the schema that tracks the fates of events", |cx| activate_schema(cx, group))?;
    Ok(())
}

/// Returns the current time of a partition's log. Only a new entry shows it, so this commits a
/// command that changes nothing.
pub(crate) fn log_time_ms(cx: &mut Context<'_>, partition: &Partition) -> Step<i64> {
    let op = execute_open(cx, &partition.topic, partition.group)?;
    let at = cx.entries(partition.group, op)?.first().map(|entry| millis(entry.header().timestamp()));
    Ok(at.ok_or_else(|| Refused::Unavailable(format!("group {} has no entry at op {op}", partition.group)))?)
}

fn execute_open(cx: &mut Context<'_>, KnownTopic { name, topic }: &KnownTopic, group: GroupId) -> Step<Op> {
    let open = || {
        encoded(&EventsCommand::Open { topic: name.clone(), config: topic.config.clone(), id: topic.number })
    };
    Ok(cx.execute::<EventsAnswer>(group, open)?.map_err(|failure| refused(&failure))?.0)
}

/// Queries the local replica of a group. Also returns the op that the answer reflects.
pub(crate) fn read(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    query: EventsQuery,
) -> Step<(Op, Arc<EventsView>)> {
    cx.query(
        (group, freshness),
        || BuiltinQuery::Events(query),
        |view| match view {
            BuiltinView::Events(view) => Ok(Arc::new(view)),
            other => Err(Refused::unexpected(&other)),
        },
    )
}

/// Queries a partition with a linearizable read.
pub(crate) fn view(cx: &mut Context<'_>, partition: &Partition, query: EventsQuery) -> Step<Arc<EventsView>> {
    Ok(read(cx, partition.group, Freshness::Linearizable, query)?.1)
}

/// Runs a query as a long poll.
pub(crate) fn long_poll(
    cx: &mut Context<'_>,
    group: GroupId,
    query: EventsQuery,
) -> Step<(Op, Arc<EventsView>)> {
    let patience = nanos(cx.config().timeouts.long_poll);
    read(cx, group, Freshness::Awaited { patience }, query)
}

/// Returns the state of a partition, or `None` if it has never been used.
pub(crate) fn partition_view(cx: &mut Context<'_>, partition: &Partition) -> Step<Option<PartitionView>> {
    match &*view(cx, partition, EventsQuery::Partition { topic: partition.topic_name() })? {
        EventsView::Partition(view) => Ok(Some(view.clone())),
        _ => Ok(None),
    }
}

/// Returns the state of a consumer group, if the partition has it.
pub(crate) fn group_view(
    cx: &mut Context<'_>,
    partition: &Partition,
    group: &str,
) -> Step<Option<GroupView>> {
    match &*view(cx, partition, EventsQuery::Partition { topic: partition.topic_name() })? {
        EventsView::Partition(view) => Ok(view.groups.iter().find(|known| known.name == group).cloned()),
        _ => Ok(None),
    }
}

fn is_unknown_topic(error: &Blob) -> bool {
    matches!(codec::decode(error.as_slice()), Ok(BuiltinError::Events(EventsError::UnknownTopic(_))))
}
