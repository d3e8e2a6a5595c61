//! Checks deliveries against the settlements of their consumers, in any topic.

pub(super) mod handovers;

use chronon_broker::api::{Claimed, Delivered, Membership, Refused, Request, Response, Settle};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Op;
use chronon_db::events::{Disposition, Settled};

use super::findings::Findings;
use super::journeys::Journeys;
use crate::time::WorldTime;

#[derive(Clone, Default)]
pub(super) struct Deliveries {
    /// The event of each delivery.
    labels: SortedMap<Slot, String>,
    /// The attempt and grant of each confirmed acknowledgement.
    acknowledged: SortedMap<Slot, (u32, Op)>,
    /// The deliveries that a consumer has asked to dead-letter.
    terminated: SortedSet<Slot>,
}

/// A partition, a consumer group and a position in the ready sequence.
pub(super) type Slot = (i32, String, u64);

impl Deliveries {
    pub(super) fn asked(&mut self, request: &Request) {
        if let Request::Settle(Settle { membership, settlements, .. }) = request {
            let terms = settlements.iter().filter(|of| matches!(of.disposition, Disposition::Term { .. }));
            self.terminated.extend(terms.map(|of| slot(membership, of.seq)));
        }
    }

    pub(super) fn answered(
        &mut self,
        now: WorldTime,
        request: &Request,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
        journeys: &mut Journeys,
    ) {
        match (request, result) {
            (Request::Claim(claim), Ok(Response::Claim(Claimed { deliveries: claimed, .. }))) => {
                let count = claimed.len();
                let most = claim.count as usize;
                findings.check("WindowHolds", count <= most, || {
                    format!("expected at most {most} deliveries for a claim, but got {count}")
                });
            }
            (Request::Settle(Settle { membership, settlements, .. }), _) => {
                for (index, of) in settlements.iter().enumerate() {
                    let slot = slot(membership, of.seq);
                    let outcome = match result {
                        Ok(Response::Settle(settled)) => match settled.results.get(index) {
                            Some(Settled::Done) => Ok(()),
                            Some(Settled::Stale { why }) => Err(format!("ignored: {why}")),
                            None => panic!("the reply to a settlement has no result for it"),
                        },
                        Ok(other) => panic!("a settlement was answered with {other:?}"),
                        Err(error) => Err(format!("failed: {error}")),
                    };
                    if let Some(label) = self.labels.get(&slot) {
                        let verb = verb(&of.disposition);
                        let end = outcome.as_ref().err();
                        let end = end.map_or("confirmed", String::as_str);
                        let what = format!("group {} {verb} attempt {}, {end}", membership.group, of.attempt);
                        journeys.note(now, label, what, None);
                    }
                    if of.disposition == Disposition::Ack && outcome.is_ok() {
                        self.acknowledged.insert(slot, (of.attempt, of.granted));
                    }
                }
            }
            _ => {}
        }
    }

    pub(super) fn delivered(
        &mut self,
        now: WorldTime,
        label: String,
        Delivered { partition, membership, delivery, .. }: &Delivered,
        findings: &mut Findings,
        journeys: &mut Journeys,
    ) {
        let slot = slot(membership, delivery.grant.seq);
        let group = &membership.group;
        let is_later = |(attempt, op): &(u32, Op)| delivery.attempt > *attempt && delivery.grant.op > *op;
        findings.check("AckEndsDelivery", !self.acknowledged.get(&slot).is_some_and(is_later), || {
            format!(
                "expected no further attempt of event {label} after group {group} acknowledged it, but got one"
            )
        });
        let what =
            format!("delivered to group {group} of {}, attempt {}", partition.topic.name, delivery.attempt);
        journeys.note(now, &label, what, Some((partition.group, delivery.grant.op)));
        journeys.stored(&label, (partition.group, delivery.stored.op));
        self.labels.insert(slot, label);
    }

    /// Returns the number of a group's deliveries in a partition that were to be dead-lettered.
    pub(super) fn terminated(&self, partition: i32, group: &str) -> u64 {
        self.terminated.iter().filter(|(of, name, _)| *of == partition && name == group).count() as u64
    }
}

pub(super) fn slot(membership: &Membership, seq: u64) -> Slot {
    (membership.partition, membership.group.clone(), seq)
}

pub(super) fn verb(disposition: &Disposition) -> &'static str {
    match disposition {
        Disposition::Ack => "acknowledges",
        Disposition::Nack { .. } => "fails",
        Disposition::Term { .. } => "dead-letters",
        Disposition::InProgress => "renews",
        Disposition::Release => "releases",
        Disposition::Postpone { .. } => "puts off",
    }
}
