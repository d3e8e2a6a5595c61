//! What a member of a consumer group knows of its deliveries, and how it answers them.

use std::collections::{BTreeMap, BTreeSet};

use chronon_core::events::{Deliveries, Disposition, GrantId, Settlement};
use chronon_core::types::Nanos;

use crate::random::Draw;

/// What a member knows of its deliveries.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// By grant: the event's offset, and the attempt.
    pub(super) open: BTreeMap<GrantId, (u64, u32)>,
    /// Of these, what is known to be where it was forwarded to.
    pub(super) arrived: BTreeSet<GrantId>,
    /// What was open and is over: some answer it nevertheless, late or once more.
    over: BTreeMap<GrantId, u32>,
    pub(super) is_attached: bool,
}

impl Known {
    /// How it answers what is open with it, some of which is poison, and now and then what is over.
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
        for (grant, (offset, attempt)) in &self.open {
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

    /// How far it had come with what is open, if it goes now.
    pub(super) fn begun(&self, draw: &mut Draw) -> Option<GrantId> {
        let place = draw.below(4) as usize;
        self.open.keys().nth(place).or(self.open.keys().last()).copied()
    }

    /// Hears what it was granted.
    pub(super) fn hear(&mut self, granted: &Deliveries) {
        for delivery in &granted.deliveries {
            self.over.remove(&delivery.grant);
            self.open.insert(delivery.grant, (delivery.offset, delivery.attempt));
        }
    }

    /// A delivery is over.
    pub(super) fn end(&mut self, grant: GrantId) {
        if let Some((_, attempt)) = self.open.remove(&grant) {
            self.over.insert(grant, attempt);
        }
        while self.over.len() > OVER_MAX {
            self.over.pop_first();
        }
    }
}

/// Whether a number is among this share of all: the same for everybody, whenever it is asked.
pub(super) fn is_chosen(number: u64, ppm: u32) -> bool {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 44 < u64::from(ppm)
}

/// Of what is over a member remembers the latest.
const OVER_MAX: usize = 16;
