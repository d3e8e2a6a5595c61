//! Leases on the side effects that workers pull from a queue. This is soft state of the primary.
//!
//! ```text
//! offered --claim--> leased --end--> proposed --applied--> confirmed to the worker
//!    ^                | ^ |
//!    |                | '-' renew
//!    '--- backoff <---' lease expires: a failed attempt
//! ```
//!
//! An unclaimed side effect waits without using an attempt. It still counts as pending, so a queue
//! without workers blocks its group once the outbox is full.
//!
//! Leases are not replicated. The next primary grants new ones under a higher fencing token and
//! rejects workers that present the old token.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::kernel::authority::FencingToken;
use crate::kernel::outbox::Outbox;
use crate::kernel::side_effect::{AttemptResult, Place, Report};
use crate::types::{Blob, Mark, Marks, Monotonic, Nanos};

/// The longest allowed lease.
pub const LEASE_MAX: Nanos = Nanos::from_secs(3600);
/// The shortest allowed lease.
pub const LEASE_MIN: Nanos = Nanos::from_millis(100);

/// A worker's reference to the attempt that it has leased.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Held {
    /// The log position that identifies the side effect.
    pub place: Place,
    /// The attempt number.
    pub number: u32,
    /// The token under which the lease was granted.
    pub token: FencingToken,
}

notation_struct!("held" => Held { place, number, token });

/// A worker's request that waits until the result of its attempt is committed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Caller {
    /// The node's id for the connection.
    pub route: u64,
    /// The request number on that connection.
    pub number: u64,
}

/// The side effects that workers can claim or have claimed.
#[derive(Clone, Debug, Default)]
pub(in crate::kernel) struct Leases {
    /// Unclaimed side effects by queue, ordered by the time at which they become claimable.
    offered: SortedMap<String, SortedSet<(Monotonic, Place)>>,
    leased: SortedMap<Place, Lease>,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    number: u32,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// A worker holds the lease until this time.
    Held(Monotonic),
    /// The attempt has ended, but its result is not applied yet. Holds the waiting worker, if any.
    Ended(Option<Caller>),
}

impl Leases {
    /// Returns true if nothing is claimable, leased or waiting for a commit.
    pub(in crate::kernel) fn is_empty(&self) -> bool {
        self.offered.is_empty() && self.leased.is_empty()
    }

    /// Makes a side effect claimable from `at` on.
    pub(in crate::kernel) fn offer(&mut self, queue: &str, at: Monotonic, place: Place) {
        match self.offered.get_mut(queue) {
            Some(offered) => offered.insert((at, place)),
            None => self.offered.entry(queue.to_string()).or_default().insert((at, place)),
        };
    }

    /// Removes and returns the queue's next side effect that is claimable now.
    pub(in crate::kernel) fn claim(&mut self, now: Monotonic, queue: &str) -> Option<Place> {
        let offered = self.offered.get_mut(queue)?;
        let (_, place) = *offered.first().filter(|(at, _)| *at <= now)?;
        offered.pop_first();
        if offered.is_empty() {
            self.offered.remove(queue);
        }
        Some(place)
    }

    pub(in crate::kernel) fn hold(&mut self, place: Place, number: u32, until: Monotonic) {
        self.leased.insert(place, Lease { number, state: State::Held(until) });
    }

    pub(in crate::kernel) fn is_leased(&self, place: Place) -> bool {
        self.leased.contains_key(&place)
    }

    /// Extends a lease to `until`.
    ///
    /// # Errors
    /// The reason that the worker does not hold this lease.
    pub(in crate::kernel) fn renew(&mut self, held: Held, until: Monotonic) -> Result<(), String> {
        self.held(held)?.state = State::Held(until);
        Ok(())
    }

    /// Ends a leased attempt and returns its report for the log.
    ///
    /// # Errors
    /// The reason that the worker does not hold this lease.
    pub(in crate::kernel) fn end(
        &mut self,
        held: Held,
        result: AttemptResult,
        caller: Caller,
    ) -> Result<Report, String> {
        self.held(held)?.state = State::Ended(Some(caller));
        Ok(Report { place: held.place, attempt: held.number, result })
    }

    fn held(&mut self, Held { place, number, .. }: Held) -> Result<&mut Lease, String> {
        match self.leased.get_mut(&place) {
            Some(lease) if lease.number == number && matches!(lease.state, State::Held(_)) => Ok(lease),
            Some(lease) if lease.number == number => {
                Err(format!("attempt {number} has ended already, by its worker or with its lease"))
            }
            Some(lease) => Err(format!("attempt {} is under way, and not {number}", lease.number)),
            None => {
                Err(format!("attempt {number} is under way no more: its lease or the side effect has ended"))
            }
        }
    }

    /// Reports expired leases as failed attempts.
    pub(in crate::kernel) fn expire(
        &mut self,
        now: Monotonic,
        reports: &mut Vec<Report>,
        marks: &mut dyn Marks,
    ) {
        for (place, lease) in &mut self.leased {
            if let State::Held(until) = lease.state
                && until <= now
            {
                marks.hit(Mark::LeaseExpired);
                lease.state = State::Ended(None);
                let result =
                    AttemptResult::Failed { why: Blob::from(NOT_RENEWED.to_vec()), rest: Nanos::default() };
                reports.push(Report { place: *place, attempt: lease.number, result });
            }
        }
    }

    /// Removes the leases whose results the outbox has applied. Appends their waiting workers to
    /// `recorded`, and the side effects that need a retry to `again`.
    pub(in crate::kernel) fn settle(
        &mut self,
        outbox: &Outbox,
        recorded: &mut Vec<Caller>,
        again: &mut Vec<Place>,
    ) {
        self.leased.retain(|place, lease| {
            let intent = outbox.get(*place);
            if intent.is_some_and(|intent| intent.failures < lease.number) {
                return true;
            }
            if let State::Ended(Some(caller)) = lease.state {
                recorded.push(caller);
            }
            again.extend(intent.map(|_| *place));
            false
        });
    }

    /// Returns the workers that wait for a result to be committed.
    pub(in crate::kernel) fn waiting(&self) -> impl Iterator<Item = Caller> {
        self.leased.values().filter_map(|lease| match lease.state {
            State::Ended(caller) => caller,
            State::Held(_) => None,
        })
    }

    /// Returns the time at which the next lease expires.
    pub(in crate::kernel) fn deadline(&self) -> Option<Monotonic> {
        let until = |lease: &Lease| match lease.state {
            State::Held(until) => Some(until),
            State::Ended(_) => None,
        };
        self.leased.values().filter_map(until).min()
    }
}

const NOT_RENEWED: &[u8] = b"the lease of the worker ended";
