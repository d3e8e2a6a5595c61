//! The sequential models that histories are checked against.

pub(super) mod bank;
pub(super) mod bank_op;
pub(super) mod bank_paths;
pub(super) mod log;
pub(super) mod log_order;
pub(super) mod mutex;
pub(super) mod operations;
pub(super) mod queue;
pub(super) mod queue_order;
pub(super) mod register;
pub(super) mod register_layout;
pub(super) mod register_zones;
mod sort;
pub(super) mod text;
pub(super) mod text_visibility;
