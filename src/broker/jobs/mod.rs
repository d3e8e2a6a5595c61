//! Jobs: calls that run for long and report their progress. Each can be repeated after a failure.

mod backup;
mod membership;
mod redrive;
mod replay;
mod restore;

pub(crate) use backup::back_up;
pub(crate) use membership::change_nodes;
pub(crate) use redrive::redrive;
pub(crate) use replay::{replay, sync};
pub(crate) use restore::restore;
