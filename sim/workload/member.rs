//! A simulated consumer group member: tracks its deliveries and decides how to settle them.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Nanos;
use chronon_db::events::{Deliveries, Disposition, GrantId, Settlement};

use crate::random::Draw;

/// A member's view of its deliveries.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// The offset and attempt number of each open delivery.
    pub(super) open: SortedMap<GrantId, (u64, u32)>,
    /// The open deliveries that are known to have reached the topic that they are forwarded to.
    pub(super) arrived: SortedSet<GrantId>,
    /// Finished deliveries. The member sometimes settles one anyway, late or twice.
    over: SortedMap<GrantId, u32>,
    pub(super) is_attached: bool,
}

impl Known {
    /// Draws settlements for the open deliveries, and occasionally for finished ones. Always nacks
    /// the `poison_ppm` share of events.
    pub(super) fn answers(&self, poison_ppm: u32, draw: &mut Draw) -> Vec<Settlement> {
        let late = self.over.iter().filter(|_| draw.below(20) == 0);
        let mut settlements: Vec<Settlement> = late
            .map(|(grant, attempt)| Settlement {
                seq: grant.seq,
                attempt: *attempt,
                granted: grant.op,
                disposition: Disposition::Ack,
            })
            .collect();
        for (grant, (offset, attempt)) in self.open.iter().take(BATCH_MAX) {
            let disposition = match draw.below(13) {
                _ if is_chosen(*offset, poison_ppm) => {
                    Disposition::Nack { rest: None, why: "poison".to_owned() }
                }
                0..=6 => Disposition::Ack,
                7 | 8 => {
                    let rest = draw.coin().then(|| Nanos::from_millis(draw.below(500)));
                    Disposition::Nack { rest, why: "no".to_owned() }
                }
                9 => Disposition::Term { why: "never".to_owned() },
                10 => Disposition::InProgress,
                11 => Disposition::Release,
                _ => continue,
            };
            settlements.push(Settlement {
                seq: grant.seq,
                attempt: *attempt,
                granted: grant.op,
                disposition,
            });
        }
        settlements
    }

    /// Draws the last delivery that the member has started, for a detach.
    pub(super) fn begun(&self, draw: &mut Draw) -> Option<GrantId> {
        let place = draw.below(4) as usize;
        self.open.keys().nth(place).or(self.open.keys().last()).copied()
    }

    /// Records new deliveries.
    pub(super) fn hear(&mut self, granted: &Deliveries) {
        for delivery in &granted.deliveries {
            self.over.remove(&delivery.grant);
            self.open.insert(delivery.grant, (delivery.offset, delivery.attempt));
        }
    }

    /// Marks a delivery as finished.
    pub(super) fn end(&mut self, grant: GrantId) {
        if let Some((_, attempt)) = self.open.remove(&grant) {
            self.over.insert(grant, attempt);
        }
        while self.over.len() > OVER_MAX {
            self.over.pop_first();
        }
    }
}

/// Returns true for a fixed share `ppm` of all numbers. The result depends only on the arguments.
pub(super) fn is_chosen(number: u64, ppm: u32) -> bool {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 44 < u64::from(ppm)
}

/// Number of finished deliveries that a member remembers.
const OVER_MAX: usize = 16;
/// The most open deliveries that one command settles, so that it fits the smallest size limit.
pub(super) const BATCH_MAX: usize = 12;
