//! Procedures on topics and partitions, which all calls and controllers build on.

mod catalog;
mod deletion;
mod endpoint_groups;
mod jobs;
mod logs;
pub(crate) mod objects;
mod outage;
mod partition;
mod publish;
mod queries;
mod restores;
mod routing;
mod schema;
mod selection;
mod split;
mod update;
mod webhooks;

pub(crate) use catalog::{
    GROUP_PARTITIONS_MAX, catalog_refusal, change, change_layout, check_new, check_partitions, create,
    existing, find, find_entry, get, get_uncached, is_malformed, list, list_stale, list_with_prefix,
    named_or_all,
};
pub(crate) use deletion::{close_partitions, finish_deletion, free_name};
pub(crate) use endpoint_groups::{alter_endpoint_groups, endpoint_group_differs, reconcile_endpoint_group};
pub(crate) use jobs::{ask_history, divide_limits, workloads};
pub(crate) use logs::{
    at_position, execute_log, hold_all, log_command, log_id, log_queries, log_read, read_log, read_logs,
};
pub(crate) use outage::Outage;
pub(crate) use partition::{
    TypedCommand, answer_to, command, commands, current, execute, group_command, log_time_ms, open, open_all,
    prompt_claim, recreated, try_commands, try_execute,
};
pub(crate) use publish::{PublishCommand, publish, publish_all, publish_occurrences, repeat_at};
pub(crate) use queries::{
    TypedQuery, answer_in, applied_op, ask, ask_all, ask_as, ask_group, ask_promptly, group_view,
    partition_view, partition_views,
};
pub(crate) use restores::{create_restored, end_restore, resume_restore};
pub(crate) use routing::{Routed, may_know, partly_stored, route};
pub(crate) use schema::{
    catalog_schema, local_schema, note_catalog_schema, request_activation, request_schema,
    require_newest_schema, require_schema_for, seek_newest_schema,
};
pub(crate) use selection::{
    at_most_one, cached_group, means_all, partition, replayed_partitions, select, select_all, some_partitions,
};
pub(crate) use split::{across_splits, finish_split, settled, take_split_steps};
pub(crate) use update::update;
pub(crate) use webhooks::{create_for_webhooks, list_origins, too_many_origins, too_many_tenants};
