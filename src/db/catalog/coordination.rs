//! Runs the [`Coordinator`](crate::coordinator) inside the catalog.

use alloc::string::String;

use super::{CatalogState, Topic};
use crate::coordinator::{Cluster, Coordinated, CoordinatorCommand, CoordinatorQuery, TopicPartition};
use crate::model::Feature;
use crate::placement::Map;
use chronon_core::collections::PersistentMap;
use chronon_core::types::{GroupId, Timestamp};

struct Surroundings<'a>(&'a PersistentMap<String, Topic>, &'a Map);

impl CatalogState {
    pub(super) fn coordinate(&mut self, command: CoordinatorCommand, now: Timestamp) -> Coordinated {
        if self.schema.has(Feature::TimedProducerIds) {
            self.coordinator.advance_producer_ids(now);
        }
        if self.schema.has(Feature::KafkaSettings) {
            self.coordinator.extend();
        }
        let ended = if let CoordinatorCommand::Adopt { restore, .. } = command { restore } else { None };
        let answer = self.coordinator.execute(command, &Surroundings(&self.topics, &self.placement), now)?;
        if let Some(attempt) = ended {
            self.end_restore(attempt);
        }
        Ok(answer)
    }

    pub(crate) fn ask_coordinator(&self, query: &CoordinatorQuery) -> Coordinated {
        self.coordinator.query(query, &Surroundings(&self.topics, &self.placement))
    }

    pub(crate) fn has_coordinator_news(&self, query: &CoordinatorQuery) -> bool {
        self.coordinator.has_news(query)
    }
}

impl Cluster for Surroundings<'_> {
    fn has_partition(&self, (topic, position): &TopicPartition) -> bool {
        self.0.get(topic).is_some_and(|topic| !topic.is_going && *position < topic.partitions)
    }

    fn has_group(&self, group: GroupId) -> bool {
        !self.1.is_enabled() || self.1.groups.contains_key(&group)
    }
}
