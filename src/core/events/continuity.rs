//! The rules of schema 3 for recurring schedules, and the queries of their planner.
//!
//! Invariants under that schema:
//! * A declaration, pause or deletion withdraws no occurrence that is due.
//! * A declaration never moves the end of a running schedule's plan forward, unless it is a transfer.
//! * A plan for which the partition lacks room is refused whole, so the schedule still asks for it.
//!   So is a plan with an id that an open transaction holds, which may yet abort.
//!
//! Earlier schemas accept such a plan, and drop the occurrences that do not fit. Their rules cannot change, so there
//! the primary keeps the plan out of the log.
//!
//! The rules are in `apply`, because a broker that made up for a loss afterwards could crash first.

use alloc::vec::Vec;

use super::{EventsState, OCCURRENCES_MAX};
use crate::collections::sorted::SortedMap;
use crate::events::api::command::{EventsCommand, NewEvent};
use crate::events::api::error::EventsError;
use crate::events::api::planning::{PlanCursor, Room, ScheduleGuard, SchedulePage, UnplannedPage};
use crate::events::format::Encoding;
use crate::events::group::Moment;
use crate::events::model::Command;
use crate::events::name::NameHash;
use crate::events::partition::{IDS_FORGOTTEN_AT_ONCE, Partition, due_ms_from};
use crate::events::schedule::at_ms;
use crate::model::{Feature, Form};
use crate::types::{Blob, Timestamp, u64_of, usize_of};

impl EventsState {
    /// Prepares or refuses a command of schema 1 that would lose occurrences.
    pub(super) fn protect_occurrences(
        &mut self,
        command: &EventsCommand,
        moment: Moment,
    ) -> Result<(), EventsError> {
        if let EventsCommand::Occur { topic, schedule, events, .. } = command
            && let Some(partition) = self.partition_of(topic)
            && partition.room_after(partition.room(moment.now), events, moment.now).is_none()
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

    /// Returns true for a plan that this schema would accept without its occurrences.
    pub(super) fn is_unprotected_plan(&self, body: &[u8]) -> bool {
        !self.schema.has(Feature::ScheduleContinuity)
            && matches!(Command::decode_folded_plan(body), Some(EventsCommand::Occur { events, .. }) if !events.is_empty())
    }

    /// Replaces each plan that does not fit with one that every version refuses as stale. Its sender thus gets the
    /// answer of schema 3, and its session stays in step.
    pub(super) fn void_overflowing_plans(&self, bodies: &mut [&mut Blob], now: Timestamp) {
        // The activation may have come while the plans waited.
        if self.schema.has(Feature::ScheduleContinuity) {
            return;
        }
        let mut rooms = SortedMap::new();
        for body in bodies {
            let Some(EventsCommand::Occur { topic, schedule, revision, after_ms, events, .. }) =
                Command::decode_folded_plan(body.as_slice())
            else {
                continue;
            };
            let Some(partition) = self.partition_of(&topic) else { continue };
            let room = rooms.entry(partition.number).or_insert_with(|| partition.room(now));
            match partition.room_after(*room, &events, now) {
                Some(rest) => *room = rest,
                None => {
                    let events = Vec::new();
                    let stale = EventsCommand::Occur {
                        topic,
                        schedule,
                        revision,
                        after_ms,
                        until_ms: after_ms,
                        events,
                    };
                    **body = Encoding::from(Form::Folded).encode(stale);
                }
            }
        }
    }

    /// Refuses the command of a broker that has missed a change, a move or the deletion of a schedule.
    pub(super) fn require_schedule(&self, topic: &str, guard: ScheduleGuard) -> Result<(), EventsError> {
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
    pub(super) fn schedules_after(&self, topic: &str, after: &str, count: u32) -> Option<SchedulePage> {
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
        if self.schema.has(Feature::ScheduleContinuity) || self.ids.len() <= limits.ids_max {
            let ids = self.ids.room(now, limits, usize_of(OCCURRENCES_MAX));
            return Room { pending, ids, idle_publishes: 0 };
        }
        let ids = self.ids.room_above_limit(now, limits, IDS_FORGOTTEN_AT_ONCE, OCCURRENCES_MAX);
        let old_ids = if ids == 0 { self.ids.count_old(now, limits.window, OLD_IDS_MAX) } else { 0 };
        Room { pending, ids, idle_publishes: old_ids.div_ceil(u64_of(IDS_FORGOTTEN_AT_ONCE)) }
    }

    /// Returns what a plan leaves of `room`, or `None` if it does not fit.
    fn room_after(&self, room: Room, events: &[NewEvent], now: Timestamp) -> Option<Room> {
        if events.iter().any(|event| self.log.staged_as(NameHash::of(&event.name)).is_some()) {
            return None;
        }
        let pending = events.iter().filter(|event| at_ms(due_ms_from(event.due, now)) > now).count();
        Some(Room {
            pending: room.pending.checked_sub(u64_of(pending))?,
            ids: room.ids.checked_sub(u64_of(events.len()))?,
            ..room
        })
    }
}

const ROWS_MAX: u32 = 1000;
/// Each row of a page may count so many ids.
const OLD_IDS_MAX: usize = 4096;
