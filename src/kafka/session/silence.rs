//! Limits the time for which a client may be silent before the node closes its connection.
//!
//! librdkafka 2.16 bootstraps again when it has seen every node down. It then waits without end for a group
//! coordinator that it has discarded, in `send_offsets_to_transaction`. It looks for another only when one of its
//! connections opens or closes, and at most once a second. So the node closes the connection on which such a client
//! is silent. The client reconnects, and its transaction goes on.

use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Silence {
    /// The client is not librdkafka.
    #[default]
    Harmless,
    /// librdkafka has connected to a node that has just started, and has asked nothing. Its wait may date from
    /// before that start.
    AfterRestart,
    AtWork,
    /// librdkafka has added offsets to its transaction, and has not sent them here or ended the transaction.
    BeforeOffsets,
}

impl Silence {
    /// `served` is the time since the listener's first greeting.
    pub(crate) fn greeted(software: &str, version: &str, served: Duration) -> Self {
        let is_librdkafka = software.starts_with("confluent-kafka")
            || software.contains("rdkafka")
            || version.contains("rdkafka");
        if !is_librdkafka {
            Self::Harmless
        } else if served < RECONNECTION_MAX {
            Self::AfterRestart
        } else {
            Self::AtWork
        }
    }

    /// The client has sent a request that is no part of the greeting or of SASL.
    pub(crate) fn asked(self) -> Self {
        if self == Self::AfterRestart { Self::AtWork } else { self }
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
            Self::AfterRestart | Self::BeforeOffsets => WAKE_TIMEOUT,
            Self::Harmless | Self::AtWork => IDLE_TIMEOUT.max(patience),
        }
    }
}

/// Kafka's default. Its clients close idle connections a minute earlier.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
const WAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// By default, librdkafka tries to reconnect at least every 10 s.
const RECONNECTION_MAX: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;

    #[test]
    fn other_clients_always_have_the_idle_timeout() {
        let java = Silence::greeted("apache-kafka-java", "4.1.0", NOW);
        assert_eq!(java.limit(NOW), IDLE_TIMEOUT);
        assert_eq!(java.asked().added_offsets().limit(NOW), IDLE_TIMEOUT);
        assert_eq!(java.finished_offsets().added_offsets().limit(2 * IDLE_TIMEOUT), 2 * IDLE_TIMEOUT);
    }

    #[test]
    fn librdkafka_is_woken_until_it_asks_only_after_a_restart() {
        let names =
            [("librdkafka", "2.16.2"), ("confluent-kafka-go", "2.16.0"), ("jobs", "v1-librdkafka-v2")];
        for (software, version) in names {
            let early = Silence::greeted(software, version, NOW);
            assert_eq!(early.limit(NOW), WAKE_TIMEOUT);
            assert_eq!(early.asked().limit(NOW), IDLE_TIMEOUT);
            assert_eq!(Silence::greeted(software, version, RECONNECTION_MAX).limit(NOW), IDLE_TIMEOUT);
        }
    }

    #[test]
    fn librdkafka_is_woken_until_it_has_finished_its_offsets() {
        let waiting = Silence::greeted("librdkafka", "2.16.2", RECONNECTION_MAX).added_offsets();
        assert_eq!(waiting.asked().limit(NOW), WAKE_TIMEOUT);
        assert_eq!(waiting.finished_offsets().limit(NOW), IDLE_TIMEOUT);
    }
}
