//! The rules of schema 3 for recurring schedules, and the queries of their planner.
//!
//! Invariants under that schema:
//! * A declaration, pause or deletion withdraws no occurrence that is due.
//! * A declaration never moves the end of a running schedule's plan forward, unless it is a transfer.
//! * A plan for which the partition lacks room is refused whole, so the schedule still asks for it.
//!   So is a plan with an id that an open transaction holds, which may yet abort.
//!
//! Earlier schemas accept such a plan, and drop the occurrences that do not fit.
//!
//! The rules are in `apply`, because a broker that made up for a loss afterwards could crash first.

use alloc::vec::Vec;

use super::{EventsState, OCCURRENCES_MAX};
use crate::events::api::command::EventsCommand;
use crate::events::api::error::EventsError;
use crate::events::api::planning::{PlanCursor, Room, ScheduleGuard, SchedulePage, UnplannedPage};
use crate::events::api::values::NewEvent;
use crate::events::group::Moment;
use crate::events::name::NameHash;
use crate::events::partition::{Partition, due_ms_from};
use crate::events::schedule::at_ms;
use crate::model::PartitionName;
use chronon_core::types::{Timestamp, u64_of, usize_of};

impl EventsState {
    /// Prepares or refuses a command of schema 1 that would lose occurrences.
    pub(super) fn protect_occurrences(
        &mut self,
        command: &EventsCommand,
        moment: Moment,
    ) -> Result<(), EventsError> {
        if let EventsCommand::Occur { topic, schedule, events, .. } = command
            && let Some(partition) = self.partition_of(topic)
            && !partition.has_room_for(events, moment.now)
        {
            return Err(EventsError::StalePlan(schedule.clone()));
        }
        if let EventsCommand::Pause { topic, schedule, pauses: true }
        | EventsCommand::Forget { topic, schedule } = command
        {
            let (partition, _) = self.partition(topic)?;
            let number = partition.schedule_named(schedule)?;
            partition.detach_occurrences(number, &[], moment);
        }
        Ok(())
    }

    /// Refuses the command of a broker that has missed a change, a move or the deletion of a schedule.
    pub(super) fn require_schedule(
        &self,
        topic: &PartitionName,
        guard: ScheduleGuard,
    ) -> Result<(), EventsError> {
        let is_met = self.partition_of(topic).is_some_and(|partition| {
            partition.recurring.with_hash(guard.name).is_some_and(|known| known.revision == guard.revision)
        });
        if is_met {
            Ok(())
        } else {
            Err(EventsError::StalePlan(alloc::format!("at revision {}", guard.revision)))
        }
    }

    /// Returns up to `count` schedules whose names follow `after`.
    pub(super) fn schedules_after(
        &self,
        topic: &PartitionName,
        after: &str,
        count: u32,
    ) -> Option<SchedulePage> {
        let partition = self.partition_of(topic)?;
        let mut later = partition.recurring.after_name(after);
        let page = later.by_ref().take(usize_of(u64::from(count.clamp(1, ROWS_MAX))));
        let rows = page.map(|known| partition.recurring_seen(known)).collect();
        Some(SchedulePage { rows, has_more: later.next().is_some() })
    }

    /// Returns the partition and the number of each schedule that [`Self::unplanned`] lists.
    pub(super) fn unplanned_page(&self, after: PlanCursor, count: u32) -> impl Iterator<Item = (u32, u32)> {
        self.agenda
            .unplanned_after(after.topic, after.schedule)
            .take(usize_of(u64::from(count.clamp(1, ROWS_MAX))))
    }

    /// Returns up to `count` schedules that need a plan.
    pub(super) fn unplanned(&self, after: PlanCursor, count: u32, now_ms: i64) -> UnplannedPage {
        let mut rows = Vec::new();
        let mut last = after;
        for (topic, schedule) in self.unplanned_page(after, count) {
            last = PlanCursor { topic, schedule };
            if let Some(partition) = self.partitions.get(&topic)
                && let Some(known) = partition.recurring.get(schedule)
            {
                rows.push((partition.recurring_seen(known), partition.room(at_ms(now_ms))));
            }
        }
        UnplannedPage { rows, next: self.unplanned_page(last, 1).next().map(|_| last) }
    }
}

impl Partition {
    fn room(&self, now: Timestamp) -> Room {
        let limits = self.id_limits();
        let pending = self.config.pending_max.saturating_sub(self.schedule.len());
        Room::new(pending, self.ids.room(now, limits, usize_of(OCCURRENCES_MAX)))
    }

    fn has_room_for(&self, events: &[NewEvent], now: Timestamp) -> bool {
        if events.iter().any(|event| self.log.staged_as(NameHash::of(&event.name)).is_some()) {
            return false;
        }
        let room = self.room(now);
        let pending = events.iter().filter(|event| at_ms(due_ms_from(event.due, now)) > now).count();
        u64_of(pending) <= room.pending && u64_of(events.len()) <= room.ids
    }
}

const ROWS_MAX: u32 = 1000;
