//! Tests of state that has moved to disk.

pub(super) mod backlog;
mod notes;
mod queues;
