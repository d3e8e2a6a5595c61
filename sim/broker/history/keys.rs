//! Checks that the events of one ordering key share a partition, in every topic and whatever published them.

use chronon_broker::api::{Delivered, Partition, Request};
use chronon_broker::records::Records;
use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::findings::Findings;
use super::log_times::LogTimes;
use crate::time::MILLISECOND;

#[derive(Clone, Default)]
pub(super) struct Keys {
    /// For each topic's number and key, the first event that was delivered, and its [`origin`].
    first: SortedMap<(u32, String), (String, u32)>,
    /// The topic, name and key of the schedules that were declared before every group had schema 3.
    early: SortedSet<(String, String, String)>,
    /// The values of the records that Kafka producers have sent.
    produced: SortedSet<Vec<u8>>,
    /// The last log time at which a group lacked that schema.
    upgraded_ms: i64,
}

impl Keys {
    pub(super) fn logged(&mut self, logs: &LogTimes) {
        if !logs.have_all_schema_3() {
            self.upgraded_ms = logs.latest_ms();
        }
    }

    pub(super) fn asked(&mut self, request: &Request, logs: &LogTimes) {
        if let Request::Produce(call) = request {
            for sent in &call.batches {
                let records = Records::parse(&sent.batch.bytes.0).expect("the batch was verified");
                self.produced
                    .extend(records.iter().map(|(_, record)| record.value.unwrap_or_default().to_vec()));
            }
        }
        if let Request::SetSchedule(call) = request
            && !logs.have_all_schema_3()
        {
            self.early.insert((call.topic.clone(), call.name.clone(), call.event.ordering_key.clone()));
        }
    }

    pub(super) fn delivered(&mut self, delivered: &Delivered, findings: &mut Findings) {
        let Delivered { partition, event, .. } = delivered;
        // A Kafka producer chooses the partition itself.
        let is_record = self.produced.contains(event.payload.as_slice());
        if event.ordering_key.is_empty() || is_record || self.is_planned_by_name(delivered) {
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

    /// Returns true for an occurrence that may have been planned under an older schema, in the partition of its
    /// schedule's name.
    fn is_planned_by_name(&self, Delivered { partition, event, accepted, .. }: &Delivered) -> bool {
        let Some((name, _)) = event.name.message_id.rsplit_once('@') else { return false };
        let schedule = (partition.topic.name.clone(), name.to_owned(), event.ordering_key.clone());
        let accepted_ms = (accepted.as_nanos() / MILLISECOND) as i64;
        self.early.contains(&schedule) && accepted_ms <= self.upgraded_ms + IN_FLIGHT_MS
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

/// The longest time for which a broker retries a command.
const IN_FLIGHT_MS: i64 = 8000;
