//! The cluster's settings for Kafka clients.

use super::error::{IDLE_MAX, TRANSACTION_TIMEOUT_MAX};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Nanos;

/// The settings that Kafka has on each broker. `None` selects the default.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct KafkaSettings {
    /// The longest timeout that a transactional producer may ask for.
    pub transaction_timeout_max: Option<Nanos>,
    /// The time for which offsets are kept that no member uses.
    pub offsets_retention: Option<Nanos>,
    /// True if a Kafka client creates a log by its first use.
    pub creates_logs: Option<bool>,
    /// The partitions of a log that is created without a number.
    pub log_partitions: Option<u32>,
    /// The `retention.ms` of a log that is created without one.
    pub log_retention_ms: Option<i64>,
    /// The `retention.bytes` of a log that is created without one.
    pub log_retention_bytes: Option<i64>,
}

impl KafkaSettings {
    /// Returns `transaction_timeout_max`, or its default.
    pub fn longest_transaction(&self) -> Nanos {
        self.transaction_timeout_max.unwrap_or(TRANSACTION_TIMEOUT_MAX)
    }

    /// Returns `offsets_retention`, or its default.
    pub fn offsets_lifetime(&self) -> Nanos {
        self.offsets_retention.unwrap_or(IDLE_MAX)
    }
}
