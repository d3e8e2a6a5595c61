//! Sends commands and queries to partitions. The first command opens a partition in its group.

use std::sync::Arc;

use chronon_core::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use chronon_core::catalog::Topic;
use chronon_core::codec;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::events::{
    Encoding, EventsAnswer, EventsCommand, EventsError, EventsQuery, EventsView, ExtendedAnswer,
    ExtendedCommand, FamilyAnswer, GroupView, PartitionView,
};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Op};

use super::catalog::existing;
use super::schema::seek_newest_schema;
use crate::api::{KnownTopic, Membership, Partition, Refused};
use crate::scheduler::Failure;
use crate::task::{Context, Patience, Step, Value, refused};
use crate::units::{millis, nanos};

/// Executes a command in a partition.
pub(crate) fn command(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &EventsCommand,
) -> Step<(Op, EventsAnswer)> {
    execute(cx, partition, |encoding| encoding.encode(command.clone()))
}

/// Like [`command`], for the family of fates, schedules and splits.
pub(crate) fn extended(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &ExtendedCommand,
) -> Step<ExtendedAnswer> {
    Ok(execute(cx, partition, |encoding| encoding.encode(command.clone()))?.1)
}

/// Like [`command`], for a claim that can go on with other consensus groups.
pub(crate) fn prompt_claim(
    cx: &mut Context<'_>,
    partition: &Partition,
    membership: &Arc<Membership>,
    body: impl Fn(Encoding) -> Blob,
) -> Step<(Op, EventsAnswer)> {
    let group = partition.group;
    match cx.claim_promptly(group, membership, || body(addressed_to(partition)))? {
        Err(Failure::Refused(error)) if lacks_partition(&error) => execute(cx, partition, body),
        claimed => Ok(claimed.map_err(|failure| refused(&failure))?),
    }
}

/// Like [`command`], for any body and type of answer.
pub(crate) fn execute<A: FamilyAnswer + Value>(
    cx: &mut Context<'_>,
    partition: &Partition,
    body: impl Fn(Encoding) -> Blob,
) -> Step<(Op, A)> {
    Ok(try_execute(cx, partition, body)?.map_err(|failure| refused(&failure))?)
}

/// Like [`execute`], but it returns the command's own failure as a value.
pub(crate) fn try_execute<A: FamilyAnswer + Value>(
    cx: &mut Context<'_>,
    partition: &Partition,
    body: impl Fn(Encoding) -> Blob,
) -> Step<Result<(Op, A), Failure>> {
    let body = || body(addressed_to(partition));
    let mut executed = cx.execute(partition.group, body)?;
    if matches!(&executed, Err(Failure::Refused(error)) if lacks_partition(error)) {
        let current = current(cx, &partition.topic)?;
        open(cx, &Partition { topic: current, ..partition.clone() })?;
        executed = cx.execute(partition.group, body)?;
    }
    Ok(executed)
}

/// Executes a command in each of some partitions of one topic, many at a time. `command` gets each
/// partition's name in the state. Returns each answer, or the partition's refusal.
pub(crate) fn try_commands(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn(String) -> EventsCommand,
) -> Step<Vec<Result<EventsAnswer, Refused>>> {
    let body = |partition: &Partition| addressed_to(partition).encode(command(partition.state_name()));
    let mut results = cx.execute_each(partitions, group_of, body)?.to_vec();
    let is_unopened =
        |index: &usize| matches!(&results[*index], Err(Failure::Refused(error)) if lacks_partition(error));
    let unopened: Vec<usize> = (0..partitions.len()).filter(is_unopened).collect();
    if !unopened.is_empty() {
        let topic = current(cx, &partitions[0].topic)?;
        let renewed = |index: &usize| Partition { topic: Arc::clone(&topic), ..partitions[*index].clone() };
        let again: Vec<Partition> = unopened.iter().map(renewed).collect();
        open_all(cx, &again)?;
        for (index, result) in unopened.into_iter().zip(cx.execute_each(&again, group_of, body)?.iter()) {
            results[index] = result.clone();
        }
    }
    Ok(results.into_iter().map(|result| result.map_err(|failure| refused(&failure))).collect())
}

/// Like [`try_commands`], but any refusal is an error.
pub(crate) fn commands(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn(String) -> EventsCommand,
) -> Step<Vec<EventsAnswer>> {
    cx.scope(|cx| Ok(try_commands(cx, partitions, &command)?.into_iter().collect::<Result<_, _>>()?))
}

/// Returns a topic as it is now. It may have been changed, deleted, or even created again since it
/// was cached.
pub(crate) fn current(cx: &mut Context<'_>, cached: &KnownTopic) -> Step<Arc<KnownTopic>> {
    let current = existing(cx, &cached.name)?;
    if current.topic.number != cached.topic.number {
        return Err(recreated(&current.name).into());
    }
    Ok(current)
}

/// Returns the refusal of a call that has addressed the predecessor of a topic.
pub(crate) fn recreated(name: &str) -> Refused {
    Refused::Unavailable(format!("topic {name} was deleted and created again; try again"))
}

/// Like [`open`], for many partitions at a time.
pub(crate) fn open_all(cx: &mut Context<'_>, partitions: &[Partition]) -> Step<()> {
    let groups: SortedSet<GroupId> = partitions.iter().map(|partition| partition.group).collect();
    cx.each(&Vec::from_iter(groups), |cx, group| seek_newest_schema(cx, *group))?;
    let opened = cx.execute_each::<_, EventsAnswer>(partitions, group_of, open_command)?;
    for (partition, result) in partitions.iter().zip(opened.iter()) {
        result.as_ref().map_err(|failure| open_refusal(partition, failure))?;
    }
    Ok(())
}

/// Opens a partition in its group, or updates its configuration there.
pub(crate) fn open(cx: &mut Context<'_>, partition: &Partition) -> Step<()> {
    seek_newest_schema(cx, partition.group)?;
    execute_open(cx, partition).map(drop)
}

/// Returns the current time of a partition's log. Only a new entry shows it, so this commits a
/// command that changes nothing.
pub(crate) fn log_time_ms(cx: &mut Context<'_>, partition: &Partition) -> Step<i64> {
    let op = execute_open(cx, partition)?;
    let at = cx.entries(partition.group, op, 0)?.first().map(|entry| millis(entry.header().timestamp()));
    Ok(at.ok_or_else(|| Refused::Unavailable(format!("group {} has no entry at op {op}", partition.group)))?)
}

fn execute_open(cx: &mut Context<'_>, partition: &Partition) -> Step<Op> {
    let opened = cx.execute::<EventsAnswer>(partition.group, || open_command(partition))?;
    Ok(opened.map_err(|failure| open_refusal(partition, &failure))?.0)
}

fn open_refusal(partition: &Partition, failure: &Failure) -> Refused {
    // The repair controller deletes an earlier topic that a rebuild has left behind.
    if let Failure::Refused(error) = failure
        && let Ok(BuiltinError::Events(EventsError::OtherTopic { id, .. })) = codec::decode(error.as_slice())
        && id < partition.topic.topic.number
    {
        let Partition { group, topic, .. } = partition;
        return Refused::Unavailable(format!(
            "group {group} has yet to delete an earlier topic {}",
            topic.name
        ));
    }
    refused(failure)
}

/// Makes the group refuse a command if it holds a later topic of the same name.
pub(super) fn addressed_to(partition: &Partition) -> Encoding {
    Encoding { topic_id: Some(partition.topic.topic.number), ..Encoding::default() }
}

fn group_of(partition: &Partition) -> GroupId {
    partition.group
}

fn open_command(partition: &Partition) -> Blob {
    let Topic { config, number, .. } = &partition.topic.topic;
    Encoding::default().encode(EventsCommand::Open {
        topic: partition.state_name(),
        config: config.clone(),
        id: *number,
    })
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

/// Returns the last op that a replica of a group has applied. Until that changes, no answer does.
pub(crate) fn applied_op(cx: &mut Context<'_>, group: GroupId) -> Step<Op> {
    // No topic has the empty name, so the answer costs nothing.
    Ok(read(cx, group, Freshness::Stale, EventsQuery::Partition { topic: String::new() })?.0)
}

/// Queries a partition with a linearizable read.
pub(crate) fn view(cx: &mut Context<'_>, partition: &Partition, query: EventsQuery) -> Step<Arc<EventsView>> {
    Ok(read(cx, partition.group, Freshness::Linearizable, query)?.1)
}

/// Like [`view`], for many partitions at once. `query` gets each partition and its name in the state.
pub(crate) fn views(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(&Partition, String) -> EventsQuery,
) -> Step<Arc<Vec<EventsView>>> {
    cx.query_each(
        partitions,
        |partition| (partition.group, BuiltinQuery::Events(query(partition, partition.state_name()))),
        |view| match view {
            BuiltinView::Events(view) => Ok(view),
            other => Err(Refused::unexpected(&other)),
        },
    )
}

/// Like [`views`], with a result for each partition. It does not wait for a stalled consensus group.
pub(crate) fn prompt_views(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(String) -> EventsQuery,
) -> Step<Arc<Vec<Result<EventsView, Refused>>>> {
    cx.try_query_each(
        partitions,
        Patience::Short,
        |partition| (partition.group, BuiltinQuery::Events(query(partition.state_name()))),
        |view| match view {
            BuiltinView::Events(view) => Ok(view),
            other => Err(Refused::unexpected(&other)),
        },
    )
}

/// Like [`partition_view`], for many partitions at once.
pub(crate) fn partition_views(
    cx: &mut Context<'_>,
    partitions: &[Partition],
) -> Step<Vec<Option<PartitionView>>> {
    let views = views(cx, partitions, |_, topic| EventsQuery::Partition { topic })?;
    let state =
        |view: &EventsView| if let EventsView::Partition(view) = view { Some(view.clone()) } else { None };
    Ok(views.iter().map(state).collect())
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
    match &*view(cx, partition, EventsQuery::Partition { topic: partition.state_name() })? {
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
    match &*view(cx, partition, EventsQuery::Partition { topic: partition.state_name() })? {
        EventsView::Partition(view) => Ok(view.groups.iter().find(|known| known.name == group).cloned()),
        _ => Ok(None),
    }
}

/// Returns true if a partition was never opened, or belongs to a topic that is gone.
pub(super) fn lacks_partition(error: &Blob) -> bool {
    // In a new group, a primary of version 0.3.0 reads no command until a broker has activated schema 3.
    matches!(
        codec::decode(error.as_slice()),
        Ok(BuiltinError::Events(
            EventsError::UnknownTopic(_) | EventsError::OtherTopic { .. } | EventsError::Malformed
        ))
    )
}
