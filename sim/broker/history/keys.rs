//! Checks that the events of one ordering key share a partition, in every topic and whatever published them.

use chronon_broker::api::{Delivered, Partition, Request};
use chronon_broker::records::Records;
use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::findings::Findings;

#[derive(Clone, Default)]
pub(super) struct Keys {
    /// For each topic's number and key, the first event that was delivered, and its [`origin`].
    first: SortedMap<(u32, String), (String, u32)>,
    /// The values of the records that Kafka producers have sent.
    produced: SortedSet<Vec<u8>>,
}

impl Keys {
    pub(super) fn asked(&mut self, request: &Request) {
        if let Request::Produce(call) = request {
            for sent in &call.batches {
                let records = Records::parse(&sent.batch.bytes.0).expect("the batch was verified");
                self.produced
                    .extend(records.iter().map(|(_, record)| record.value.unwrap_or_default().to_vec()));
            }
        }
    }

    pub(super) fn delivered(&mut self, delivered: &Delivered, findings: &mut Findings) {
        let Delivered { partition, event, .. } = delivered;
        // A Kafka producer chooses the partition itself.
        let is_record = self.produced.contains(event.payload.as_slice());
        if event.ordering_key.is_empty() || is_record {
            return;
        }
        let id = &event.name.message_id;
        let position = origin(partition);
        let slot = (partition.topic.topic.number, event.ordering_key.clone());
        let (first_id, first_position) = self.first.entry(slot).or_insert_with(|| (id.clone(), position));
        findings.check("KeyPlacement", *first_position == position, || {
            format!(
                "expected the events of key {:?} to share a partition of {}, but {first_id} is in partition \
                 {first_position} and {id} in partition {position}",
                event.ordering_key, partition.topic.name
            )
        });
    }
}

/// Returns the position of a partition, or of the ancestor from which splits have moved keys to it.
fn origin(partition: &Partition) -> u32 {
    let mut position = partition.position();
    for split in partition.topic.layout.splits.iter().rev() {
        if split.child == position && split.half.moves_keys {
            position = split.parent;
        }
    }
    position
}
