//! Keeps a slow claim from handing out deliveries whose leases have mostly run out.
//!
//! A worker counts a lease from the arrival of its delivery. An aged lease is renewed and not released,
//! because a cluster that is always this slow would otherwise deliver nothing.

use std::time::Duration;

use chronon_core::events::{Disposition, EventsAnswer, Settled};

use super::settler::{settle, settlement};
use crate::api::{Delivered, Refused};
use crate::task::{Context, Next, Step};
use crate::units::{duration, nanos};

/// The deliveries that one command has granted.
#[derive(Clone)]
pub(super) struct Leased {
    pub deliveries: Vec<Delivered>,
    /// The leases began between these two times.
    pub asked_at: Duration,
    pub answered_at: Duration,
}

/// Returns the deliveries that are still open, after renewing the aged ones.
pub(super) fn hand_over(cx: &mut Context<'_>, mut batches: Vec<Leased>) -> Step<Vec<Delivered>> {
    let now = cx.now()?;
    if batches.iter().any(|batch| batch.is_aged(now)) {
        let (renewed, unrenewed) = cx.collect(batches, |cx, batches, unrenewed| {
            let count = batches.len();
            let renewed = cx.each(batches, |cx, batch| {
                cx.attempt("renew the leases of a slow claim", |cx| batch.renew(cx))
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
        let results = match settle(cx, &self.deliveries[0].membership, &renewals, &[])? {
            EventsAnswer::Settled { results, .. } => results,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let mut deliveries = Vec::new();
        for (mut delivered, result) in self.deliveries.iter().cloned().zip(results) {
            if result == Settled::Done {
                delivered.delivery.until = delivered.delivery.until.after(nanos(asked_at - self.answered_at));
                deliveries.push(delivered);
            }
        }
        Ok(Self { deliveries, asked_at, answered_at: cx.now()? })
    }
}

fn age_max(lease: Duration) -> Duration {
    (lease / 2).max(USUAL_AGE_MAX)
}

/// A lease that is shorter than a commit cannot be renewed in time. Its delivery must still reach the
/// worker, whose late acknowledgement counts.
const USUAL_AGE_MAX: Duration = Duration::from_secs(1);
