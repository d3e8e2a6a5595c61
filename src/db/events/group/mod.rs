//! The delivery state of one consumer group in one partition.
//!
//! ```text
//!   buffered --grant--> open --ack--> settled
//!      ^                 |  |
//!      |                 |  '-- term, or no attempts left --> dead --redrive--> buffered
//!      '--- backoff <----'  nack, ack timeout, or member lost
//! ```
//!
//! An event is buffered if it is at or after `next` in the ready sequence, waits for a retry
//! (`again` or `repeats`), waits for its ordering key (`held`) or for earlier steps (`steps.rs`), or waits in a lane
//! (`flows.rs`). Every event below the floor is settled or dead, and the event at the floor is neither. `lifecycle.rs` describes deletion and seek,
//! and `late.rs` the acknowledgement of an attempt that has timed out.
//!
//! A filter belongs to the group, because an event that one member filtered out would be lost to all. The broker
//! applies it after the grant, and settles what does not match: an event's meta is in the log, and not in the
//! state.

mod attempts;
mod cold;
mod declared;
mod flows;
mod grant;
mod jobs;
mod late;
mod lifecycle;
mod limits;
mod members;
mod outcomes;
mod repeats;
mod saved;
mod saved_jobs;
mod settle;
mod sorting;
mod staged;
mod status;
mod steps;
mod stopping;
mod workload;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::{Bound, Range};

use attempts::Success;
pub use attempts::{ATTEMPT_REASON_BYTES_MAX, ATTEMPTS_KEPT};
pub(in crate::events) use cold::{DeliveryRow, Endings};
pub(in crate::events) use grant::STEPS_MAX;
pub(in crate::events) use jobs::JobNews;
use late::Overdue;
pub(in crate::events) use lifecycle::Retirement;
pub(in crate::events) use members::Member;
use repeats::Repeats;
pub(in crate::events) use saved::{GroupRow, GroupRowKey};
pub(in crate::events) use settle::Ended;
pub(in crate::events) use sorting::{Candidate, SORTED_MAX, Sorting};
pub(in crate::events) use status::{delivery_state, delivery_status};

use crate::events::api::error::EventsError;
use crate::events::api::trail::DeliveryAttempt;
use crate::events::api::values::{DeadLetter, GrantId, GroupOptions, MemberId};
use crate::events::gaps::Gaps;
use crate::events::status::EventStatus;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{IntervalSet, PersistentMap, RunMap};
use chronon_core::types::{Nanos, Op, Timestamp, u64_of};

/// The consensus time and op of the log entry that is being applied.
#[derive(Clone, Copy, Debug)]
pub(in crate::events) struct Moment {
    pub now: Timestamp,
    pub op: Op,
}

impl Moment {
    pub(in crate::events) fn after(self, span: Nanos) -> Timestamp {
        Timestamp::from_nanos(self.now.as_nanos().saturating_add(span.as_nanos()))
    }
}

/// The partition number and group number that identify a consumer group in the agenda.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) struct GroupKey {
    pub topic: u32,
    pub group: u32,
}

/// A delivery that is open.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Open {
    pub member: MemberId,
    pub attempt: u32,
    pub granted: Op,
    pub until: Timestamp,
    /// The hash of the event's ordering key. Under schema 3, it is zero unless the group is ordered.
    pub key: u64,
}

/// A failed delivery that waits for its next attempt.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Backoff {
    pub attempts: u32,
    pub until: Timestamp,
    pub why: String,
}

/// The reason that a group has finished with an event without settling it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum Unsettled {
    /// The event expired, or retention removed it.
    Expired,
    /// An operator discarded the dead letter.
    Discarded,
}

/// The snapshot row of a group, without its deliveries and members.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Head {
    pub name: String,
    pub options: GroupOptions,
    /// The op that created the group or last moved it. Earlier grants are void.
    pub since: Op,
    pub is_paused: bool,
    /// Set while the group is retiring after a deletion or seek.
    pub retiring: Option<Retirement>,
    pub start: u64,
    pub floor: u64,
    pub next: u64,
    pub turn: Option<MemberId>,
    pub deferred_at: Option<Timestamp>,
    pub dead_dropped: u64,
    /// Events that expired before the group settled them.
    pub expired: u64,
}

/// A consumer group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::events) struct Group {
    pub(in crate::events) head: Head,
    open: RunMap<Open>,
    resting: PersistentMap<u64, Backoff>,
    /// Events to grant before any new one, with their attempts so far.
    again: PersistentMap<u64, u32>,
    /// See `repeats.rs`. Empty before schema 3.
    repeats: Repeats,
    /// Ordered mode: events that wait for their key, by key and sequence number.
    held: PersistentMap<(u64, u64), u32>,
    /// Ordered mode: the event that blocks each key.
    busy: PersistentMap<u64, u64>,
    /// Finished events above the floor. This includes events that must never be granted.
    settled: IntervalSet,
    /// Events before the starting position that belong to the group: dead letters from before a
    /// seek.
    earlier: IntervalSet,
    dead: PersistentMap<u64, DeadLetter>,
    /// Redriven dead letters that have not finished. They may be below the floor.
    revived: IntervalSet,
    /// Retained events that the group has finished with but not settled.
    unsettled: PersistentMap<u64, Unsettled>,
    /// See `outcomes.rs`. Empty under schema 1.
    outcomes: PersistentMap<u64, EventStatus>,
    /// See `late.rs`. Empty under schema 1.
    overdue: PersistentMap<u64, Overdue>,
    /// The time at which a consumer last settled an attempt that had ended. `None` before schema 3.
    pub(in crate::events) stale_at: Option<Timestamp>,
    /// True once schema 2 is active. See `attempts.rs` for this and the next two fields.
    pub(in crate::events) records_attempts: bool,
    successes: RunMap<Success>,
    histories: PersistentMap<u64, Vec<DeliveryAttempt>>,
    members: BTreeMap<MemberId, Member>,
    /// A copy of the partition's gaps. Neither the floor nor `next` is in one.
    gaps: Gaps,
    /// See `jobs.rs`. Empty before schema 3.
    jobs: jobs::Jobs,
    /// The maps above have only the events in memory. See `cold/`.
    cold: cold::ColdDeliveries,
}

impl Group {
    pub(in crate::events) fn new(name: String, options: GroupOptions, start: u64, since: Op) -> Self {
        let floor = start;
        let next = start;
        Self::restored(Head {
            name,
            options,
            since,
            is_paused: false,
            retiring: None,
            start,
            floor,
            next,
            turn: None,
            deferred_at: None,
            dead_dropped: 0,
            expired: 0,
        })
    }

    /// Returns a group without deliveries and members.
    pub(in crate::events) fn restored(head: Head) -> Self {
        Self {
            head,
            open: RunMap::default(),
            resting: PersistentMap::default(),
            again: PersistentMap::default(),
            repeats: Repeats::default(),
            held: PersistentMap::default(),
            busy: PersistentMap::default(),
            settled: IntervalSet::default(),
            earlier: IntervalSet::default(),
            dead: PersistentMap::default(),
            revived: IntervalSet::default(),
            unsettled: PersistentMap::default(),
            outcomes: PersistentMap::default(),
            overdue: PersistentMap::default(),
            stale_at: None,
            records_attempts: false,
            successes: RunMap::default(),
            histories: PersistentMap::default(),
            members: BTreeMap::new(),
            gaps: Gaps::default(),
            jobs: jobs::Jobs::default(),
            cold: cold::ColdDeliveries::default(),
        }
    }

    pub(in crate::events) fn follow_gaps(&mut self, gaps: &Gaps) {
        if !gaps.is_empty() {
            self.gaps.clone_from(gaps);
            self.raise_floor();
        }
    }

    /// Returns to sequence number 0, with a partition that has never had an event.
    pub(in crate::events) fn rewind(&mut self) {
        self.gaps = Gaps::default();
        self.head = Head { start: 0, floor: 0, next: 0, ..self.head.clone() };
    }

    /// Marks new sequence numbers above the floor that no event has, so that they do not count as lag.
    pub(in crate::events) fn pass_hole(&mut self, seqs: Range<u64>) {
        assert!(
            self.head.floor < seqs.start && self.head.next <= seqs.start,
            "the group has not reached the hole"
        );
        self.settled.insert_range(seqs);
    }

    /// Returns true if the event belongs to this group.
    pub(in crate::events) fn is_for(&self, seq: u64) -> bool {
        seq >= self.head.start || self.earlier.contains(seq)
    }

    /// Checks that the group has these options, ignoring `start`.
    ///
    /// # Errors
    /// [`EventsError::OtherOptions`].
    pub(in crate::events) fn check_options(&self, options: &GroupOptions) -> Result<(), EventsError> {
        let others = self.head.options.others(options);
        if others.is_empty() {
            return Ok(());
        }
        Err(EventsError::OtherOptions { group: self.head.name.clone(), others: others.join(", ") })
    }

    /// Counts the deliveries that are open, backing off, queued again and dead.
    pub(in crate::events) fn counts(&self) -> Counts {
        Counts {
            open: self.open.len(),
            resting: self.resting.len() + self.cold.resting.len(),
            again: self.count_retries() + self.count_held() + self.jobs.flows.len(),
            dead: self.dead.len() + self.cold.dead.len(),
        }
    }

    /// Counts the events that wait for their ordering key, or for earlier steps.
    fn count_held(&self) -> usize {
        self.held.len() + self.cold.held.len() + self.jobs.steps.waiting_count
    }

    /// Counts the events in `again` and `repeats`.
    #[inline]
    fn count_retries(&self) -> usize {
        self.again.len() + self.cold.again.len() + self.repeats.len() + self.cold.repeats.len()
    }

    /// Returns the lowest sequence number that may be unfinished. Only a redrive or seek can reopen
    /// a lower one.
    pub(in crate::events) fn first_unfinished(&self) -> u64 {
        self.revived.first().map_or(self.head.floor, |seq| self.head.floor.min(seq))
    }

    pub(in crate::events) fn open(&self, seq: u64) -> Option<&Open> {
        self.open.get(&seq)
    }

    pub(in crate::events) fn dead_letter(&self, seq: u64) -> Option<&DeadLetter> {
        self.dead.get(&seq)
    }

    pub(in crate::events) fn unsettled(&self, seq: u64) -> Option<Unsettled> {
        self.unsettled.get(&seq).copied()
    }

    pub(in crate::events) fn resting(&self, seq: u64) -> Option<&Backoff> {
        self.resting.get(&seq)
    }

    /// Counts the events that are still to be granted or settled. `end` is the end of the ready
    /// sequence.
    pub(in crate::events) fn lag(&self, end: u64) -> u64 {
        let Counts { open, resting, again, .. } = self.counts();
        self.count_new(end) + u64_of(open + resting + again) - self.settled.count_from(self.head.next)
    }

    /// Counts the sequence numbers below `end` that the group has yet to reach.
    fn count_new(&self, end: u64) -> u64 {
        let end = end.max(self.head.next);
        end - self.head.next + self.gaps.count_from(end) - self.gaps.count_from(self.head.next)
    }

    /// Returns true if the group has finished with the event and will not deliver it again. `key`
    /// is the event's ordering key.
    pub(in crate::events) fn is_settled(&self, seq: u64, key: u64) -> bool {
        let is_passed = seq < self.head.floor || self.settled.contains(seq);
        is_passed && !self.is_in_progress(seq, key)
    }

    fn is_in_progress(&self, seq: u64, key: u64) -> bool {
        self.again.contains_key(&seq)
            || self.repeats.contains(seq)
            || self.held.contains_key(&(key, seq))
            || self.jobs.flows.places.contains_key(&seq)
            || self.jobs.steps.is_waiting(seq)
            || self.open.contains_key(&seq)
            || self.resting.contains_key(&seq)
    }

    pub(in crate::events) fn member(&self, member: MemberId) -> Option<&Member> {
        self.members.get(&member)
    }

    pub(in crate::events) fn members(&self) -> usize {
        self.members.len()
    }

    pub(in crate::events) fn in_flight_of(
        &self,
        member: MemberId,
        after: GrantId,
    ) -> impl Iterator<Item = u64> {
        let member = self.members.get(&member);
        member.into_iter().flat_map(move |member| member.granted_after(after))
    }

    pub(in crate::events) fn dead_letters(&self, from: u64) -> impl Iterator<Item = (u64, &DeadLetter)> {
        self.dead.range(Bound::Included(&from)).map(|(seq, dead)| (*seq, dead))
    }
}

/// A group's delivery counts by state.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) struct Counts {
    pub open: usize,
    pub resting: usize,
    pub again: usize,
    pub dead: usize,
}
