//! Checks a quota in both directions, for a client that makes one call at a time at one node.

use std::time::Duration;

use chronon_db::catalog::access::{Allotment, Quota};

use super::super::history::Findings;
use super::plan::{Resource, Trouble};
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct QuotaOracle {
    pub resource: Resource,
    /// The earliest and the latest time at which a rate has paid for the accepted calls.
    paid_earliest: WorldTime,
    paid_latest: WorldTime,
    /// The times of the accepted calls that still count.
    accepted: Vec<WorldTime>,
}

impl QuotaOracle {
    pub(super) fn new(resource: Resource) -> Self {
        Self { resource, paid_earliest: WorldTime::ZERO, paid_latest: WorldTime::ZERO, accepted: Vec::new() }
    }

    pub(super) fn accepted(&mut self, asked_at: WorldTime, now: WorldTime, findings: &mut Findings) {
        let has_room = match self.resource {
            Resource::Requests | Resource::Bytes => self.paid_earliest <= now.after(BURST_NS + DRIFT_NS),
            Resource::Connections | Resource::Partitions => self.accepted.len() < COUNT,
            // The one call declares the schedule.
            Resource::Occurrences => true,
            Resource::PendingEvents => {
                self.accepted.iter().filter(|at| at.after(SURVEY_NS) < asked_at).count() < COUNT
            }
        };
        findings.check("QuotaExact", has_room, || {
            format!(
                "expected a refusal, since the quota of {:?} is used up, but a call passed",
                self.resource
            )
        });
        let cost_ns = SECOND / COUNT as u64;
        // The bytes of an event beside its payload count too.
        let cost_ns_max = if self.resource == Resource::Bytes { cost_ns * 4 / 3 } else { cost_ns };
        self.paid_earliest = self.paid_earliest.max(asked_at).after(cost_ns);
        self.paid_latest = self.paid_latest.max(now).after(cost_ns_max);
        self.accepted.push(now);
    }

    pub(super) fn refused(
        &self,
        asked_at: WorldTime,
        now: WorldTime,
        wait: Duration,
        findings: &mut Findings,
    ) {
        let wait_ns = wait.as_nanos() as u64;
        let is_right = match self.resource {
            Resource::Requests | Resource::Bytes => {
                asked_at.after(BURST_NS + wait_ns) <= self.paid_latest.after(DRIFT_NS)
                    && self.paid_earliest <= now.after(BURST_NS + wait_ns + DRIFT_NS)
            }
            Resource::Connections | Resource::PendingEvents | Resource::Partitions => {
                self.accepted.len() >= COUNT
            }
            Resource::Occurrences => false,
        };
        findings.check("QuotaExact", is_right, || {
            format!(
                "expected a refusal to last until the quota of {:?} has room, but after {} calls one asks for {wait:?}",
                self.resource,
                self.accepted.len()
            )
        });
    }

    pub(super) fn is_unused(&self) -> bool {
        self.accepted.is_empty()
    }

    /// Checks the number of events that the client's schedule has published: they keep to the rate, and none is left out.
    pub(super) fn occurred(&self, asked_at: WorldTime, now: WorldTime, count: u64, findings: &mut Findings) {
        let declared_at = self.accepted[0];
        // The group may get a new primary, whose node allows a burst of its own.
        let most = 2 * (COUNT as u64 + 1) + now.since(declared_at) * COUNT as u64 / SECOND;
        let least = if asked_at.since(declared_at) > CATCH_UP_NS { OCCURRENCES.into() } else { 0 };
        findings.check("QuotaExact", (least..=most).contains(&count), || {
            format!("expected {least} to {most} occurrences under a quota of bytes, but there are {count}")
        });
    }

    pub(super) fn disconnected(&mut self) {
        self.accepted.pop();
    }
}

/// Returns the quota that allows [`COUNT`] of the greedy client's calls, at once or in a second.
pub(super) fn quota_of(resource: Resource) -> Quota {
    let count = COUNT as u64;
    let (_, bytes) = Trouble::Greedy(resource).ballast();
    let mut quota = Quota::default();
    match resource {
        Resource::Requests => quota.requests_per_s = count,
        Resource::Partitions => {}
        Resource::Bytes | Resource::Occurrences => quota.bytes_per_s = count * bytes as u64,
        Resource::Connections => quota.connections = count,
        Resource::PendingEvents => quota.pending_events = count,
    }
    quota
}

/// Returns the allotment that allows [`COUNT`] partitions beside those that the client has.
pub(super) fn allotment_of(resource: Resource, held: u64) -> Allotment {
    Allotment::new(if resource == Resource::Partitions { held + COUNT as u64 } else { 0 }, 0)
}

/// The count of the greedy client's schedule.
pub(super) const OCCURRENCES: u32 = 16;
/// The time in which its quota pays for them all, and the planner gets to them.
const CATCH_UP_NS: u64 = 8 * SECOND;
const COUNT: usize = 3;
const BURST_NS: u64 = SECOND;
/// Allows for the drift of the node's clock.
const DRIFT_NS: u64 = 20 * MILLISECOND;
/// The shipped interval at which pending events are counted, and the time for a replica to learn of them.
const SURVEY_NS: u64 = 7 * SECOND;
