//! Keeps the events that Kafka groups have yet to read in a queue, which is any topic that is not a log.
//!
//! A queue retains a number of settled events, and only native consumer groups settle. So each partition has a
//! *hold*, which follows the lowest committed offset. The offsets are in the catalog, and each move of a hold has the
//! coordinator's revision, so that a late one cannot undo a newer commit. The child of a split keeps all its events
//! for a Kafka group that has an offset in its parent, until that group commits in the child.
//!
//! A commit lowers the hold before it is answered, and the primary's broker raises it later. Cancelling the first
//! event leaves a hole and keeps the start, or a consumer there would be out of range and skip to the end.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::coordinator::TopicPartition;
use chronon_db::events::{Encoding, EventsCommand, Hold, HoldChange, LogId, query};
use chronon_db::model::Retention;

use crate::api::{KnownTopic, Partition};
use crate::shared::Shared;
use crate::task::{Context, Step, refused};
use crate::topics;

/// The committed offsets, as of a revision of the coordinator.
pub(crate) struct Floors {
    pub revision: u64,
    /// The offsets in each partition, by the index of their Kafka group.
    pub offsets: SortedMap<TopicPartition, SortedMap<usize, u64>>,
}

impl Floors {
    /// Returns the lowest offset that a Kafka group has yet to read in a partition.
    fn of(&self, topic: &KnownTopic, position: u32) -> Option<u64> {
        let offsets_at = |position| self.offsets.get(&(topic.name.clone(), position));
        let own = offsets_at(position);
        let ancestors =
            std::iter::successors(topic.layout.parent(position), |child| topic.layout.parent(*child));
        let mut earlier_readers = ancestors.filter_map(offsets_at).flat_map(|offsets| offsets.keys());
        let has_committed = |reader| own.is_some_and(|offsets| offsets.contains_key(reader));
        if !earlier_readers.all(has_committed) {
            return Some(0);
        }
        own?.values().copied().min()
    }
}

/// Returns the partition at a position of a cached topic, if it is that of a queue.
pub(crate) fn queue_at(shared: &Shared, at: &TopicPartition) -> Option<Partition> {
    partition_at(shared, at).filter(is_queue)
}

/// Looks up what [`queue_at`] needs, and a broker may lack if it has not used these partitions yet.
pub(crate) fn learn_queues(cx: &mut Context<'_>, places: &[&TopicPartition]) -> Step<()> {
    let uncached = cx.once(|shared| {
        let names = places.iter().map(|(topic, _)| topic).filter(|topic| shared.catalog.get(topic).is_none());
        SortedSet::from_iter(names).into_iter().take(LOOKUPS_MAX).cloned().collect::<Arc<[_]>>()
    })?;
    cx.each(&uncached, |cx, topic| topics::find(cx, topic))?;
    Ok(())
}

fn partition_at(shared: &Shared, (topic, position): &TopicPartition) -> Option<Partition> {
    let known = shared.catalog.get(topic).filter(|known| *position < known.topic.partitions)?;
    Some(shared.placement.nth(known, *position))
}

pub(crate) fn is_queue(partition: &Partition) -> bool {
    partition.topic.topic.config.retention != Retention::Log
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

/// Sets the holds of one consensus group where they differ from the floors.
pub(crate) fn follow(cx: &mut Context<'_>, group: GroupId, floors: &Floors) -> Step<()> {
    let wanted = cx.once(|shared| {
        let names = SortedSet::from_iter(floors.offsets.keys().map(|(topic, _)| topic));
        let topics = Vec::from_iter(names.into_iter().filter_map(|name| shared.catalog.get(name).cloned()));
        let places =
            topics.iter().flat_map(|known| (0..known.topic.partitions).map(|at| (known.name.clone(), at)));
        let own = places.filter_map(|at| queue_at(shared, &at)).filter(|partition| partition.group == group);
        let rows = own.filter_map(|partition| {
            let floor = floors.of(&partition.topic, partition.position())?;
            Some(((partition.topic.topic.number, partition.name()), floor))
        });
        Arc::new(rows.collect::<SortedMap<_, _>>())
    })?;
    let query = || {
        let logs = wanted.keys().map(|(id, topic)| LogId { topic: topic.clone(), id: *id });
        BuiltinQuery::events(query::Holds(logs.collect()))
    };
    let (_, outdated) = cx.query((group, Freshness::Stale), query, |view| {
        let holds = topics::answer_in::<query::Holds>(view)?.unwrap_or_default();
        let is_outdated = |(log, hold): &(LogId, Hold)| {
            hold.revision <= floors.revision && hold.from != wanted.get(&(log.id, log.topic.clone())).copied()
        };
        Ok(holds.into_iter().filter(is_outdated).map(|(log, _)| log).collect::<Arc<[_]>>())
    })?;
    // The cache may lack a topic, its restore or a new partition. None of these may release a hold.
    let moves = cx.each(&outdated, |cx, log| {
        let known = topics::find(cx, &log.topic.topic)?;
        let is_settled = |known: &KnownTopic| known.restore.is_none() && known.layout.pending.is_empty();
        let known = known.filter(|known| known.topic.number == log.id && is_settled(known));
        let partition = known.and_then(|known| cx.placement().partition_in(&known, group, &log.topic));
        Ok(partition.map(|partition| {
            let floor = floors.of(&partition.topic, partition.position());
            (group, log.clone(), HoldChange::Set(floor.filter(|_| is_queue(&partition))))
        }))
    })?;
    send(cx, &Vec::from_iter(moves.iter().flatten().cloned()), floors.revision)
}

fn send(cx: &mut Context<'_>, moves: &[(GroupId, LogId, HoldChange)], revision: u64) -> Step<()> {
    let answers = cx.try_execute_each(
        moves,
        |(group, ..)| *group,
        |(_, log, change)| {
            Encoding::default().encode(EventsCommand::Hold { log: log.clone(), change: *change, revision })
        },
    )?;
    answers
        .iter()
        .find_map(|answer| answer.as_ref().err())
        .map_or(Ok(()), |failure| Err(refused(failure).into()))
}

pub(crate) const ACTION: &str = "keep the events that a Kafka group has yet to read";
/// A commit may name any number of topics that do not exist.
const LOOKUPS_MAX: usize = 16;
