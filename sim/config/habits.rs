//! Behaviour that real clients, workers and sinks may show, and the settings of simulated topics.

use chronon_db::events::TopicConfig;

use crate::random::Draw;
use crate::time::{MILLISECOND, SECOND};

/// Legal but inconvenient behaviour of everything outside the nodes. The default has none of it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Habits {
    /// The share of requests before which a client restarts and abandons its session, in parts per
    /// million.
    pub restart_ppm: u32,
    /// The share of requests that come with a stray one, which no session may execute, in parts
    /// per million.
    pub stray_ppm: u32,
    /// True if client ids share their high or low half, as those of the Rust client's pools do.
    pub pooled_ids: bool,
    /// The share of leases whose worker follows the primary and renews repeatedly, in parts per
    /// million.
    pub roam_ppm: u32,
    /// The share of a sink's replies that are too long for the log, in parts per million.
    pub long_reply_ppm: u32,
    /// The share of commands and queries that use a rare option or a value at a limit, in parts per
    /// million.
    pub unusual_ppm: u32,
}

/// The configuration that simulated clients give their topics and consumer groups.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TopicModel {
    /// Maximum size of a payload, in bytes.
    pub payload_bytes_max: u32,
    /// Maximum number of scheduled events.
    pub pending_max: u64,
    /// The time for which a message id is remembered.
    pub dedup_window_ns: u64,
    /// Maximum number of message ids.
    pub dedup_ids_max: u64,
    /// True to refuse events at `dedup_ids_max`, instead of evicting ids.
    pub strict: bool,
    /// Maximum number of finished events that are retained.
    pub kept_max: u64,
    /// Maximum number of dead letters per consumer group.
    pub dead_max: u32,
    /// The retention age of the second topic. The first has none.
    pub retain_age_ns: u64,
    /// The retention size of the second topic, in bytes. The first has none.
    pub retain_bytes: u64,
    /// True if the second topic's retention also removes unfinished events.
    pub expires_unsettled: bool,
    /// Number of delivery attempts before an event is dead-lettered. Zero means unlimited.
    pub attempts_max: u32,
    /// The backoff after the first failed delivery.
    pub backoff_ns: u64,
    /// Maximum backoff.
    pub backoff_max_ns: u64,
    /// Maximum number of unacknowledged deliveries per consumer.
    pub credits: u32,
}

impl Default for TopicModel {
    fn default() -> Self {
        let usual = TopicConfig::default();
        Self {
            payload_bytes_max: 600,
            pending_max: usual.pending_max,
            dedup_window_ns: 5 * SECOND,
            dedup_ids_max: usual.dedup_ids_max,
            strict: false,
            kept_max: 10,
            dead_max: 20,
            retain_age_ns: 20 * SECOND,
            retain_bytes: 20_000,
            expires_unsettled: true,
            attempts_max: 4,
            backoff_ns: 100 * MILLISECOND,
            backoff_max_ns: SECOND,
            credits: 3,
        }
    }
}

impl Habits {
    /// Draws each habit for about half of all seeds.
    pub(super) fn draw(draw: &mut Draw) -> Self {
        let pooled_ids = draw.coin();
        let mut share = |low, high| if draw.coin() { draw.between(low, high) as u32 } else { 0 };
        Self {
            restart_ppm: share(2_000, 30_000),
            stray_ppm: share(5_000, 30_000),
            pooled_ids,
            roam_ppm: share(200_000, 900_000),
            long_reply_ppm: share(5_000, 40_000),
            unusual_ppm: share(50_000, 250_000),
        }
    }
}

impl TopicModel {
    /// Keeps each default in about half of all seeds, and otherwise draws a limit that the clients
    /// reach.
    pub(super) fn draw(draw: &mut Draw) -> Self {
        fn either<T: Copy>(draw: &mut Draw, usual: T, others: &[T]) -> T {
            if draw.coin() { usual } else { *draw.pick(others) }
        }
        let usual = Self::default();
        Self {
            payload_bytes_max: either(draw, usual.payload_bytes_max, &[12, 100]),
            pending_max: either(draw, usual.pending_max, &[1, 4, 12]),
            dedup_window_ns: either(draw, usual.dedup_window_ns, &[200 * MILLISECOND, SECOND, 30 * SECOND]),
            dedup_ids_max: either(draw, usual.dedup_ids_max, &[16, 32, 64]),
            strict: draw.coin(),
            kept_max: either(draw, usual.kept_max, &[0, 1, 40]),
            dead_max: either(draw, usual.dead_max, &[0, 1, 3]),
            retain_age_ns: either(draw, usual.retain_age_ns, &[SECOND, 4 * SECOND]),
            retain_bytes: either(draw, usual.retain_bytes, &[300, 2_000]),
            expires_unsettled: draw.coin(),
            attempts_max: either(draw, usual.attempts_max, &[0, 1, 2, 8]),
            backoff_ns: either(draw, usual.backoff_ns, &[0, 20 * MILLISECOND, 400 * MILLISECOND]),
            backoff_max_ns: either(draw, usual.backoff_max_ns, &[150 * MILLISECOND, 3 * SECOND]),
            credits: either(draw, usual.credits, &[1, 2, 6]),
        }
    }
}
