//! Holds the final step of a fan-out back until the consumer group has finished with its earlier steps.
//!
//! A group reaches events in order, so it knows all earlier steps of a key when it reaches a final one. A dead letter
//! counts as finished, and a redrive makes it a step again.
//!
//! Invariants:
//! * The first step of a key never waits.
//! * A waiting step is in no queue of the group, and stays in memory.

use super::Group;
use crate::events::api::tasks::Step;
use crate::events::api::values::Mode;
use crate::events::job_state::{Job, KeyedStep};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;

/// The steps that a group has reached, and not finished with.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Steps {
    pub by_seq: PersistentMap<u64, Reached>,
    by_key: PersistentMap<(u64, u64), ()>,
    pub waiting_count: usize,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Reached {
    key: u64,
    /// Its attempts so far, while it waits for earlier steps.
    waits_after: Option<u32>,
}

impl Steps {
    pub(super) fn insert(&mut self, seq: u64, reached: Reached) {
        let replaced = self.by_seq.insert(seq, reached);
        assert!(replaced.is_none_or(|before| before.waits_after.is_none()), "step {seq} waits once");
        self.by_key.insert((reached.key, seq), ());
        self.waiting_count += usize::from(reached.waits_after.is_some());
    }

    #[inline]
    pub(super) fn is_waiting(&self, seq: u64) -> bool {
        self.waiting_count > 0 && self.by_seq.get(&seq).is_some_and(|reached| reached.waits_after.is_some())
    }

    /// Ends the wait of a step. Returns its attempts so far, or `None` unless it waits.
    pub(super) fn stop_waiting(&mut self, seq: u64) -> Option<u32> {
        if !self.is_waiting(seq) {
            return None;
        }
        self.waiting_count -= 1;
        self.by_seq.get_mut(&seq)?.waits_after.take()
    }

    fn first_of(&self, key: u64) -> Option<u64> {
        let (&(next_key, seq), ()) = self.by_key.ceiling(&(key, 0))?;
        (next_key == key).then_some(seq)
    }
}

impl Group {
    /// Returns the first event whose result an unfinished step may read.
    pub(in crate::events) fn first_read_by_steps(&self) -> Option<u64> {
        self.jobs.steps.by_seq.first().map(|(seq, _)| seq.saturating_sub(RESULTS_REACH))
    }

    /// Notes a step that has left a queue. Returns true if it now waits for earlier steps.
    #[inline]
    pub(super) fn waits_for_steps(&mut self, seq: u64, attempts: u32, job: Option<&Job>) -> bool {
        let Some(&KeyedStep { step, key }) = job.and_then(|job| job.step.as_deref()) else { return false };
        // Such a group already delivers the events of a key one after the other.
        if self.head.options.mode == Mode::Ordered {
            return false;
        }
        let steps = &mut self.jobs.steps;
        let waits = step == Step::Final && steps.first_of(key).is_some_and(|first| first < seq);
        steps.insert(seq, Reached { key, waits_after: waits.then_some(attempts) });
        waits
    }

    /// Forgets a step that the group has finished with, and buffers the final step that waited only for it.
    #[inline]
    pub(super) fn end_step(&mut self, seq: u64) {
        let steps = &mut self.jobs.steps;
        if steps.by_seq.is_empty() {
            return;
        }
        let Some(Reached { key, waits_after }) = steps.by_seq.remove(&seq) else { return };
        assert!(waits_after.is_none(), "step {seq} stops waiting before it ends");
        steps.by_key.remove(&(key, seq));
        if let Some(next) = steps.first_of(key)
            && let Some(attempts) = steps.stop_waiting(next)
        {
            self.again.insert(next, attempts);
        }
    }
}

/// A step can read the results of this many events before it, however long it waits. A fan-out has a tenth of that.
const RESULTS_REACH: u64 = 100_000;
