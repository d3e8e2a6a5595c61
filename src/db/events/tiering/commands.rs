//! Declares the rows on disk that the commands or the wake-up of one entry need.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::backlogs::BacklogUses;
use crate::events::api::command::EventsCommand;
use crate::events::api::job_values::EventPlace;
use crate::events::api::values::{Holder, NewEvent};
use crate::events::format::{Body, Content};
use crate::events::ids::Sweep;
use crate::events::in_place::EventInPlace;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::cold::{FINISHED, SCHEDULED, finished_key};
use crate::events::partition::{IDS_FORGOTTEN_AT_ONCE, Partition};
use crate::events::schedule::Slot;
use crate::events::{ALARMS_MAX, EventsState, OCCURRENCES_MAX};
use crate::model::PartitionName;
use chronon_core::kernel::runs::{Needs, Upcoming};
use chronon_core::types::{Timestamp, u64_of, usize_of};

struct Declaration<'a> {
    state: &'a EventsState,
    needs: &'a mut Needs,
    /// By number, for each partition with runs that the entry names.
    id_tables: BTreeMap<u32, IdTableUse>,
    backlogs: BacklogUses<'a>,
}

/// The effect of an entry on the oldest ids of one partition.
#[derive(Clone, Copy, Debug, Default)]
struct IdTableUse {
    /// Each may make the partition forget some.
    new_names: u64,
    /// An earlier command may lower the limit or the window, or a plan may count the ids that have passed it.
    is_unpredictable: bool,
}

impl EventsState {
    pub(in crate::events) fn declare_for_entry(
        &self,
        events: &[Upcoming<'_>],
        now: Timestamp,
        needs: &mut Needs,
    ) {
        let backlogs = BacklogUses::new(self);
        let mut declaration = Declaration { state: self, needs, id_tables: BTreeMap::new(), backlogs };
        for event in events {
            match event {
                Upcoming::Command(body) => declaration.add_command(body),
                Upcoming::Wakeup => {
                    self.declare_due_events(now, declaration.needs);
                    declaration.backlogs.add_wakeup(now);
                }
                Upcoming::SideEffect(_) => {}
            }
        }
        let Declaration { needs, id_tables, backlogs, .. } = declaration;
        backlogs.declare(now, needs);
        for (number, id_table) in id_tables {
            let partition = self.partitions.get(&number).expect("it was just found");
            partition.declare_oldest_ids(id_table, now, needs);
            partition.declare_displaced_notes(needs);
        }
    }

    /// With many due partitions each gets fewer events, and the wake-up may end early.
    fn declare_due_events(&self, now: Timestamp, needs: &mut Needs) {
        let now_ms = now.as_nanos() / NANOS_PER_MS;
        let due = self.agenda.due_schedules(now, usize_of(ALARMS_MAX.into())).filter_map(|number| {
            let partition = self.partitions.get(&number)?;
            Some((
                partition,
                partition.schedule.first_cold.filter(|slot| slot.due_ms.cast_unsigned() <= now_ms)?,
            ))
        });
        let due: Vec<(&Partition, Slot)> = due.collect();
        let count = (DUE_EVENTS_MAX / u64_of(due.len().max(1))).min(ALARMS_MAX.into());
        for (partition, first_cold) in due {
            let earlier = partition.schedule.saved(None).take_while(|record| record.slot() < first_cold);
            let lacking = count - u64_of(earlier.take(usize_of(count)).count());
            needs.range(partition.table_id(), SCHEDULED, None, now_ms, lacking);
        }
    }
}

impl Partition {
    /// Declares the finished ids that the entry may forget or evict, in the order in which it would.
    fn declare_oldest_ids(&self, id_table: IdTableUse, now: Timestamp, needs: &mut Needs) {
        let Some(oldest) = self.ids.cold.oldest.filter(|_| id_table.new_names > 0) else { return };
        let limits = self.id_limits();
        let is_crowded = self.ids.len() + id_table.new_names >= limits.ids_max;
        let mut count = id_table.new_names * (u64_of(IDS_FORGOTTEN_AT_ONCE) + 1);
        let mut may_sweep = false;
        if limits.counts_from_end {
            // A sweep looks at as many again, behind those that the entry forgets.
            count *= 2;
            may_sweep = self.ids.sweep.may_begin(now, limits.window);
            if let Sweep::After(offset) = self.ids.sweep {
                needs.range(self.table_id(), FINISHED, Some(finished_key(offset)), 0, count);
            }
        }
        if id_table.is_unpredictable || is_crowded || may_sweep || oldest.is_over(now, limits.window) {
            needs.range(self.table_id(), FINISHED, None, 0, self.ids.lacking_finished(count));
        }
    }
}

impl<'a> Declaration<'a> {
    fn add_command(&mut self, body: &[u8]) {
        let Ok(Body { mut content, fields, .. }) = Body::decode(body) else { return };
        self.backlogs.add_command(&mut content, fields.0.iter().any(|row| row.fields.job.is_some()));
        if let Some(topic) = content.partition() {
            self.id_table(topic);
        }
        match content {
            Content::Publish(publish) if publish.hashes.is_empty() => {
                self.add_names(&publish.topic, publish.events.iter().map(EventInPlace::name));
            }
            Content::Publish(publish) => {
                self.add_names(&publish.topic, publish.hashes.iter().map(|hashes| hashes.name))
            }
            Content::Other(command) => self.add_other(&command),
        }
    }

    fn add_other(&mut self, command: &EventsCommand) {
        match command {
            EventsCommand::Open { topic, .. } => _ = self.unpredictable(topic),
            EventsCommand::Publish { topic, events } => self.add_events(topic, events.iter()),
            EventsCommand::Forward { topic, events, .. } => {
                self.add_events(topic, events.iter().map(|row| &row.event))
            }
            EventsCommand::Replace { topic, event, .. } => {
                self.unpredictable(topic);
                self.add_events(topic, core::iter::once(event));
            }
            EventsCommand::Cancel { topic, event }
            | EventsCommand::CancelHolder { topic, event }
            | EventsCommand::CancelUnfinished { topic, event }
            | EventsCommand::Reschedule { topic, event, .. }
            | EventsCommand::RescheduleHolder { topic, event, .. } => self.add_change(topic, event),
            EventsCommand::CancelAt { topic, places } => {
                let slots = places.iter().filter_map(|place| match *place {
                    EventPlace::Scheduled { due_ms, offset } => Some(Slot { due_ms, offset }),
                    EventPlace::Ready(_) => None,
                });
                self.add_slots(topic, slots);
            }
            EventsCommand::Declare(declaration) => {
                self.add_schedule(&declaration.topic, &declaration.schedule)
            }
            EventsCommand::Occur { topic, schedule, events, .. } => {
                self.add_schedule(topic, schedule);
                self.add_events(topic, events.iter());
                if let Some((_, id_table)) = self.id_table(topic) {
                    id_table.new_names += OCCURRENCES_MAX.div_ceil(u64_of(IDS_FORGOTTEN_AT_ONCE));
                }
            }
            EventsCommand::Recur { topic, schedule, .. }
            | EventsCommand::Pause { topic, schedule, .. }
            | EventsCommand::Forget { topic, schedule } => self.add_schedule(topic, schedule),
            EventsCommand::Append { log, batches, changes, .. } => {
                changes.iter().for_each(|change| self.add_change(&log.topic, &change.event));
                // A mark without an id counts for the forgetting too.
                let marks = batches.iter().flat_map(|batch| &batch.marked);
                let ids = marks.map(|mark| mark.message_id.as_deref().unwrap_or_default());
                self.add_names(&log.topic, ids.map(|id| NameHash::new("", id)));
            }
            EventsCommand::Stage { parts, .. } => {
                parts.iter().for_each(|part| self.add_events(&part.log.topic, part.events.iter()));
            }
            EventsCommand::Resolve { decisions, .. } => {
                let state = self.state;
                for (transaction, _) in decisions.iter().filter(|(_, commits)| *commits) {
                    let numbers = state.transactions.partitions(*transaction);
                    for partition in numbers.filter_map(|number| state.partitions.get(number)) {
                        let staged = partition.log.staged_from(*transaction, 0);
                        self.add_names(&partition.name, staged.filter_map(|event| event.name));
                    }
                }
            }
            EventsCommand::RestoreLog { log, events, .. } => {
                self.add_events(&log.topic, events.iter().map(|row| &row.restored.event));
            }
            EventsCommand::Carry { topic, events, .. } => {
                let slots = events.iter().filter_map(|carried| match carried.holder {
                    Holder::Scheduled { due_ms, offset } => Some(Slot { due_ms, offset }),
                    Holder::Recurring { .. } | Holder::Ready { .. } => None,
                });
                self.add_slots(topic, slots);
            }
            EventsCommand::Restore { topic, events } => {
                self.add_events(topic, events.iter().map(|(row, _)| &row.event))
            }
            EventsCommand::Remember { topic, names } => {
                self.add_names(topic, names.iter().map(|(past, _)| past.name))
            }
            EventsCommand::Close { .. }
            | EventsCommand::Inherit { .. }
            | EventsCommand::Fence { .. }
            | EventsCommand::BoundLostTopics { .. }
            | EventsCommand::MakeGroup { .. }
            | EventsCommand::AlterGroup { .. }
            | EventsCommand::PauseGroup { .. }
            | EventsCommand::Seek { .. }
            | EventsCommand::DeleteGroup { .. }
            | EventsCommand::Limit { .. }
            | EventsCommand::MovePortions { .. }
            | EventsCommand::DeclareTasks { .. }
            | EventsCommand::Attach { .. }
            | EventsCommand::Claim { .. }
            | EventsCommand::Settle { .. }
            | EventsCommand::Detach { .. }
            | EventsCommand::NoteStale { .. }
            | EventsCommand::Redrive { .. }
            | EventsCommand::Discard { .. }
            | EventsCommand::NoticePause { .. }
            | EventsCommand::Noticed { .. }
            | EventsCommand::Seal(_)
            | EventsCommand::Truncate { .. }
            | EventsCommand::Compact { .. }
            | EventsCommand::Cleaned { .. }
            | EventsCommand::Hold { .. }
            | EventsCommand::Readmit { .. }
            | EventsCommand::Retain { .. }
            | EventsCommand::History(_)
            | EventsCommand::RestoreSavings { .. }
            | EventsCommand::RestoreNotices { .. }
            | EventsCommand::RestoreResults { .. }
            | EventsCommand::Reserve { .. } => {}
        }
    }

    fn add_events<'b>(&mut self, topic: &PartitionName, events: impl Iterator<Item = &'b NewEvent>) {
        self.add_names(topic, events.map(|event| NameHash::of(&event.name)));
    }

    /// Adds names that the entry may give to new events.
    fn add_names(&mut self, topic: &PartitionName, names: impl Iterator<Item = NameHash>) {
        let Some(partition) = self.state.cold_partition(topic) else { return };
        let id_table = self.id_tables.entry(partition.number).or_default();
        for name in names {
            id_table.new_names += 1;
            partition.declare_name(name, self.needs);
        }
    }

    fn add_change(&mut self, topic: &PartitionName, event: &EventName) {
        if let Some(partition) = self.unpredictable(topic) {
            partition.declare_name(NameHash::of(event), self.needs);
        }
    }

    fn add_slots(&mut self, topic: &PartitionName, slots: impl Iterator<Item = Slot>) {
        if let Some(partition) = self.unpredictable(topic) {
            slots.for_each(|slot| partition.declare_slot(slot, self.needs));
        }
    }

    /// Adds the planned occurrences of a recurring schedule.
    fn add_schedule(&mut self, topic: &PartitionName, name: &str) {
        let Some(partition) = self.unpredictable(topic) else { return };
        for occurrence in partition.recurring.named(name).into_iter().flat_map(|schedule| &schedule.planned) {
            partition.declare_name(NameHash::of(occurrence), self.needs);
        }
    }

    fn unpredictable(&mut self, topic: &PartitionName) -> Option<&'a Partition> {
        let (partition, id_table) = self.id_table(topic)?;
        id_table.is_unpredictable = true;
        Some(partition)
    }

    fn id_table(&mut self, topic: &PartitionName) -> Option<(&'a Partition, &mut IdTableUse)> {
        let partition = self.state.cold_partition(topic)?;
        Some((partition, self.id_tables.entry(partition.number).or_default()))
    }
}

/// The events that one wake-up admits. It leaves each of 4,096 partitions some.
const DUE_EVENTS_MAX: u64 = 32_768;
const NANOS_PER_MS: u64 = 1_000_000;
