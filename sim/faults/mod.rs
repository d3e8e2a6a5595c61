//! Fault plans and membership changes, drawn from a seed or read from a scenario.

pub mod changes;
pub mod message_replay;
pub mod plan;
