//! Moves buffered events into their lanes, once a partition has flows or priorities, or a group limits its flows.
//!
//! Invariants:
//! * Nothing is granted while events wait to be sorted, because one of those may have the next turn. The exception is a
//!   [crowded](Sorting::Shared) partition.
//! * In an ordered group, an event takes its key before it enters a lane. So no priority breaks the order of a key.

use super::Group;
use super::flows::Place;
use crate::events::api::values::Mode;
use crate::events::job_state::{Job, JobState};

/// The maximum number of events that one log entry sorts. It exceeds what a command can publish.
pub(in crate::events) const SORTED_MAX: u32 = 16_384;

/// The backlog's state of an event that is about to be granted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) enum Candidate {
    /// The event can be granted. The value is the hash of its ordering key.
    Key(u64),
    /// The event is no longer retained.
    Gone,
    /// The event has expired.
    Expired,
    /// The event is past its expiry time, and its expiry alarm is about to fire. It keeps its place in the order of its
    /// key until then.
    Expires(u64),
}

/// The events that one consumer group may sort at a time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(in crate::events) enum Sorting {
    /// [`SORTED_MAX`], which is more than a command can publish.
    Whole,
    /// Its share in a partition with many groups, where sorting all would hold up the log for seconds. Publishers may
    /// stay ahead of this share, so the group grants from the events that it has sorted.
    Shared(u32),
}

impl Sorting {
    pub(in crate::events) fn among(group_count: usize) -> Self {
        match u32::try_from(group_count).unwrap_or(u32::MAX) {
            ..=UNCROWDED_GROUPS_MAX => Self::Whole,
            count => Self::Shared((SHARED_EVENTS_MAX / count).max(1)),
        }
    }

    pub(super) fn events_max(self) -> u32 {
        match self {
            Self::Whole => SORTED_MAX,
            Self::Shared(share) => share,
        }
    }
}

impl Group {
    /// Returns false if more events wait than one log entry may sort, or the next is on disk.
    pub(super) fn sort(
        &mut self,
        end: u64,
        sorting: Sorting,
        candidate: &impl Fn(u64) -> Candidate,
        jobs: &JobState,
    ) -> bool {
        for _ in 0..sorting.events_max() {
            if self.awaits_again() {
                return false;
            }
            let (seq, attempts) = match self.again.pop_first() {
                Some(retry) => retry,
                None => match self.take_new(end) {
                    None => return true,
                    Some(seq) if self.is_passed_over(seq) => continue,
                    Some(seq) => (seq, 0),
                },
            };
            match candidate(seq) {
                Candidate::Gone => self.pass(seq, 0),
                Candidate::Expired => self.pass_expired(seq, 0),
                Candidate::Key(key) | Candidate::Expires(key)
                    if self.head.options.mode == Mode::Ordered && self.is_blocked(seq, attempts, key) => {}
                Candidate::Key(_) | Candidate::Expires(_) => {
                    let job = self.with_declared(jobs.of(seq));
                    let job = job.as_deref();
                    if self.waits_for_steps(seq, attempts, job) {
                        continue;
                    }
                    self.enter_lane(seq, Place { lane: self.lane_of(job), order: seq, attempts }, job);
                }
            }
        }
        false
    }

    #[inline]
    pub(super) fn enter_lane(&mut self, seq: u64, place: Place, job: Option<&Job>) {
        if job.is_some_and(|job| self.limited_task(job).is_some()) {
            // Such a lane is no flow, and meets its limits in its turn.
            self.jobs.flows.insert(seq, place);
            self.jobs.flows.enlist(place.lane);
        } else {
            self.queue_in_lane(seq, place);
        }
    }

    pub(super) fn queue_in_lane(&mut self, seq: u64, place: Place) {
        // Once its limit is gone, such a lane wakes when a broker ends the loan. Its first event may be on disk, and
        // the entry that adds this one has not loaded it.
        let awaits_broker =
            self.jobs.loans.contains_key(&place.lane.flow) && self.jobs.flows.is_parked(place.lane);
        self.jobs.flows.insert(seq, place);
        if self.is_at_limit(place.lane.flow) {
            self.park(place.lane.flow);
        } else if !awaits_broker {
            self.jobs.flows.enlist(place.lane);
        }
    }

    /// Takes the next event that the group has not reached.
    pub(super) fn take_new(&mut self, end: u64) -> Option<u64> {
        let seq = Some(self.head.next).filter(|seq| *seq < end)?;
        self.head.next = self.gaps.skip(seq + 1);
        Some(seq)
    }
}

const UNCROWDED_GROUPS_MAX: u32 = 16;
const SHARED_EVENTS_MAX: u32 = 65_536;
