//! A consumer group's timeouts, workers, reservations and cancelled events.

use chronon_core::types::{Nanos, Op};
use chronon_db::events::{Delivery, Disposition, GrantId, GroupLimits, MemberId, Settlement};

use super::Consumers;
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::job_state::Timing;
use crate::oracle::event_fates::times::Times;

/// The named sender of a settlement.
#[derive(Clone, Debug)]
pub(in crate::oracle::event_fates) struct Worker {
    pub name: String,
    /// True if the attempt was open, and the member had its name at the grant.
    pub is_timed: bool,
}

impl Consumers {
    pub(in crate::oracle::event_fates) fn limited(&mut self, op: Op, limits: &GroupLimits, is_copy: bool) {
        if is_copy && !self.timeouts.is_empty() {
            return;
        }
        self.timeouts.push((op, limits.timeout.map_or(u64::MAX, Nanos::as_nanos)));
        if let Some(lost_max) = limits.lost_leases_max {
            self.lost_leases_max = self.lost_leases_max.max(lost_max.saturating_add(1));
            self.attempts.lose_count();
        }
    }

    /// Returns the timeouts that the group has had during an entry. `u64::MAX` stands for none.
    pub(in crate::oracle::event_fates) fn timeouts_at(&self, op: Op) -> Vec<u64> {
        let before =
            self.timeouts.iter().rfind(|(set_at, _)| *set_at < op).map_or(u64::MAX, |(_, timeout)| *timeout);
        let during = self.timeouts.iter().filter(|(set_at, _)| *set_at == op).map(|(_, timeout)| *timeout);
        during.chain([before]).collect()
    }

    /// A member keeps its first name.
    pub(in crate::oracle::event_fates) fn named(&mut self, member: MemberId, name: &str, op: Op) {
        let known = self.members.get_mut(&member).expect("the member has just claimed");
        known.name.get_or_insert_with(|| (name.to_owned(), op));
    }

    pub(in crate::oracle::event_fates) fn cancelled(&mut self, seq: u64) {
        self.cancelled.insert(seq);
        self.held.remove(&seq);
        self.attempts.forget(seq);
    }

    /// Records the grants of a restore. No consumer sees them, so they ignore pauses.
    pub(in crate::oracle::event_fates) fn reserved(
        &mut self,
        member: MemberId,
        deliveries: &[(&Delivery, Timing)],
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let known = self.renew(member, RESERVATION_LEASE, times, compared);
        known.credits = 0;
        known.open_max = known.open_max.saturating_add(deliveries.len() as u32);
        for (delivery, timing) in deliveries {
            self.reservations.insert(delivery.grant);
            self.told(member, (delivery, *timing), times, compared)?;
        }
        Ok(())
    }

    pub(in crate::oracle::event_fates) fn is_reserved(&self, grant: GrantId) -> bool {
        self.reservations.contains(&grant)
    }

    pub(super) fn was_reserved(&self, seq: u64) -> bool {
        self.reservations.iter().any(|grant| grant.seq == seq)
    }

    /// Returns the highest number that an attempt of an event may have, unless it has no limit.
    pub(super) fn last_attempt(&self, timing: Timing) -> Option<u32> {
        let of_group = self.attempts_max?;
        let most = match timing.attempts_max {
            // An endpoint ignores the event's limit while it has none itself.
            Some(_) if timing.is_endpoint && of_group == 0 => 0,
            own => own.unwrap_or(of_group),
        };
        (most > 0).then(|| most.saturating_add(self.lost_leases_max))
    }

    pub(super) fn worker(&self, member: MemberId, settlement: &Settlement, is_late: bool) -> Option<Worker> {
        let (name, named_at) = self.members.get(&member)?.name.clone()?;
        // An attempt that no reply has listed may have ended unseen.
        let is_open = settlement.disposition != Disposition::Ack
            || !is_late && self.attempts.has_seen_with(member, settlement);
        Some(Worker { name, is_timed: is_open && named_at <= settlement.granted })
    }
}

const RESERVATION_LEASE: Nanos = Nanos::from_secs(30);
