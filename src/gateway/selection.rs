//! Resolves the partition ids in requests to partitions. [`crate::numbering`] describes the ids.

use std::sync::Arc;

use chronon_core::types::GroupId;

use super::topics::{KnownTopic, Partition, Refused, Topics};

/// The partitions that an id means in a call that names no topic.
#[derive(Debug)]
pub struct Selected {
    pub id: i32,
    /// Exactly one for a partition's own id; at most one of each topic for a ChronosDB id.
    pub partitions: Vec<Partition>,
    /// The consensus group whose leader and members are reported for the id.
    pub group: GroupId,
}

impl Selected {
    fn one(id: i32, partition: Partition) -> Self {
        Self { id, group: partition.group, partitions: vec![partition] }
    }

    /// Returns the only partition for an operation on offsets, which each topic counts by itself.
    pub fn at_most_one(&self, operation: &str) -> Result<Option<Partition>, Refused> {
        if self.partitions.len() <= 1 {
            return Ok(self.partitions.first().cloned());
        }
        let named = self.partitions.iter().take(EXAMPLES_MAX);
        let ids: Vec<String> = named.map(|of| format!("{} for {:?}", of.id, of.topic.name)).collect();
        Err(Refused::Invalid(format!(
            "{operation} needs one topic, and {} topics have a partition {}: use a topic's own id, such as {}",
            self.partitions.len(),
            self.id,
            ids.join(", ")
        )))
    }
}

impl Topics {
    /// Resolves the partition id of a call that names no topic.
    pub async fn select(&self, id: i32) -> Result<Selected, Refused> {
        match self.shared_group(id) {
            Some(group) => Ok(self.across(&self.list().await?, id, group)),
            None => Ok(Selected::one(id, self.partition(id).await?)),
        }
    }

    /// Lists the partitions of a topic, or all partitions if `topic` is empty.
    pub async fn select_all(&self, topic: &str) -> Result<Vec<Selected>, Refused> {
        let topics = if topic.is_empty() { self.list().await? } else { vec![self.existing(topic).await?] };
        if topic.is_empty() && self.policy.numbers_from_zero {
            return Ok((0..).zip(self.groups()).map(|(id, group)| self.across(&topics, id, group)).collect());
        }
        let partitions = topics.iter().flat_map(|topic| self.partitions(topic));
        Ok(partitions.map(|partition| Selected::one(partition.shown_id, partition)).collect())
    }

    /// Like [`Topics::some_partitions`], but a listed id beyond the topic's partitions is empty
    /// instead of unknown: a ChronosDB client replays every listed id.
    pub fn replayed_partitions(&self, topic: &Arc<KnownTopic>, id: i32) -> Result<Vec<Partition>, Refused> {
        match self.shared_group(id) {
            Some(group) => Ok(self.across(std::slice::from_ref(topic), id, group).partitions),
            None => self.some_partitions(topic, id),
        }
    }

    /// Returns the group at position `id` if that is one of ChronosDB's ids on this node.
    fn shared_group(&self, id: i32) -> Option<GroupId> {
        let position = usize::try_from(id).ok().filter(|_| self.policy.numbers_from_zero)?;
        self.groups().get(position).copied()
    }

    fn across(&self, topics: &[Arc<KnownTopic>], id: i32, otherwise: GroupId) -> Selected {
        let all = topics.iter().flat_map(|topic| self.partitions(topic));
        let partitions: Vec<Partition> = all.filter(|partition| partition.shown_id == id).collect();
        Selected { id, group: partitions.first().map_or(otherwise, |first| first.group), partitions }
    }
}

/// Topics that an error message lists.
const EXAMPLES_MAX: usize = 20;
