//! Declares the rows on disk that a query needs.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::events::api::job_values::Notice;
use crate::events::api::log_view::LogRead;
use crate::events::api::query::EventsQuery;
use crate::events::api::values::Holder;
use crate::events::api::view::{HeldPlace, KeptFrom};
use crate::events::backlog::cold::PAGE_EVENTS;
use crate::events::fates::NAMED_EVENTS_MAX;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::Partition;
use crate::events::partition::cold::{FINISHED, SCHEDULED, bare_id_tag, finished_key, key_of};
use crate::events::partition::compaction::{COLD_PARTITIONS_MAX, COLD_ROWS_MAX};
use crate::events::reading::ROWS_MAX;
use crate::events::schedule::Slot;
use crate::events::{EventsState, OCCURRENCES_MAX};
use crate::model::PartitionName;
use chronon_core::kernel::runs::Needs;
use chronon_core::types::{Op, u64_of};

impl EventsState {
    pub(crate) fn declare_for_query(&self, query: &EventsQuery, needs: &mut Needs) {
        match query {
            EventsQuery::Event { topic, event } | EventsQuery::Watch { topic, event, .. } => {
                self.declare_event(topic, event, needs);
            }
            EventsQuery::Scheduled { topic, after } => {
                if let Some(partition) = self.cold_partition(topic) {
                    let after = after.map(|(due_ms, offset)| Slot { due_ms, offset });
                    partition.declare_schedule_page(after, u64_of(ROWS_MAX), needs);
                }
            }
            EventsQuery::Past { topic, after } => {
                if let Some(partition) = self.cold_partition(topic) {
                    needs.range(partition.table_id(), FINISHED, after.map(finished_key), 0, u64_of(ROWS_MAX));
                }
            }
            EventsQuery::Held { below, after } => self.declare_references(*below, *after, needs),
            EventsQuery::Kept { topic, from, .. } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                let (from, count) = match *from {
                    KeptFrom::Seq(seq) => (seq, u64_of(ROWS_MAX)),
                    KeptFrom::Time(at) => {
                        (partition.declare_time(at, needs), u64_of(ROWS_MAX) + 2 * PAGE_EVENTS)
                    }
                };
                partition.declare_listed(from, count, needs);
                if count > u64_of(ROWS_MAX) && partition.log.uncommitted.first().is_some() {
                    // The search for the time may end in a long transaction, which the page passes.
                    if let Some(latest) = partition.backlog.last_of_first(2 * PAGE_EVENTS + 1, from) {
                        partition.declare_listed(latest, u64_of(ROWS_MAX), needs);
                    }
                }
            }
            EventsQuery::Endings { topic, from } => {
                if let Some(partition) = self.cold_partition(topic) {
                    partition.declare_listed(*from, u64_of(partition.endings_in_a_page()), needs);
                }
            }
            EventsQuery::Dead { topic, group, from } => {
                if let Some(partition) = self.cold_partition(topic)
                    && let Some(group) = partition.present_group(group)
                {
                    partition.declare_seqs(group.dead_seqs(*from).take(ROWS_MAX), needs);
                }
            }
            EventsQuery::Fate { topic, event, offset, .. } => {
                self.declare_event(topic, event, needs);
                if let Some(partition) = self.cold_partition(topic)
                    && let Some(duplicate) = partition.ids.duplicates.get(NameHash::of(event).tag(), *offset)
                {
                    partition.declare_expired(duplicate, needs);
                }
            }
            EventsQuery::Named { topic, event } => {
                self.declare_event(topic, event, needs);
                if let Some(partition) = self.cold_partition(topic) {
                    let id = NameHash::new("", &event.message_id).tag();
                    needs.tagged(partition.table_id(), bare_id_tag(id), u64_of(NAMED_EVENTS_MAX));
                }
            }
            EventsQuery::Cancelled { topic, offsets } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                for offset in offsets.iter().filter(|offset| partition.ids.finished_name(**offset).is_none())
                {
                    needs.row(partition.table_id(), FINISHED, finished_key(*offset));
                }
            }
            EventsQuery::MayKnow { topic, events, .. } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                events.iter().for_each(|event| partition.declare_name(event.name, needs));
            }
            EventsQuery::Unplanned { after, count, .. } => {
                // Only a strict topic counts the ids whose window has passed.
                let mut last_number = None;
                for (number, _) in self.unplanned_page(*after, *count) {
                    let partition = self.partitions.get(&number).filter(|partition| partition.config.strict);
                    if let Some(partition) = partition.filter(|_| last_number != Some(number)) {
                        let lacking = partition.ids.lacking_finished(OCCURRENCES_MAX);
                        needs.range(partition.table_id(), FINISHED, None, 0, lacking);
                    }
                    last_number = Some(number);
                }
            }
            EventsQuery::Logs { reads, bytes_max } => self.declare_reads(reads, *bytes_max, needs),
            EventsQuery::InWindow { topic, event, .. } => self.declare_event(topic, event, needs),
            EventsQuery::Outcome { topic, offset } => {
                self.cold_partition(topic)
                    .into_iter()
                    .for_each(|partition| partition.declare_notes(*offset, needs));
            }
            EventsQuery::Results { topic, offsets } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                offsets.iter().for_each(|offset| partition.declare_notes(*offset, needs));
            }
            EventsQuery::Workloads(topics) => {
                for partition in topics.iter().filter_map(|topic| self.cold_partition(topic)) {
                    partition.declare_seqs(partition.oldest_waiting(), needs);
                }
            }
            EventsQuery::Notices { after } => {
                let Some(partition) = self.partition_with_notices(*after) else { return };
                declare_failed(partition, &partition.jobs.notices.oldest(), needs);
            }
            EventsQuery::NoticesFrom { topic, number } => {
                let Some(partition) = self.partition_of(topic) else { return };
                declare_failed(partition, &partition.jobs.notices.page_from(*number), needs);
            }
            EventsQuery::Topics
            | EventsQuery::Deliveries { .. }
            | EventsQuery::Buffered { .. }
            | EventsQuery::Partition { .. }
            | EventsQuery::PartitionsAfter(_)
            | EventsQuery::Recurring { .. }
            | EventsQuery::AllUnplanned
            | EventsQuery::Limits(_)
            | EventsQuery::GroupJobs { .. }
            | EventsQuery::Revoked { .. }
            | EventsQuery::Trail { .. }
            | EventsQuery::Runs { .. }
            | EventsQuery::Untried { .. }
            | EventsQuery::Holdings { .. }
            | EventsQuery::Divided { .. }
            | EventsQuery::StagedAcks { .. }
            | EventsQuery::IsTracking
            | EventsQuery::Activity { .. }
            | EventsQuery::Schedule { .. }
            | EventsQuery::Schema
            | EventsQuery::SupportedSchema
            | EventsQuery::Schedules { .. }
            | EventsQuery::StaleSettlement { .. }
            | EventsQuery::Arrived { .. }
            | EventsQuery::ForgottenIds
            | EventsQuery::Staged { .. }
            | EventsQuery::InventoryAfter(_)
            | EventsQuery::Holds(_)
            | EventsQuery::Producers(_)
            | EventsQuery::Savings { .. }
            | EventsQuery::History
            | EventsQuery::HistoryObject(_)
            | EventsQuery::UnusedObjects(_)
            | EventsQuery::ColdPayloads(_) => {}
        }
    }

    /// The sizes of the events are on disk too, so it goes by their mean. A page that this leaves short says where
    /// the next one begins.
    fn declare_reads(&self, reads: &[LogRead], bytes_max: u32, needs: &mut Needs) {
        let cold = reads.iter().filter_map(|read| {
            let partition = self.partition_with(&read.log)?;
            let from = partition.first_read(read);
            partition
                .backlog
                .cold
                .next(from)
                .filter(|seq| *seq < partition.stable_end())
                .map(|_| (partition, from, read.bytes_max.min(bytes_max)))
        });
        let cold: Vec<(&Partition, u64, u32)> = cold.collect();
        let share = (READ_EVENTS_MAX / u64_of(cold.len().max(1))).max(1);
        for (partition, from, bytes) in cold {
            let mean_bytes = (partition.backlog.bytes() / partition.backlog.kept()).max(1);
            // A read without runs still says where the first event is.
            let count = if bytes == 0 { 1 } else { u64::from(bytes) / mean_bytes + READ_EVENTS_BEYOND };
            partition.declare_window(from, count.min(share), needs);
        }
    }

    fn declare_event(&self, topic: &PartitionName, event: &EventName, needs: &mut Needs) {
        let Some(partition) = self.cold_partition(topic) else { return };
        let name = NameHash::of(event);
        partition.declare_name(name, needs);
        let duplicates = partition.ids.duplicates.of(name.tag()).take(NAMED_EVENTS_MAX + 1);
        for named in partition.ids.get(name).into_iter().chain(duplicates) {
            partition.declare_expired(named, needs);
        }
    }

    fn declare_references(&self, below: Op, after: Option<HeldPlace>, needs: &mut Needs) {
        let partitions = self.referring_below(below, after.map_or(0, |(number, _)| number));
        let cold = partitions.filter(|partition| partition.has_cold_references_below(below));
        for partition in cold.take(COLD_PARTITIONS_MAX) {
            let last = after.filter(|(number, _)| *number == partition.number).map(|(_, holder)| holder);
            partition.declare_window(self.first_ready_to_list(partition, below, last), COLD_ROWS_MAX, needs);
            let last = match last {
                None | Some(Holder::Recurring { .. }) => None,
                Some(Holder::Scheduled { due_ms, offset }) => Some(Slot { due_ms, offset }),
                Some(Holder::Ready { .. }) => continue,
            };
            partition.declare_schedule_page(last, COLD_ROWS_MAX, needs);
        }
    }
}

impl Partition {
    fn declare_listed(&self, from: u64, count: u64, needs: &mut Needs) {
        self.first_listed(from).into_iter().for_each(|first| self.declare_window(first, count, needs));
    }

    fn declare_schedule_page(&self, after: Option<Slot>, count: u64, needs: &mut Needs) {
        needs.range(self.table_id(), SCHEDULED, after.and_then(key_of), u64::MAX, count);
    }
}

/// The reads of one query share this many events from disk.
const READ_EVENTS_MAX: u64 = 32_768;
/// A read ends with a whole record batch, so it passes its size.
const READ_EVENTS_BEYOND: u64 = 1024;

/// Declares the events that some notices are about.
fn declare_failed(partition: &Partition, notices: &[(u64, &Notice)], needs: &mut Needs) {
    let seqs: BTreeSet<u64> = notices.iter().filter_map(|(_, notice)| notice.failed_seq()).collect();
    partition.declare_seqs(seqs.into_iter(), needs);
}
