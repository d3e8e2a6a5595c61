//! The partitions that a partial backup lacks.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// The partitions that were down during a backup.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LeftOutPartitions {
    /// Their ids in the cluster that was backed up, by topic.
    pub topics: Vec<(String, Vec<i32>)>,
}

impl LeftOutPartitions {
    pub fn ids(&self) -> Vec<i32> {
        self.topics.iter().flat_map(|(_, ids)| ids).copied().collect()
    }

    /// Returns the message for the operator, or `None` for a whole backup.
    pub fn warning(&self) -> Option<String> {
        let lists = Vec::from_iter(self.topics.iter().map(|(topic, ids)| {
            format!("{} of topic {topic}", Vec::from_iter(ids.iter().map(i32::to_string)).join(", "))
        }));
        // A restore cuts a long warning, so the count comes before the list.
        (!lists.is_empty()).then(|| {
            format!(
                "the backup is partial: it lacks the events, message ids, schedules and Kafka offsets of {} of its \
                 partitions, which did not answer: {}",
                self.ids().len(),
                lists.join("; ")
            )
        })
    }
}
