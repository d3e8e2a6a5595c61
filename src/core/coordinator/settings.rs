//! The cluster's settings for Kafka clients, and its memory of deleted topics. Both exist from schema 3 on.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::error::{CoordinatorError as Error, IDLE_MAX, TRANSACTION_TIMEOUT_MAX};
use super::views::CoordinatorAnswer;
use super::{Coordinated, Coordinator};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{Nanos, Timestamp};

/// The settings that Kafka has on each broker. `None` selects the default.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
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

/// The state that schema 3 adds. It is one snapshot row.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct Extension {
    settings: KafkaSettings,
    /// The id of the last producer at the deletion of a topic, by the topic's name.
    deleted_topics: BTreeMap<String, i64>,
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

impl Coordinator {
    /// Turns the rules of schema 3 on.
    pub(crate) fn extend(&mut self) {
        self.extension.get_or_insert_default();
    }

    /// Records that the producers so far may have written to a topic of this name, which is now gone.
    pub(crate) fn note_deleted_topic(&mut self, topic: &str) {
        let last_producer = self.summary.last_producer;
        if last_producer == 0 {
            return;
        }
        let deleted = &mut self.extension.get_or_insert_default().deleted_topics;
        deleted.insert(topic.into(), last_producer);
        if deleted.len() > DELETED_TOPICS_MAX {
            let others = deleted.iter().filter(|(name, _)| *name != topic);
            let oldest = others.min_by_key(|(_, producer)| **producer).map(|(name, _)| name.clone());
            deleted.remove(&oldest.expect("the limit is above one"));
        }
    }

    pub(super) fn last_producer_before_deletion(&self, topic: &String) -> Option<i64> {
        self.extension.as_ref()?.deleted_topics.get(topic).copied()
    }

    pub(super) fn settings(&self) -> KafkaSettings {
        self.extension.as_ref().map(|extension| extension.settings).unwrap_or_default()
    }

    pub(super) fn configure(
        &mut self,
        expected: KafkaSettings,
        settings: KafkaSettings,
        now: Timestamp,
    ) -> Coordinated {
        if self.settings() != expected {
            return Err(Error::Concurrent);
        }
        self.extension.get_or_insert_default().settings = settings;
        if settings.offsets_lifetime() != expected.offsets_lifetime() {
            let unused = self.groups.iter().filter(|(_, group)| group.is_empty());
            for name in Vec::from_iter(unused.map(|(name, _)| name.clone())) {
                let group = self.take_group(&name).expect("the Kafka group was just listed");
                self.advance_group(name, group, now);
            }
        }
        Ok(CoordinatorAnswer::Done)
    }
}

/// The producers of an older deletion have to begin anew, like any that a partition does not know.
const DELETED_TOPICS_MAX: usize = 1024;
