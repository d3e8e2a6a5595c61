//! Limits the time for which a client may be silent before the node closes its connection.
//!
//! librdkafka 2.16 bootstraps again when it has seen every node down. It then waits without end for a group
//! coordinator that it has discarded, in `send_offsets_to_transaction`. It looks for another only when one of its
//! connections opens or closes, and at most once a second. So the node closes the connection on which such a client
//! is silent. The client reconnects, and its transaction goes on.
//!
//! A client that has lost that connection meanwhile only greets the node on the next one, as an idle producer does.
//! [`Waits`] tells whether the node must close such a connection too.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_core::types::NodeId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Silence {
    /// The client is not librdkafka.
    #[default]
    Harmless,
    /// librdkafka has connected, and has asked nothing.
    AfterGreeting,
    AtWork,
    /// librdkafka has added offsets to its transaction, and has not sent them here or ended the transaction.
    BeforeOffsets,
}

/// The signs, at one listener, that a client may be waiting for a discarded coordinator.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// The transactional ids that are before their offsets, and since when.
    producers: BTreeMap<String, Instant>,
    /// The last coordinator that the listener has seen, and since when. Waits that began before that are unknown here.
    coordinator: Option<(NodeId, Instant)>,
}

impl Silence {
    pub(crate) fn greeted(software: &str, version: &str) -> Self {
        let is_librdkafka = software.starts_with("confluent-kafka")
            || software.contains("rdkafka")
            || version.contains("rdkafka");
        if is_librdkafka { Self::AfterGreeting } else { Self::Harmless }
    }

    /// The client has sent a request that is no part of the greeting or of SASL.
    pub(crate) fn asked(self) -> Self {
        if self == Self::AfterGreeting { Self::AtWork } else { self }
    }

    pub(crate) fn added_offsets(self) -> Self {
        if self == Self::Harmless { self } else { Self::BeforeOffsets }
    }

    pub(crate) fn finished_offsets(self) -> Self {
        if self == Self::Harmless { self } else { Self::AtWork }
    }

    /// `patience` is the time that a member of a share group has for its records. It can acknowledge them only on
    /// this connection.
    pub(crate) fn limit(self, patience: Duration) -> Duration {
        match self {
            Self::BeforeOffsets => WAKE_TIMEOUT,
            Self::Harmless | Self::AfterGreeting | Self::AtWork => IDLE_TIMEOUT.max(patience),
        }
    }
}

impl Waits {
    /// A full table takes no more ids. Those that it has are then enough to wake every client.
    pub(crate) fn begin(&mut self, transactional_id: &str, now: Instant) {
        if self.producers.len() == PRODUCERS_MAX {
            self.forget_old(now);
        }
        if self.producers.len() < PRODUCERS_MAX {
            self.producers.insert(transactional_id.to_owned(), now);
        }
    }

    pub(crate) fn end(&mut self, transactional_id: &str) {
        self.producers.remove(transactional_id);
    }

    pub(crate) fn note_coordinator(&mut self, node: NodeId, now: Instant) {
        if self.coordinator.is_none_or(|(known, _)| known != node) {
            self.coordinator = Some((node, now));
        }
    }

    /// Returns true if a client that has been silent since its greeting, [`WAKE_TIMEOUT`] ago, may be waiting.
    pub(crate) fn may_have_one(&mut self, now: Instant) -> bool {
        self.forget_old(now);
        let is_new = |(_, since): (NodeId, Instant)| now - since < RECONNECTION_MAX + WAKE_TIMEOUT;
        self.coordinator.is_none_or(is_new)
            || self.producers.values().any(|since| now - *since >= WAKE_TIMEOUT)
    }

    fn forget_old(&mut self, now: Instant) {
        self.producers.retain(|_, since| now - *since < IDLE_TIMEOUT);
    }
}

/// Kafka's default. Its clients close idle connections a minute earlier.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
pub(crate) const WAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// By default, librdkafka tries to reconnect at least every 10 s.
const RECONNECTION_MAX: Duration = Duration::from_secs(20);
const PRODUCERS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;
    const MINUTE: Duration = Duration::from_secs(60);

    /// Returns a listener that has seen one coordinator for a minute, and the time.
    fn settled() -> (Waits, Instant) {
        let start = Instant::now();
        let mut waits = Waits::default();
        waits.note_coordinator(NodeId::new(1), start);
        (waits, start + MINUTE)
    }

    #[test]
    fn other_clients_always_have_the_idle_timeout() {
        let java = Silence::greeted("apache-kafka-java", "4.1.0");
        assert_eq!(java, Silence::Harmless);
        assert_eq!(java.asked().added_offsets().limit(NOW), IDLE_TIMEOUT);
        assert_eq!(java.finished_offsets().added_offsets().limit(2 * IDLE_TIMEOUT), 2 * IDLE_TIMEOUT);
    }

    #[test]
    fn librdkafka_is_known_by_its_name_or_its_version() {
        let names =
            [("librdkafka", "2.16.2"), ("confluent-kafka-go", "2.16.0"), ("jobs", "v1-librdkafka-v2")];
        for (software, version) in names {
            assert_eq!(Silence::greeted(software, version), Silence::AfterGreeting);
            assert_eq!(Silence::greeted(software, version).asked(), Silence::AtWork);
        }
    }

    #[test]
    fn librdkafka_is_woken_until_it_has_finished_its_offsets() {
        let waiting = Silence::greeted("librdkafka", "2.16.2").added_offsets();
        assert_eq!(waiting.asked().limit(NOW), WAKE_TIMEOUT);
        assert_eq!(waiting.finished_offsets().limit(NOW), IDLE_TIMEOUT);
    }

    #[test]
    fn clients_are_woken_for_a_while_after_a_change_of_the_coordinator() {
        let (mut waits, now) = settled();
        waits.note_coordinator(NodeId::new(1), now);
        assert!(!waits.may_have_one(now));
        waits.note_coordinator(NodeId::new(2), now);
        assert!(waits.may_have_one(now + RECONNECTION_MAX));
        assert!(!waits.may_have_one(now + MINUTE));
    }

    #[test]
    fn clients_are_woken_while_a_producer_is_late_with_its_offsets() {
        let (mut waits, now) = settled();
        waits.begin("finishes", now);
        assert!(!waits.may_have_one(now + WAKE_TIMEOUT / 2));
        assert!(waits.may_have_one(now + WAKE_TIMEOUT));
        waits.end("finishes");
        assert!(!waits.may_have_one(now + WAKE_TIMEOUT));

        waits.begin("dies", now);
        assert!(waits.may_have_one(now + IDLE_TIMEOUT / 2));
        assert!(!waits.may_have_one(now + IDLE_TIMEOUT));
    }

    #[test]
    fn the_table_of_producers_is_bounded_and_frees_itself() {
        let (mut waits, now) = settled();
        (0..2 * PRODUCERS_MAX).for_each(|number| waits.begin(&number.to_string(), now));
        assert_eq!(waits.producers.len(), PRODUCERS_MAX);
        waits.begin("later", now + IDLE_TIMEOUT);
        assert_eq!(waits.producers.len(), 1);
    }
}
