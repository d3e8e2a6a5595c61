//! Retention bounds: the limits on count, age, bytes and position beyond which ready events are
//! removed.

use crate::events::topic::TopicConfig;
use crate::model::Retention;
use chronon_core::types::{Nanos, Timestamp};

/// Retention bounds. An event that exceeds any of them may be removed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Bounds {
    /// The maximum number of ended events.
    pub kept_max: Option<u64>,
    /// The first sequence number that `kept_max` spares.
    pub held_from: Option<u64>,
    /// Events that became ready at or before this time are too old.
    pub since: Option<Timestamp>,
    /// If set, the age of a Kafka record counts from its timestamp, but from no more than this before it became ready.
    pub backdating_max: Option<Nanos>,
    /// The maximum of retained bytes.
    pub bytes: Option<u64>,
    /// The lowest sequence number to retain.
    pub below: Option<u64>,
}

impl Bounds {
    /// Returns the bounds of a topic's configuration.
    pub(in crate::events) fn of(config: &TopicConfig, now: Timestamp) -> Self {
        Self {
            kept_max: match config.retention {
                Retention::Queue(kept_max) => Some(kept_max),
                Retention::Log => None,
            },
            held_from: None,
            since: config.retain_age.and_then(|age| before(now, age)),
            backdating_max: config
                .retain_age
                .filter(|_| config.retention == Retention::Log)
                .map(|age| Nanos::from_nanos(age.as_nanos().saturating_sub(OLD_RECORDS_KEPT.as_nanos()))),
            bytes: config.retain_bytes,
            below: None,
        }
    }

    /// Returns the bounds of an operator's `Retain` command.
    pub(in crate::events) fn ordered(
        now: Timestamp,
        age: Option<Nanos>,
        bytes: Option<u64>,
        below: Option<u64>,
    ) -> Self {
        Self { since: age.and_then(|age| before(now, age)), bytes, below, ..Self::default() }
    }

    /// Returns true if an event that became ready at `at` exceeds a bound. `ended` and `bytes` are
    /// the backlog's totals.
    pub(in crate::events) fn evicts(&self, seq: u64, at: Timestamp, ended: u64, bytes: u64) -> bool {
        let is_held = self.held_from.is_some_and(|from| seq >= from);
        self.kept_max.is_some_and(|most| ended > most && !is_held) || self.is_exceeded_by(seq, at, bytes)
    }

    /// Returns true if the event exceeds a bound other than the count.
    pub(in crate::events) fn is_exceeded_by(&self, seq: u64, at: Timestamp, bytes: u64) -> bool {
        self.since.is_some_and(|since| at <= since)
            || self.bytes.is_some_and(|most| bytes > most)
            || self.below.is_some_and(|below| seq < below)
    }
}

fn before(now: Timestamp, age: Nanos) -> Option<Timestamp> {
    now.as_nanos().checked_sub(age.as_nanos()).map(Timestamp::from_nanos)
}

/// Kafka checks its retention this often, so its consumers do get records that arrive too old.
const OLD_RECORDS_KEPT: Nanos = Nanos::from_secs(300);
