//! The coordinator's state of schema 3: the settings for Kafka clients, the further listeners, and its memory of deleted topics.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::commands::Listeners;
use super::error::{CoordinatorError as Error, check_id};
use super::kafka_settings::KafkaSettings;
use super::views::CoordinatorAnswer;
use super::{Coordinated, Coordinator};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{NodeId, Timestamp};

/// The state that schema 3 adds. It is one snapshot row.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Extension {
    settings: KafkaSettings,
    /// The id of the last producer at the deletion of a topic, by the topic's name.
    deleted_topics: BTreeMap<String, i64>,
    listeners: BTreeMap<NodeId, Listeners>,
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

    pub(super) fn listeners(&self) -> BTreeMap<NodeId, Listeners> {
        self.extension.as_ref().map(|extension| extension.listeners.clone()).unwrap_or_default()
    }

    pub(super) fn set_listeners(&mut self, node: NodeId, listeners: Listeners) -> Result<(), Error> {
        listeners.iter().try_for_each(|(name, (host, _))| check_id(name).and(check_id(host)))?;
        let known = &mut self.extension.get_or_insert_default().listeners;
        known.insert(node, listeners);
        known.retain(|_, listeners| !listeners.is_empty());
        Ok(())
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
