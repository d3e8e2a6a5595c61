//! Recurring schedules. `calls` serves users, and `planner` keeps each schedule's plan ahead of the clock. Both build on
//! the other modules. The arithmetic of rules is in `recurrence`.

mod calls;
mod definition;
mod edit_intents;
mod identity;
mod moves;
mod occurrence_ids;
pub(crate) mod planner;
mod records;
mod runs;

pub(crate) use calls::{backfill, delete, get, list, pause, restore, set, set_in_any_topic, trigger, update};
pub(crate) use definition::{
    Definition, PLAN_INSTANTS, Revised, all_schedules, command_if, find_schedule, revise,
};
pub(crate) use edit_intents::{FINISH_EDIT, Repair, finish_edit, finish_edits};
pub(crate) use identity::{created_ms, new_identity};
pub(crate) use moves::{
    awaits_move, forget_schedule, gather_for_edit, gather_occurrences, hasten_occurrence,
    reserve_for_schedule, settle_schedule, tidy_schedule,
};
pub(crate) use occurrence_ids::{event_view, fired_elsewhere, id_life_ms, known_occurrences};
pub(crate) use records::{
    ScheduleRecord, check_patience, defining_records, locate_schedule, locate_schedules,
    partition_of_schedule,
};
pub(crate) use runs::runs;
