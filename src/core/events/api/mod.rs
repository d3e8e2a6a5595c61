//! Commands, queries, answers and errors of the events application.

pub(super) mod answer;
pub(super) mod command;
pub(super) mod declared;
pub(super) mod error;
pub(super) mod job_calls;
pub(super) mod jobs;
pub(super) mod log_command;
pub(super) mod log_view;
pub(super) mod planning;
pub(super) mod portions;
pub(super) mod tasks;
pub(super) mod trail;
pub(super) mod view;
