//! Declares the rows on disk that a query needs.

use crate::events::api::command::Holder;
use crate::events::api::view::{EventsQuery, HeldPlace};
use crate::events::fates::{FateQuery, NAMED_EVENTS_MAX};
use crate::events::name::{EventName, NameHash};
use crate::events::partition::Partition;
use crate::events::partition::cold::{FINISHED, SCHEDULED, bare_id_tag, finished_key, key_of};
use crate::events::partition::compaction::{COLD_PARTITIONS_MAX, COLD_ROWS_MAX};
use crate::events::query::ROWS_MAX;
use crate::events::schedule::Slot;
use crate::events::{EventsState, OCCURRENCES_MAX};
use crate::kernel::runs::Needs;
use crate::types::{Op, u64_of};

impl EventsState {
    pub(in crate::events) fn declare_for_query(&self, query: &EventsQuery, needs: &mut Needs) {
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
            EventsQuery::Topics
            | EventsQuery::Deliveries { .. }
            | EventsQuery::Buffered { .. }
            | EventsQuery::Partition { .. }
            | EventsQuery::PartitionsAfter(_)
            | EventsQuery::Kept { .. }
            | EventsQuery::Endings { .. }
            | EventsQuery::Recurring { .. }
            | EventsQuery::Unplanned
            | EventsQuery::Dead { .. } => {}
        }
    }

    pub(crate) fn declare_for_fates(&self, query: &FateQuery, needs: &mut Needs) {
        match query {
            FateQuery::Event { topic, event, .. } => self.declare_event(topic, event, needs),
            FateQuery::Named { topic, event } => {
                self.declare_event(topic, event, needs);
                if let Some(partition) = self.cold_partition(topic) {
                    let id = NameHash::new("", &event.message_id).tag();
                    needs.tagged(partition.table_id(), bare_id_tag(id), u64_of(NAMED_EVENTS_MAX));
                }
            }
            FateQuery::Cancelled { topic, offsets } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                for offset in offsets.iter().filter(|offset| partition.ids.finished_name(**offset).is_none())
                {
                    needs.row(partition.table_id(), FINISHED, finished_key(*offset));
                }
            }
            FateQuery::MayKnow { topic, events, .. } => {
                let Some(partition) = self.cold_partition(topic) else { return };
                events.iter().for_each(|event| partition.declare_name(event.name, needs));
            }
            FateQuery::Rows(query) => self.declare_for_query(query, needs),
            FateQuery::Unplanned { after, count, .. } => {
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
            FateQuery::IsTracking
            | FateQuery::Activity { .. }
            | FateQuery::Logs { .. }
            | FateQuery::Schedule { .. }
            | FateQuery::Schema
            | FateQuery::StaleSettlement { .. }
            | FateQuery::Arrived { .. }
            | FateQuery::ForgottenIds
            | FateQuery::Staged { .. }
            | FateQuery::InventoryAfter(_)
            | FateQuery::Jobs(_)
            | FateQuery::Holds(_)
            | FateQuery::Producers(_)
            | FateQuery::ColdPayloads(_) => {}
        }
    }

    fn declare_event(&self, topic: &str, event: &EventName, needs: &mut Needs) {
        if let Some(partition) = self.cold_partition(topic) {
            partition.declare_name(NameHash::of(event), needs);
        }
    }

    fn declare_references(&self, below: Op, after: Option<HeldPlace>, needs: &mut Needs) {
        let partitions = self.referring_below(below, after.map_or(0, |(number, _)| number));
        let cold = partitions.filter(|partition| partition.schedule.first_cold.is_some());
        for partition in cold.take(COLD_PARTITIONS_MAX) {
            let last = match after.filter(|(number, _)| *number == partition.number) {
                None | Some((_, Holder::Recurring { .. })) => None,
                Some((_, Holder::Scheduled { due_ms, offset })) => Some(Slot { due_ms, offset }),
                Some((_, Holder::Ready { .. })) => continue,
            };
            partition.declare_schedule_page(last, COLD_ROWS_MAX, needs);
        }
    }
}

impl Partition {
    fn declare_schedule_page(&self, after: Option<Slot>, count: u64, needs: &mut Needs) {
        needs.range(self.table_id(), SCHEDULED, after.and_then(key_of), u64::MAX, count);
    }
}
