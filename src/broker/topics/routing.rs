//! Brings events to their partitions in a topic that may have been split.
//!
//! An event visits each partition that has had its key, oldest first. A former owner answers either
//! that it is a duplicate or that it has moved. Its fence makes the second answer final, so a query
//! can stand in for most of these commands.
//!
//! A visit becomes a command only if the parent has the id, because only the log's time can tell whether the id's
//! window has passed. A replacement stays in the parent while that has an event of its id. One entry then cancels
//! the old event and stores the new one.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::events::{MovedEvent, Source, SplitKey, query, view};

use super::queries::ask;
use super::split::settled;
use crate::api::{KnownTopic, Partition, Refused};
use crate::task::{Catch, Context, Next, Step, Value};

/// The events of one command. A subset is given by its indexes, in ascending order.
pub(crate) trait Routed {
    /// The result for one event.
    type Result: Value;

    fn keys(&self) -> Vec<SplitKey>;

    /// Returns for each of some events whether a former owner of its key must judge it.
    fn concerns(&self, cx: &mut Context<'_>, former: &Partition, subset: &[usize]) -> Step<Vec<bool>>;

    /// Sends some events to a partition, or with `None`, all to the one that they were routed to. An
    /// event that has moved has no result.
    fn send(
        &self,
        cx: &mut Context<'_>,
        to: &Partition,
        subset: Option<&[usize]>,
    ) -> Step<Vec<Option<Self::Result>>>;
}

/// The progress of the events.
#[derive(Clone)]
struct Walk<R> {
    topic: Arc<KnownTopic>,
    results: Vec<Option<R>>,
    /// The events without a result, by the position of the partition that they visit next.
    waiting: SortedMap<u32, Vec<usize>>,
}

/// Returns the result of each event. `target` is their partition by the cached layout.
pub(crate) fn route<E: Routed>(cx: &mut Context<'_>, target: &Partition, events: &E) -> Step<Vec<E::Result>> {
    let mut original = target.position();
    let mut results = Vec::new();
    while let Some(parent) = target.topic.layout.parent(original) {
        original = parent;
    }
    let is_sent = original == target.position();
    if is_sent {
        results = events.send(cx, target, None)?;
        if results.iter().all(Option::is_some) {
            return Ok(results.into_iter().flatten().collect());
        }
    }
    let keys = cx.once(|_| Arc::new(events.keys()))?;
    results.resize(keys.len(), None);
    let waiting = SortedMap::from([(original, (0..keys.len()).collect())]);
    let walk = cx.repeat(Walk { topic: Arc::clone(&target.topic), results, waiting }, |cx, walk| {
        let Some((position, mut here)) = walk.waiting.pop_first() else { return Ok(Next::Done) };
        here.sort_unstable();
        let visited = if is_sent && position == original {
            Ok(())
        } else {
            walk.visit(cx, (target, events), &keys, (position, &here))
        };
        match visited.and_then(|()| walk.pass_on(cx, &keys, (position, &here))).catch()? {
            Ok(()) => Ok(Next::Again),
            Err(error) if walk.results.iter().any(Option::is_some) => Err(partly_stored(&error).into()),
            Err(error) => Err(error.into()),
        }
    })?;
    Ok(walk.results.into_iter().flatten().collect())
}

/// Asks a former owner which of some published or forwarded events it may already have.
pub(crate) fn may_know(
    cx: &mut Context<'_>,
    former: &Partition,
    source: Option<&Source>,
    events: impl ExactSizeIterator<Item = MovedEvent>,
) -> Step<Vec<bool>> {
    let count = events.len();
    // The record of a forward has no time limit.
    if source.is_none() && cx.once(|shared| shared.catalog.is_drained(former))? {
        return Ok(vec![false; count]);
    }
    let query = cx.once(|_| {
        Arc::new(query::MayKnow { topic: former.name(), source: source.cloned(), events: events.collect() })
    })?;
    match ask(cx, former, query::MayKnow::clone(&query))?.as_deref() {
        Some(view::MayKnow { events, holds_moved_ids }) if events.len() == count => {
            if !holds_moved_ids {
                cx.once(|shared| shared.catalog.note_drained(former))?;
            }
            Ok(events.clone())
        }
        // The topic was deleted, which the command will report.
        None => Ok(vec![true; count]),
        Some(other) => Err(Refused::unexpected(other).into()),
    }
}

/// The error after some events of a call were stored. Any other would tell the client that none was.
pub(crate) fn partly_stored(error: &Refused) -> Refused {
    Refused::Unavailable(format!(
        "only a part of the batch was stored; publish it again with the same message ids: {error}"
    ))
}

impl<R: Value> Walk<R> {
    /// Sends a partition the events whose keys it owns, and those that it may have from earlier.
    fn visit(
        &mut self,
        cx: &mut Context<'_>,
        (target, events): (&Partition, &impl Routed<Result = R>),
        keys: &[SplitKey],
        (position, here): (u32, &[usize]),
    ) -> Step<()> {
        let partition = cx.placement().nth(&self.topic, position);
        let (passing, mut sent): (Vec<usize>, Vec<usize>) =
            here.iter().partition(|index| self.topic.layout.child_with(position, keys[**index]).is_some());
        if !passing.is_empty() {
            let concerned = events.concerns(cx, &partition, &passing)?;
            sent.extend(
                passing
                    .iter()
                    .zip(concerned)
                    .filter(|(_, is_concerned)| *is_concerned)
                    .map(|(index, _)| index),
            );
            sent.sort_unstable();
        }
        if !sent.is_empty() {
            let is_whole = partition.id == target.id && sent.len() == keys.len();
            let results = events.send(cx, &partition, (!is_whole).then_some(&sent))?;
            sent.iter().zip(results).for_each(|(index, result)| self.results[*index] = result);
        }
        Ok(())
    }

    /// Queues the events that a partition has not taken for its children.
    fn pass_on(
        &mut self,
        cx: &mut Context<'_>,
        keys: &[SplitKey],
        (position, here): (u32, &[usize]),
    ) -> Step<()> {
        for index in here.iter().copied().filter(|index| self.results[*index].is_none()) {
            if self.topic.layout.child_with(position, keys[index]).is_none() {
                self.topic = settled(cx, &self.topic)?;
            }
            let child = self.topic.layout.child_with(position, keys[index]).ok_or_else(|| {
                Refused::Unavailable(format!(
                    "a partition of topic {} has a fence for a split that the catalog lacks",
                    self.topic.name
                ))
            })?;
            self.waiting.entry(child).or_default().push(index);
        }
        Ok(())
    }
}
