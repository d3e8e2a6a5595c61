//! Commands of the demo applications.

pub(super) mod bank;
pub(super) mod kv;
pub(super) mod post;
