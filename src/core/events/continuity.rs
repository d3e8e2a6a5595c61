//! The rules of schema 3 for recurring schedules, and the queries of their planner.
//!
//! Invariants under that schema:
//! * A declaration, pause or deletion withdraws no occurrence that is due.
//! * A declaration never moves the end of a running schedule's plan forward, unless it is a transfer.
//! * A plan for which the partition lacks room is refused whole, so the schedule still asks for it.
//!   So is a plan with an id that an open transaction holds, which may yet abort.

use alloc::vec::Vec;

use super::{EventsState, OCCURRENCES_MAX};
use crate::events::api::command::{EventsCommand, NewEvent};
use crate::events::api::error::EventsError;
use crate::events::api::planning::{PlanCursor, Room, ScheduleGuard, UnplannedPage};
use crate::events::group::Moment;
use crate::events::name::NameHash;
use crate::events::partition::{Partition, due_ms};
use crate::events::schedule::at_ms;
use crate::types::{Timestamp, u64_of, usize_of};

impl EventsState {
    /// Prepares or refuses a command of schema 1 that would lose occurrences.
    pub(super) fn protect_occurrences(
        &mut self,
        command: &EventsCommand,
        moment: Moment,
    ) -> Result<(), EventsError> {
        if let EventsCommand::Occur { topic, schedule, events, .. } = command
            && self.partition_of(topic).is_some_and(|partition| !partition.has_room_for_plan(events, moment))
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
    pub(super) fn require_schedule(&self, topic: &str, guard: ScheduleGuard) -> Result<(), EventsError> {
        let is_met = self.partition_of(topic).is_some_and(|partition| {
            let mut revised =
                partition.recurring.iter().filter(|(_, known)| known.revision == guard.revision);
            revised.any(|(_, known)| NameHash::of_schedule(&known.name) == guard.name)
        });
        if is_met {
            Ok(())
        } else {
            Err(EventsError::StalePlan(alloc::format!("at revision {}", guard.revision)))
        }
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
                && let Some(known) = partition.recurring.get(&schedule)
            {
                rows.push((partition.recurring_seen(known), partition.room(at_ms(now_ms))));
            }
        }
        UnplannedPage { rows, next: self.unplanned_page(last, 1).next().map(|_| last) }
    }
}

impl Partition {
    fn room(&self, now: Timestamp) -> Room {
        Room {
            pending: self.config.pending_max.saturating_sub(self.schedule.len()),
            ids: self.ids.room(now, self.id_limits(), usize_of(OCCURRENCES_MAX)),
        }
    }

    fn has_room_for_plan(&self, events: &[NewEvent], moment: Moment) -> bool {
        let room = self.room(moment.now);
        let pending = events.iter().filter(|event| at_ms(due_ms(event.due, moment)) > moment.now).count();
        let is_staged = |event: &NewEvent| self.log.staged_as(NameHash::of(&event.name)).is_some();
        u64_of(pending) <= room.pending && u64_of(events.len()) <= room.ids && !events.iter().any(is_staged)
    }
}

const ROWS_MAX: u32 = 1000;
