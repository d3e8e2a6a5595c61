//! A simulated webhook receiver, which fails in every way that a real one can.

use std::time::Duration;

use chronon_broker::io::{Post, PostOutcome};
use chronon_core::types::Hash;

use super::names::{CAMPAIGN_URL, DEAD_ORIGIN};
use crate::random::Draw;
use crate::time::MILLISECOND;

/// The receiver's handling of one post.
pub(crate) struct Handling {
    /// True if the receiver has processed the event, whatever the broker hears.
    pub is_processed: bool,
    pub outcome: PostOutcome,
    /// The time until the broker learns the outcome.
    pub after_ns: u64,
}

/// Handles a post, which fails with a probability of `fail_ppm` parts per million. Unless that is zero,
/// the receiver also has bad events, late answers and overloads. `period` is the same for all posts of half a second.
pub(crate) fn handle(post: &Post, fail_ppm: u32, period: &mut Draw, draw: &mut Draw) -> Handling {
    let fail_ppm = if post.target == CAMPAIGN_URL { 0 } else { fail_ppm };
    let timeout_ns = post.timeout.as_nanos() as u64;
    // The answers of an overload overlap, and differ in their `Retry-After`.
    let is_overloaded = period.chance(fail_ppm / 4);
    let is_late = fail_ppm > 0 && (is_overloaded || draw.below(8) == 0);
    let after_ns =
        if is_late { draw.below(LATE_NS_MAX) } else { draw.tailed(10 * MILLISECOND) }.min(timeout_ns);
    if post.target.starts_with(DEAD_ORIGIN) {
        let outcome =
            PostOutcome::Failed { status: None, why: "timed out".to_owned(), retry_after: Duration::ZERO };
        return Handling { is_processed: false, outcome, after_ns: timeout_ns };
    }
    if fail_ppm > 0
        && let Some(outcome) = outcome_if_bad(post)
    {
        let after_ns = if outcome.status().is_some() { after_ns } else { timeout_ns };
        return Handling { is_processed: false, outcome, after_ns };
    }
    if !is_overloaded && !draw.chance(fail_ppm) {
        let status = *draw.pick(&[200, 200, 201, 202, 204, 299]);
        return Handling { is_processed: true, outcome: PostOutcome::Accepted { status }, after_ns };
    }
    let failed = |why: &str, ms| PostOutcome::Failed {
        status: why.strip_prefix("status ").and_then(|status| status.parse().ok()),
        why: why.to_owned(),
        retry_after: Duration::from_millis(ms),
    };
    let rejected = |status| PostOutcome::Rejected { status, why: format!("status {status}") };
    let (is_processed, outcome, after_ns) = match draw.below(16) {
        choice if is_overloaded || (10..=12).contains(&choice) => {
            let status = *draw.pick(&["status 429", "status 503"]);
            (false, failed(status, *draw.pick(&[1000, 1000, 2000, 3000, 7000])), after_ns)
        }
        0..=2 => (false, failed("timed out", 0), timeout_ns),
        3..=5 => (true, failed("the reply was lost", 0), timeout_ns),
        6..=8 => (false, failed("status 503", 0), after_ns),
        9 => (true, failed("status 500", 0), after_ns),
        13 | 14 => (false, rejected(*draw.pick(&[401, 403, 404])), after_ns),
        _ => (false, rejected(410), after_ns),
    };
    Handling { is_processed, outcome, after_ns }
}

/// Makes one event in eight bad: its attempts all fail in the same way.
fn outcome_if_bad(post: &Post) -> Option<PostOutcome> {
    let (_, attempt) = post.headers.iter().find(|(name, _)| name == "Chronon-Attempt")?;
    if attempt.parse::<u32>().expect("an attempt is a number") > BAD_ATTEMPTS {
        return None;
    }
    let failed =
        |status, why: &str| PostOutcome::Failed { status, why: why.to_owned(), retry_after: Duration::ZERO };
    match Hash::of(post.key.as_bytes()).as_bytes()[0] % 32 {
        0 | 1 => Some(PostOutcome::Rejected { status: 422, why: "status 422".to_owned() }),
        2 => Some(failed(Some(500), "status 500")),
        3 => Some(failed(None, "timed out")),
        _ => None,
    }
}

const LATE_NS_MAX: u64 = 1500 * MILLISECOND;
/// Enough to open any breaker of a run. More would stop an ordered endpoint for the whole fault phase.
const BAD_ATTEMPTS: u32 = 6;
