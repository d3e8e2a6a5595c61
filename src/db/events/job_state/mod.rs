//! The state of a partition for events that are run as jobs: their options, outcomes and failure notices.
//!
//! Invariants:
//! * An event's options are in `pending` until it is ready, and then in `ready` until it leaves the backlog.
//! * All of it is empty before schema 3, and for a topic that uses none of it.

mod job;
mod journal;
mod notices;
mod saved;
mod trails;

pub use job::flow_hash;
pub(in crate::events) use job::{Job, KeyedStep, Lane, Terms, task_hash};
pub(in crate::events) use journal::{JobResult, Journal, Stay, Subject};
pub(in crate::events) use saved::{JobRow, JobRowKey, Rows, rows_after};

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::num::NonZeroU64;

use crate::events::api::tasks::COUNTED_TASKS_MAX;
use crate::events::api::values::GrantId;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use notices::Notices;
use trails::Trails;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct JobState {
    pub head: JobHead,
    /// The options of scheduled and staged events, by offset.
    pub pending: PersistentMap<u64, Job>,
    /// The options of retained events, by sequence number.
    ready: PersistentMap<u64, Job>,
    /// The sequence number of the last retained event with each singleton key.
    pub singletons: PersistentMap<u64, u64>,
    /// The earlier ones that some consumer group had not finished when the last one became ready.
    pub earlier_singletons: PersistentMap<u64, Vec<u64>>,
    /// The sequence numbers of the latest events that were cancelled while a consumer held them.
    revoked: PersistentMap<u64, ()>,
    /// Of `AttemptDetail`s.
    pub attempts: Journal,
    /// Of [`JobResult`]s.
    pub results: Journal,
    pub notices: Notices,
    pub trails: Trails,
    /// The names of the first tasks that the partition has seen, by their hashes.
    pub task_names: PersistentMap<u64, String>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct JobHead {
    pub lanes: Lanes,
    /// Of the cancelled deliveries with the latest grant, the one with the lowest sequence number.
    pub last_revoked: Option<GrantId>,
}

/// The furthest that an event with a flow or a priority has come.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Lanes {
    #[default]
    Unused,
    /// One has become ready. Consumer groups sort all events into lanes.
    InUse,
    /// One has been accepted.
    Expected,
}

impl JobState {
    pub(in crate::events) fn accept(&mut self, offset: u64, job: Job) {
        if job.lane != Lane::default() && self.head.lanes == Lanes::Unused {
            self.head.lanes = Lanes::Expected;
        }
        self.pending.insert(offset, job);
    }

    /// Returns the hash of a task, and remembers its name while there is room.
    pub(in crate::events) fn note_task(&mut self, name: &str) -> NonZeroU64 {
        let hash = task_hash(name);
        if self.task_names.len() < COUNTED_TASKS_MAX && !self.task_names.contains_key(&hash.get()) {
            self.task_names.insert(hash.get(), name.into());
        }
        hash
    }

    /// Returns the options of a retained event.
    #[inline]
    pub(in crate::events) fn of(&self, seq: u64) -> Option<&Job> {
        if self.ready.is_empty() { None } else { self.ready.get(&seq) }
    }

    #[inline]
    pub(in crate::events) fn take_pending(&mut self, offset: u64) -> Option<Job> {
        if self.pending.is_empty() { None } else { self.pending.remove(&offset) }
    }

    pub(in crate::events) fn make_ready(&mut self, seq: u64, job: Job) {
        if job.lane != Lane::default() {
            self.head.lanes = Lanes::InUse;
        }
        if let Some(key) = job.terms().singleton {
            self.singletons.insert(key, seq);
        }
        let replaced = self.ready.insert(seq, job);
        assert!(replaced.is_none(), "event {seq} becomes ready once");
    }

    /// Drops the options of an event that has left the backlog or the memory.
    #[inline]
    pub(in crate::events) fn forget(&mut self, seq: u64) {
        if self.ready.is_empty() {
            return;
        }
        let Some(key) = self.ready.remove(&seq).and_then(|job| job.terms().singleton) else { return };
        if self.singletons.get(&key) == Some(&seq) {
            self.singletons.remove(&key);
        }
        if let Some(earlier) = self.earlier_singletons.get_mut(&key) {
            earlier.retain(|other| *other != seq);
            if earlier.is_empty() {
                self.earlier_singletons.remove(&key);
            }
        }
    }

    /// Returns the retained events with a singleton key that may be unfinished.
    pub(in crate::events) fn singletons_of(&self, key: u64) -> impl Iterator<Item = u64> {
        self.earlier_singletons.get(&key).into_iter().flatten().chain(self.singletons.get(&key)).copied()
    }

    pub(in crate::events) fn note_revoked(&mut self, grant: GrantId) {
        let candidates = self.head.last_revoked.into_iter().chain([grant]);
        self.head.last_revoked = candidates.max_by_key(|grant| (grant.op, Reverse(grant.seq)));
        if self.revoked.len() >= REVOKED_MAX {
            self.revoked.pop_first();
        }
        self.revoked.insert(grant.seq, ());
    }

    pub(in crate::events) fn is_revoked(&self, seq: u64) -> bool {
        self.revoked.contains_key(&seq)
    }

    /// Drops one record of a deleted topic. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        self.pending.pop_first().is_some()
            || self.ready.pop_first().is_some()
            || self.singletons.pop_first().is_some()
            || self.earlier_singletons.pop_first().is_some()
            || self.revoked.pop_first().is_some()
            || self.attempts.forget_any()
            || self.results.forget_any()
            || self.notices.forget_any()
            || self.trails.forget_any()
            || self.task_names.pop_first().is_some()
    }
}

/// Beyond this, a consumer learns only that it no longer holds the delivery.
const REVOKED_MAX: usize = 65_536;
