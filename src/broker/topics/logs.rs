//! Commands and queries that use partitions as logs.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Blob, GroupId};
use chronon_db::builtin::BuiltinQuery;
use chronon_db::coordinator::TopicPartition;
use chronon_db::events::{Encoding, EventsAnswer, HoldChange, LogId, LogRead, StablePage, command, query};

use super::catalog::{existing, find};
use super::partition::{TypedCommand, answer_to, current, lacks_partition, open_all};
use super::queries::answer_in;
use crate::api::{Partition, Refused};
use crate::scheduler::Failure;
use crate::task::{Context, Patience, Step, refused};

/// Returns the partition at a position of an existing topic.
pub(crate) fn at_position(cx: &mut Context<'_>, (name, position): &TopicPartition) -> Step<Partition> {
    let cached = cx.once(|shared| {
        shared.catalog.get(name).filter(|known| *position < known.topic.partitions).cloned()
    })?;
    let topic = cached.map_or_else(|| existing(cx, name), Ok)?;
    if *position >= topic.topic.partitions {
        return Err(Refused::NotFound(format!("topic {name} has no partition {position}")).into());
    }
    Ok(cx.placement().nth(&topic, *position))
}

pub(crate) fn log_id(partition: &Partition) -> LogId {
    LogId { topic: partition.name(), id: partition.topic.topic.number }
}

pub(crate) fn log_read(partition: &Partition, from: u64, bytes_max: u32) -> LogRead {
    LogRead { log: log_id(partition), from, since_ms: None, bytes_max }
}

/// Executes a command that concerns some partitions of one group, and opens them if necessary.
pub(crate) fn log_command<C: TypedCommand>(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    command: impl Fn() -> C,
) -> Step<C::Answer> {
    Ok(answer_to::<C>(execute_log(cx, partitions, &|encoding| encoding.encode(command()))?)?)
}

/// Holds all events of a new partition for Kafka groups, whose offsets there come later.
pub(crate) fn hold_all(cx: &mut Context<'_>, partition: &Partition) -> Step<()> {
    let hold = || command::Hold { log: log_id(partition), change: HoldChange::Lower(0), revision: 0 };
    log_command(cx, std::slice::from_ref(partition), hold)
}

/// Like [`log_command`], for an encoded command.
pub(crate) fn execute_log(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    body: &dyn Fn(Encoding) -> Blob,
) -> Step<EventsAnswer> {
    let group = partitions[0].group;
    let body = || body(Encoding::default());
    let mut executed = cx.execute(group, body)?;
    if let Err(Failure::Refused(error)) = &executed
        && lacks_partition(error)
    {
        let renewed =
            cx.each(partitions, |cx, of| Ok(Partition { topic: current(cx, &of.topic)?, ..of.clone() }))?;
        open_all(cx, &renewed)?;
        executed = cx.execute(group, body)?;
    }
    Ok(executed.map_err(|failure| refused(&failure))?.1)
}

/// Reads partitions linearizably, with one query for each group. Each group lists about `bytes_max`.
pub(crate) fn read_logs(
    cx: &mut Context<'_>,
    reads: &[(GroupId, LogRead)],
    bytes_max: u32,
    patience: Patience,
) -> Step<Vec<Result<Arc<StablePage>, Refused>>> {
    cx.scope(|cx| {
        let queries = log_queries(reads.iter().cloned(), bytes_max);
        let answers = cx.try_query_each(&queries, patience, Clone::clone, |view| {
            Ok(Vec::from_iter(answer_in::<query::Logs>(view)?.into_iter().flatten().map(Arc::new)))
        })?;
        let mut pages: SortedMap<_, _> = queries
            .iter()
            .zip(answers.iter())
            .map(|((group, _), of)| (*group, of.as_ref().map(|all| all.iter())))
            .collect();
        let page = |(group, read): &(GroupId, LogRead)| {
            let own = pages
                .get_mut(group)
                .expect("each group was asked")
                .as_mut()
                .map_err(|error| (*error).clone())?;
            own.next()
                .filter(|page| !page.is_deleted)
                .cloned()
                .ok_or_else(|| Refused::no_topic(&read.log.topic.topic))
        };
        let mut results: Vec<_> = reads.iter().map(page).collect();
        // The cache may have named an earlier topic. The lookup renews it.
        let mut exists = SortedMap::new();
        for ((_, read), result) in reads.iter().zip(&mut results) {
            let Err(refusal @ Refused::NotFound(_)) = result else { continue };
            let name = &read.log.topic.topic;
            if !exists.contains_key(name) {
                exists.insert(name, find(cx, name)?.is_some());
            }
            if exists[name] {
                *refusal = super::partition::recreated(name);
            }
        }
        Ok(results)
    })
}

/// Like [`read_logs`], for one partition.
pub(crate) fn read_log(cx: &mut Context<'_>, group: GroupId, read: LogRead) -> Step<Arc<StablePage>> {
    Ok(read_logs(cx, &[(group, read)], u32::MAX, Patience::Full)?.swap_remove(0)?)
}

/// Combines reads into one query for each group.
pub(crate) fn log_queries(
    reads: impl Iterator<Item = (GroupId, LogRead)>,
    bytes_max: u32,
) -> Vec<(GroupId, BuiltinQuery)> {
    let mut groups = SortedMap::<GroupId, Vec<LogRead>>::new();
    reads.for_each(|(group, read)| groups.entry(group).or_default().push(read));
    groups
        .into_iter()
        .map(|(group, reads)| (group, BuiltinQuery::events(query::Logs { reads, bytes_max })))
        .collect()
}
