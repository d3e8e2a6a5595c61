//! The sequence numbers of a topic's idempotent producers.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::events::{AppendError, ProducerSequence};

use crate::oracle::time_step::StepBack;

/// The answer to one batch.
pub(super) type Appended = Result<Option<u64>, AppendError>;

#[derive(Clone, Debug, Default)]
pub(super) struct Producers {
    by_id: SortedMap<i64, Producer>,
    /// The highest id of a producer that was dropped after a day without a batch, or that was readmitted.
    dropped: Option<i64>,
}

#[derive(Clone, Debug)]
struct Producer {
    epoch: i16,
    /// The time of its last batch.
    at: u64,
    /// All accepted batches of the epoch, oldest first.
    batches: Vec<Batch>,
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    first: i32,
    count: usize,
    answer: Option<u64>,
}

impl Producers {
    /// Returns the answer that a batch of `count` records must get, unless it is its producer's next one. It `overtakes`
    /// if it follows a refused batch of its producer in one command.
    pub(super) fn verdict(&self, sent: ProducerSequence, count: usize, overtakes: bool) -> Option<Appended> {
        let Some(known) = self.by_id.get(&sent.id) else {
            if overtakes {
                return Some(Err(AppendError::OutOfOrder));
            }
            let may_return = self.dropped.is_some_and(|dropped| sent.id <= dropped);
            return (sent.first != 0 && !may_return).then_some(Err(AppendError::UnknownProducer));
        };
        if sent.epoch < known.epoch {
            return Some(Err(AppendError::OldEpoch));
        }
        let earlier = if sent.epoch == known.epoch { &known.batches[..] } else { &[] };
        let recent = &earlier[earlier.len().saturating_sub(IN_FLIGHT_MAX)..];
        if let Some(original) = recent.iter().find(|batch| batch.first == sent.first && batch.count == count)
        {
            return Some(Ok(original.answer));
        }
        let next = earlier.last().map_or(0, |last| (i64::from(last.first) + last.count as i64) % (1 << 31));
        (i64::from(sent.first) != next).then_some(Err(AppendError::OutOfOrder))
    }

    /// Records an accepted batch.
    pub(super) fn accepted(&mut self, sent: ProducerSequence, count: usize, answer: Option<u64>, now: u64) {
        let earlier = self.by_id.remove(&sent.id).filter(|known| known.epoch == sent.epoch);
        let mut batches = earlier.map(|known| known.batches).unwrap_or_default();
        batches.push(Batch { first: sent.first, count, answer });
        self.by_id.insert(sent.id, Producer { epoch: sent.epoch, at: now, batches });
        for _ in 0..DROPPED_AT_ONCE {
            let oldest = self.by_id.iter().map(|(id, known)| (known.at, *id)).min();
            if let Some((_, id)) = oldest.filter(|(at, _)| now - at >= IDLE_NS) {
                self.by_id.remove(&id);
                self.dropped = self.dropped.max(Some(id));
            }
        }
    }

    pub(super) fn readmit(&mut self, id_max: i64) {
        self.dropped = self.dropped.max(Some(id_max));
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        self.by_id.values_mut().for_each(|producer| step.clamp(&mut producer.at));
    }
}

/// The last batches of a producer whose repetition is recognized.
const IN_FLIGHT_MAX: usize = 5;
const IDLE_NS: u64 = Nanos::from_secs(24 * 3600).as_nanos();
/// The idle producers that one accepted batch drops.
const DROPPED_AT_ONCE: usize = 2;
