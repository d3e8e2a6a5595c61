//! Keeps a slow claim from handing out deliveries whose leases have mostly run out.
//!
//! A worker counts a lease from the arrival of its delivery. An aged lease is renewed and not released,
//! because a cluster that is always this slow would otherwise deliver nothing.

use std::time::Duration;

use chronon_db::events::{Disposition, Settled};

use super::settler::{settle, settlement};
use crate::api::Delivered;
use crate::task::{Context, Next, Patience, Step};
use crate::units::{duration, nanos};

/// The deliveries that one command has granted.
#[derive(Clone)]
pub(super) struct Leased {
    pub deliveries: Vec<Delivered>,
    /// The leases began between these two times.
    pub asked_at: Duration,
    pub answered_at: Duration,
    /// The wait for a renewal, during which the claim's other leases age.
    pub patience: Patience,
}

/// Returns the deliveries that are still open, after renewing the aged ones.
pub(super) fn hand_over(cx: &mut Context<'_>, mut batches: Vec<Leased>) -> Step<Vec<Delivered>> {
    let now = cx.now()?;
    if batches.iter().any(|batch| batch.is_aged(now)) {
        let (renewed, unrenewed) = cx.collect(batches, |cx, batches, unrenewed| {
            let count = batches.len();
            let renewed = cx.each(batches, |cx, batch| {
                cx.attempt("renew the leases of a slow claim", |cx| {
                    cx.with_patience(batch.patience, |cx| batch.renew(cx))
                })
            })?;
            let failed = batches.iter().zip(renewed.iter()).filter(|(_, renewed)| renewed.is_none());
            unrenewed.extend(failed.map(|(batch, _)| batch.clone()));
            *batches = renewed.iter().flatten().cloned().collect();
            // The other leases have aged again while a renewal timed out.
            Ok(Next::again_if(batches.len() < count))
        })?;
        // Leaving out a delivery whose lease still runs would spend an attempt that no worker sees.
        let now = cx.now()?;
        batches = renewed;
        batches.extend(unrenewed.iter().filter(|batch| batch.is_running(now)).cloned());
    }
    Ok(batches.into_iter().flat_map(|batch| batch.deliveries).collect())
}

impl Leased {
    /// Returns true if too much of the lease may have passed.
    pub(super) fn is_aged(&self, now: Duration) -> bool {
        self.deliveries
            .first()
            .is_some_and(|first| now >= self.asked_at + age_max(duration(first.ack_timeout)))
    }

    fn is_running(&self, now: Duration) -> bool {
        self.deliveries.first().is_some_and(|first| now < self.asked_at + duration(first.ack_timeout))
    }

    fn renew(&self, cx: &mut Context<'_>) -> Step<Self> {
        let asked_at = cx.now()?;
        if !self.is_aged(asked_at) {
            return Ok(self.clone());
        }
        let renewal =
            |delivered: &Delivered| (settlement(&delivered.delivery, Disposition::InProgress), false);
        let renewals: Vec<_> = self.deliveries.iter().map(renewal).collect();
        let results = settle(cx, &self.deliveries[0].membership, &renewals, &[], &[])?.results;
        let mut deliveries = Vec::new();
        for (mut delivered, result) in self.deliveries.iter().cloned().zip(results) {
            if result == Settled::Done {
                delivered.delivery.until = delivered.delivery.until.after(nanos(asked_at - self.answered_at));
                deliveries.push(delivered);
            }
        }
        Ok(Self { deliveries, asked_at, answered_at: cx.now()?, ..*self })
    }
}

fn age_max(lease: Duration) -> Duration {
    (lease / 2).max(USUAL_AGE_MAX)
}

/// A lease that is shorter than a commit cannot be renewed in time. Its delivery must still reach the
/// worker, whose late acknowledgement counts.
const USUAL_AGE_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronon_core::types::{Blob, Op, Timestamp};
    use chronon_db::catalog::{Layout, Topic};
    use chronon_db::events::{
        Deliveries, Delivery, Due, EventData, EventName, EventsAnswer, GrantId, MemberId, Stored, TopicConfig,
    };

    use super::{Delivered, Duration, Leased, Patience, Settled, hand_over, nanos};
    use crate::api::Membership;
    use crate::scheduler::{Answered, Failure, Outcome, Owner, Waiter};
    use crate::shared::Shared;
    use crate::task::{Tasks, encoded, tests::shared};

    const LEASE: Duration = Duration::from_secs(10);

    /// Returns the offsets 0 and 1, granted at time 0.
    fn leased(shared: &mut Shared) -> Leased {
        let config = TopicConfig::default();
        let topic = Topic { number: 1, partitions: 1, config, endpoints: Vec::new(), is_going: false };
        let topic = shared.placement.known("t".to_owned(), topic, Layout::default());
        shared.catalog.note(Op::new(1), "t", Some(&topic));
        let partition = shared.placement.nth(&topic, 0);
        let delivered = |offset| Delivered {
            partition: partition.clone(),
            membership: Arc::new(Membership {
                partition: partition.id,
                group: "g".to_owned(),
                member: MemberId(1),
            }),
            delivery: Delivery {
                grant: GrantId { op: Op::new(2), seq: offset },
                attempt: 1,
                until: Timestamp::default().after(nanos(LEASE)),
                offset,
                due_ms: 0,
                stored: Stored { op: Op::new(1), index: 0, item: 0 },
            },
            ack_timeout: nanos(LEASE),
            accepted: Timestamp::default(),
            event: EventData {
                name: EventName { partition_key: String::new(), message_id: offset.to_string() },
                ordering_key: String::new(),
                due: Due::In(0),
                expires: None,
                payload: Blob::from(Vec::new()),
                meta: Vec::new(),
                allow_duplicate: false,
                fields: None,
            }
            .into(),
        };
        Leased {
            deliveries: vec![delivered(0), delivered(1)],
            asked_at: Duration::ZERO,
            answered_at: Duration::ZERO,
            patience: Patience::Full,
        }
    }

    /// Returns the offset of each delivery that the worker gets, and the second at which its lease ends.
    fn handed_over(second: u64, renewal: Option<Answered>) -> Vec<(u64, u64)> {
        let mut shared = shared();
        let batch = leased(&mut shared);
        let mut tasks = Tasks::new(Owner::Calls);
        shared.scheduler.now = Duration::from_secs(second);
        tasks.spawn(&mut shared, move |cx| hand_over(cx, vec![batch.clone()]), Result::unwrap);
        let (waiter, outcome) = shared.scheduler.ready.pop_front().unwrap();
        let mut result = tasks.resume(&mut shared, waiter, outcome);
        if let Some(answer) = renewal {
            result = tasks.resume(&mut shared, Waiter { turn: 1, ..waiter }, Outcome::Answered(answer));
        }
        let deliveries = result.unwrap().into_iter().map(|delivered| delivered.delivery);
        deliveries.map(|delivery| (delivery.offset, delivery.until.as_nanos() / 1_000_000_000)).collect()
    }

    #[test]
    fn a_young_lease_needs_no_command() {
        assert_eq!(handed_over(4, None), [(0, 10), (1, 10)]);
    }

    #[test]
    fn an_aged_lease_is_renewed_and_a_lost_one_is_left_out() {
        let answer = EventsAnswer::Settled {
            results: vec![Settled::Stale { why: String::new() }, Settled::Done],
            granted: Deliveries::default(),
            floor: 0,
            in_hand: GrantId::default(),
        };
        assert_eq!(handed_over(6, Some(Ok((Op::new(3), encoded(&answer))))), [(1, 16)]);
    }

    #[test]
    fn after_a_failed_renewal_only_running_leases_are_handed_over() {
        let outage = || Some(Err(Failure::Unavailable(String::new())));
        assert_eq!(handed_over(6, outage()), [(0, 10), (1, 10)]);
        assert_eq!(handed_over(10, outage()), []);
    }
}
