//! Procedures on topics and partitions, which all calls and controllers build on.

mod activation;
mod catalog;
mod edit_intents;
mod endpoint_groups;
mod jobs;
mod logs;
mod occurrence_ids;
mod outage;
mod partition;
mod publish;
mod restores;
mod routing;
mod schedule_moves;
mod schedule_records;
mod schedules;
mod schema;
mod selection;
mod split;
mod update;
mod webhooks;

pub(crate) use activation::{
    ask_form, catalog_schema, decide_schema, fates_as, form_for, learn_forms, local_schema,
    note_catalog_schema, refuse_feature, request_activation, request_schema, require_jobs,
    require_newest_schema,
};
pub(crate) use catalog::{
    GROUP_PARTITIONS_MAX, catalog_refusal, change, change_layout, check_new, check_partitions, create,
    existing, find, find_entry, finish_deletion, get, get_uncached, is_malformed, list, list_stale,
    named_or_all,
};
pub(crate) use edit_intents::{
    AtRisk, EditIntent, EditStage, FINISH_EDIT, Repair, Version, discard_intents, finish_edit, finish_edits,
    finish_edits_of_all, follow_change, publish_unplanned, store_intent,
};
pub(crate) use endpoint_groups::{alter_endpoint_groups, endpoint_group_differs, reconcile_endpoint_group};
pub(crate) use jobs::{
    divide_limits, history_view, job_command, job_view, job_view_in, job_views, workloads,
};
pub(crate) use logs::{
    at_position, execute_log, hold_all, log_command, log_id, log_queries, log_read, read_log, read_logs,
    require_logs,
};
pub(crate) use occurrence_ids::{event_view, fired_elsewhere, id_life_ms, known_occurrences};
pub(crate) use outage::Outage;
pub(crate) use partition::{
    applied_op, command, commands, current, execute, group_view, log_time_ms, long_poll, open, open_all,
    partition_view, partition_views, prompt_claim, prompt_views, read, recreated, try_commands, view, views,
};
pub(crate) use publish::{PublishCommand, publish, publish_all, publish_occurrences, repeat_at};
pub(crate) use restores::{create_restored, end_restore, resume_restore};
pub(crate) use routing::{Routed, may_know, partly_stored, route};
pub(crate) use schedule_moves::{
    awaits_move, forget_schedule, gather_for_edit, gather_occurrences, hasten_occurrence, require_tagged,
    reserve_for_schedule, settle_schedule, tidy_schedule,
};
pub(crate) use schedule_records::{
    ScheduleRecord, check_patience, defining_records, locate_schedule, locate_schedules,
    partition_of_schedule,
};
pub(crate) use schedules::identity::{created_ms, new_identity};
pub(crate) use schedules::{
    COMMIT_MS_MAX, Definition, PLAN_INSTANTS, Revised, all_schedules, command_if, find_schedule, revise,
    revise_from_now, start_of_young_count,
};
pub(crate) use schema::{extended, extended_or, fates, fates_of_all};
pub(crate) use selection::{
    at_most_one, cached_group, means_all, partition, replayed_partitions, select, select_all, some_partitions,
};
pub(crate) use split::{across_splits, finish_split, settled, take_split_steps};
pub(crate) use update::update;
pub(crate) use webhooks::{create_for_webhooks, list_origins, too_many_origins, too_many_tenants};
