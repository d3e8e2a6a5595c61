//! A partition's portion of the concurrency and the rate of a consumer group whose topic has several partitions.
//!
//! Invariants:
//! * A portion grows only in the round that has last lowered it, so no broker hands out what another has counted.
//! * A new concurrency or rate begins with nothing, because the other partitions may be using all of it.

use super::{Allowance, Pace};
use crate::events::agenda::Agenda;
use crate::events::api::jobs::{Direction, GroupLimits, Holding, Moved, Portion, PortionChange, Share};
use crate::events::group::{Group, GroupKey, Moment};
use crate::types::Nanos;

impl Group {
    /// Returns true if the partitions of its topic divide a limit.
    pub(in crate::events) fn is_divided(&self) -> bool {
        self.jobs.allowance.as_deref().is_some_and(|Allowance { limits, share }| {
            share.count > 1 && (limits.concurrency.is_some() || limits.rate.is_some())
        })
    }

    /// `end` is the end of the events that may be granted.
    pub(in crate::events) fn holding(&self, end: u64) -> Option<Holding> {
        let limits = self.limits()?;
        Some(Holding {
            concurrency: limits.concurrency,
            rate: limits.rate,
            portion: self.portion(),
            open: self.open_count(),
            waiting: if self.head.is_paused { 0 } else { self.buffered(end) },
        })
    }

    /// Gives up the portion of each limit that [`Self::set_limits`] is about to change.
    pub(in crate::events) fn prepare_portion(&mut self, limits: &GroupLimits, share: Share, is_copy: bool) {
        if share.count <= 1 && self.jobs.allowance.as_ref().is_none_or(|known| known.share.count == 1) {
            return;
        }
        let mut portion = self.portion();
        if let Some(before) = self.limits()
            && !is_copy
        {
            if before.concurrency != limits.concurrency {
                portion =
                    Portion { round: portion.round.saturating_add(1), slots: 0, owned_slots: 0, ..portion };
            }
            if before.rate != limits.rate {
                portion = Portion { round: portion.round.saturating_add(1), rate_units: 0, ..portion };
            }
        }
        self.jobs.portion = Some(portion);
    }

    pub(in crate::events) fn move_portion(
        &mut self,
        place: GroupKey,
        change: PortionChange,
        end: u64,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Moved {
        let before = self.portion();
        let open_count = u32::try_from(self.open_count()).unwrap_or(u32::MAX);
        let Some(allowance) = &mut self.jobs.allowance else { return Moved::Unlimited };
        let PortionChange { round, slots, rate_units, direction } = change;
        let after = match direction {
            Direction::Lower { count } if round > before.round && count >= allowance.share.count => {
                allowance.share.count = count;
                let slots = slots.min(before.slots);
                let owned_slots = slots.max(open_count).min(before.owned_slots);
                Portion { round, slots, owned_slots, rate_units: rate_units.min(before.rate_units) }
            }
            Direction::Raise { paced_for } if round == before.round => {
                let until = moment.after(paced_for);
                let paid_until = self.pace(None).map_or(moment.now, |pace| pace.until.max(moment.now));
                if rate_units > before.rate_units && until > paid_until {
                    self.put_pace(place, None, Pace::until(until, moment), agenda);
                }
                let slots = slots.max(before.slots);
                let owned_slots = slots.max(before.owned_slots);
                Portion { round, slots, owned_slots, rate_units: rate_units.max(before.rate_units) }
            }
            Direction::Lower { .. } | Direction::Raise { .. } => return Moved::Outdated,
        };
        assert!(after.slots <= after.owned_slots, "a partition uses only slots that it owns");
        self.jobs.portion = Some(after);
        let paced_for =
            self.pace(None).map_or(Nanos::default(), |pace| pace.until.max(moment.now).since(moment.now));
        Moved::Done { before, after: self.holding(end).expect("the group has limits"), paced_for }
    }

    /// Returns the portion, or the equal of a fixed share.
    fn portion(&self) -> Portion {
        let Some(allowance) = &self.jobs.allowance else { return Portion::default() };
        self.jobs.portion.unwrap_or_else(|| {
            let GroupLimits { concurrency, rate, .. } = allowance.limits;
            let slots = concurrency.map_or(0, |total| allowance.fixed_slots(total));
            let rate_units = rate.map_or(0, |rate| rate.units().div_ceil(allowance.share.count));
            Portion { round: 0, slots, owned_slots: slots, rate_units }
        })
    }
}
