//! A partition's portions of the limits of single flows and tasks, in a topic with several partitions.
//!
//! A group may have millions of flows, so a portion needs no state by default. The hash of a flow or a task selects one
//! partition as its *home*, which has all of its limits. The others have nothing. Events without a key go to the home
//! of their flow, so they need no exchange between partitions.
//!
//! A *loan* records any other portion, both in the home and in the partition that has borrowed from it. An empty loan
//! asks for a portion, because brokers find their work by listing the loans.
//!
//! Invariant: if a lane waits for a portion, its flow or task has a loan.

use alloc::vec::Vec;
use core::ops::Bound;

use super::tasks::OwnLimit;
use crate::events::api::jobs::Rate;
use crate::events::api::portions::{Holding, LOANS_PAGE, Portion};
use crate::events::group::Group;
use crate::events::job_state::Lane;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{u64_of, usize_of};

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Loan {
    portion: Portion,
    /// The round that has set the portion.
    round: u64,
    /// The lane that the scope has blocked last.
    last_blocked: Option<Lane>,
}

impl Group {
    /// Returns true if flows or tasks have limits that several partitions share.
    pub(in crate::events) fn may_borrow(&self) -> bool {
        self.jobs.allowance.as_ref().is_some_and(|known| known.share.count > 1 && known.limits.has_scoped())
    }

    pub(super) fn lacks_homes(&self) -> bool {
        self.may_borrow() && self.jobs.division.is_none_or(|division| division.original_count == 0)
    }

    pub(super) fn loans_from(&self, hash: u64) -> Vec<u64> {
        self.jobs.loans.range(Bound::Included(&hash)).map(|(hash, _)| *hash).take(LOANS_PAGE).collect()
    }

    /// Returns the partition's portion of the limits of a flow or a task.
    #[inline]
    pub(super) fn portion_of(&self, hash: u64, limit: OwnLimit) -> Portion {
        let Some(division) = self.jobs.division else { return whole(limit) };
        match self.jobs.loans.get(&hash) {
            Some(loan) if loan.round >= division.loans_from_round => loan.portion,
            Some(_) => Portion::default(),
            None => self.default_portion(hash, limit),
        }
    }

    /// Asks for a portion of a flow or a task that is at its limit, unless it has a loan or this is its home.
    #[inline]
    pub(in crate::events::group) fn ask_for_loan(&mut self, hash: u64, blocked: Option<Lane>) {
        if let Some(loan) = self.jobs.loans.get_mut(&hash) {
            loan.last_blocked = blocked.or(loan.last_blocked);
        } else if !self.is_home(hash) && self.is_in_use(hash) {
            self.jobs.loans.insert(hash, Loan { last_blocked: blocked, ..Loan::default() });
        }
    }

    pub(super) fn set_loan(&mut self, hash: u64, portion: Portion) {
        let round = self.jobs.division.expect("only a round sets a loan").round;
        let last_blocked = self.jobs.loans.get(&hash).and_then(|loan| loan.last_blocked);
        self.jobs.loans.insert(hash, Loan { portion, round, last_blocked });
        if self.is_obsolete(hash) {
            self.jobs.loans.remove(&hash);
        }
        self.follow_limits(hash);
    }

    pub(super) fn holding_of_scope(&self, hash: u64, is_paused: bool) -> Holding {
        let limit = self.limit_of(hash);
        let all = whole(limit);
        let most = usize_of(all.slots.max(all.rate_units).into()).min(WAITING_COUNTED_MAX);
        Holding {
            concurrency: limit.concurrency,
            rate: limit.rate,
            portion: self.portion_of(hash, limit),
            open: self.open_in(hash).into(),
            waiting: if is_paused { 0 } else { u64_of(self.count_waiting(hash, most)) },
            is_home: self.is_home(hash),
            is_obsolete: self.jobs.loans.contains_key(&hash) && self.is_obsolete(hash),
        }
    }

    /// Returns true if a loan says no more than its absence would. A busy home keeps its loan too, or the broker that
    /// passes the turns on would change with each turn.
    fn is_obsolete(&self, hash: u64) -> bool {
        let limit = self.limit_of(hash);
        if whole(limit) == Portion::default() {
            return true;
        }
        self.portion_of(hash, limit) == self.default_portion(hash, limit) && !self.is_in_use(hash)
    }

    fn default_portion(&self, hash: u64, limit: OwnLimit) -> Portion {
        if self.is_home(hash) { whole(limit) } else { Portion::default() }
    }

    #[inline]
    fn is_home(&self, hash: u64) -> bool {
        let Some((division, allowance)) = self.jobs.division.zip(self.jobs.allowance.as_deref()) else {
            return true;
        };
        hash.checked_rem(division.original_count.into()) == Some(allowance.share.position.into())
    }

    fn is_in_use(&self, hash: u64) -> bool {
        self.open_in(hash) > 0 || self.count_waiting(hash, 1) > 0
    }

    fn count_waiting(&self, hash: u64, most: usize) -> usize {
        let last_blocked = self.jobs.loans.get(&hash).and_then(|loan| loan.last_blocked);
        self.jobs.flows.count_waiting(hash, last_blocked, most)
    }
}

fn whole(limit: OwnLimit) -> Portion {
    let slots = limit.concurrency.unwrap_or(0);
    Portion { slots, owned_slots: slots, rate_units: limit.rate.map_or(0, Rate::units) }
}

/// A busier scope gets its slots in several rounds.
const WAITING_COUNTED_MAX: usize = 1024;
