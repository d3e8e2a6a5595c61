//! A partition's portions of the limits of a consumer group whose topic has several partitions.
//!
//! Invariants:
//! * A portion grows only in the round that has last lowered it, so no broker hands out what another has counted.
//! * A new concurrency or rate begins with nothing, because the other partitions may be using all of it. A flow or a
//!   task that its home has not lent is the exception: the next round counts its earlier deliveries.

use alloc::vec::Vec;

use super::{Allowance, Pace};
use crate::events::agenda::Agenda;
use crate::events::api::jobs::{GroupLimits, Share};
use crate::events::api::portions::{
    Amount, Direction, Holding, Holdings, Moved, MovedPortion, Portion, PortionChange, SCOPES_MAX, Scope,
};
use crate::events::group::{Group, GroupKey, Moment};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The state of the rounds in which brokers move the portions.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Division {
    /// The last round. Only that round may raise a portion.
    pub(super) round: u64,
    /// The portion of the limits of the whole group.
    pub(super) portion: Portion,
    /// The partitions that are the homes of flows and tasks, or 0 until a round has told.
    pub(super) original_count: u32,
    /// The loans from earlier rounds are void, because the limits have changed since.
    pub(super) loans_from_round: u64,
}

impl Group {
    /// Returns true if a broker must watch its portions.
    pub(in crate::events) fn is_divided(&self) -> bool {
        let divides_own = self.jobs.allowance.as_deref().is_some_and(|Allowance { limits, share }| {
            share.count > 1 && (limits.concurrency.is_some() || limits.rate.is_some())
        });
        divides_own || self.lacks_homes() || !self.jobs.loans.is_empty()
    }

    /// Returns true if events below `end` may wait for a portion, and the group has no member. Brokers then pass the turns
    /// on only slowly, so a worker must join although it gets nothing yet.
    pub(in crate::events) fn awaits_member(&self, end: u64) -> bool {
        self.members.is_empty() && self.is_divided() && (self.buffered(end) > 0 || self.jobs.flows.len() > 0)
    }

    /// `end` is the end of the events that may be granted, or `None` in a paused topic.
    pub(in crate::events) fn holdings(
        &self,
        scopes: &[Scope],
        loans_from: u64,
        end: Option<u64>,
    ) -> Option<Holdings> {
        self.limits()?;
        Some(Holdings {
            round: self.division().round,
            is_divided: self.is_divided(),
            lacks_homes: self.lacks_homes(),
            has_members: !self.members.is_empty(),
            scopes: scopes.iter().take(SCOPES_MAX).map(|scope| self.holding(*scope, end)).collect(),
            loans: self.loans_from(loans_from),
        })
    }

    /// Gives up the portion of each limit that [`Self::set_limits`] is about to change.
    pub(in crate::events) fn prepare_division(&mut self, limits: &GroupLimits, share: Share, is_copy: bool) {
        let count_before = self.jobs.allowance.as_ref().map(|known| known.share.count);
        if share.count <= 1 && count_before.is_none_or(|count| count == 1) {
            return;
        }
        let mut division = self.division();
        // The first split of a topic's only partition must not stop its flows until a round.
        if count_before == Some(1) && is_copy {
            division.original_count = 1;
        }
        if let Some(before) = self.limits()
            && !is_copy
        {
            let next_round = division.round.saturating_add(1);
            if before.concurrency != limits.concurrency {
                division.round = next_round;
                division.portion = Portion { slots: 0, owned_slots: 0, ..division.portion };
            }
            if before.rate != limits.rate {
                division.round = next_round;
                division.portion.rate_units = 0;
            }
            let keeps_loans = before.flow_concurrency == limits.flow_concurrency
                && before.flow_rate == limits.flow_rate
                && before.flows == limits.flows
                && before.tasks == limits.tasks;
            if !keeps_loans {
                division.round = next_round;
                division.loans_from_round = next_round;
            }
        }
        self.jobs.division = Some(division);
    }

    pub(in crate::events) fn move_portions(
        &mut self,
        place: GroupKey,
        PortionChange { round, direction, amounts }: &PortionChange,
        end: u64,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Moved {
        let mut division = self.division();
        let Some(allowance) = &mut self.jobs.allowance else { return Moved::Unlimited };
        match *direction {
            Direction::Lower { count, original_count }
                if *round > division.round && count >= allowance.share.count =>
            {
                allowance.share.count = count;
                division.round = *round;
                division.original_count = original_count;
            }
            Direction::Raise if *round == division.round => {}
            Direction::Lower { .. } | Direction::Raise => return Moved::Outdated,
        }
        self.jobs.division = Some(division);
        let mut results = Vec::with_capacity(amounts.len());
        for amount in amounts {
            let scope = amount.scope;
            let holding = self.holding(scope, Some(end));
            let before = holding.portion;
            let after = match direction {
                Direction::Lower { .. } => lowered(before, amount, holding.open),
                Direction::Raise => raised(before, amount),
            };
            assert!(after.slots <= after.owned_slots, "a partition uses only slots that it owns");
            let mut paid_until = self.pace(scope).map_or(moment.now, |pace| pace.until.max(moment.now));
            if after.rate_units > before.rate_units && moment.after(amount.paced_for) > paid_until {
                paid_until = moment.after(amount.paced_for);
                self.put_pace(place, scope, Pace::until(paid_until, moment), agenda);
            }
            match scope {
                Some(hash) => self.set_loan(hash, after),
                None => {
                    division.portion = after;
                    self.jobs.division = Some(division);
                }
            }
            let after = self.holding(scope, Some(end));
            results.push(MovedPortion { before, after, paced_for: paid_until.since(moment.now) });
        }
        Moved::Done(results)
    }

    fn holding(&self, scope: Scope, end: Option<u64>) -> Holding {
        let end = if self.head.is_paused { None } else { end };
        if let Some(hash) = scope {
            return self.holding_of_scope(hash, end.is_none());
        }
        let limits = self.limits().expect("the caller has checked it");
        Holding {
            concurrency: limits.concurrency,
            rate: limits.rate,
            portion: self.division().portion,
            open: self.open_count(),
            waiting: end.map_or(0, |end| self.buffered(end)),
            is_home: true,
            is_obsolete: false,
        }
    }

    /// Returns the division, or the equal of a fixed share.
    fn division(&self) -> Division {
        let Some(allowance) = &self.jobs.allowance else { return Division::default() };
        self.jobs.division.unwrap_or_else(|| {
            let GroupLimits { concurrency, rate, .. } = allowance.limits;
            let slots = concurrency.map_or(0, |total| allowance.fixed_slots(total));
            let rate_units = rate.map_or(0, |rate| rate.units().div_ceil(allowance.share.count));
            Division { portion: Portion { slots, owned_slots: slots, rate_units }, ..Division::default() }
        })
    }
}

fn lowered(before: Portion, amount: &Amount, open_count: u64) -> Portion {
    let slots = amount.slots.min(before.slots);
    let in_use = u32::try_from(open_count).unwrap_or(u32::MAX);
    Portion {
        slots,
        owned_slots: slots.max(in_use).min(before.owned_slots),
        rate_units: amount.rate_units.min(before.rate_units),
    }
}

fn raised(before: Portion, amount: &Amount) -> Portion {
    let slots = amount.slots.max(before.slots);
    Portion {
        slots,
        owned_slots: slots.max(before.owned_slots),
        rate_units: amount.rate_units.max(before.rate_units),
    }
}
