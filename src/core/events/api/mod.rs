//! Commands, queries, answers and errors of the events application.

pub(super) mod answer;
pub(super) mod command;
pub(super) mod error;
pub(super) mod view;
