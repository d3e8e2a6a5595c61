//! Commands, queries, answers and errors of the events application.

pub(super) mod answer;
pub(super) mod command;
pub(super) mod error;
pub(super) mod fate_view;
pub(super) mod history;
pub(super) mod job_values;
pub(super) mod jobs;
pub(super) mod log_values;
pub(super) mod log_view;
pub(super) mod planning;
pub(super) mod portions;
pub(super) mod query;
pub(super) mod query_answer;
pub(super) mod split;
pub(super) mod tasks;
pub(super) mod trail;
pub(super) mod typed;
pub(super) mod values;
pub(super) mod view;
