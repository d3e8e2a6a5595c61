//! The last batches of a partition's idempotent producers, by which it recognizes retries and gaps.

use alloc::vec::Vec;

use crate::events::api::log_values::{AppendError, ProducerSequence};
use crate::events::api::log_view::ProducerView;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Nanos, Timestamp};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Producers {
    pub(super) by_id: PersistentMap<i64, Producer>,
    by_age: PersistentMap<(Timestamp, i64), ()>,
    /// The highest id that was dropped. An unknown producer up to it may be one that returns.
    pub(super) forgotten: Option<i64>,
}

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Producer {
    epoch: i16,
    pub(super) at: Timestamp,
    /// Oldest first: the number of the first record, that of the next batch, and the answer.
    batches: Vec<(i32, i32, Option<u64>)>,
}

impl Producers {
    /// Returns the answer to a batch of `count` records, unless it is its producer's next one.
    pub(in crate::events) fn verdict(
        &self,
        batch: ProducerSequence,
        count: usize,
    ) -> Option<Result<Option<u64>, AppendError>> {
        let Some(known) = self.by_id.get(&batch.id) else {
            return (batch.first != 0 && Some(batch.id) > self.forgotten)
                .then_some(Err(AppendError::UnknownProducer));
        };
        if batch.epoch < known.epoch {
            return Some(Err(AppendError::OldEpoch));
        }
        let earlier = if batch.epoch == known.epoch { &known.batches[..] } else { &[] };
        let span = (batch.first, after(batch.first, count));
        if let Some((.., answer)) = earlier.iter().find(|(first, next, _)| (*first, *next) == span) {
            return Some(Ok(*answer));
        }
        let expected = earlier.last().map_or(0, |(_, next, _)| *next);
        (batch.first != expected).then_some(Err(AppendError::OutOfOrder))
    }

    pub(in crate::events) fn knows(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Records an accepted batch, and drops a few idle producers.
    pub(in crate::events) fn note(
        &mut self,
        batch: ProducerSequence,
        count: usize,
        answer: Option<u64>,
        now: Timestamp,
    ) {
        let mut known = self.by_id.remove(&batch.id).unwrap_or_default();
        self.by_age.remove(&(known.at, batch.id));
        let kept = if known.epoch == batch.epoch { BATCHES_KEPT - 1 } else { 0 };
        known.batches.drain(..known.batches.len().saturating_sub(kept));
        known.batches.push((batch.first, after(batch.first, count), answer));
        self.insert(batch.id, Producer { epoch: batch.epoch, at: now, ..known });
        for _ in 0..2 {
            if let Some((&(at, id), ())) = self.by_age.first()
                && (now.since(at) >= IDLE_MAX || self.by_id.len() > PRODUCERS_MAX)
            {
                self.by_age.pop_first();
                self.by_id.remove(&id);
                self.forgotten = self.forgotten.max(Some(id));
            }
        }
    }

    /// Treats the unknown producers up to this id like those that were dropped.
    pub(in crate::events) fn readmit(&mut self, id_max: i64) {
        self.forgotten = self.forgotten.max(Some(id_max));
    }

    /// Lists the producers that have written last, in the order of their last batches.
    pub(in crate::events) fn views(&self) -> Vec<ProducerView> {
        let latest = self.by_age.iter().skip(self.by_age.len().saturating_sub(LISTED_MAX));
        let views = latest.filter_map(|(&(at, id), ())| {
            let known = self.by_id.get(&id)?;
            let (_, next, _) = known.batches.last()?;
            Some(ProducerView { id, epoch: known.epoch, last_sequence: next.wrapping_sub(1) & i32::MAX, at })
        });
        views.collect()
    }

    pub(super) fn insert(&mut self, id: i64, known: Producer) {
        self.by_age.insert((known.at, id), ());
        self.by_id.insert(id, known);
    }
}

fn after(first: i32, count: usize) -> i32 {
    first.wrapping_add(i32::try_from(count).unwrap_or(i32::MAX)) & i32::MAX
}

/// Kafka's clients have at most this many batches in flight.
const BATCHES_KEPT: usize = 5;
const IDLE_MAX: Nanos = Nanos::from_secs(24 * 3600);
const PRODUCERS_MAX: usize = 100_000;
const LISTED_MAX: usize = 1000;
