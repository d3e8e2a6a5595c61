//! Keeps the events that Kafka groups have yet to read in a queue, which is any topic that is not a log.
//!
//! A queue retains a number of settled events, and only native consumer groups settle. So each partition has a
//! *hold*, which follows the lowest committed offset. The offsets are in the catalog, and each move of a hold has the
//! coordinator's revision, so that a late one cannot undo a newer commit.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::coordinator::TopicPartition;
use chronon_core::events::internal::{Hold, HoldChange};
use chronon_core::events::{FateQuery, FateView, LogAnswer, LogCommand, LogId};
use chronon_core::model::{Form, Retention};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::api::internal::{Partition, Refused, topic_of};
use crate::shared::Shared;
use crate::task::{Context, Step, refused};
use crate::topics;

/// The lowest committed offset in each partition, as of a revision of the coordinator.
pub(crate) struct Floors {
    pub revision: u64,
    pub offsets: SortedMap<TopicPartition, u64>,
}

/// Returns the partition at a position of a cached topic, if it is that of a queue and can have a hold.
pub(crate) fn queue_at(shared: &mut Shared, (topic, position): &TopicPartition) -> Option<Partition> {
    let known = shared.catalog.get(topic).filter(|known| *position < known.topic.partitions)?;
    let partition = shared.placement.nth(known, *position);
    (is_queue(&partition) && shared.form(partition.group) == Form::Tagged).then_some(partition)
}

pub(crate) fn is_queue(partition: &Partition) -> bool {
    partition.topic.topic.config.retention() != Retention::Log
}

/// Lowers the holds to the offsets of a commit. It leaves out the partitions that are stalled.
pub(crate) fn lower(cx: &mut Context<'_>, offsets: &[(TopicPartition, u64)], revision: u64) -> Step<()> {
    let moves = cx.once(|shared| {
        let moves = offsets.iter().filter_map(|(at, offset)| {
            let partition = queue_at(shared, at)?;
            let is_stalled = shared.router.stalls.is_stalled(shared.now(), partition.group);
            (!is_stalled).then(|| (partition.group, topics::log_id(&partition), HoldChange::Lower(*offset)))
        });
        moves.collect::<Arc<[_]>>()
    })?;
    send(cx, &moves, revision)
}

/// Holds all events of a partition that a restore fills. The offsets of its Kafka groups are restored later.
pub(crate) fn hold_all(cx: &mut Context<'_>, partition: &Partition) -> Step<()> {
    let hold =
        || LogCommand::Hold { log: topics::log_id(partition), change: HoldChange::Lower(0), revision: 0 };
    topics::log_command(cx, std::slice::from_ref(partition), hold).map(drop)
}

/// Sets the holds of one consensus group where they differ from the floors.
pub(crate) fn follow(cx: &mut Context<'_>, group: GroupId, floors: &Floors) -> Step<()> {
    let wanted = cx.once(|shared| {
        let partitions =
            floors.offsets.iter().filter_map(|(at, offset)| Some((queue_at(shared, at)?, *offset)));
        let own = partitions.filter(|(partition, _)| partition.group == group);
        let rows =
            own.map(|(partition, offset)| ((partition.topic.topic.number, partition.state_name()), offset));
        Arc::new(rows.collect::<SortedMap<_, _>>())
    })?;
    let query = || {
        let logs = wanted.keys().map(|(id, topic)| LogId { topic: topic.clone(), id: *id });
        BuiltinQuery::fates(&FateQuery::Holds(logs.collect()))
    };
    let (_, outdated) = cx.query((group, Freshness::Stale), query, |view| {
        let Some(FateView::Holds(holds)) = view.fates() else { return Err(Refused::unexpected(&view)) };
        let is_outdated = |(log, hold): &(LogId, Hold)| {
            hold.revision <= floors.revision && hold.from != wanted.get(&(log.id, log.topic.clone())).copied()
        };
        Ok(holds.into_iter().filter(is_outdated).map(|(log, _)| log).collect::<Arc<[_]>>())
    })?;
    // The cache may lack a topic, its restore or a new partition. None of these may release a hold.
    let moves = cx.each(&outdated, |cx, log| {
        let known = topics::find(cx, topic_of(&log.topic))?;
        let known = known.filter(|known| known.topic.number == log.id && known.restore.is_none());
        let partition = known.and_then(|known| cx.placement().partition_in(&known, group, &log.topic));
        Ok(partition.map(|partition| {
            let floor = floors.offsets.get(&(partition.topic.name.clone(), partition.position()));
            (group, log.clone(), HoldChange::Set(floor.copied().filter(|_| is_queue(&partition))))
        }))
    })?;
    send(cx, &Vec::from_iter(moves.iter().flatten().cloned()), floors.revision)
}

fn send(cx: &mut Context<'_>, moves: &[(GroupId, LogId, HoldChange)], revision: u64) -> Step<()> {
    let answers = cx.try_execute_each::<_, LogAnswer>(
        moves,
        |(group, ..)| *group,
        |(_, log, change), encoding| {
            encoding.encode(LogCommand::Hold { log: log.clone(), change: *change, revision })
        },
    )?;
    answers
        .iter()
        .find_map(|answer| answer.as_ref().err())
        .map_or(Ok(()), |failure| Err(refused(failure).into()))
}

pub(crate) const ACTION: &str = "keep the events that a Kafka group has yet to read";
