//! Sends commands to partitions. The first command opens a partition in its group.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::{Blob, GroupId, Op};
use chronon_db::builtin::BuiltinError;
use chronon_db::catalog::Topic;
use chronon_db::events::{Encoding, EventsAnswer, EventsCommand, EventsError, Request, answer, command};
use chronon_db::model::PartitionName;

use super::catalog::existing;
use super::schema::seek_newest_schema;
use crate::api::{KnownTopic, Membership, Partition, Refused};
use crate::scheduler::Failure;
use crate::task::{Context, Step, Value, refused};
use crate::units::millis;

/// One of the types in [`command`].
pub(crate) trait TypedCommand: Request<EventsCommand, Reply = EventsAnswer> + Clone {}

impl<C: Request<EventsCommand, Reply = EventsAnswer> + Clone> TypedCommand for C {}

/// Executes a command in a partition.
pub(crate) fn command<C: TypedCommand>(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &C,
) -> Step<C::Answer> {
    Ok(execute::<C>(cx, partition, &|encoding| encoding.encode(command.clone()))?.1)
}

/// Like [`command`], for the encoded body of a `C`. Also returns its op.
pub(crate) fn execute<C: TypedCommand>(
    cx: &mut Context<'_>,
    partition: &Partition,
    body: &dyn Fn(Encoding) -> Blob,
) -> Step<(Op, C::Answer)> {
    let (op, reply) = try_execute(cx, partition, body)?.map_err(|failure| refused(&failure))?;
    Ok((op, answer_to::<C>(reply)?))
}

/// Like [`execute`], but it returns the command's own failure as a value.
pub(crate) fn try_execute(
    cx: &mut Context<'_>,
    partition: &Partition,
    body: &dyn Fn(Encoding) -> Blob,
) -> Step<Result<(Op, EventsAnswer), Failure>> {
    let body = || body(addressed_to(partition));
    let mut executed = cx.execute(partition.group, body)?;
    if matches!(&executed, Err(Failure::Refused(error)) if lacks_partition(error)) {
        let current = current(cx, &partition.topic)?;
        open(cx, &Partition { topic: current, ..partition.clone() })?;
        executed = cx.execute(partition.group, body)?;
    }
    Ok(executed)
}

/// Like [`command`], without conditions, and without opening a partition.
pub(crate) fn group_command<C: TypedCommand>(
    cx: &mut Context<'_>,
    group: GroupId,
    command: &C,
) -> Step<C::Answer> {
    let executed = cx.execute(group, || Encoding::default().encode(command.clone()))?;
    Ok(answer_to::<C>(executed.map_err(|failure| refused(&failure))?.1)?)
}

/// Like [`command`], for a claim that can go on with other consensus groups.
pub(crate) fn prompt_claim(
    cx: &mut Context<'_>,
    partition: &Partition,
    membership: &Arc<Membership>,
    claim: &command::Claim,
) -> Step<answer::Claimed> {
    match cx.claim_promptly(partition.group, membership, || addressed_to(partition).encode(claim.clone()))? {
        Err(Failure::Refused(error)) if lacks_partition(&error) => command(cx, partition, claim),
        claimed => Ok(answer_to::<command::Claim>(claimed.map_err(|failure| refused(&failure))?.1)?),
    }
}

/// Takes the answer to a command out of a partition's reply.
pub(crate) fn answer_to<C: TypedCommand>(reply: EventsAnswer) -> Result<C::Answer, Refused> {
    C::answer(reply).map_err(|other| Refused::unexpected(&other))
}

/// Executes a command in each of some partitions of one topic, many at a time. `command` gets each
/// partition's name in the state. Returns each answer, or the partition's refusal.
pub(crate) fn try_commands<C: TypedCommand>(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn(PartitionName) -> C,
) -> Step<Vec<Result<C::Answer, Refused>>> {
    let body = |partition: &Partition| addressed_to(partition).encode(command(partition.name()));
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
    Ok(results
        .into_iter()
        .map(|result| answer_to::<C>(result.map_err(|failure| refused(&failure))?))
        .collect())
}

/// Like [`try_commands`], but any refusal is an error.
pub(crate) fn commands<C: TypedCommand<Answer: Value>>(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn(PartitionName) -> C,
) -> Step<Vec<C::Answer>> {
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
    let opened = cx.execute_each(partitions, group_of, open_command)?;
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
    let opened = cx.execute(partition.group, || open_command(partition))?;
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
        topic: partition.name(),
        config: config.clone(),
        id: *number,
    })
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
