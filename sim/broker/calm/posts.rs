//! Checks the numbers and the times of a tenant's posts, which are exact while no fault strikes.

use chronon_broker::io::{Post, PostOutcome};
use chronon_core::collections::sorted::SortedMap;

use super::super::fields::header;
use super::super::history::Findings;
use super::super::names::wall_ms;
use super::super::receiver::Handling;
use super::plan::{CONCURRENCY, Habits, Outlet, Trouble};
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone, Default)]
pub(super) struct Posts {
    /// The last attempt at each delivery key.
    attempts: SortedMap<String, Attempt>,
    /// The number of posts that have failed in an outage of the receiver.
    futile_count: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Attempt {
    number: u32,
    token: u64,
    /// The machine that has posted it.
    machine: usize,
    ended_at: WorldTime,
    /// The end of its backoff, or of the rest that the receiver has asked for.
    retries_at: WorldTime,
}

impl Posts {
    pub(super) fn check(
        &mut self,
        now: WorldTime,
        machine: usize,
        habits: Habits,
        post: &Post,
        handling: &Handling,
        findings: &mut Findings,
    ) {
        let number = header(post, "Chronon-Attempt").and_then(|text| text.parse().ok()).unwrap_or(0);
        let token = post.token.split_once(':').and_then(|(_, text)| text.parse().ok()).unwrap_or(0);
        let rest_ns = match &handling.outcome {
            PostOutcome::Failed { retry_after, .. } if !retry_after.is_zero() => {
                retry_after.as_nanos() as u64
            }
            _ => habits.trouble.backoff_ns() << (u32::clamp(number, 1, 3) - 1),
        };
        let ended_at = now.after(handling.after_ns);
        let attempt = Attempt { number, token, machine, ended_at, retries_at: ended_at.after(rest_ns) };
        let last = self.attempts.insert(post.key.clone(), attempt).unwrap_or_default();
        let follows =
            number == last.number + 1 && token > last.token && now.after(DRIFT_NS) >= last.retries_at;
        // Placement moves primaries without a fault, and the new one repeats the posts that are in flight.
        let is_taken_over = machine != last.machine
            && number == last.number
            && token == last.token
            && now < last.ended_at.after(TAKEOVER_NS);
        findings.check("PostTrue", follows || is_taken_over, || {
            format!(
                "expected the next attempt, a higher token and a backoff after {last:?}, but got {post:?}"
            )
        });
        let age_s = (wall_ms(now) as u64 / 1000).abs_diff(post.signed_at);
        findings.check("PostTrue", age_s <= SIGNATURE_AGE_S_MAX, || {
            format!("expected a signature to have the time of its post, but it is off by {age_s} s")
        });

        if habits.partitions == 1 {
            let open_count = self.attempts.values().filter(|attempt| attempt.ended_at > now).count();
            findings.check("EndpointLimits", open_count <= CONCURRENCY as usize, || {
                format!(
                    "expected at most {CONCURRENCY} posts of a partition at once, but there are {open_count}"
                )
            });
        }
        if habits.trouble == Trouble::ReceiverDown
            && let Outlet::Endpoint { breaker } = habits.outlet
        {
            self.futile_count += u32::from(!handling.is_processed);
            findings.check("EndpointLimits", self.futile_count <= breaker + CONCURRENCY + PROBES_MAX, || {
                format!(
                    "expected the breaker to spare a receiver that is down, but it got {} posts",
                    self.futile_count
                )
            });
        }
    }
}

/// The outage of a receiver that is down.
pub(super) const OUTAGE_NS: u64 = 9 * SECOND;
/// The probes of that time, which follow after 1, 2 and 4 s.
const PROBES_MAX: u32 = 3;
/// The rounding to seconds, and the time for a grant to reach its broker.
const SIGNATURE_AGE_S_MAX: u64 = 2;
/// The time in which a new primary begins to post.
const TAKEOVER_NS: u64 = SECOND;
/// Allows for the drift of the nodes' clocks.
const DRIFT_NS: u64 = 50 * MILLISECOND;
