//! Draws the options of an event as a job.

use chronon_broker::api::JobOptions;
use chronon_core::types::Nanos;

use super::Scene;

/// Draws valid options. A third of the events have none.
pub(in crate::broker::generator) fn options(scene: &mut Scene<'_>) -> JobOptions {
    let mut job = JobOptions::default();
    if !scene.memory.has_jobs || scene.one_in(3) {
        return job;
    }
    job.priority = scene.maybe(3, &[1, 2, 3, 4, 5]);
    job.flow = scene.text(&FLOWS);
    job.attempts_max = scene.maybe(4, &[0, 1, 2, 2]);
    job.backoff = scene.maybe_span(4, &[0, 100, 400]);
    job.backoff_max = scene.maybe_span(4, &[400, 1500]);
    job.jitter_percent = scene.maybe(4, &JITTERS_PERCENT);
    job.timeout = scene.maybe_span(4, &TIMEOUTS_MS);
    job.wait_max = scene.maybe_span(3, &[0, 500, 3000]);
    job.singleton = scene.text(&["", "", "", "", "", "alone"]);
    job
}

/// Seldom puts one option out of its range.
pub(in crate::broker::generator) fn spoil(scene: &mut Scene<'_>, job: &mut JobOptions) {
    if !scene.memory.has_jobs {
        return;
    }
    let too_long = Some(Nanos::from_secs(366 * 24 * 3600));
    match scene.draw.below(400) {
        0 => job.priority = Some(0),
        1 => job.priority = Some(6),
        2 => job.flow = "f".repeat(256),
        3 => job.singleton = "s".repeat(256),
        4 => job.attempts_max = Some(1_000_001),
        5 => job.backoff = too_long,
        6 => {
            job.backoff = Some(Nanos::from_secs(2));
            job.backoff_max = Some(Nanos::from_secs(1));
        }
        7 => job.jitter_percent = Some(101),
        8 => job.timeout = Some(Nanos::from_millis(999)),
        9 => job.wait_max = too_long,
        _ => {}
    }
}

pub(in crate::broker::generator) const FLOWS: [&str; 4] = ["", "f0", "f0", "f1"];
pub(in crate::broker::generator) const TIMEOUTS_MS: [u64; 2] = [1000, 2500];
pub(in crate::broker::generator) const JITTERS_PERCENT: [u8; 3] = [0, 30, 100];
